package coordinator

import (
	"maps"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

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
