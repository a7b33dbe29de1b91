package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
)

// TestAutoscale: an overloaded job gets advice only. Told to act, it asks for a slot, grows when a TaskManager brings one, and shrinks
// when the load is gone. Its output, which is made from its state, has each number once.
func TestAutoscale(t *testing.T) {
	t.Parallel()
	const records = 200_000
	c := newCluster(t, layout{taskManagers: 2, late: true, settings: patient})
	c.managers[0].start(t)
	c.tasks[0].start(t)
	c.awaitSlots(1)
	slow, out := filepath.Join(c.dir, "slow"), filepath.Join(c.dir, "out")
	if err := os.WriteFile(slow, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	program := []string{trouble(t), "--", "-n", fmt.Sprint(records), "-keys", "100", "-slow", slow, "-output", out, "-rate"}
	args := []string{"-p", "1"}
	for _, s := range []string{"stabilization.interval=0s", "metrics.window=2s", "scale-down.interval=1s", "vertex.max-parallelism=2"} {
		args = append(args, "-D", "job.autoscaler."+s)
	}
	args = slices.Concat(often, args, program, []string{"350"}) // 1.4 s of work in a second
	wants := func(slots int) {
		t.Helper()
		until(t, fmt.Sprintf("%d slots are wanted", slots), func() bool {
			o, err := c.client.Overview(t.Context())
			_, metrics := c.get("/metrics")
			return err == nil && o.SlotsWanted == slots && strings.Contains(metrics, fmt.Sprintf("\nweir_slots_wanted %d\n", slots))
		})
	}

	id := c.submit(args...)
	until(t, "metrics and weir describe have the advice", func() bool {
		_, metrics := c.get("/metrics")
		return strings.Contains(metrics, `weir_autoscaler_advised_parallelism{job="trouble-steady",operator="count"} 2`) &&
			strings.Contains(c.must("describe", id).stdout, "count from 1 to 2: it needs")
	})
	wants(1)
	saved := c.must("stop", id, "-p", filepath.Join(c.dir, "savepoints")).lastLine()
	wants(0)

	id = c.submit(append([]string{"-s", saved, "-D", "job.autoscaler.scaling.enabled=true"}, args...)...)
	wants(2)
	c.tasks[1].start(t)
	grown := c.jobUntil(id, "has grown", func(j *api.Job) bool { return runs(j) && j.Vertices[1].Parallelism == 2 })
	c.jobUntil(id, "has a checkpoint since", func(j *api.Job) bool { return j.Checkpoints.Completed > grown.Checkpoints.Completed })
	if err := os.Remove(slow); err != nil {
		t.Fatal(err)
	}
	c.jobUntil(id, "has shrunk", func(j *api.Job) bool { return runs(j) && j.Parallelism == 1 })
	wants(1)
	until(t, "the events say why", func() bool {
		return strings.Contains(c.must("events", id).stdout, "count from 2 to 1: its busiest subtask")
	})

	c.finished(c.goOn(id, append(program, "1000000")...))
	var want []string
	for i := range records {
		want = append(want, fmt.Sprintln(i))
	}
	slices.Sort(want)
	if got := results(t, out); got != strings.Join(want, "") {
		t.Errorf("the %d lines of the output are not the numbers below %d", strings.Count(got, "\n"), records)
	}
}
