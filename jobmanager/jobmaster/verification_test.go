package jobmaster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// verifiedJob starts a job that takes one periodic checkpoint, and returns a file of it. Each record
// has a new key, so later checkpoints list the file too.
func verifiedJob(w *world, settings ...string) (j *testJob, file string) {
	c := new(counting)
	j = w.submit(func(env *weir.Env) error {
		env.From("in", generator.Range(1<<30, weir.Self[uint64], generator.Rate(20)), weir.Parallelism(1)).
			KeyBy(weir.Self[uint64]).
			Process("count", func(s *weir.Setup) counter { return counter{c, s.Value[uint64]("n")} }).
			To("out", c)
		return nil
	}, withFiles(append([]string{
		"execution.checkpointing.min-pause", "1 h", "execution.checkpointing.verification.interval", "5 s",
	}, settings...)...), nil)
	j.nextCheckpoint()
	files, err := filepath.Glob(filepath.Join(j.CheckpointFolder(), "shared", "*"))
	w.check(err)
	return j, files[0]
}

// TestMissingFileIsRepaired also checks the rate limit, and that the next leader knows the result.
func TestMissingFileIsRepaired(t *testing.T) {
	inWorld(t, func(w *world) {
		j, file := verifiedJob(w, "execution.checkpointing.verification.rate", "64kb")
		w.check(os.Remove(file))
		w.until("the proof", func() bool { return j.view().Integrity.ProvedAt != nil })
		v := j.view()
		got := v.Integrity
		if v.Restarts != 0 || got.RepairedFiles != 1 || got.Repaired[0].Path != file || got.Checkpoint != 2 {
			w.t.Fatalf("%d restarts; %+v", v.Restarts, got)
		}
		// At this rate, each file takes a second of virtual time.
		if took := got.ProvedAt.Sub(*got.Since); took < time.Duration(got.Files)*time.Second {
			w.t.Errorf("%d files are read in %v", got.Files, took)
		}
		w.check(j.Operate(w.t.Context(), &metapb.Operation{TriggerId: "t", Kind: metapb.Operation_KIND_CHECKPOINT}))
		w.until("checkpoint 3", func() bool { return j.view().LastCheckpoint.ID == 3 })
		j.newLeader()
		w.until("the persisted result", func() bool {
			now := j.view().Integrity
			return now.RepairedFiles == 1 && now.ProvedAt.Equal(*got.ProvedAt)
		})
	})
}

// TestDamageAlert: a program that does not repair keeps running, with an alert that ends when the
// file is put back.
func TestDamageAlert(t *testing.T) {
	inWorld(t, func(w *world) {
		j, file := verifiedJob(w)
		j.mu.Lock()
		j.dropRepairs = true
		j.mu.Unlock()
		w.check(os.Rename(file, file+".backup"))
		w.until("the alert", func() bool { return j.view().Integrity.Alert != "" })
		alert := j.view().Integrity.Alert
		for _, want := range []string{file + " is damaged or missing", "from a backup", "--full", "Every retained checkpoint"} {
			if !strings.Contains(alert, want) {
				w.t.Errorf("the alert lacks %q: %s", want, alert)
			}
		}
		m, err := j.Metrics(w.t.Context(), false)
		w.check(err)
		if m.Integrity.Damaged != 1 || !m.Integrity.ProvedAt.IsZero() || w.logged("REPAIR_FAILED") != 1 {
			w.t.Errorf("metrics %+v; %d alerts in the log", m.Integrity, w.logged("REPAIR_FAILED"))
		}
		w.check(j.Operate(w.t.Context(), &metapb.Operation{
			TriggerId: "t", Kind: metapb.Operation_KIND_RESCALE, JobParallelism: 1,
		}))
		w.until("the refusal of the rescale", func() bool {
			return j.metadata().Operations[0].State == metapb.Operation_STATE_FAILED
		})
		w.check(os.Rename(file+".backup", file))
		w.until("the proof", func() bool { return j.view().Integrity.ProvedAt != nil })
		if v := j.view(); v.Integrity.Alert != "" || v.Restarts != 0 || v.Parallelism != 2 {
			w.t.Errorf("%d restarts, parallelism %d; %+v", v.Restarts, v.Parallelism, v.Integrity)
		}
	})
}

// TestDeletedFolder checks that the job keeps its state while its checkpoint folder is missing, and
// writes it again when the folder is back, although no verification is due.
func TestDeletedFolder(t *testing.T) {
	inWorld(t, func(w *world) {
		j, _ := verifiedJob(w, "execution.checkpointing.min-pause", "0 s", "execution.checkpointing.verification.interval", "24 h")
		w.check(os.RemoveAll(j.CheckpointFolder()))
		w.until("nine failures", func() bool { return j.view().Checkpoints.Failed >= 9 })
		m, err := j.Metrics(w.t.Context(), false)
		w.check(err)
		if v := j.view(); v.Restarts != 0 || m.Integrity.Damaged == 0 || !strings.Contains(v.Integrity.Alert, "mkdir -p ") {
			w.t.Fatalf("%d restarts; %+v; metrics %+v", v.Restarts, v.Integrity, m.Integrity)
		}
		w.check(os.Mkdir(j.CheckpointFolder(), 0o750))
		w.until("the proof", func() bool { return j.view().Integrity.ProvedAt != nil })
		// A repair or a compaction has replaced the lost files. The first regular pass would be later.
		if v := j.view(); v.Restarts != 0 || v.Integrity.Alert != "" || v.Integrity.Since.Sub(v.SubmittedAt) > 5*time.Minute {
			w.t.Errorf("%d restarts; %+v", v.Restarts, v.Integrity)
		}
	})
}

// vanishingFolder is a checkpoint folder that is deleted as soon as the object last is committed.
type vanishingFolder struct {
	*objstore.FS
	last string
}

func (f vanishingFolder) Create(ctx context.Context, name string) (objstore.Writer, error) {
	w, err := f.FS.Create(ctx, name)
	if err != nil || name != f.last {
		return w, err
	}
	return lastWriter{w, f.Path()}, nil
}

type lastWriter struct {
	objstore.Writer
	folder string
}

func (w lastWriter) Commit(ctx context.Context) error {
	err := w.Writer.Commit(ctx)
	for os.RemoveAll(w.folder) != nil { // a merge may add a file meanwhile
	}
	return err
}

// TestDeletedFolderIsNotTakenForMoved checks that the alert does not ask for a folder that no longer
// exists anywhere.
func TestDeletedFolderIsNotTakenForMoved(t *testing.T) {
	settings := []string{"execution.checkpointing.min-pause", "0 s", "execution.checkpointing.verification.interval", "24 h"}
	followAlert := func(w *world, j *testJob) {
		failed := j.view().Checkpoints.Failed
		w.until("three more failures", func() bool { return j.view().Checkpoints.Failed >= failed+3 })
		advicetest.Command(w.t, j.view().Integrity.Alert, advice.CreateCheckpointFolder(j.CheckpointFolder()))
		w.check(os.Mkdir(j.CheckpointFolder(), 0o750))
		w.until("the proof", func() bool { return j.view().Integrity.ProvedAt != nil })
		if v := j.view(); v.Restarts != 0 || v.Integrity.Alert != "" {
			w.t.Errorf("%d restarts; %+v", v.Restarts, v.Integrity)
		}
	}
	t.Run("just after a write", func(t *testing.T) {
		inWorld(t, func(w *world) {
			w.folders = func(location string) (objstore.Store, error) {
				s, err := objstore.Parse(location)
				if err != nil {
					return nil, err
				}
				return vanishingFolder{s.(*objstore.FS), "chk-3/" + metapb.MetadataFile}, nil
			}
			j, _ := verifiedJob(w, settings...)
			followAlert(w, j)
			if n := w.logged("has been moved"); n != 0 {
				w.t.Errorf("the log says %d times that the folder has been moved", n)
			}
		})
	})
	t.Run("after a move", func(t *testing.T) {
		inWorld(t, func(w *world) {
			j, _ := verifiedJob(w, settings...)
			moved := j.CheckpointFolder() + ".moved"
			w.check(os.Rename(j.CheckpointFolder(), moved))
			w.until("the alert", func() bool { return strings.Contains(j.view().Integrity.Alert, "same folder back") })
			synctest.Wait()
			w.check(os.RemoveAll(moved))
			followAlert(w, j)
		})
	})
}

// TestFolderComesBack checks that failing checkpoints restart the job again once it can be restored.
func TestFolderComesBack(t *testing.T) {
	inWorld(t, func(w *world) {
		j, _ := verifiedJob(w, "execution.checkpointing.min-pause", "0 s", "execution.checkpointing.verification.interval", "24 h")
		folder, backup := j.CheckpointFolder(), w.t.TempDir()+"/backup"
		synctest.Wait()
		w.check(os.CopyFS(backup, os.DirFS(folder)))
		w.check(os.RemoveAll(folder))
		w.until("nine failures", func() bool { return j.view().Checkpoints.Failed >= 9 })
		for id := range 200 { // files in place of their folders make the next checkpoints fail
			w.check(os.WriteFile(fmt.Sprint(backup, "/chk-", j.view().LastCheckpoint.ID+uint64(id)+1), nil, 0o600))
		}
		w.check(os.Rename(backup, folder))
		w.until("a restart", func() bool { return j.view().Restarts > 0 })
	})
}

// TestRenamedFolder checks that a folder that is open, but no longer at its path, raises the alert,
// and that a new leader does not create another in its place.
func TestRenamedFolder(t *testing.T) {
	inWorld(t, func(w *world) {
		j, _ := verifiedJob(w, "execution.checkpointing.min-pause", "0 s", "execution.checkpointing.verification.interval", "24 h")
		folder := j.CheckpointFolder()
		w.check(os.Rename(folder, folder+".moved"))
		w.until("nine failures", func() bool { return j.view().Checkpoints.Failed >= 9 })
		if v := j.view(); v.Restarts != 0 || !strings.Contains(v.Integrity.Alert, "same folder back at "+folder) {
			w.t.Fatalf("%d restarts; %+v", v.Restarts, v.Integrity)
		}
		w.check(os.Rename(folder+".moved", folder))
		w.until("the proof", func() bool { v := j.view().Integrity; return v.ProvedAt != nil && v.Alert == "" })
		w.check(os.Rename(folder, folder+".moved"))
		j.newLeader()
		w.until("the failure to take over", func() bool { return w.logged("is its file system mounted?") > 0 })
		if _, err := os.Stat(folder); err == nil {
			w.t.Fatal("the new leader has created the folder")
		}
		w.check(os.Rename(folder+".moved", folder))
		j.nextCheckpoint()
	})
}

// TestMergeStartsTheRepair checks that damage that a subtask finds is recorded, although no
// verification is due.
func TestMergeStartsTheRepair(t *testing.T) {
	inWorld(t, func(w *world) {
		j, file := verifiedJob(w, "execution.checkpointing.verification.interval", "0 s")
		w.check(os.Truncate(file, 10)) // the local copy is a link
		w.check(j.Operate(w.t.Context(), &metapb.Operation{TriggerId: "t", Kind: metapb.Operation_KIND_CHECKPOINT, Full: true}))
		w.until("the proof", func() bool { v := j.view().Integrity; return v != nil && v.ProvedAt != nil })
		if v := j.view(); v.Restarts != 0 || v.Integrity.RepairedFiles != 1 || v.Integrity.Repaired[0].Path != file {
			w.t.Errorf("%d restarts; %+v", v.Restarts, v.Integrity)
		}
	})
}

// TestProgramThatCannotRepair checks that an upgrade can't cancel a job with known damage, and that
// the full checkpoint that the alert advises ends the damage.
func TestProgramThatCannotRepair(t *testing.T) {
	inWorld(t, func(w *world) {
		j, file := verifiedJob(w)
		j.mu.Lock()
		j.dropRepairs = true
		j.mu.Unlock()
		w.check(os.Remove(file))
		w.until("the alert", func() bool { return j.view().Integrity.Alert != "" })
		if e, _ := errors.AsType[*api.Error](j.Cancel(w.t.Context(), true)); e == nil || e.Code != "CHECKPOINT_DAMAGED" {
			w.t.Fatalf("the cancel of an upgrade: %v", e)
		}
		line := advicetest.Command(w.t, j.view().Integrity.Alert, advice.FullCheckpoint(string(j.ID())))
		w.check(j.Operate(w.t.Context(), &metapb.Operation{
			TriggerId: "t", Kind: metapb.Operation_KIND_CHECKPOINT, Full: strings.HasSuffix(line, " --full"),
		}))
		w.until("the proof", func() bool { return j.view().Integrity.ProvedAt != nil })
		j.newLeader()
		j.nextCheckpoint()
	})
}

// TestNoAlarmWithoutFiles: with the storage jobmanager, a checkpoint is its _metadata.
func TestNoAlarmWithoutFiles(t *testing.T) {
	inWorld(t, func(w *world) {
		j := w.submit(new(counting).as("count"), map[string]string{
			"execution.checkpointing.storage": "jobmanager", "execution.checkpointing.verification.interval": "5 s",
		}, nil)
		w.until("the proof", func() bool { v := j.view().Integrity; return v != nil && v.ProvedAt != nil })
		if v := j.view().Integrity; v.Files == 0 || v.RepairedFiles != 0 || w.logged("FILE_DAMAGED") != 0 {
			w.t.Errorf("%+v", v)
		}
	})
}
