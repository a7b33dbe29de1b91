package history

import (
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestBarrier locates a barrier between the source "in" and the sink "count", which has processed 5
// buffers with 500 records in 10 s, and has 6 buffers queued.
func TestBarrier(t *testing.T) {
	for name, c := range map[string]struct {
		acks int
		sent uint64
		want string
	}{
		"at the source":    {1, 3500, "in[0] on host h (for 10s)."},
		"behind records":   {2, 3500, "count[0] on host h (for 9s), with a queue of about 3000 records, or 1m0s of work."},
		"restored records": {2, 0, "count[0] on host h (for 9s), with a queue of about 600 records, or 12s of work."},
		"through":          {3, 3500, ""},
	} {
		var recent stats.Recent
		var parts []coordinator.PartInfo
		begin := time.Unix(1000, 0)
		g := startedUpTo(t, begin, execgraph.TaskRunning)
		for i, n := range []*weirpb.Counters{{}, {RecordsOut: c.sent}, {RecordsIn: 500, BuffersIn: 5, QueuedIn: 6, BusyMs: 10_000}} {
			x, _ := g.Execution(g.Job().Subtasks()[i])
			n.Vertex, n.Epoch, n.Attempt = uint32(x.Subtask.Vertex), x.Attempt.Epoch, x.Attempt.N
			recent.Add(begin, &weirpb.Report{Subtasks: []*weirpb.Counters{n}})
			if parts = append(parts, coordinator.PartInfo{Subtask: x.Subtask}); i < c.acks {
				parts[i].AckedAt = begin.Add(time.Duration(i) * time.Second)
			}
		}
		got := ""
		if b := new(History).Barrier(begin.Add(10*time.Second), 7, parts, g, &recent); b != nil {
			got = barrierPlace(b)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWaitBetweenAttempts(t *testing.T) {
	now := time.Unix(40, 0)
	w := WaitingOperation{
		Operation: &metapb.Operation{Kind: metapb.Operation_KIND_SAVEPOINT}, Kind: "savepoint",
		Progress: api.OperationProgress{Attempt: 2, NextAttemptAt: new(now.Add(8 * time.Second))},
		Last:     &api.Barrier{UID: "call", Subtask: 2, Host: "h", DurationMS: 10_000},
	}
	const want = "The savepoint has been waiting for 40s. It gives way to checkpoints, and attempt 3 begins in 8s. " +
		"Its barrier was last at call[2] on host h (for 10s)."
	if got := w.View(now); got.Text != want || got.Barrier != w.Last {
		t.Errorf("got %+v", got)
	}
}
