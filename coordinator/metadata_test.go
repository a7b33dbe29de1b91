package coordinator

import (
	"maps"
	"testing"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// TestCurrentSchemaOfReleasedProgram checks that the coordinator takes a state's current schema
// from the plan if the program does not report it. Here the state has had two schemas, and the
// program was rolled back to the version that writes the first.
func TestCurrentSchemaOfReleasedProgram(t *testing.T) {
	first, second := codec.NewSchema("T", 0, "struct{A int8}"), codec.NewSchema("T", 0, "struct{A int8;B int8}")
	g := testGraph(t, false)
	g.Plan.Operators[1].States = []*metapb.State{{Name: "sum", ValueSchema: first}}
	c := &Coordinator{graph: g, stateIDs: []*metapb.StateID{{Uid: "count", Name: "sum", Id: 4}}}
	acked := &metapb.SubtaskSnapshot{Schemas: []*metapb.Schema{
		{StateId: 4, Schema: first}, {StateId: 4, Ordinal: 1, Schema: second},
	}}
	m := c.metadataOf(&checkpoint{parts: []part{{
		execution: job.Execution{Subtask: job.SubtaskID{Vertex: 1}},
		operators: []*metapb.OperatorSnapshot{{Uid: "count", Subtasks: []*metapb.SubtaskSnapshot{acked}}},
	}}})
	h, err := statebackend.HistoryOf(m.Operators[0].Subtasks[0].Schemas, 4, nil)
	if err != nil || h.Guessed || h.Current.Ordinal != 0 {
		t.Errorf("history %+v, %v", h, err)
	}
}

// A subtask has committed the checkpoint that it has reported, or that it runs from.
func TestCommittedBy(t *testing.T) {
	g := testGraph(t, false)
	g.Plan.Operators[1].Commits = true
	c, now := New(Config{Retained: 1, IDBatch: 2}, Identity{Epoch: 1}), time.Unix(0, 0)
	var all []job.Execution
	for _, s := range g.Subtasks() {
		all = append(all, job.Execution{Subtask: s, Attempt: job.Attempt{Epoch: 1, N: 1}})
	}
	c.Step(now, TookOver{}, nil)
	for i, step := range []struct {
		event Event
		want  uint64
	}{
		{Deployed{Graph: g, Executions: all, Restored: 3}, 0},
		{SubtaskRunning{Execution: all[1]}, 0},
		{SubtaskRunning{Execution: all[2]}, 3},
		{Committed{ID: 4, Execution: all[2]}, 3},
		{Committed{ID: 5, Execution: all[1]}, 4},
		{AttemptsLost{Executions: all}, 4},
	} {
		c.Step(now, step.event, nil)
		if got, want := c.CommittedBy(), map[string]uint64{"count": step.want}; !maps.Equal(got, want) {
			t.Errorf("after step %d: %v, want %v", i, got, want)
		}
	}
}
