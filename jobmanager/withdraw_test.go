package jobmanager

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// TestWithdrawWaiting withdraws a stop, and the savepoint that has given way to it.
func TestWithdrawWaiting(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.join("tm1")
		w.mustSubmit("execution.checkpointing.savepoint-dir="+filepath.Join(w.dir, "sp"), "execution.checkpointing.interval=1h")
		w.running()
		tm.set(func() { tm.silent = true })
		a, ctx := w.manager.API(), t.Context()
		savepoint := must(a.Savepoint(ctx, testJob, api.SavepointRequest{}))(t)
		w.until("it is triggered", func() bool { return must(a.Operation(ctx, testJob, savepoint))(t).Progress.Attempt == 1 })
		stop := must(a.Stop(ctx, testJob, api.StopRequest{}))(t)
		w.until("the stop has its turn", func() bool { return must(a.Operation(ctx, testJob, stop))(t).Progress.Attempt == 1 })
		if got := must(a.WithdrawAll(ctx, testJob, true))(t); !slices.Equal(got, []string{stop}) {
			t.Errorf("withdrawn stops: %q", got)
		}
		if p := must(a.Operation(ctx, testJob, savepoint))(t).Progress; p.NextAttemptAt == nil {
			t.Errorf("the savepoint does not pause: %+v", p)
		}
		if got := must(a.WithdrawAll(ctx, testJob, false))(t); !slices.Equal(got, []string{savepoint}) {
			t.Errorf("withdrawn savepoints: %q", got)
		}
		w.depose()
		tm.set(func() { tm.silent = false })
		for _, trigger := range []string{savepoint, stop} {
			if _, err := w.operationEnds(testJob, trigger); code(err) != "WITHDRAWN" {
				t.Errorf("under the next leader: %v", err)
			}
		}
		completed := must(a.Savepoint(ctx, testJob, api.SavepointRequest{}))(t)
		must(w.operationEnds(testJob, completed))(t)
		check := func() {
			for trigger, want := range map[string]string{stop: "", completed: "NOT_WITHDRAWN", "x": "OPERATION_NOT_FOUND"} {
				if err := a.Withdraw(ctx, testJob, trigger); code(err) != want {
					t.Errorf("withdraw %s: %v, want %q", trigger, err, want)
				}
			}
		}
		check()
		tm.end()
		w.finished()
		check()
	})
}

// TestWithdrawCopy checks that an interrupted copy leaves neither a folder nor a pin, even if it has
// written its last file.
func TestWithdrawCopy(t *testing.T) {
	for _, whole := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world) {
			tm := w.join("tm1")
			w.mustSubmit()
			w.running()
			var written atomic.Bool
			w.manager.copySnapshot = func(ctx context.Context, from, to string, kind metapb.SnapshotType, see func(done, all uint64)) (uint64, error) {
				_, err := submission.NewCopier().Copy(ctx, from, to, kind, see)
				if err == nil && !whole {
					err = os.Remove(filepath.Join(to, "_metadata"))
				}
				written.Store(err == nil)
				<-ctx.Done()
				return 0, context.Cause(ctx)
			}
			dir := filepath.Join(w.dir, "sp")
			trigger := must(w.manager.API().Savepoint(t.Context(), testJob, api.SavepointRequest{TargetDirectory: dir, CancelJob: true}))(t)
			w.until("it is written", written.Load)
			if err := w.manager.API().Withdraw(t.Context(), testJob, trigger); err != nil {
				t.Fatal(err)
			}
			if left := must(os.ReadDir(dir))(t); len(left) > 0 {
				t.Errorf("%v is left", left)
			}
			w.checkpoints(w.view().Checkpoints.Completed + 2)
			tm.end()
			w.finished()
			w.until("no checkpoint is kept", func() bool {
				_, err := os.Stat(filepath.Join(w.dir, "checkpoints", string(testJob)))
				return errors.Is(err, os.ErrNotExist)
			})
		})
	}
}
