package coordinator

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file tells a waiting source when all earlier records have been processed, which is called
// closing a phase. A source waits between two of its own phases, such as the rows of a table and
// its log, and while an operator needs other input first (job.SourceDependency).
//
// An ordinary checkpoint does not prove that the records were processed, because its barriers may
// overtake them. So while a subtask reports that it waits, each barrier has
// stream.Barrier.ClosesPhase, and overtakes nothing.
//
// The source continues only when all subtasks have also committed that checkpoint (I58). In the
// next phase, the records of a key may reach another subtask of a sink. If that subtask committed
// before the first one, the older value would overwrite the newer one in the target.
//
// A join may still have results to emit when the barrier passes it (Acked.Backlog). Such a
// checkpoint closes no phase, and does not end at a commit of the source. If new changes kept
// arriving, the join might never empty its backlog. So while a phase or a sink of whole
// transactions waits, the coordinator pauses the join's sources, which then report that they wait
// too.
//
// The coordinator persists none of this. Subtasks repeat their reports, so after a lost message or
// a change of leader another checkpoint closes the phase.

// PhaseReported says what a subtask of a source, or of an operator that keeps a table, is waiting
// for. It replaces the previous report of that execution.
type PhaseReported struct {
	Execution job.Execution
	// HeldFor has plan indexes. For a reader, these are the operators that need other input first. For
	// an operator that keeps a table, they are the sources that are reloading the table; see
	// job.Reload.
	HeldFor []int
	// Loaded is set by a reader that has emitted its part of the table's initial rows. An operator
	// that keeps a table sets it once it has no rows of an earlier load.
	Loaded bool
	// Finished is set by an enumerator whose readers have all finished the current phase. A reader
	// sets it while it pauses at a commit to wait for a barrier, or pauses for the backlog of a join.
	Finished bool
}

func (PhaseReported) coordinatorEvent() {}

// waits reports whether the subtask needs a checkpoint that closes a phase.
func (e PhaseReported) waits() bool { return e.Finished || len(e.HeldFor) > 0 }

// closingPause is the minimum time between two checkpoints that are taken only to close a phase. It
// gives the subtasks time to replace their reports, so that an outdated report does not cause a
// second checkpoint.
const closingPause = time.Second

func (c *Coordinator) phaseReported(e PhaseReported) {
	if m := c.member(e.Execution); m != nil && m.status != lost {
		waited := m.phase.waits()
		if m.phase = e; waited != e.waits() {
			c.phased = e.waits() || slices.ContainsFunc(c.members, func(m member) bool { return m.phase.waits() })
		}
		// No phase is closed during a drain, so a waiting source ends only through DrainSources. If a
		// source still reports that it waits, that message may have been lost, and it is sent again.
		c.drainSent = c.drainSent && !e.waits()
	}
}

// closing reports whether the next checkpoint must close a phase, and returns the elements of
// PhaseReported.HeldFor that this checkpoint releases. No phase is closed during a drain: the drain
// ends sources before the end of their input, so a table would count as loaded although rows are
// missing.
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

// satisfied reports whether the sources that an operator waits for have emitted all that it needs:
// they have ended, or have loaded their table. If the plan has no dependency for this index, it is
// that of a source which is reloading a table, and the table waits for that source.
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

// sourcesToPause returns the sources that must pause so that the joins with a backlog in p can
// catch up; see NotifyCompleted.Paused.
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

// openPhase lets the sources continue if all subtasks have committed the checkpoint that has closed
// their phase.
func (c *Coordinator) openPhase(effects []Effect) []Effect {
	p := c.closed
	if p == nil || slices.ContainsFunc(c.members, func(m member) bool { return m.committed < p.id }) {
		return effects
	}
	c.closed = nil
	return c.notifyOf(NotifyCompleted{ID: p.id, ClosesPhase: true, Released: p.released}, p.executions(), effects)
}

// closingScheduled reports whether a checkpoint will be triggered at closeAt, even without periodic
// ones.
func (c *Coordinator) closingScheduled() bool {
	if len(c.open) > 0 || !c.canTrigger() {
		return false
	}
	closes, _ := c.closing()
	return closes
}
