package session

import (
	"context"
	"testing"

	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/proto/weirpb"
)

// leading is a non-nil Leader whose methods must not be called.
type leading struct{ Leader }

// TestRegistrationRefused checks which registrations are refused, and that a refusal is final if
// retrying can't help. A TaskManager without a cluster id may join any cluster.
func TestRegistrationRefused(t *testing.T) {
	s := New(Options{ClusterID: "payments", Version: "0.6.0"})
	for _, c := range []struct {
		name           string
		change         func(*weirpb.RegisterTaskManager)
		refused, final bool
	}{
		{"no cluster named", func(*weirpb.RegisterTaskManager) {}, false, false},
		{"the same cluster", func(h *weirpb.RegisterTaskManager) { h.ClusterId = "payments" }, false, false},
		{"another cluster", func(h *weirpb.RegisterTaskManager) { h.ClusterId = "weir" }, true, true},
		{"the previous minor", func(h *weirpb.RegisterTaskManager) { h.Version = "0.5.2" }, false, false},
		{"an older minor", func(h *weirpb.RegisterTaskManager) { h.Version = "0.4.0" }, true, true},
		{"a newer minor", func(h *weirpb.RegisterTaskManager) { h.Version = "0.7.0" }, true, false},
		{"no slots", func(h *weirpb.RegisterTaskManager) { h.Slots = 0 }, true, true},
		{"no id", func(h *weirpb.RegisterTaskManager) { h.TaskmanagerId = "" }, true, true},
		{"another host on loopback", func(h *weirpb.RegisterTaskManager) { h.Machine = "elsewhere" }, true, true},
	} {
		hello := &weirpb.RegisterTaskManager{
			ProtocolVersion: weirpb.ProtocolVersion, TaskmanagerId: "tm-1", Slots: 1, Host: "127.0.0.1",
			Machine: host.ID(),
		}
		c.change(hello)
		if reason, final := s.refusal(leading{}, hello); (reason != "") != c.refused || final != c.final {
			t.Errorf("%s: refused with %q, final %v; want %v, final %v", c.name, reason, final, c.refused, c.final)
		}
	}
}

// TestQueueIsBounded checks that the stream is closed when a TaskManager stops reading and its
// queue is full.
func TestQueueIsBounded(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	tm := &TaskManager{cancel: cancel, out: loop.NewQueue[*weirpb.ToTaskManager]()}
	for range loop.QueueCapacity {
		tm.Send(nil)
	}
	if ctx.Err() != nil {
		t.Fatal("given up too early")
	}
	tm.Send(nil)
	if left, _ := tm.out.Take(); ctx.Err() == nil || len(left) != loop.QueueCapacity {
		t.Error("the queue grows beyond its bound")
	}
}
