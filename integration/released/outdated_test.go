//go:build cluster

package released

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestOutdated runs a job whose program is too old, upgrades its cluster, and continues the job with the
// printed command: where it has run, on a moved storage folder, and from a replica. TestReleasedStored
// does the first with the data of the real releases.
func TestOutdated(t *testing.T) {
	t.Parallel()
	rebuilt := harness.Binary(t, everyState)
	old := asVersion(t, rebuilt, weirpb.MinorOf(weirpb.OldestVersion)-1)
	anyProgram := asVersion(t, harness.Weir(t), 0) // a daemon without a version serves all
	begin := func(t *testing.T) (c *harness.Cluster, j *api.Job, out string) {
		t.Parallel()
		dir := harness.Folder(t)
		c = storedCluster(t, anyProgram, "storage", filepath.Join(dir, "site"))
		c.Start()
		c.AwaitSlots(2)
		out = filepath.Join(dir, "results")
		id := c.Submit("-p", "2", "-D", "execution.checkpointing.interval=200ms", old, "--", "--out", out, "--rate", "50")
		j = c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(2))
		c.JobManagers[0].Kill(t)
		return c, j, out
	}

	t.Run("in place", func(t *testing.T) {
		c, j, out := begin(t)
		worker := harness.WorkerPID(t, j)
		c.JobManagers[0].Program, c.CLI = "", ""
		c.JobManagers[0].Start(t)
		c.AwaitSlots(2)
		c.AwaitJob(j.ID, "is outdated", func(j *api.Job) bool { return j.Outdated })
		harness.Until(t, "the worker has ended", func() bool { return syscall.Kill(worker, 0) != nil })
		advicetest.Command(t, c.Run("start", j.ID).Stderr, advice.ContinueRebuilt(j.ID, false))
		harness.CheckError(t, c.Run("upgrade", j.ID, old, "--mode", "last-state"), 5, "PROGRAM_TOO_OLD")
		checkContinued(c, c.Follow(c.Must("list").Stderr, advice.ContinueRebuilt(j.ID, false), "PROGRAM", rebuilt).LastLine(), out)
	})

	t.Run("held", func(t *testing.T) {
		first, j, out := begin(t)
		first.Close()
		site, moved := filepath.Join(out, "..", "site"), filepath.Join(out, "..", "moved")
		if err := os.Rename(site, moved); err != nil {
			t.Fatal(err)
		}
		c := storedCluster(t, harness.Weir(t), "storage", moved)
		c.Start()
		c.AwaitSlots(2)
		hint := advice.ContinueRebuilt(j.ID, true)
		advicetest.Command(t, c.Must("describe", j.ID).Stdout, hint)
		advicetest.Command(t, c.Run("start", "--held").Stderr, hint)
		advicetest.Command(t, c.Run("upgrade", j.ID, rebuilt, "--mode", "last-state").Stderr, hint)
		checkContinued(c, c.Follow(c.Must("list").Stderr, hint, "PROGRAM", rebuilt).LastLine(), out)
	})

	t.Run("recovered", func(t *testing.T) {
		first, j, out := begin(t)
		first.Close()
		c := harness.NewCluster(t, harness.Layout{TaskManagers: 2})
		replica := filepath.Join(out, "..", "site", "storage")
		refused := c.Run("recover", "--start", replica)
		if refused.Code != 5 || len(c.List()) > 0 {
			t.Fatal(refused)
		}
		withArgs := []string{"recover", "--dry-run", replica, j.ID, "--", "--out", out}
		flag := advicetest.Command(t, c.Run(withArgs...).Stderr, advice.WithRebuilt(), "PROGRAM", rebuilt)
		c.Must(slices.Insert(withArgs, 1, strings.Fields(flag)...)...)
		c.Follow(refused.Stderr, advice.RecoverRebuilt(replica, j.ID, "--start"), "PROGRAM", rebuilt)
		checkContinued(c, c.List()[0].ID, out)
	})
}

// checkContinued waits until a job of everystate has finished, and checks that it has started from a
// snapshot, that its results are exact, and that no job waits for a program any more.
func checkContinued(c *harness.Cluster, id, out string) {
	c.T.Helper()
	if j := c.AwaitFinished(id); j.StartedFrom == nil {
		c.T.Errorf("job %s has started without state", id)
	}
	checkResults(c.T, out)
	if slices.ContainsFunc(c.List(), func(j *api.Job) bool { return j.Outdated }) {
		c.T.Errorf("a job is still outdated: %v", c.Must("list"))
	}
}
