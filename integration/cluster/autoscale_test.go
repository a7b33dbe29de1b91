//go:build cluster

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// TestAutoscale checks that by default the autoscaler only recommends a parallelism for an
// overloaded job. With scaling enabled, the job must request another slot, scale up when a new
// TaskManager provides the slot, and scale down when the load drops. The job computes its output
// from its state, so each number appears exactly once only if the rescales have preserved the
// state.
func TestAutoscale(t *testing.T) {
	t.Parallel()
	const records = 200_000
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Late: true})
	c.JobManagers[0].Start(t)
	c.TaskManagers[0].Start(t)
	c.AwaitSlots(1)
	slow, out := filepath.Join(c.Dir, "slow"), filepath.Join(c.Dir, "out")
	if err := os.WriteFile(slow, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	program := []string{harness.Trouble(t), "--", "-n", fmt.Sprint(records), "-keys", "100", "-slow", slow,
		"-output", out, "-rate"}
	args := []string{"-p", "1"}
	for _, s := range []string{"stabilization.interval=0s", "metrics.window=2s", "scale-down.interval=1s",
		"vertex.max-parallelism=2"} {
		args = append(args, "-D", "job.autoscaler."+s)
	}
	// 350 records per second at 4 ms each are more than one subtask can process.
	args = slices.Concat(harness.FastRecovery, args, program, []string{"350"})
	awaitSlotsWanted := func(slots int) {
		t.Helper()
		harness.Until(t, fmt.Sprintf("%d slots are wanted", slots), func() bool {
			o, err := c.Client.Overview(t.Context())
			_, metrics := get(c, "/metrics")
			return err == nil && o.SlotsWanted == slots &&
				strings.Contains(metrics, fmt.Sprintf("\nweir_slots_wanted %d\n", slots))
		})
	}

	id := c.Submit(args...)
	harness.Until(t, "metrics and weir describe have the advice", func() bool {
		_, metrics := get(c, "/metrics")
		return strings.Contains(metrics, `weir_autoscaler_advised_parallelism{job="trouble-steady",operator="count"} 2`) &&
			strings.Contains(c.Must("describe", id).Stdout, "count from 1 to 2: it needs")
	})
	awaitSlotsWanted(1)
	saved := c.Must("stop", id, "-p", filepath.Join(c.Dir, "savepoints")).LastLine()
	awaitSlotsWanted(0)

	id = c.Submit(append([]string{"-s", saved, "-D", "job.autoscaler.scaling.enabled=true"}, args...)...)
	awaitSlotsWanted(2)
	c.TaskManagers[1].Start(t)
	grown := c.AwaitJob(id, "has scaled up", func(j *api.Job) bool {
		return harness.IsRunning(j) && j.Vertices[1].Parallelism == 2
	})
	c.AwaitJob(id, "has a checkpoint after scaling up",
		func(j *api.Job) bool { return j.Checkpoints.Completed > grown.Checkpoints.Completed })
	if err := os.Remove(slow); err != nil {
		t.Fatal(err)
	}
	c.AwaitJob(id, "has scaled down", func(j *api.Job) bool { return harness.IsRunning(j) && j.Parallelism == 1 })
	awaitSlotsWanted(1)
	harness.Until(t, "weir events shows the reason for scaling down", func() bool {
		return strings.Contains(c.Must("events", id).Stdout, "count from 2 to 1: its busiest subtask")
	})

	c.AwaitFinished(c.Resume(id, append(program, "1000000")...))
	var want []string
	for i := range records {
		want = append(want, fmt.Sprintln(i))
	}
	slices.Sort(want)
	if got := strings.Join(harness.Published(t, out), ""); got != strings.Join(want, "") {
		t.Errorf("the %d lines of the output are not the numbers below %d", strings.Count(got, "\n"), records)
	}
}
