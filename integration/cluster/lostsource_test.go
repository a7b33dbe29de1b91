//go:build cluster

package cluster

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
)

// startWithoutCheckpoint starts a count job from a savepoint of another, or from its retained checkpoint.
// It returns the job, which takes no periodic checkpoint for an hour, the snapshot, and the folder that
// has all of the snapshot's files.
func startWithoutCheckpoint(c *harness.Cluster, retained bool, flags ...string) (j *api.Job, snapshot, folder string) {
	c.T.Helper()
	inFiles := []string{"-D", "execution.checkpointing.data-inline-threshold=0"}
	old := c.StartCount(20_000, inFiles...)
	c.AwaitCheckpoints(old, 2)
	if retained {
		c.Must("cancel", old)
		snapshot = c.Describe(old).LastCheckpoint.Path
		folder = filepath.Dir(snapshot)
	} else {
		snapshot = c.Must("stop", old, "-p", filepath.Join(c.Dir, "savepoints")).LastLine()
		folder = snapshot
	}
	hold := filepath.Join(c.Dir, "hold")
	if err := os.WriteFile(hold, nil, 0o600); err != nil {
		c.T.Fatal(err)
	}
	id := c.Submit(slices.Concat(inFiles, flags, []string{
		"-p", "2", "-s", snapshot, "-D", "execution.checkpointing.interval=1h",
		harness.Binary(c.T, "./integration/cluster/jobs/count"), "--", "--rate", "100", "--hold", hold,
	})...)
	return c.AwaitJob(id, "runs", harness.IsRunning), snapshot, folder
}

// releaseInput lets such a job read the rest of its input, and finish.
func releaseInput(c *harness.Cluster) {
	if err := os.Remove(filepath.Join(c.Dir, "hold")); err != nil {
		c.T.Fatal(err)
	}
}

// replaceLeader kills the only JobManager, calls meanwhile, and returns the report of the next leader.
func replaceLeader(c *harness.Cluster, meanwhile func()) *api.Takeover {
	_, epoch := c.Leader()
	c.JobManagers[0].Kill(c.T)
	meanwhile()
	c.JobManagers[0].Start(c.T)
	return c.AwaitTakeover(epoch)
}

// TestAdoptWithoutSnapshot harms the snapshot that a job without checkpoints was started from, and replaces
// the leader. The job must be adopted and take a checkpoint by itself, from which it can be restored.
func TestAdoptWithoutSnapshot(t *testing.T) {
	t.Parallel()
	deleted := func(_ *testing.T, _, folder string) error { return os.RemoveAll(folder) }
	// A new file takes the place of each, because the worker may have a hard link of the old one.
	stateDamaged := func(t *testing.T, _, folder string) error {
		return filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || strings.HasPrefix(d.Name(), "_") {
				return err
			}
			b, err := os.ReadFile(path)
			if err == nil {
				err = os.WriteFile(path+".new", make([]byte, len(b)), 0o600)
			}
			if err != nil {
				return err
			}
			return os.Rename(path+".new", path)
		})
	}
	hangs := func(_ *testing.T, snapshot, _ string) error {
		metadata := filepath.Join(snapshot, "_metadata")
		if err := os.Remove(metadata); err != nil {
			return err
		}
		return syscall.Mkfifo(metadata, 0o600) // opening it blocks
	}
	claim := []string{"--restore-mode", "CLAIM"}
	for _, test := range []struct {
		name     string
		retained bool
		flags    []string
		harm     func(t *testing.T, snapshot, folder string) error
	}{
		{"savepoint deleted", false, nil, deleted},
		{"claimed savepoint hangs", false, claim, hangs},
		{"claimed savepoint damaged", false, claim, stateDamaged},
		{"claimed checkpoint deleted", true, append([]string{"-D", "state.backend.type=pebble"}, claim...), deleted},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
			j, snapshot, folder := startWithoutCheckpoint(c, test.retained, test.flags...)
			c.CheckAdopted(replaceLeader(c, func() {
				if err := test.harm(t, snapshot, folder); err != nil {
					t.Fatal(err)
				}
			}), j)
			j = c.AwaitJob(j.ID, "has a checkpoint", harness.HasCheckpoint(1))
			if len(j.Failures) > 0 || j.Checkpoints.Failed > 0 {
				t.Errorf("failures %+v; checkpoints %+v", j.Failures, j.Checkpoints)
			}
			c.Must("snapshot", "verify", j.LastCheckpoint.Path)
			c.KillWorker(j, c.TaskManagers[0])
			c.AwaitJob(j.ID, "has restarted", func(j *api.Job) bool { return j.Restarts > 0 })
			releaseInput(c)
			if r := c.AwaitFinished(j.ID).Result; !strings.HasSuffix(r.ClosingLine, harness.CountResult) {
				t.Errorf("the result is %+v", r)
			}
		})
	}
}

// TestRestartWithoutSnapshot loses the worker together with the leader and the snapshot. The job must fail
// and say why, must not start without state, and must continue when the snapshot is back.
func TestRestartWithoutSnapshot(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2})
	j, snapshot, _ := startWithoutCheckpoint(c, false)
	replaceLeader(c, func() {
		c.KillWorker(j, c.TaskManagers[0])
		if err := os.Rename(snapshot, snapshot+"-away"); err != nil {
			t.Fatal(err)
		}
	})
	c.AwaitJob(j.ID, "has failed", func(j *api.Job) bool { return j.State == api.StateFailed })
	printed := c.Must("describe", j.ID).Stdout
	if !strings.Contains(printed, "the snapshot that the job was started from cannot be read") || !strings.Contains(printed, snapshot) {
		t.Errorf("weir describe prints:\n%s", printed)
	}
	if r := c.Run("start", j.ID); r.Code == 0 {
		t.Fatalf("the job starts without its snapshot: %v", r)
	}
	if err := os.Rename(snapshot+"-away", snapshot); err != nil {
		t.Fatal(err)
	}
	releaseInput(c)
	r := c.Follow(printed, advice.StartAgain(j.ID).For("when the snapshot is back, start the job again"))
	if !strings.Contains(r.Stdout+r.Stderr, harness.CountResult) {
		t.Errorf("the job that continues it: %v", r)
	}
}
