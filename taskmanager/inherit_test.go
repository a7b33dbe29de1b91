package taskmanager

import (
	"log/slog"
	"testing"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestPose checks that only the process that inherited a worker's connection can attach as that
// worker.
func TestPose(t *testing.T) {
	for by, may := range map[uint64]bool{7: true, 8: false, 0: false} {
		tm := &TaskManager{log: slog.New(slog.DiscardHandler), inherited: &inherited{}, workers: map[uint64]*worker{}}
		tm.workers[7] = &worker{tm: tm, phase: workerStarting, start: &weirpb.StartWorker{JobId: jobA, WorkerId: 7}}
		hello := &weirpb.AttachWorker{JobId: jobA, WorkerId: 7}
		if w, err := tm.attached(hello, by, loop.NewQueue[*weirpb.ToWorker]()); (err == nil) != may || (w != nil) != may {
			t.Errorf("with the connection of worker %d: %v", by, err)
		}
	}
}
