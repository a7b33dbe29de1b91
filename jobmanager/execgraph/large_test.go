package execgraph

import (
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// TestLargeJob checks that a status report from one of many subtasks takes a constant number of
// allocations, both while the job starts and while it is cancelled.
func TestLargeJob(t *testing.T) {
	const slots = 2000
	plan := &metapb.Plan{Operators: []*metapb.Operator{
		{Uid: "in", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
		{
			Uid: "out", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK,
			Inputs: []*metapb.Input{{Distribution: metapb.Distribution_DISTRIBUTION_HASH}},
		},
	}}
	jg, err := job.NewGraph(plan, slots)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(0, 0)
	g := New(Config{Epoch: 1}, Start{Graph: jg})
	var deployed *Deploy
	todo := []Event{Schedule{}}
	for len(todo) > 0 {
		e := todo[0]
		todo = todo[1:]
		for _, f := range g.Step(now, e, nil) {
			switch f := f.(type) {
			case RequestSlots:
				tms := make([]string, slots)
				for i := range tms {
					tms[i] = "tm"
				}
				todo = append(todo, SlotsGranted{Number: f.Number, TaskManagers: tms, Free: slots})
			case StartWorker:
				todo = append(todo, WorkerStarted{TaskManager: f.TaskManager, ID: f.ID})
			case RestoreSnapshot:
				todo = append(todo, SnapshotReady{Number: f.Number})
			case PersistIncarnation:
				todo = append(todo, IncarnationPersisted{Number: f.Number})
			case Deploy:
				deployed = &f
			}
		}
	}
	if deployed == nil || len(deployed.Executions) != 2*slots {
		t.Fatalf("deployed is %v", deployed)
	}
	next := 0
	var effects []Effect
	say := func(state ExecutionState) {
		x := deployed.Executions[next]
		next++
		effects = g.Step(now, Status{
			Subtask: x.Subtask, Attempt: x.Attempt, Incarnation: x.Incarnation, State: state,
		}, effects[:0])
	}
	run := func() { say(TaskRunning) }
	if n := testing.AllocsPerRun(100, run); n > 4 {
		t.Errorf("%v allocations for each RUNNING status; its cost must not depend on the job's size", n)
	}
	for next < len(deployed.Executions) {
		if g.regions[0].phase != regionDeploying {
			t.Fatalf("the region is %v after %d of %d subtasks", g.regions[0].phase, next, len(deployed.Executions))
		}
		run()
	}
	if g.regions[0].phase != regionRunning {
		t.Errorf("the region is %v when all run", g.regions[0].phase)
	}
	g.Step(now, CancelJob{}, nil)
	next = 0
	end := func() { say(TaskCanceled) }
	if n := testing.AllocsPerRun(100, end); n > 4 {
		t.Errorf("%v allocations for each CANCELED status; its cost must not depend on the job's size", n)
	}
	for next < len(deployed.Executions) {
		if g.regions[0].phase != regionStopping {
			t.Fatalf("the region is %v after %d of %d subtasks have ended", g.regions[0].phase, next,
				len(deployed.Executions))
		}
		end()
	}
	if g.regions[0].phase != regionStopped || len(effects) == 0 {
		t.Errorf("the region is %v when all have ended, and %v follows", g.regions[0].phase, effects)
	}
}
