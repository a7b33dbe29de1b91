//go:build cluster

package released

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// TestReleasedJobs checks that a current cluster can checkpoint, restart, rescale, stop and resume
// jobs whose programs were built with the release.
func TestReleasedJobs(t *testing.T) {
	t.Parallel()
	skipUnlessServed(t)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 3})
	t.Run("quiet", func(t *testing.T) {
		program := []string{releasedBinary(t, Newest(), "./examples/quiet"), "--", "--clicks", "-1"}
		id := c.Resume(exerciseJob(c, program...), program...)
		c.AwaitJob(id, "has a checkpoint after resuming", harness.HasCheckpoint(1))
		harness.Until(t, "output in the log", func() bool {
			return strings.Contains(c.Must("logs", id).Stdout, "went quiet after")
		})
		if s := c.Run("profile", id, "--goroutines"); !strings.Contains(s.Stdout, "=== quiet[1] on ") {
			t.Errorf("no stacks of the last subtask: %.500v", s)
		}
		c.Must("cancel", id)
	})
	t.Run("every state", func(t *testing.T) {
		out := filepath.Join(c.Dir, "results")
		program := []string{releasedBinary(t, Newest(), everyState), "--", "--out", out, "--rate"}
		c.AwaitFinished(c.Resume(exerciseJob(c, append(program, "5")...), append(program, "5000")...))
		checkResults(t, out)
	})
	t.Run("standby copies", func(t *testing.T) {
		args := []string{"--", "--out", filepath.Join(c.Dir, "copied"), "--rate", "5"}
		program := []string{"-D", "state.standby-copies=1", releasedBinary(t, Newest(), everyState)}
		j := c.AwaitJob(c.Submit(slices.Concat(harness.FastRecovery, program, args)...), "has a checkpoint", harness.HasCheckpoint(1))
		if hosts := j.Copies.Uncovered; len(hosts) != 1 || hosts[0].Reason != "no-host" {
			t.Errorf("the copies lack only a second host, but are %+v", j.Copies)
		}
		c.Must("cancel", j.ID)
	})
	t.Run("skip", func(t *testing.T) {
		id := c.Submit(slices.Concat(harness.FastRecovery, []string{releasedBinary(t, Newest(), trouble), "--", "--mode", "panic"})...)
		c.Must("skip", id, "--id", c.AwaitJob(id, "names the record", func(j *api.Job) bool { return j.Poison != nil }).Poison.ID)
		c.AwaitCheckpoints(id, 2)
		c.Must("cancel", id)
	})
}

// exerciseJob submits a job and puts it through a checkpoint, a restart after its worker is killed,
// a rescale and a savepoint. It returns the id of the job, which is still running.
func exerciseJob(c *harness.Cluster, program ...string) (id string) {
	c.T.Helper()
	id = c.Submit(slices.Concat(harness.FastRecovery, []string{"-p", "1"}, program)...)
	j := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	c.KillWorker(j, c.TaskManagerOf(j))
	harness.CheckRecovered(c.T, c.AwaitJob(id, "has been restarted", func(j *api.Job) bool {
		return j.Restarts > 0 && harness.IsRunning(j)
	}))
	c.Must("rescale", id, "-p", "2")
	if j := c.AwaitJob(id, "runs", harness.IsRunning); j.Parallelism != 2 {
		c.T.Errorf("parallelism %d after the rescale", j.Parallelism)
	}
	c.Must("snapshot", "verify", c.Must("savepoint", id, filepath.Join(c.Dir, "savepoints")).LastLine())
	return id
}

// checkResults checks that the output in dir equals that of an undisturbed everystate job.
func checkResults(t testing.TB, dir string) {
	t.Helper()
	want, err := os.ReadFile(filepath.Join(harness.Root, everyState, "testdata", "results.txt"))
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), strings.Join(harness.Published(t, dir), "")); d != "" {
		t.Errorf("results differ (-want +got):\n%s", d)
	}
}
