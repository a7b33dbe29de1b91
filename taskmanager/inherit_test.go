package taskmanager

import (
	"log/slog"
	"testing"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestPose checks that only the process that inherited a worker's connection can attach as that
// worker, and that a worker of an older program attaches through the socket path.
func TestPose(t *testing.T) {
	for _, c := range []struct {
		inherits bool
		by       uint64 // 0 for a connection through the socket path
		may      bool
	}{
		{true, 7, true}, {true, 0, false}, {true, 8, false}, {false, 0, true}, {false, 8, false},
	} {
		tm := &TaskManager{log: slog.New(slog.DiscardHandler), inherited: &inherited{}, workers: map[uint64]*worker{}}
		tm.workers[7] = &worker{tm: tm, phase: workerStarting, start: &weirpb.StartWorker{
			JobId: jobA, WorkerId: 7, Plan: &metapb.Plan{InheritsSocket: c.inherits}}}
		hello := &weirpb.AttachWorker{JobId: jobA, WorkerId: 7, ProtocolVersion: weirpb.ProtocolVersion}
		if w, err := tm.attached(hello, c.by, loop.NewQueue[*weirpb.ToWorker]()); (err == nil) != c.may ||
			(w != nil) != c.may {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
