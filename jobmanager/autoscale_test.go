package jobmanager

import (
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestAutoscaleWaitsForSlots: the slots that the lag of a source calls for stay wanted, under the next leader too, and are taken when they come.
func TestAutoscaleWaitsForSlots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.join("tm1")
		w.mustSubmit("job.autoscaler.scaling.enabled=true", "execution.checkpointing.interval=1 min")
		w.running()
		wanted := func() int { return must(w.manager.API().Overview(t.Context()))(t).SlotsWanted }
		for second := range uint64(300) { // twice as many records arrive as are read, and the sink is busy half of the time
			tm.set(func() {
				a, n := tm.deployed[1].Attempt, 1000*second
				tm.tell(1, &weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Report{Report: &weirpb.Report{Subtasks: []*weirpb.Counters{
					{Epoch: a.Epoch, Attempt: a.N, RecordsIn: n, RecordsOut: n, IdleMs: n, User: []*weirpb.Counter{{Name: api.PendingCounter, Value: n}}},
					{Vertex: 1, Epoch: a.Epoch, Attempt: a.N, RecordsIn: n, BusyMs: n / 2, IdleMs: n / 2},
				}}}})
			})
			<-time.After(time.Second) // of the bubble
		}
		if wanted() != 2 || tm.saw("deploy") != 1 {
			t.Fatalf("%d slots are wanted, want 2 without a restart: %q", wanted(), tm.told())
		}
		w.depose()
		if n := wanted(); n != 2 {
			t.Errorf("the next leader wants %d slots", n)
		}
		w.running()
		w.join("tm2")
		w.until("the sink alone has grown", func() bool {
			v := w.view().Vertices
			return v[0].Parallelism == 1 && v[1].Parallelism == 2
		})
	})
}
