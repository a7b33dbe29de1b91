package jobmanager

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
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

// submitWithTable submits a job with broadcast state whose program has the given version.
func (w *world) submitWithTable(id job.ID, version string, parallelism int, from string) error {
	plan := testPlan()
	plan.WeirVersion, plan.Operators[1].States = version, []*metapb.State{
		{Name: "table", Kind: metapb.StateKind_STATE_KIND_BROADCAST},
	}
	_, _, err := w.manager.Submit(w.t.Context(), Submission{
		ID: id, Plan: plan, BinarySHA256: w.binary, Restore: api.Restore{Path: from}, Settings: map[string]string{
			"parallelism.default": fmt.Sprint(parallelism), "execution.checkpointing.interval": "1 s",
		},
	})
	return err
}

func wantRebuild(t *testing.T, what string, problem any) {
	t.Helper()
	if text := fmt.Sprint(problem); !strings.Contains(text, "too large to be restored") ||
		!strings.Contains(text, "build it with Weir 0.2.0") {
		t.Errorf("%s: %s", what, text)
	}
}

// TestLargeStateOfOldProgram checks that a rescale, a submission and a checkpoint are refused if
// the state would be too large to send to workers built with Weir 0.1. Newer workers receive a
// reference to the state instead.
func TestLargeStateOfOldProgram(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		tm := w.joinWithTable("tm1", manySlots)
		must(0, w.submitWithTable(testJob, "0.1.0-dev", 1, ""))(t)
		w.checkpoints(1)
		if c := w.view().LastCheckpoint; c.Bytes != 1<<20 || c.NewBytes != 1<<20 {
			t.Errorf("sizes of %+v", c)
		}
		_, err := w.operationEnds(testJob,
			must(w.manager.API().Rescale(t.Context(), testJob, api.RescaleRequest{Parallelism: manySlots}))(t))
		wantRebuild(t, "rescale", err)
		if tm.saw("deploy") != 1 {
			t.Errorf("the job was touched: %q", tm.commands())
		}
		path := w.savepoint(filepath.Join(w.dir, "savepoints"))
		w.cancelled()
		wantRebuild(t, "submission", w.submitWithTable(secondJob, "0.1.0-dev", manySlots, path))

		must(0, w.submitWithTable(secondJob, "0.2.0", manySlots, path))(t)
		w.until("the new program has a checkpoint", func() bool {
			return w.viewOf(secondJob).Checkpoints.Completed > 0
		})
		tm.set(func() {
			for _, d := range tm.deployed {
				if d.Snapshot.GetFolder() != path || proto.Size(d) > 1<<20 {
					t.Errorf("a Deploy of %d bytes with %v", proto.Size(d), d.Snapshot)
				}
			}
		})
	})
	inWorld(t, func(t *testing.T, w *world) {
		w.joinWithTable("tm1", manySlots)
		must(0, w.submitWithTable(testJob, "0.1.0-dev", manySlots, ""))(t)
		w.running()
		_, err := w.operationEnds(testJob,
			must(w.manager.API().Savepoint(t.Context(), testJob, api.SavepointRequest{TargetDirectory: w.dir}))(t))
		wantRebuild(t, "checkpoint", err)
		// A stop must still work, so that the user can move to a newer program.
		must(w.operationEnds(testJob,
			must(w.manager.API().Stop(t.Context(), testJob, api.StopRequest{TargetDirectory: w.dir}))(t)))(t)
	})
}

// TestLargeStateOnLargerTaskManager checks a restart in which all subtasks move to one TaskManager,
// so that their state no longer fits into one Deploy message. The job must fail with that cause
// instead of being deployed.
func TestLargeStateOnLargerTaskManager(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first, second := w.joinWithTable("tm1", manySlots/2), w.joinWithTable("tm2", manySlots/2)
		must(0, w.submitWithTable(testJob, "0.1.0-dev", manySlots, ""))(t)
		w.checkpoints(1)
		first.leave()
		second.leave()
		large := w.joinWithTable("tm3", manySlots)
		wantRebuild(t, "result", w.wait().Failure)
		if large.saw("deploy") != 0 {
			t.Errorf("%q", large.commands())
		}
	})
}
