package coordinator

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/stream"
)

// reserve requests the next batch of checkpoint ids, unless a reservation is in progress. An id is
// used only after its batch has been persisted, and a new leader continues after that batch.
// Otherwise two leaders could trigger different checkpoints with one id, and subtasks would take
// the second barrier for a repetition of the first (I7).
func (c *Coordinator) reserve(after time.Duration, effects []Effect) []Effect {
	if c.reservation == reserving {
		return effects
	}
	c.reservation = reserving
	upTo := max(c.reserved, c.next-1) + stream.CheckpointID(c.config.IDBatch)
	return append(effects, ReserveIDs{UpTo: upTo, After: after})
}

func (c *Coordinator) idsReserved(e IDsReserved, effects []Effect) []Effect {
	c.reservation = noReservation
	switch e.Outcome {
	case OK:
		c.reserved = max(c.reserved, e.UpTo)
		return effects
	case Fenced:
		return c.fenced(effects)
	}
	if c.phase >= PhaseCommitting {
		return effects // no checkpoint follows, so no ids are needed
	}
	return c.reserve(unknownOutcomeDelay, effects)
}

// SuspendTriggers suspends or resumes the triggering of checkpoints, and reports whether the
// setting has changed. If the parameter periodic is true, periodic checkpoints are suspended. If
// the parameter all is true, all checkpoints are suspended, and requests stay queued. A change
// takes effect with the next Step.
//
// The JobMaster suspends checkpoints in two cases while it diagnoses a job that keeps failing.
// First, it suspends all checkpoints while the job skips a record as a trial, to find out whether
// that record causes the failures (I54). Second, it suspends the periodic checkpoints when it
// advises the user to delete a key from the newest checkpoint. The checkpoint named in the advice
// then remains the newest one.
func (c *Coordinator) SuspendTriggers(periodic, all bool) (changed bool) {
	changed = periodic != c.periodicSuspended || all != c.allSuspended
	c.periodicSuspended, c.allSuspended = periodic, all
	return changed
}

// restartDelay is the least time from a restart to the first periodic checkpoint. The delay lets
// the sources replay the records that they had read before the failure. The checkpoint can then
// commit the results of those records.
const restartDelay = 500 * time.Millisecond

// firstTrigger returns the time of the first periodic checkpoint after all subtasks have begun to
// run.
//   - After a restart, the checkpoint does not wait for a whole interval. It may come as early as
//     restartDelay from now. Sinks have committed nothing since the last checkpoint before the
//     failure, so their results are overdue.
//   - A newly started job takes its first checkpoint after a whole interval. The reason is that an
//     upgrade can be rolled back only until the new job's first checkpoint. An earlier checkpoint
//     would leave too little time for a fault in the new program to show.
//   - A job that was adopted without a checkpoint takes one immediately, because its state may
//     exist nowhere else (source.go).
func (c *Coordinator) firstTrigger(now time.Time) time.Time {
	if c.adoptedWithoutCheckpoint() {
		return now
	}
	regular, newest := now.Add(c.config.Interval), c.newestUsable()
	if !c.restarted || newest == nil {
		return regular
	}
	ended := later(c.abortedAt, time.UnixMilli(newest.Pointer.CompletedAtMs))
	if early := later(now.Add(restartDelay), ended.Add(c.config.MinPause)); early.Before(regular) {
		return early
	}
	return regular
}

// canTrigger reports whether another checkpoint may start now.
//
// No checkpoint starts while the terminal checkpoint or the checkpoint of a stop is in progress. If
// a later checkpoint completed, sinks would commit results that the job's last snapshot does not
// cover (I27).
//
// A queued stop waits until no checkpoint is in progress, and no new checkpoint starts during that
// wait. If new ones did start, overlapping checkpoints could keep the stop waiting for ever (I48).
func (c *Coordinator) canTrigger() bool {
	return len(c.open) < c.config.Concurrent && !slices.ContainsFunc(c.open, (*checkpoint).final) && !c.paused() &&
		!c.allSuspended && (len(c.open) == 0 || !c.stopIsNext())
}

// periodicScheduled reports whether a periodic checkpoint will be triggered at triggerAt.
func (c *Coordinator) periodicScheduled() bool {
	return c.config.Interval > 0 && c.canTrigger() && !c.periodicSuspended
}

// triggerDue triggers the next checkpoint, if one is due. A requested checkpoint goes first.
//
// Without a request, a checkpoint is due in four cases. The checkpoint interval has elapsed.
// Damaged files must be written again. A new leader has adopted a job that has only its source
// snapshot (source.go). Or a source is waiting for a checkpoint that closes its phase.
func (c *Coordinator) triggerDue(now time.Time, effects []Effect) []Effect {
	if !c.canTrigger() {
		return effects
	}
	if kind, requests := c.nextRequests(); kind != 0 {
		return c.trigger(now, kind, requests, effects)
	}
	scheduled := c.periodicScheduled() || c.firstCheckpointScheduled()
	if c.repairDue() || scheduled && !now.Before(c.triggerAt) || !now.Before(c.closeAt) && c.closingScheduled() {
		return c.trigger(now, c.periodicKind(), nil, effects)
	}
	return effects
}

// trigger starts a checkpoint of the given kind. The parameter requests lists the client requests
// that the checkpoint serves, and may be empty. If no reserved id is left, trigger reserves more
// ids and starts no checkpoint.
func (c *Coordinator) trigger(now time.Time, kind stream.BarrierKind, requests []request, effects []Effect) []Effect {
	if c.next > c.reserved {
		return c.reserve(0, effects)
	}
	p := &checkpoint{
		id: c.next, kind: kind, state: Pending, triggeredAt: now, requests: slices.Clone(requests),
		missing: len(c.members),
	}
	// A stop barrier never closes a source's phase, because the job ends before the next phase could
	// begin.
	if closes, released := c.closing(); closes && kind != stream.StopBarrier {
		p.closes, p.released = true, released
		c.closeAt = now.Add(closingPause)
	}
	c.requests = slices.DeleteFunc(c.requests, func(r request) bool { return slices.Contains(p.requests, r) })
	c.beginAttempt(p)
	c.yield = c.yield && len(requests) > 0
	c.next++
	var roots []job.Execution
	// The checkpoint records the executions that it was triggered for. Only their acks count, so the
	// snapshots of a replaced attempt and its successor are never mixed (I10).
	for i := range c.members {
		m := &c.members[i]
		p.parts = append(p.parts, part{execution: m.execution})
		if m.role.isRoot() {
			roots = append(roots, m.execution)
		}
	}
	c.open = append(c.open, p)
	if kind != stream.TerminalBarrier {
		c.triggerAt = now.Add(c.config.Interval)
	}
	c.registry.open(p.id)
	if c.Damaged() {
		effects = c.requestRepair(p.executions(), effects)
	}
	if c.adoptedWithoutCheckpoint() || slices.ContainsFunc(requests, func(r request) bool { return r.copied && r.stops() }) {
		effects = append(effects, Repair{To: p.executions()})
	}
	effects = append(effects,
		Report{CheckpointTriggeredInfo{p.id, kind, now, len(p.parts)}},
		Trigger{
			Barrier: c.barrier(p), Roots: roots,
		})
	return c.deferTimers(effects)
}

// deferTimers emits DeferTimers for each pending checkpoint that somebody is waiting for. That
// effect lets the checkpoint's barrier pass before the operators' due timers have fired, so that
// the checkpoint completes sooner.
//
// Somebody waits for a checkpoint if the checkpoint serves a request, or if a request is queued
// behind it. A stop counts only if it has CheckpointRequested.LeaveTimers. The coordinator also
// assumes that somebody waits for the first checkpoint of any job that was started from a snapshot.
// Such a job may be the new job of an upgrade, and an upgrade waits for that checkpoint.
//
// Three kinds of checkpoints never defer timers, because they must include the results of the due
// timers: the terminal checkpoint, a checkpoint that closes a source's phase, and the checkpoint of
// a stop without CheckpointRequested.LeaveTimers.
//
// A periodic checkpoint that nobody waits for does not defer timers either. Each deferral lets the
// job read more records while due timers have not fired. If every checkpoint deferred timers, the
// state of a job whose timers can't keep up would grow without limit.
func (c *Coordinator) deferTimers(effects []Effect) []Effect {
	publishes := func(r request) bool { return r.kind == stream.StopBarrier && !r.leaves }
	urgent := func(r request) bool { return !publishes(r) }
	first := c.source != SourceNone && len(c.completed) == 0
	for _, p := range c.open {
		awaited := first || slices.ContainsFunc(p.requests, urgent) || slices.ContainsFunc(c.requests, urgent)
		needsTimers := p.closes || p.kind == stream.TerminalBarrier || slices.ContainsFunc(p.requests, publishes)
		if p.state == Pending && !p.defersTimers && awaited && !needsTimers {
			p.defersTimers = true
			effects = append(effects, DeferTimers{p.id, p.executions()})
		}
	}
	return effects
}

// barrier returns the barrier of checkpoint p. Even if the job allows unaligned checkpoints, the
// barrier is aligned in four cases.
//
// The first is a stop or the terminal checkpoint. Its barrier must follow all records, because no
// later checkpoint would commit their results (I27, I28). The second is a savepoint. It must
// contain no in-flight records, because a changed program may be unable to process them. The third
// is a checkpoint that closes a source's phase. It must prove that all earlier records were
// processed.
//
// The fourth is any checkpoint of a job that allows concurrent checkpoints. If their barriers were
// unaligned, a subtask would have to store overtaken records for several checkpoints at the same
// time, which it can't do.
func (c *Coordinator) barrier(p *checkpoint) stream.Barrier {
	b := stream.Barrier{ID: p.id, Kind: p.kind, ClosesPhase: p.closes}
	if c.overtakes() && !p.closes && (p.kind == stream.CheckpointBarrier || p.kind == stream.FullBarrier) {
		b.Unaligned, b.AlignmentTimeout = c.config.AlignmentTimeout == 0, c.config.AlignmentTimeout
	}
	return b
}

// overtakes reports whether the barriers of periodic checkpoints may overtake records.
func (c *Coordinator) overtakes() bool {
	return c.config.Concurrent == 1 && c.config.Alignment == UnalignedAfterTimeout
}
