package coordinator

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file tells a waiting source when all earlier records have been processed, which is called
// closing a phase. A source waits between two of its own phases, such as the rows of a table and
// its log. It also waits while an operator downstream needs other input first
// (job.SourceDependency).
//
// An ordinary checkpoint does not prove that the records were processed, because its barriers may
// overtake them. So when a subtask reports that it waits, the next barrier has the flag
// stream.Barrier.ClosesPhase, and overtakes no records.
//
// The source continues only when all subtasks have also committed that checkpoint (I58). The
// records of a key may reach one subtask of a sink in the old phase, and another subtask in the
// next phase. If the second subtask committed before the first, the older value would overwrite the
// newer one in the sink's target.
//
// A join may still have results to emit when the barrier passes it, which is called a backlog
// (Acked.Backlog). Such a checkpoint closes no phase. Nor does the output before its barrier
// correspond to a committed state of the source, which a sink needs if it publishes only whole
// transactions of the source. If new changes kept arriving, the join might never empty its backlog.
// So if a phase is to be closed, or if the join's sources feed such a sink, the coordinator pauses
// those sources. They then report that they wait, like a source between two phases.
//
// The coordinator persists none of this. Subtasks repeat their reports, so after a lost message or
// a change of leader another checkpoint closes the phase.

// PhaseReported says what a subtask of a source, or of an operator that keeps a table, is waiting
// for. It replaces the previous report of that execution.
type PhaseReported struct {
	Execution job.Execution
	// HeldFor lists the operators that the subtask is waiting for, by their plan indexes. A source's
	// reader lists the operators that need other input before they can take its records. An operator
	// that keeps a table lists the sources that are reloading the table; see job.Reload.
	HeldFor []int
	// Loaded is set by a source's reader that has emitted its share of a table's initial rows. An
	// operator that keeps a table sets Loaded once no rows remain from before the table was reloaded.
	Loaded bool
	// Finished is set by a source's split enumerator when all its readers have finished the current
	// phase. A reader sets Finished while it waits for a barrier at the end of a transaction in its
	// input, or while it pauses so that a join can emit its backlog of results.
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
		// During a stop with drain no phase is closed, so a waiting source ends only when it gets
		// DrainSources. If a source still reports that it waits, DrainSources may have been lost, and is
		// sent again.
		c.drainSent = c.drainSent && !e.waits()
	}
}

// closing reports whether the next checkpoint must close a source's phase. It also returns the plan
// indexes of the operators that subtasks are waiting for (PhaseReported.HeldFor), and need no
// longer wait for after that checkpoint. No phase is closed during a stop with drain: the drain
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

// satisfied reports whether the sources that an operator waits for have emitted all that the
// operator needs: they have ended, or have loaded their table. The parameter operator is a plan
// index from PhaseReported.HeldFor. If the graph has no SourceDependency for that index, the index
// belongs to a source that is reloading a table, and the result says whether that source has ended
// or has loaded the table.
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

// sourcesToPause returns the plan indexes of the sources that must pause so that joins can catch
// up. These are the joins that still had results to emit when p's barrier passed them
// (Acked.Backlog). The result is sent in NotifyCompleted.Paused.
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

// closingScheduled reports whether a checkpoint will be triggered at c.closeAt in order to close a
// source's phase. That happens even if the job has no periodic checkpoints.
func (c *Coordinator) closingScheduled() bool {
	if len(c.open) > 0 || !c.canTrigger() {
		return false
	}
	closes, _ := c.closing()
	return closes
}
