package jobmanager

import (
	"fmt"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// manySlots is a parallelism at which the subtasks' copies of 1 MiB of broadcast state no longer
// fit into one gRPC message.
const manySlots = 300

// joinWithTable adds a TaskManager whose jobs have 1 MiB of broadcast state.
func (w *world) joinWithTable(id string, slots uint32) *scriptedTM {
	tm := w.join(id)
	synctest.Wait()
	tm.set(func() {
		tm.table, tm.editHello = make([]byte, 1<<20), func(h *weirpb.RegisterTaskManager) { h.Slots = slots }
	})
	tm.reconnect()
	w.until("it is registered", func() bool { return w.manager.submissions.MaxSlots() == int(slots) })
	return tm
}

// submitWithTable submits a job with broadcast state.
func (w *world) submitWithTable(parallelism int) error {
	plan := testPlan()
	plan.Operators[1].States = []*metapb.State{
		{Name: "table", Kind: metapb.StateKind_STATE_KIND_BROADCAST},
	}
	_, _, err := w.manager.Submit(w.t.Context(), Submission{
		ID: testJob, Plan: plan, BinarySHA256: w.binary, Settings: map[string]string{
			"parallelism.default": fmt.Sprint(parallelism), "execution.checkpointing.interval": "1 s",
		},
	})
	return err
}

// TestLargeStateOnLargerTaskManager checks a restart in which all subtasks move to one TaskManager,
// so that their state no longer fits into one Deploy message. The worker must get a reference to the
// checkpoint instead.
func TestLargeStateOnLargerTaskManager(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first, second := w.joinWithTable("tm1", manySlots/2), w.joinWithTable("tm2", manySlots/2)
		must(0, w.submitWithTable(manySlots))(t)
		w.checkpoints(1)
		first.leave()
		second.leave()
		large := w.joinWithTable("tm3", manySlots)
		w.until("the job is deployed there", func() bool { return large.saw("deploy") == 1 })
		large.set(func() {
			if len(large.deployed) == 0 {
				t.Error("nothing is deployed")
			}
			for _, d := range large.deployed {
				if d.Snapshot.GetFolder() == "" || proto.Size(d) > 1<<20 {
					t.Errorf("a Deploy of %d bytes with %v", proto.Size(d), d.Snapshot)
				}
			}
		})
	})
}
