package task

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestAwaited checks that a wait has the type of the sink's last error as a field, and keeps its text.
func TestAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		src := r.source("src", 0, &feed{})
		r.from(r.add("sink", sinkKind, 0, func(l *Linker) error {
			In(l, operator.Receiver[int](blockedSink{}))
			return nil
		}), src, forward, nil)
		r.deploy(0, nil)
		task, reason := r.task("src", 0), errors.New("own reason")
		for err, want := range map[error]weirpb.Awaited{
			reason: weirpb.Awaited_AWAITED_UNSPECIFIED,
			connector.AwaitsSourceCommit{Reason: reason}:  weirpb.Awaited_AWAITED_SOURCE_COMMIT,
			connector.AwaitsRowCorrection{Reason: reason}: weirpb.Awaited_AWAITED_ROW_CORRECTION,
		} {
			task.monitor.Waiting("sink", "any words", err)
			time.Sleep(waitAfter)
			if w := task.Waits(new(Stacks)); len(w) != 1 || w[0].Awaits != want || w[0].Error != "own reason" {
				t.Errorf("%T: got %v, want %v", err, w, want)
			}
		}
		r.stop()
	})
}
