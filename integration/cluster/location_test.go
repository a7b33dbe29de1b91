//go:build cluster

package cluster

import (
	"io/fs"
	"maps"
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

// contents returns the files below the folders.
func contents(t *testing.T, folders ...string) map[string]string {
	all := map[string]string{}
	for _, folder := range folders {
		if err := filepath.WalkDir(folder, func(path string, e fs.DirEntry, err error) error {
			if err == nil && !e.IsDir() {
				var b []byte
				b, err = os.ReadFile(path)
				all[path] = string(b)
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// TestCopiedCluster starts a cluster on a copy of the storage folder of a frozen one. One job has been
// upgraded, and the other has its checkpoints outside the folder.
func TestCopiedCluster(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{InStorage: true, TaskManagers: 1, Slots: 2})
	program, outside := harness.Trouble(t), filepath.Join(c.Dir, "volume")
	jobs := map[string]harness.Numbering{}
	install := func(name string, more ...string) []string {
		jobs[name] = harness.Numbering{Output: filepath.Join(filepath.Dir(outside), name), N: 1 << 30}
		return slices.Concat([]string{
			"upgrade", "--install", name, program, "--mode", "last-state", "-p", "1", "-D", "execution.checkpointing.interval=1h",
			"-D", "execution.checkpointing.data-inline-threshold=0",
		}, more, jobs[name].Args(500))
	}
	c.Must("checkpoint", c.Must(install("inside")...).LastLine())
	ids := []string{
		c.Must(install("inside", "-D", "execution.checkpointing.num-retained=2")...).LastLine(),
		c.Must(install("outside", "-D", "execution.checkpointing.dir="+outside)...).LastLine(),
	}
	c.Must("checkpoint", ids[0])
	outsideCheckpoint := c.Must("checkpoint", ids[1]).LastLine()
	c.TaskManagers[0].Terminate(t)
	c.JobManagers[0].Signal(t, syscall.SIGSTOP)
	copied := filepath.Join(c.Dir, "copy")
	if err := os.CopyFS(copied, os.DirFS(c.Storage())); err != nil {
		t.Fatal(err)
	}
	before := contents(t, c.Storage(), outside)

	d := harness.NewCluster(t, harness.Layout{
		InStorage: true, Storage: copied, TaskManagers: 1, Slots: 2, Settings: harness.ShortTimeouts,
	})
	for _, id := range ids {
		if j := d.Describe(id); !j.Held || j.State != api.StateCanceled {
			t.Fatalf("the job on the copy is %s, held=%v", j.State, j.Held)
		}
		d.Must("cancel", id)
	}
	if text := d.Must("describe", ids[0]).Stdout; !strings.Contains(text, "weir start "+ids[0]) {
		t.Errorf("no advice:\n%s", text)
	}
	refused := d.Run(install("inside")...)
	harness.CheckError(t, refused, 4, "is held", "weir start --held")
	harness.CheckError(t, d.Run("snapshot", "delete", "--yes", outsideCheckpoint), 4, "another cluster")
	if r := d.Must("start", "-d", ids[1], "-s", outsideCheckpoint, "--restore-mode", "claim"); !strings.Contains(r.Stderr, "is not inherited") ||
		!strings.Contains(r.Stderr, "is not claimed") {
		t.Errorf("the outside folder is not mentioned: %v", r)
	}
	d.Follow(refused.Stderr, advice.ReleaseAllHeld())
	if r := d.Must("start", "--held"); !strings.Contains(r.Stderr, "no job is held") {
		t.Errorf("a second release: %v", r)
	}
	for _, j := range d.List() {
		if !api.Terminal(j.State) {
			d.Must("checkpoint", j.ID)
			d.AwaitJob(j.ID, "needs no other folder", func(j *api.Job) bool { return len(j.Needs) == 0 })
			d.Must("stop", j.ID, "--savepointPath", filepath.Join(d.Dir, "savepoints"))
		}
	}
	if after := contents(t, c.Storage(), outside); !maps.Equal(before, after) {
		t.Errorf("the original's files have changed: %d before, %d now", len(before), len(after))
	}
	for _, n := range jobs {
		harness.CheckWrittenOnce(t, n.Output, len(harness.Published(t, n.Output)))
	}
}

// TestLocationOfFolder restarts a JobManager under a second path of its folder, and then as a drill.
func TestLocationOfFolder(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{InStorage: true, TaskManagers: 1, Slots: 2})
	id := c.StartCount(1000)
	c.AwaitCheckpoints(id, 1)
	link := filepath.Join(c.Dir, "link")
	if err := os.Symlink(c.Storage(), link); err != nil {
		t.Fatal(err)
	}
	c.JobManagers[0].Terminate(t)
	c.TaskManagers[0].Terminate(t)
	same := harness.NewCluster(t, harness.Layout{InStorage: true, Storage: link, TaskManagers: 1, Slots: 2})
	same.AwaitJob(id, "runs", harness.IsRunning)
	same.JobManagers[0].Terminate(t)
	same.TaskManagers[0].Terminate(t)
	drill := harness.NewCluster(t, harness.Layout{
		InStorage: true, Storage: link, TaskManagers: 1, Slots: 2, Settings: []string{"high-availability.location=drill"},
	})
	if j := drill.Describe(id); !j.Held {
		t.Errorf("in a drill the job is %s", j.State)
	}
	released := drill.Follow(drill.Must("describe", id).Stdout, advice.ReleaseHeld(id)).LastLine()
	c.EndInput(id)
	if line := drill.AwaitFinished(released).Result.ClosingLine; !strings.HasSuffix(line, harness.CountResult) {
		t.Errorf("the released job ends with %s", line)
	}
}

// TestOtherClustersSnapshots lets two clusters share a checkpoint folder.
func TestOtherClustersSnapshots(t *testing.T) {
	t.Parallel()
	shared := []string{"execution.checkpointing.dir=" + harness.Folder(t)}
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2, Settings: shared})
	id := c.Submit(append([]string{"-D", "execution.checkpointing.interval=1h", harness.Trouble(t)},
		harness.Numbering{Output: filepath.Join(c.Dir, "out"), N: 1 << 30}.Args(500)...)...)
	path := c.Must("checkpoint", id).LastLine()
	other := harness.NewCluster(t, harness.Layout{Settings: shared})
	all, err := other.Client.Snapshots(t.Context())
	if err != nil || len(all.Snapshots) != 1 || all.Snapshots[0].Owner != api.SnapshotOfUnknown {
		t.Errorf("%v: %+v", err, all)
	}
	harness.CheckError(t, other.Run("snapshot", "delete", "--yes", path), 4, "another cluster", "--offline")
	if r := other.Must(append([]string{"run", "-d", "-s", path, "--restore-mode", "claim", harness.Trouble(t)},
		harness.Numbering{Output: filepath.Join(other.Dir, "out"), N: 1 << 30}.Args(500)...)...); !strings.Contains(r.Stderr, "is not claimed") {
		t.Errorf("the checkpoint of a running job is claimed: %v", r)
	}
	c.Must("snapshot", "verify", path)
	unused := c.Must("savepoint", id, c.Dir).LastLine()
	other.Follow(other.Run("snapshot", "delete", "--yes", unused).Stderr, advice.DeleteUnchecked(unused))
	if _, err := os.Stat(unused); err == nil {
		t.Error("the savepoint is not deleted")
	}
	c.Must("snapshot", "verify", c.Must("checkpoint", id).LastLine())
}
