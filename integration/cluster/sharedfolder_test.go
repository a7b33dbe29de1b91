//go:build cluster

package cluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
)

// TestSharedFolderRestored replaces the storage folder, which holds the HA metadata, with a backup
// in which a cancelled job is still running. Every JobManager must detect the rollback and refuse
// to lead, even one that has never been the leader. The job may run again only after an
// administrator has accepted the loss by renaming the restore guard, mark-weir.json.
func TestSharedFolderRestored(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{JobManagers: 2, TaskManagers: 1, InStorage: true, Late: true})
	leader, standby := c.JobManagers[0], c.JobManagers[1]
	leader.Start(t)
	c.TaskManagers[0].Start(t)
	c.AwaitSlots(1)
	id := c.Submit(slices.Concat(harness.FastRecovery, []string{harness.Trouble(t), "--", "--rate", "200"})...)
	c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	_, epoch := c.Leader()
	leader.Kill(t)
	harness.Until(t, "there is a backup",
		func() bool { return exec.Command("cp", "-aT", c.Storage(), c.Storage()+".backup").Run() == nil })
	leader.Start(t)
	c.AwaitTakeover(epoch)
	c.Must("cancel", id)
	standby.Start(t)
	harness.Until(t, "the standby has copied the restore guard", func() bool {
		_, err := os.Stat(filepath.Join(c.Dir, standby.Name, "mark-weir.json"))
		return err == nil
	})
	standby.Kill(t)
	restore := func() {
		harness.MustRun(t, "sh", "-ec", `cp -a "$0.backup" "$0.next"; until mv -T "$0" "$(mktemp -d "$0.XXXX")" && mv -T "$0.next" "$0"; do :; done`, c.Storage())
	}
	refuses := func(p *harness.Process) {
		t.Helper()
		code := p.Await(t)
		harness.CheckError(t, harness.Result{Stderr: p.Output(), Code: code}, 4, "STORE_WENT_BACK",
			"mark-weir.json.forgotten")
	}
	restore()
	refuses(leader)
	// The leader has written its refusal to the restore guard. Restore the backup again, so that
	// the standby has to detect the rollback by itself.
	restore()
	standby.Start(t)
	refuses(standby)
	c.Follow(standby.Output(), advice.AcceptOlderMetadata(advicetest.Any, advicetest.Any))
	standby.Start(t)
	c.AwaitJob(id, "runs from the checkpoint of the backup", func(j *api.Job) bool {
		return harness.IsRunning(j) && j.Checkpoints.RestoredFrom != nil
	})

	// An empty folder is refused, too. A new cluster in it has no jobs, and runs the next one.
	standby.Kill(t)
	harness.MustRun(t, "sh", "-ec", `mv -T "$0" "$0.lost"; mkdir -p "$0"`, c.Storage())
	standby.Start(t)
	standby.Await(t)
	c.Follow(standby.Output(), advice.BeginNewCluster(advicetest.Any))
	standby.Start(t)
	c.AwaitSlots(1)
	if jobs := c.List(); len(jobs) != 0 {
		t.Errorf("the new cluster has %d jobs", len(jobs))
	}
	accepted := c.Must("run", "-d", harness.Trouble(t), "--", "-n", "1000")
	c.Follow(accepted.Stderr, advice.AwaitEnd(accepted.LastLine()))
	if j := c.Describe(accepted.LastLine()); j.State != api.StateFinished {
		t.Errorf("after the wait the job is %s", j.State)
	}
}

// TestTwoClustersInOneFolder runs the same job binary on two clusters that share a storage folder.
// When one cluster evicts its finished job, it must not delete the binary, which the other cluster
// still has to deploy.
func TestTwoClustersInOneFolder(t *testing.T) {
	t.Parallel()
	a := harness.NewCluster(t, harness.Layout{TaskManagers: 1, InStorage: true, Late: true,
		Settings: []string{"high-availability.cluster-id=a"}})
	b := harness.NewCluster(t, harness.Layout{TaskManagers: 1, InStorage: true, Late: true,
		Settings: []string{"high-availability.cluster-id=b", "jobstore.max-capacity=1"}})
	harness.MustRun(t, "sh", "-ec", `mkdir "$0"; ln -s "$0" "$1"`, a.Storage(), b.Storage())
	for _, c := range []*harness.Cluster{a, b} {
		c.JobManagers[0].Start(t)
		c.AwaitSlots(0)
	}
	harness.CheckError(t, harness.Begin(t, "-m", a.Storage(), "list").Await(), 6, "2 clusters, a, b", "-m HOST:PORT")
	waiting := a.Submit(harness.Trouble(t), "--", "--n", "10")
	other := filepath.Join(b.Dir, "other")
	harness.MustRun(t, "sh", "-ec", `cp "$0" "$1"; echo >>"$1"`, harness.Trouble(t), other)
	b.TaskManagers[0].Start(t)
	for _, program := range []string{harness.Trouble(t), other} {
		b.AwaitFinished(b.Submit(program, "--", "--n", "10"))
	}
	b.JobManagers[0].AwaitLog(t, "another cluster")
	a.TaskManagers[0].Start(t)
	a.AwaitFinished(waiting)
	if all := a.List(); len(all) != 1 {
		t.Errorf("a cluster has jobs of the other: %+v", all)
	}
}
