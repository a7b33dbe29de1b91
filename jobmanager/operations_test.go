package jobmanager

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/stream"
)

const secondJob = job.ID("fedcba9876543210fedcba9876543210")

// operationEnds waits until an operation has ended and returns its result or its failure.
func (w *world) operationEnds(id job.ID, trigger string) (r *api.OperationResult, err error) {
	w.t.Helper()
	w.until("the operation ends", func() bool {
		o, lookErr := w.manager.API().Operation(w.t.Context(), id, trigger)
		if errors.Is(lookErr, api.ErrUnavailable) {
			return false
		}
		if lookErr != nil {
			w.t.Fatal(lookErr)
		}
		var over bool
		r, over, err = o.Ended()
		return over
	})
	return r, err
}

func must[T any](v T, err error) func(t *testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// code returns the code of an api.Error, or "" for other errors.
func code(err error) string {
	var e *api.Error
	if errors.As(err, &e) {
		return e.Code
	}
	return ""
}

// savepoint takes a savepoint of testJob in dir and returns its location.
func (w *world) savepoint(dir string) string {
	w.t.Helper()
	trigger := must(w.manager.API().Savepoint(w.t.Context(), testJob, api.SavepointRequest{TargetDirectory: dir}))(w.t)
	return must(w.operationEnds(testJob, trigger))(w.t).Location
}

func TestSavepoint(t *testing.T) {
	for _, format := range []string{"", api.FormatNative} {
		inWorld(t, func(t *testing.T, w *world) {
			w.join("tm1")
			w.mustSubmit()
			w.checkpoints(1)
			dir := filepath.Join(w.dir, "sp")
			request := api.SavepointRequest{TriggerID: "t1", TargetDirectory: "file://" + dir, FormatType: format}
			for range 2 { // repeating the request must not take a second savepoint
				if trigger, err := w.manager.API().Savepoint(t.Context(), testJob, request); err != nil ||
					trigger != "t1" {
					t.Fatalf("savepoint: %q, %v", trigger, err)
				}
			}
			r := must(w.operationEnds(testJob, "t1"))(t)
			if !strings.HasPrefix(r.Location, dir+"/savepoint-012345-") || r.CheckpointID == 0 {
				t.Errorf("result %+v", r)
			}
			s := must(savepoint.Open(t.Context(), r.Location))(t)
			if m := s.Metadata(); !m.SelfContained || m.CheckpointId != r.CheckpointID {
				t.Errorf("savepoint of checkpoint %d, self-contained %v; want checkpoint %d", m.CheckpointId,
					m.SelfContained, r.CheckpointID)
			}
			if err := s.Close(); err != nil {
				t.Error(err)
			}
			if n := len(must(os.ReadDir(dir))(t)); n != 1 {
				t.Errorf("%d savepoints, want one", n)
			}
			// The checkpoint from which the savepoint was copied is deleted like any other once
			// there are newer ones.
			w.checkpoints(8)
			w.until("it is subsumed", func() bool {
				_, err := os.Stat(filepath.Join(w.dir, "checkpoints", string(testJob),
					stream.CheckpointID(r.CheckpointID).String()))
				return errors.Is(err, os.ErrNotExist)
			})
			if again := must(w.operationEnds(testJob, "t1"))(t); *again != *r {
				t.Errorf("result %+v, was %+v", again, r)
			}
		})
	}
}

// TestStop checks a stop with and without drain. The job must finish, its checkpoints must be
// deleted, and the savepoint must be valid and known to the next leader.
func TestStop(t *testing.T) {
	for _, drain := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world) {
			tm := w.join("tm1")
			w.mustSubmit("execution.checkpointing.savepoint-dir=" + filepath.Join(w.dir, "sp"))
			w.running()
			trigger := must(w.manager.API().Stop(t.Context(), testJob, api.StopRequest{Drain: drain}))(t)
			w.finished()
			r := must(w.operationEnds(testJob, trigger))(t)
			if _, err := savepoint.Verify(t.Context(), r.Location); err != nil {
				t.Error(err)
			}
			if tm.saw("drain") > 0 != drain || tm.saw("trigger stop") > 0 == drain ||
				tm.saw("trigger terminal") > 0 != drain {
				t.Errorf("the TaskManager received %q", tm.commands())
			}
			w.until("it is cleaned up", func() bool {
				_, err := os.Stat(filepath.Join(w.dir, "checkpoints", string(testJob)))
				return errors.Is(err, os.ErrNotExist)
			})
			w.depose()
			if again := must(w.operationEnds(testJob, trigger))(t); again.Location != r.Location {
				t.Errorf("under the next leader the savepoint is at %s, was at %s", again.Location, r.Location)
			}
			if _, err := w.manager.API().Savepoint(t.Context(), testJob,
				api.SavepointRequest{TargetDirectory: "/x"}); code(err) != "JOB_ENDED" {
				t.Errorf("savepoint of a job that has ended: %v", err)
			}
			if again, err := w.manager.API().Stop(t.Context(), testJob, api.StopRequest{
				TargetDirectory: "/x", TriggerID: trigger,
			}); again != trigger || err != nil {
				t.Errorf("the same stop again: %q, %v", again, err)
			}
			if _, err := w.manager.API().Savepoint(t.Context(), testJob, api.SavepointRequest{
				TargetDirectory: "/x", TriggerID: trigger,
			}); code(err) != "OPERATION_RUNNING" {
				t.Errorf("a savepoint under the trigger id of a stop: %v", err)
			}
		})
	}
}

// TestStopFails checks that a job keeps running, without a restart, if a subtask declines the
// checkpoint that was triggered to stop the job.
func TestStopFails(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.join("tm1")
		w.mustSubmit()
		w.running()
		tm.set(func() { tm.refuses = stream.StopBarrier })
		trigger := must(w.manager.API().Stop(t.Context(), testJob, api.StopRequest{
			TargetDirectory: filepath.Join(w.dir, "sp"),
		}))(t)
		if _, err := w.operationEnds(testJob, trigger); code(err) != "CHECKPOINT_FAILED" ||
			!strings.Contains(err.Error(), "disk full") {
			t.Errorf("stop: %v", err)
		}
		n := w.view().Checkpoints.Completed
		w.checkpoints(n + 2)
		if tm.saw("deploy") != 1 {
			t.Errorf("the job was restarted: %q", tm.commands())
		}
		tm.end()
		w.finished()
	})
}

// slowCopy makes savepoint copies block until release is called. They then fail with err, or
// proceed if err is nil.
func (w *world) slowCopy(err error) (release func()) {
	ready := make(chan struct{})
	w.manager.copySnapshot = func(ctx context.Context, from, to string, kind metapb.SnapshotType, see func(done, all uint64)) (uint64, error) {
		see(1<<20, 4<<20)
		select {
		case <-ready:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
		if err != nil {
			return 0, err
		}
		return submission.NewCopier().Copy(ctx, from, to, kind, see)
	}
	return func() { close(ready) }
}

// TestOperationsSurviveTheLeader checks that the next leader completes a savepoint or a stop,
// whichever phase the previous leader was lost in.
func TestOperationsSurviveTheLeader(t *testing.T) {
	for name, begin := range map[string]func(w *world, tm *scriptedTM) (trigger string, after func()){
		"savepoint, while it is copied": func(w *world, tm *scriptedTM) (string, func()) {
			release := w.slowCopy(nil)
			trigger := must(w.manager.API().Savepoint(w.t.Context(), testJob, api.SavepointRequest{
				TargetDirectory: filepath.Join(w.dir, "sp"),
			}))(w.t)
			w.until("it is copied", func() bool {
				o, err := w.manager.API().Operation(w.t.Context(), testJob, trigger)
				return err == nil &&
					o.Progress == api.OperationProgress{Phase: api.PhaseCopy, Bytes: 4 << 20, CopiedBytes: 1 << 20}
			})
			return trigger, release
		},
		"stop, before its checkpoint": func(w *world, tm *scriptedTM) (string, func()) {
			tm.set(func() { tm.silent = true })
			trigger := must(w.manager.API().Stop(w.t.Context(), testJob, api.StopRequest{
				TargetDirectory: filepath.Join(w.dir, "sp"),
			}))(w.t)
			w.until("it is triggered", func() bool { return w.view().Checkpoints.InProgress > 0 })
			return trigger, func() { tm.set(func() { tm.silent = false }) }
		},
		"stop, its job has ended": func(w *world, tm *scriptedTM) (string, func()) {
			release := w.slowCopy(nil)
			trigger := must(w.manager.API().Stop(w.t.Context(), testJob, api.StopRequest{
				TargetDirectory: filepath.Join(w.dir, "sp"),
			}))(w.t)
			w.until("the job has ended", func() bool { return w.view().State == "FINISHED" })
			return trigger, release
		},
		"stop, before its commits": func(w *world, tm *scriptedTM) (string, func()) {
			w.fault("/result", 1<<30, false, ha.ErrUnknown)
			trigger := must(w.manager.API().Stop(w.t.Context(), testJob, api.StopRequest{
				TargetDirectory: filepath.Join(w.dir, "sp"),
			}))(w.t)
			w.until("the stop is complete", func() bool {
				return w.view().LastCheckpoint != nil && w.view().LastCheckpoint.Kind == "stop"
			})
			return trigger, func() { w.store.SetFault(nil) }
		},
		"savepoint, its end is not persisted": func(w *world, tm *scriptedTM) (string, func()) {
			trigger := must(w.manager.API().Savepoint(w.t.Context(), testJob, api.SavepointRequest{
				TargetDirectory: filepath.Join(w.dir, "sp"),
			}))(w.t)
			hits := w.fault("/operations/", 1<<30, false, ha.ErrUnknown)
			w.until("it is copied", func() bool { return hits.Load() > 0 })
			return trigger, func() { w.store.SetFault(nil) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				tm := w.join("tm1")
				w.mustSubmit()
				w.running()
				trigger, after := begin(w, tm)
				w.store.SetFault(nil)
				w.depose()
				after()
				r := must(w.operationEnds(testJob, trigger))(t)
				if _, err := savepoint.Verify(t.Context(), r.Location); err != nil {
					t.Error(err)
				}
				if n := len(must(os.ReadDir(filepath.Join(w.dir, "sp")))(t)); n != 1 {
					t.Errorf("%d savepoints, want one", n)
				}
				if strings.HasPrefix(name, "stop") {
					w.finished()
				}
				if name == "stop, before its commits" && tm.saw("deploy stopped") != 1 {
					t.Errorf("the sources were not deployed as stopped: %q", tm.commands())
				}
				tm.end()
				w.finished()
			})
		})
	}
}

// TestCopyFails checks that a job keeps running if its savepoint can't be written. If the job was
// already stopped, its last checkpoint must be kept and named in the error.
func TestCopyFails(t *testing.T) {
	for _, stop := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world) {
			tm := w.join("tm1")
			w.mustSubmit()
			w.running()
			w.slowCopy(errors.New("no space left on device"))()
			var trigger string
			if stop {
				trigger = must(w.manager.API().Stop(t.Context(), testJob, api.StopRequest{TargetDirectory: w.dir}))(t)
			} else {
				trigger = must(w.manager.API().Savepoint(t.Context(), testJob, api.SavepointRequest{
					TargetDirectory: "/sp", CancelJob: true,
				}))(t)
			}
			_, err := w.operationEnds(testJob, trigger)
			if code(err) != "SAVEPOINT_FAILED" || !strings.Contains(err.Error(), "no space left") {
				t.Fatalf("operation: %v", err)
			}
			if !stop {
				n := w.view().Checkpoints.Completed
				w.checkpoints(n + 5)
				if pins := w.pins(); len(pins) > 0 {
					t.Errorf("pins are left: %v", pins)
				}
				tm.end()
				w.finished()
				return
			}
			w.finished()
			w.depose()
			w.until("it has settled", func() bool { return w.view().State == "FINISHED" })
			folder := err.Error()[strings.LastIndex(err.Error(), " ")+1:]
			if _, err := savepoint.Verify(t.Context(), folder); err != nil {
				t.Errorf("what is left of the job: %v", err)
			}
		})
	}
}

// pins returns the persisted pins of testJob's checkpoints. A pin keeps a checkpoint from being
// deleted, and names who needs it.
func (w *world) pins() (pins []string) {
	w.t.Helper()
	s, err := ha.NewJobs(w.store, nil).Get(w.t.Context(), testJob)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, p := range s.Pointers {
		pins = append(pins, p.Pins...)
	}
	return pins
}

func TestCancelWithSavepoint(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.join("tm1")
		w.mustSubmit()
		w.running()
		trigger := must(w.manager.API().Savepoint(t.Context(), testJob, api.SavepointRequest{
			TargetDirectory: filepath.Join(w.dir, "sp"), CancelJob: true,
		}))(t)
		if _, err := w.manager.API().Stop(t.Context(), testJob,
			api.StopRequest{TargetDirectory: w.dir}); code(err) != "OPERATION_RUNNING" {
			t.Errorf("stop beside it: %v", err)
		}
		r := must(w.operationEnds(testJob, trigger))(t)
		if _, err := savepoint.Verify(t.Context(), r.Location); err != nil {
			t.Error(err)
		}
		if r := w.wait(); r.State != "CANCELED" {
			t.Errorf("result %v", r)
		}
	})
}

// TestNoCheckpointAfterTheSavepointOfACancel cancels a job with a savepoint. No later checkpoint
// may complete, even if copying the savepoint takes many checkpoint intervals. A later checkpoint
// would publish results, and a job started from the savepoint would publish them a second time.
func TestNoCheckpointAfterTheSavepointOfACancel(t *testing.T) {
	for _, concurrent := range []string{"1", "3"} {
		for _, newLeader := range []bool{false, true} {
			inWorld(t, func(t *testing.T, w *world) {
				w.join("tm1")
				w.mustSubmit("execution.checkpointing.max-concurrent-checkpoints=" + concurrent)
				w.running()
				release := w.slowCopy(nil)
				trigger := must(w.manager.API().Savepoint(t.Context(), testJob, api.SavepointRequest{
					TargetDirectory: filepath.Join(w.dir, "sp"), CancelJob: true,
				}))(t)
				w.until("the checkpoint is pinned", func() bool { return len(w.pins()) > 0 })
				if newLeader {
					w.depose()
				}
				<-time.After(time.Minute) // virtual time
				release()
				r := must(w.operationEnds(testJob, trigger))(t)
				w.wait()
				saved := must(savepoint.Describe(t.Context(), r.Location))(t).CheckpointID
				if last := w.view().LastCheckpoint.ID; last != saved {
					t.Errorf("%s at a time, new leader %v: checkpoint %d has completed after the savepoint %d",
						concurrent, newLeader, last, saved)
				}
			})
		}
	}
}

// TestCancelDuringSavepoint cancels a job while a savepoint is in progress. The savepoint must fail
// if its checkpoint is still pending, and succeed if its files are already being copied.
func TestCancelDuringSavepoint(t *testing.T) {
	for _, copying := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world) {
			tm := w.join("tm1")
			w.mustSubmit("execution.checkpointing.externalized-checkpoint-retention=DELETE_ON_CANCELLATION")
			w.running()
			release := w.slowCopy(nil)
			tm.set(func() { tm.silent = !copying })
			trigger := must(w.manager.API().Savepoint(t.Context(), testJob, api.SavepointRequest{
				TargetDirectory: filepath.Join(w.dir, "sp"),
			}))(t)
			w.until("the savepoint is in progress", func() bool {
				o := must(w.manager.API().Operation(t.Context(), testJob, trigger))(t)
				return o.Progress.Phase == api.PhaseCopy || !copying && o.Progress.Subtasks == 2
			})
			if err := w.manager.Cancel(t.Context(), testJob); err != nil {
				t.Fatal(err)
			}
			w.until("it is CANCELED", func() bool { return w.view().State == "CANCELED" })
			release()
			r, err := w.operationEnds(testJob, trigger)
			switch {
			case !copying && code(err) != "CHECKPOINT_FAILED":
				t.Errorf("savepoint: %v", err)
			case copying && err != nil:
				t.Errorf("savepoint: %v", err)
			case copying:
				if _, err := savepoint.Verify(t.Context(), r.Location); err != nil {
					t.Error(err)
				}
			}
			w.wait()
		})
	}
}

func TestCheckpointOnDemand(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.join("tm1")
		w.mustSubmit("execution.checkpointing.interval=0")
		w.running()
		for _, kind := range []string{"", api.CheckpointFull} {
			trigger := must(w.manager.API().Checkpoint(t.Context(), testJob,
				api.CheckpointRequest{CheckpointType: kind}))(t)
			if r := must(w.operationEnds(testJob, trigger))(t); r.CheckpointID == 0 {
				t.Errorf("result %+v", r)
			}
		}
		if tm.saw("trigger checkpoint") != 1 || tm.saw("trigger full") != 1 {
			t.Errorf("the TaskManager received %q", tm.commands())
		}
		j := w.view()
		if c := j.Checkpoints.History; len(c) != 2 || c[0].Kind != "full" || c[0].Acked != 2 {
			t.Errorf("history %+v", c)
		}
		d := must(w.manager.API().CheckpointDetails(t.Context(), testJob, j.Checkpoints.History[0].ID))(t)
		if len(d.Vertices) != 2 || d.Vertices[1].UID != "out" || d.Vertices[1].Subtasks[0].AckedAt == nil {
			t.Errorf("details %+v", d)
		}
		// The statistics survive a leader change.
		w.depose()
		w.running()
		if c := w.view().Checkpoints; c.Completed != 2 || c.Restored != 1 || len(c.History) != 2 ||
			c.History[0].Acked != 2 {
			t.Errorf("checkpoints under the next leader %+v", c)
		}
	})
}

// TestOperationsRefused checks the error codes of invalid operation requests.
func TestOperationsRefused(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.join("tm1")
		w.mustSubmit()
		w.running()
		a, ctx := w.manager.API(), t.Context()
		for want, do := range map[string]func() (string, error){
			"NO_SAVEPOINT_DIR": func() (string, error) { return a.Savepoint(ctx, testJob, api.SavepointRequest{}) },
			"BAD_SAVEPOINT_DIR": func() (string, error) {
				return a.Savepoint(ctx, testJob, api.SavepointRequest{TargetDirectory: "sp"})
			},
			"BAD_FORMAT": func() (string, error) {
				return a.Stop(ctx, testJob, api.StopRequest{TargetDirectory: w.dir, FormatType: "zip"})
			},
			"BAD_TRIGGER_ID": func() (string, error) {
				return a.Stop(ctx, testJob, api.StopRequest{TargetDirectory: w.dir, TriggerID: "../x"})
			},
			"JOB_NOT_FOUND": func() (string, error) {
				return a.Stop(ctx, secondJob, api.StopRequest{TargetDirectory: w.dir})
			},
			"BAD_CHECKPOINT_TYPE": func() (string, error) {
				return a.Checkpoint(ctx, testJob, api.CheckpointRequest{CheckpointType: "X"})
			},
			"BAD_PARALLELISM": func() (string, error) { return a.Rescale(ctx, testJob, api.RescaleRequest{}) },
			"JOB_REFUSED": func() (string, error) {
				return a.Rescale(ctx, testJob, api.RescaleRequest{Operators: map[string]int{"nobody": 2}})
			},
			"NO_SNAPSHOT": func() (string, error) { return a.Dispose(ctx, api.DisposalRequest{}) },
		} {
			if _, err := do(); code(err) != want {
				t.Errorf("%s: %v (%s)", want, err, code(err))
			}
		}
		if _, err := a.Operation(ctx, testJob, "nothing"); code(err) != "OPERATION_NOT_FOUND" {
			t.Errorf("operation: %v", err)
		}
	})
}

// TestOperationBeforeLoad requests a savepoint while a new leader can't read the job's checkpoints
// yet. Another savepoint, requested from the previous leader, is still pending. Both savepoints
// must complete.
func TestOperationBeforeLoad(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.join("tm1")
		w.mustSubmit()
		w.checkpoints(1)
		tm.set(func() { tm.silent = true })
		request := api.SavepointRequest{TargetDirectory: filepath.Join(w.dir, "sp")}
		first := must(w.manager.API().Savepoint(t.Context(), testJob, request))(t)
		w.readsFail.Store(true)
		w.depose()
		tm.set(func() { tm.silent = false })
		second := must(w.manager.API().Savepoint(t.Context(), testJob, request))(t)
		w.readsFail.Store(false)
		a, b := must(w.operationEnds(testJob, first))(t), must(w.operationEnds(testJob, second))(t)
		if a.Location == b.Location {
			t.Errorf("both are %s", a.Location)
		}
		tm.end()
		w.finished()
	})
}

// TestProgress checks that a pending checkpoint shows its subtasks and its duration so far.
func TestProgress(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.join("tm1")
		w.mustSubmit()
		w.checkpoints(1)
		tm.set(func() { tm.silent = true })
		w.until("a checkpoint is in progress", func() bool { return w.view().Checkpoints.InProgress == 1 })
		<-time.After(3 * time.Second) // virtual time
		if c := w.view().Checkpoints.History[0]; c.DurationMS < 3000 || c.Subtasks != 2 {
			t.Errorf("checkpoint %+v", c)
		}
	})
}

// TestOperationsUnknown checks that a savepoint is taken exactly once if its transactions have an
// unknown outcome, and that a fenced leader refuses a stop.
func TestOperationsUnknown(t *testing.T) {
	for _, applied := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world) {
			tm := w.join("tm1")
			w.mustSubmit()
			w.running()
			hits := w.fault("/operations/", 5, applied, ha.ErrUnknown)
			w.savepoint(filepath.Join(w.dir, "sp"))
			if n := len(must(os.ReadDir(filepath.Join(w.dir, "sp")))(t)); n != 1 || hits.Load() != 5 {
				t.Errorf("%d savepoints, %d faults", n, hits.Load())
			}
			_, epoch, _ := w.manager.Leader(t.Context())
			w.fault("/operations/", 1, false, ha.ErrFenced)
			if _, err := w.manager.API().Stop(t.Context(), testJob,
				api.StopRequest{TargetDirectory: w.dir}); code(err) != "NO_LEADER" {
				t.Errorf("a fenced leader took a stop: %v", err)
			}
			w.nextEpoch(epoch)
			tm.end()
			w.finished()
		})
	}
}

// TestStopWithoutCopy stops a job with the format CHECKPOINT, which keeps the job's last checkpoint
// instead of copying it to a savepoint. A second job can claim that checkpoint. If the second job
// ends without a checkpoint of its own, a third job can claim the same one immediately. It is
// deleted when the third job no longer needs it.
func TestStopWithoutCopy(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		a := w.manager.API()
		tm := w.join("tm1")
		w.mustSubmit("execution.checkpointing.num-retained=3")
		w.checkpoints(4)
		stop := api.StopRequest{FormatType: api.FormatCheckpoint, Drain: true}
		if _, err := a.Stop(t.Context(), testJob, stop); code(err) != "BAD_FORMAT" {
			t.Errorf("with a drain: %v", err)
		}
		stop.Drain = false
		path := must(w.operationEnds(testJob, must(a.Stop(t.Context(), testJob, stop))(t)))(t).Location
		w.finished()
		if left := must(filepath.Glob(filepath.Join(filepath.Dir(path), "chk-*")))(t); len(left) != 1 ||
			left[0] != path {
			t.Errorf("%q are left, want %s", left, path)
		}
		claim := api.StartRequest{Restore: api.Restore{Mode: api.RestoreClaim}, Settings: map[string]string{
			"execution.checkpointing.interval": "1 h",
		}}
		claim.ID = string(secondJob)
		must(a.StartAgain(t.Context(), testJob, claim))(t)
		if err := w.manager.Cancel(t.Context(), secondJob); err != nil {
			t.Fatal(err)
		}
		must(w.manager.Wait(t.Context(), secondJob))(t)
		claim.ID, claim.Settings = strings.Repeat("3", 32), nil
		if s := must(a.StartAgain(t.Context(), testJob, claim))(t); s.StartedFrom != path {
			t.Errorf("the third job is started from %s, want %s", s.StartedFrom, path)
		}
		w.until("the checkpoint is deleted", func() bool {
			_, err := os.Stat(path)
			return errors.Is(err, os.ErrNotExist)
		})
		tm.end()
	})
}
