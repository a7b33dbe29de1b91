//go:build cluster

package cluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// TestJobManagerStorage tests execution.checkpointing.storage=jobmanager. In this mode, subtasks
// send their state with the checkpoint acknowledgements, and the JobManager writes all of it into
// _metadata. If a state exceeds the size limit, the job's failure must name that state and the
// setting for the limit.
func TestJobManagerStorage(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 3,
		Settings: []string{"execution.checkpointing.storage=jobmanager"}})
	id := c.StartCount(50_000)
	path := c.Must("checkpoint", id).LastLine()
	var files []string
	err := filepath.WalkDir(filepath.Dir(path), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() == "_job" { // the manifest and the program are not state
			return fs.SkipDir
		}
		if err == nil && !d.IsDir() && d.Name() != "_metadata" && !strings.HasPrefix(d.Name(), ".") {
			files = append(files, path)
		}
		return nil // ignore files that are deleted during the walk
	})
	if err != nil || len(files) > 0 {
		t.Errorf("there are files other than _metadata: %q, %v", files, err)
	}
	j := c.Describe(id)
	for _, p := range c.TaskManagers {
		if p.PID() == j.Vertices[0].Subtasks[0].TaskManagerPID {
			p.Kill(t)
		}
	}
	c.FinishRestoredCount(j)
	savepoint := c.StartCount(50_000)
	at := c.Must("savepoint", savepoint, filepath.Join(c.Dir, "savepoints")).LastLine()
	c.Must("snapshot", "verify", at)
	c.FinishCount(savepoint)
	c.CountFrom(at)
	id = c.SubmitCount(100_000, "-D", "execution.checkpointing.jobmanager-storage.max-state-size=10kb",
		"-D", "restart-strategy.type=none",
		"-D", "execution.checkpointing.tolerable-failed-checkpoints=0")
	j = c.AwaitJob(id, "is FAILED", func(j *api.Job) bool { return j.State == api.StateFailed })
	want := []string{"state \"count\" has more than 10240 bytes in one subtask",
		"execution.checkpointing.jobmanager-storage.max-state-size"}
	for _, w := range want {
		if !strings.Contains(j.LastFailure.Cause, w) {
			t.Errorf("the failure is %q, lacks %q", j.LastFailure.Cause, w)
		}
	}
}

// TestJobManagerStorageRestores runs workers as a user who can read neither checkpoints nor savepoints,
// and takes one job through each way of starting from a savepoint.
func TestJobManagerStorageRestores(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can start processes of another user")
	}
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 4, Late: true,
		Settings: []string{"taskmanager.worker.user=nobody", "execution.checkpointing.storage=jobmanager"}})
	private, hold := filepath.Join(c.Dir, "savepoints"), filepath.Join(c.Dir, "hold")
	err := errors.Join(os.Mkdir(private, 0o700), os.WriteFile(hold, nil, 0o644), os.Chmod(c.Dir, 0o711), os.Chmod(harness.Scratch, 0o711))
	if err != nil {
		t.Fatal(err)
	}
	c.JobManagers[0].Start(t)
	c.TaskManagers[0].Start(t)
	c.AwaitSlots(4)
	program := []string{harness.Binary(t, "./integration/cluster/jobs/count"), "--", "--rate", "50000", "--hold", hold}
	id := c.Submit(slices.Concat([]string{
		"-D", "execution.checkpointing.interval=0", "-D", "execution.checkpointing.savepoint-dir=" + private,
	}, program)...)
	c.AwaitJob(id, "has most of its keys", func(j *api.Job) bool {
		if j.State != api.StateRunning {
			return false
		}
		m := j.Vertices[1].Subtasks[0].Metrics
		return m != nil && m.ReadRecords > 2*harness.CountKeys
	})
	canonical := c.Must("stop", id).LastLine()
	if files, err := filepath.Glob(filepath.Join(canonical, "*.sst")); len(files) == 0 {
		t.Fatalf("all state of the savepoint is inline: %v", err)
	}

	// Without a checkpoint, the next leader restarts the job from the savepoint.
	id = c.Must("start", "-d", id).LastLine()
	first := c.AwaitJob(id, "runs", func(j *api.Job) bool { return j.State == api.StateRunning })
	c.JobManagers[0].Kill(t)
	c.KillWorker(first, c.TaskManagers[0])
	c.JobManagers[0].Start(t)
	j := c.AwaitJob(id, "runs again", func(j *api.Job) bool { return j.State == api.StateRunning && j.Incarnation > first.Incarnation })
	if from := j.Checkpoints.RestoredFrom; from == nil || from.Path != canonical {
		t.Errorf("the job was restored from %+v, want %s", from, canonical)
	}
	c.Must("rescale", id, "-p", "2")
	for _, flag := range []string{"--mode=savepoint", "--mode=last-state", "--blue-green"} {
		id = c.Must(slices.Concat([]string{"upgrade", flag, id}, program)...).LastLine()
	}
	c.CountFrom(c.Must("stop", id, "--type", "native").LastLine())
	c.CountFrom(canonical, "-D", "state.backend.type=heap", "--restore-mode", "CLAIM")
}
