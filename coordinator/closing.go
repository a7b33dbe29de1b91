package coordinator

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file tells a waiting source that the job has processed all records that the source has
// emitted so far. That is called closing a phase. A source waits between two of its own phases, for
// example after it has read the rows of a table and before it reads the database's log. A source
// also waits while an operator downstream needs other input first (job.SourceDependency). In both
// cases the source's subtasks report that they are waiting (PhaseReported).
//
// An ordinary checkpoint does not prove that the records were processed, because its barriers may
// overtake the records. So a phase is closed by a checkpoint whose barriers have the flag
// stream.Barrier.ClosesPhase and overtake no records. Coordinator.closing decides when such a
// checkpoint is needed.
//
// The completion of that checkpoint is not enough. The source continues only when all subtasks have
// committed the checkpoint (I58). The reason is that the records of a key may reach one subtask of
// a sink in the old phase, and another subtask in the next phase. If the second subtask committed
// before the first, the older value would overwrite the newer one in the sink's target.
//
// A join can keep a checkpoint from closing a phase. That happens if the join still has results to
// emit when the barrier passes it. These results are called the join's backlog (Acked.Backlog). A
// backlog also means that the join's output before the barrier may reflect only a part of a
// transaction in the source's database. A sink that publishes only whole transactions therefore
// can't publish that output yet.
//
// If the join's sources kept emitting changes, the join might never empty its backlog. The
// coordinator therefore pauses those sources if the checkpoint was meant to close a phase, or if
// the sources feed a sink that publishes only whole transactions. The paused sources then report
// that they are waiting, like a source between two phases.
//
// The coordinator does not persist the reports, or which phases it has closed. Instead, waiting
// subtasks repeat their reports. After a lost message or a change of leader, a repeated report
// causes another checkpoint, which closes the phase.

// PhaseReported says what a subtask is waiting for. The subtask runs either a source, or an
// operator that keeps the rows of a table in its state, such as a join. Each report replaces the
// previous report of the same execution.
type PhaseReported struct {
	Execution job.Execution
	// HeldFor lists the operators that the subtask is waiting for, by their plan indexes.
	//
	// A source's reader waits for a downstream operator that needs other input first. For example, the
	// reader of orders waits for a join until that join has all rows of its table of customers.
	//
	// A subtask that keeps the rows of a table waits for the table's source while that source reads
	// all rows again (job.Reload).
	HeldFor []int
	// Loaded says that the subtask has done its part in loading a table. A source's reader sets Loaded
	// when it has emitted its share of the table's initial rows. While a table is read again
	// (job.Reload), an operator that keeps the table's rows sets Loaded when it has no rows left from
	// before the reload.
	Loaded bool
	// Finished says that the subtask is waiting for a checkpoint that closes a phase. A source's split
	// enumerator sets Finished when all its readers have finished the current phase.
	//
	// A reader also sets Finished to ask for such a checkpoint in the middle of a phase, in two cases.
	// In the first, the last barrier fell inside a transaction of the source's database. The reader
	// then pauses at the end of a transaction, so that the next barrier falls between two
	// transactions. In the second, the reader pauses so that a join downstream can catch up
	// (Acked.Backlog).
	Finished bool
}

func (PhaseReported) coordinatorEvent() {}

// waits reports whether the subtask needs a checkpoint that closes a phase.
func (e PhaseReported) waits() bool { return e.Finished || len(e.HeldFor) > 0 }

// closingPause is the minimum time between two checkpoints that are taken only to close a phase.
// After the first checkpoint, the subtasks need time to report that they no longer wait
// (PhaseReported). Without the pause, their outdated reports would cause an unnecessary second
// checkpoint.
const closingPause = time.Second

func (c *Coordinator) phaseReported(e PhaseReported) {
	if m := c.member(e.Execution); m != nil && m.status != lost {
		waited := m.phase.waits()
		if m.phase = e; waited != e.waits() {
			c.phased = e.waits() || slices.ContainsFunc(c.members, func(m member) bool { return m.phase.waits() })
		}
		// If the source still waits, have DrainSources sent again, because the message may have been
		// lost. During a stop with drain no checkpoint closes a phase, so only DrainSources can end a
		// waiting source.
		c.drainSent = c.drainSent && !e.waits()
	}
}

// closing reports whether the next checkpoint must close a source's phase. Some subtasks may be
// waiting for an operator (PhaseReported.HeldFor), and such a checkpoint can also let them
// continue. The second result lists the plan indexes of the operators for which the subtasks need
// no longer wait.
//
// No phase is closed during a stop with drain. The drain ends a source before the end of its input,
// so the source may have read only a part of a table. If the phase were closed, that table would
// count as loaded although rows are missing.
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

// satisfied reports whether subtasks may stop waiting for an operator, whose plan index they have
// reported in PhaseReported.HeldFor.
//
// Usually the operator needs all input from certain sources first (job.SourceDependency). The wait
// is over when those sources have ended, or, for a join with a table, when the table has been
// loaded.
//
// Otherwise the operator is a source that reads its table again (job.Reload). The wait is over when
// that source has ended or has loaded the table.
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

// sourcesToPause returns the plan indexes of the sources that must pause after checkpoint p, so
// that the joins downstream can emit their backlog. A join has a backlog if it still had results to
// emit when p's barrier passed it (Acked.Backlog). A source upstream of such a join pauses in two
// cases: if p was meant to close a source's phase, or if the source feeds a sink that publishes
// only whole transactions. The list is sent in NotifyCompleted.Paused.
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

// openPhase tells the waiting sources to continue with their next phase. It does nothing until a
// checkpoint has closed their current phase (c.closed) and all subtasks have committed that
// checkpoint.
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
