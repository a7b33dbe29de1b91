package coordinator

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file closes the phases of sources. A source that reads in phases, or that is held (job.SourceDependency),
// needs to know that all earlier records have been processed. An ordinary checkpoint does not show
// that, because its barriers may overtake. So while a subtask reports that it waits, each checkpoint
// has stream.Barrier.ClosesPhase. When all subtasks have committed one, the subtask may continue (I58):
// the records of a key may reach another subtask of a sink in the next phase, and must not pass these.
//
// A checkpoint that passes the backlog of a join (Acked.Backlog) closes no phase, and is not at a commit of
// the source. New changes could keep a join from ever being without a backlog. So if a phase or a sink of
// whole transactions waits, the join's sources pause, and report that they wait too.
//
// The coordinator persists none of this. Subtasks repeat their reports, so after a lost message or a
// change of the leader another checkpoint closes the phase.

// PhaseReported is the state of a subtask of a source, or of an operator that keeps a table. It replaces the last report of that execution.
type PhaseReported struct {
	Execution job.Execution
	// HeldFor has the operators, by index in the plan, for which the reader is held. For an operator that
	// keeps a table, it has the sources that are loading the table again; see job.Reload.
	HeldFor []int
	// Loaded means that the reader has emitted its part of the rows that its table had at the start, or
	// that the operator that keeps a table has no rows of an earlier load.
	Loaded bool
	// Finished means that all readers have finished the phase of this enumerator, or that this reader
	// pauses for a barrier at a commit, or for the backlog of a join.
	Finished bool
}

func (PhaseReported) coordinatorEvent() {}

// waits reports whether the subtask needs a checkpoint that closes a phase.
func (e PhaseReported) waits() bool { return e.Finished || len(e.HeldFor) > 0 }

// closingPause is the time between two checkpoints that are taken only to close a phase. The reports
// that the first has made obsolete are replaced meanwhile.
const closingPause = time.Second

func (c *Coordinator) phaseReported(e PhaseReported) {
	if m := c.member(e.Execution); m != nil && m.status != lost {
		waited := m.phase.waits()
		if m.phase = e; waited != e.waits() {
			c.phased = e.waits() || slices.ContainsFunc(c.members, func(m member) bool { return m.phase.waits() })
		}
		// A source that waits never ends by itself, and no phase closes during a drain, so a lost request is repeated.
		c.drainSent = c.drainSent && !e.waits()
	}
}

// closing reports whether the next checkpoint must close a phase, and returns the elements of
// PhaseReported.HeldFor that it releases. Sources that a drain has ended have not been read to their end.
func (c *Coordinator) closing() (closes bool, released []int) {
	if !c.phased || c.phase != PhaseRunning || c.drains() {
		return false, nil
	}
	var held []int
	for i := range c.members {
		if m := &c.members[i]; m.status == running {
			closes, held = closes || m.phase.Finished, append(held, m.phase.HeldFor...)
		}
	}
	slices.Sort(held)
	for _, operator := range slices.Compact(held) {
		if c.satisfied(operator) {
			released = append(released, operator)
		}
	}
	return closes || len(released) > 0, released
}

// satisfied reports whether all subtasks that the dependency of an operator awaits have emitted what it needs.
// An operator without a dependency is a source, which a table awaits.
func (c *Coordinator) satisfied(operator int) bool {
	h := job.SourceDependency{Awaited: []int{operator}, Table: true}
	if i := slices.IndexFunc(c.graph.SourceDependencies, func(h job.SourceDependency) bool { return h.Operator == operator }); i >= 0 {
		h = c.graph.SourceDependencies[i]
	}
	return !slices.ContainsFunc(c.members, func(m member) bool {
		head := c.graph.Vertices[m.execution.Subtask.Vertex].Operators[0]
		awaited := slices.Contains(h.Awaited, head) || slices.Contains(h.Tables, head)
		return awaited && m.status != ended && !(h.Table && m.phase.Loaded)
	})
}

// sourcesToPause returns NotifyCompleted.Paused for a checkpoint.
func (c *Coordinator) sourcesToPause(p *checkpoint) (sources []int) {
	plan := c.graph.Plan
	for _, join := range p.backlogs {
		for _, source := range job.SourcesOf(plan, join) {
			if p.closes || job.FeedsTransactions(plan, source) {
				sources = append(sources, source)
			}
		}
	}
	slices.Sort(sources)
	return slices.Compact(sources)
}

// openPhase lets the sources continue if all subtasks have committed the checkpoint that has closed their phase.
func (c *Coordinator) openPhase(effects []Effect) []Effect {
	p := c.closed
	if p == nil || slices.ContainsFunc(c.members, func(m member) bool { return m.committed < p.id }) {
		return effects
	}
	c.closed = nil
	return c.notifyOf(NotifyCompleted{ID: p.id, ClosesPhase: true, Released: p.released}, p.executions(), effects)
}

// closingScheduled reports whether a checkpoint will be triggered at closeAt, even without periodic ones.
func (c *Coordinator) closingScheduled() bool {
	if len(c.open) > 0 || !c.canTrigger() {
		return false
	}
	closes, _ := c.closing()
	return closes
}
