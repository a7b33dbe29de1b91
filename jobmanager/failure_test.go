package jobmanager

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/weirpb"
)

// fail reports that the first subtask of each deployment on tm has failed.
func (tm *scriptedTM) fail(reason string) {
	tm.set(func() {
		for inc, d := range tm.deployed {
			tm.sendFromSubtask(inc,
				&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Status{Status: &weirpb.SubtaskStatus{
					Subtask: d.Subtasks[0].Subtask, Attempt: d.Attempt, Incarnation: inc,
					State: weirpb.SubtaskStatus_STATE_FAILED, Failure: reason, FailedUid: "in"}}})
		}
	})
}

// TestFailureIsPersisted checks that a failure is persisted when it happens, without waiting for a
// delayed restart.
func TestFailureIsPersisted(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.join("tm1")
		w.mustSubmit("restart-strategy.type=fixed-delay", "restart-strategy.fixed-delay.delay=10 h")
		w.running()
		tm.fail("boom")
		w.until("it has failed", func() bool { return w.view().State == "RESTARTING" && w.view().LastFailure != nil })
		w.depose()
		for range 2 {
			if f := w.view().LastFailure; f == nil || f.Cause != "boom" || f.Task != "in[0]" || f.Operator != "in" || f.Fatal {
				t.Errorf("failure %+v under the next leader", f)
			}
			// End the job, so that the next iteration checks the failure of an ended job.
			if err := w.manager.Cancel(t.Context(), testJob); err != nil {
				t.Fatal(err)
			}
			w.wait()
			w.depose()
		}
	})
}

// TestFailureWithRestart checks when a failure is persisted. If the job restarts immediately, the
// failure and the restart share one transaction. If the restart has to wait for slots, the failure
// gets a transaction of its own.
func TestFailureWithRestart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var together, alone atomic.Int64
		w.store.SetFault(func(txn ha.Txn) (bool, error) {
			has := func(part string) bool {
				return slices.ContainsFunc(txn.Puts, func(e ha.Entry) bool { return strings.HasSuffix(e.Key, part) })
			}
			switch {
			case has("/failures") && has("/incarnation"):
				together.Add(1)
			case has("/failures"):
				alone.Add(1)
			}
			return true, nil
		})
		first := w.join("tm1")
		w.mustSubmit()
		w.running()
		second := w.join("tm2")
		first.leave()
		w.until("it runs again", func() bool { return w.view().Restarts == 1 })
		w.running()
		if together.Load() != 1 || alone.Load() != 0 {
			t.Errorf("%d transactions with the restart, %d of failures alone", together.Load(), alone.Load())
		}
		second.leave()
		w.until("it waits for slots", func() bool { return w.view().Slots != nil })
		w.until("the failure is persisted", func() bool { return alone.Load() == 1 })
		w.depose()
		w.until("the next leader waits", func() bool { return w.view().Slots != nil })
		of := map[string]int{}
		for _, f := range w.view().Failures {
			of[f.TaskManager]++
		}
		if of["tm1"] != 1 || of["tm2"] != 1 {
			t.Errorf("failures by TaskManager under the next leader: %v", of)
		}
	})
}

// TestWaitsForSlots checks the state of a job that waits for slots. It is CREATED before its first
// deployment and RESTARTING afterwards, also under a new leader, and it shows how many slots it
// needs.
func TestWaitsForSlots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.mustSubmit()
		w.until("it waits", func() bool { return w.view().Slots != nil })
		if j := w.view(); j.State != api.StateCreated || *j.Slots != (api.SlotsWanted{Wanted: 1}) {
			t.Errorf("%s, %+v", j.State, j.Slots)
		}
		tm := w.join("tm1")
		w.running()
		if j := w.view(); j.Slots != nil {
			t.Errorf("%+v", j.Slots)
		}
		tm.leave()
		w.until("it waits again", func() bool { return w.view().Slots != nil })
		if j := w.view(); j.State != api.StateRestarting {
			t.Errorf("it is %s", j.State)
		}
		w.depose()
		w.until("the next leader waits", func() bool { return w.view().Slots != nil })
		if j := w.view(); j.State != api.StateRestarting {
			t.Errorf("it is %s under the next leader", j.State)
		}
	})
}

// TestFallbackWarns checks that a job which restores an older checkpoint by itself has a warning.
func TestFallbackWarns(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.join("tm1")
		w.mustSubmit("execution.checkpointing.fallback=always")
		w.checkpoints(3)
		tm.set(func() { tm.silent = true })
		if err := os.Truncate(w.metadataFiles()[2], 10); err != nil {
			t.Fatal(err)
		}
		w.depose()
		w.join("tm2")
		w.until("the job has a warning", func() bool {
			j, err := w.manager.API().Job(t.Context(), testJob)
			return err == nil && len(j.Warnings) > 0
		})
		if got := w.view().Warnings[0].Text; !strings.HasPrefix(got, "checkpoint 3 is damaged, so the job restores checkpoint 2") {
			t.Errorf("the warning is %q", got)
		}
	})
}

// TestFallbackAsks checks a job with fallback=ask whose newest checkpoint is damaged. The job must
// fail instead of restoring an older checkpoint, which would publish results twice. Its checkpoints
// must be kept, so that the user can start a new job from the checkpoint that the error names.
func TestFallbackAsks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.join("tm1")
		w.mustSubmit("execution.checkpointing.fallback=ask")
		w.checkpoints(3)
		tm.set(func() { tm.silent = true })
		files := w.metadataFiles()
		if err := os.Truncate(files[2], 10); err != nil {
			t.Fatal(err)
		}
		w.depose()
		r := w.wait()
		good := filepath.Dir(files[1])
		if r.State != "FAILED" || !strings.Contains(r.Failure, "without consent") ||
			!strings.Contains(r.Failure, " -s "+good+" ") || !strings.Contains(r.Failure, "has 10 bytes") {
			t.Fatalf("result %v", r)
		}
		tm.set(func() { tm.silent, tm.log = false, nil })
		must(w.submitJob(secondJob, api.Restore{Path: good}))(t)
		w.until("the second job is deployed", func() bool { return tm.saw("deploy") == 1 })
		if _, err := os.Stat(files[2]); errors.Is(err, os.ErrNotExist) {
			t.Error("the damaged checkpoint is gone")
		}
	})
}
