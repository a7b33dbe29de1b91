package coordinator

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/stream"
)

// reserve requests the next batch of checkpoint ids, unless a reservation is in progress.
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

// SuspendTriggers keeps the periodic checkpoints, or all, from being triggered. Requests wait. It
// reports whether that is a change, which takes effect with the next Step.
func (c *Coordinator) SuspendTriggers(periodic, all bool) (changed bool) {
	changed = periodic != c.periodicSuspended || all != c.allSuspended
	c.periodicSuspended, c.allSuspended = periodic, all
	return changed
}

// restartDelay is the time from a restart to the first periodic checkpoint. It lets the sources read
// again what they had read before, so that the checkpoint commits those results.
const restartDelay = 500 * time.Millisecond

// firstTrigger returns the time of the first periodic checkpoint of subtasks that run from now on. After
// a restart, results have been waiting since before it. A job without a checkpoint of its own waits for
// a whole interval, because its first checkpoint ends the time in which an upgrade can be rolled back,
// unless its state may be nowhere else (source.go).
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
func (c *Coordinator) canTrigger() bool {
	return len(c.open) < c.config.Concurrent && !slices.ContainsFunc(c.open, (*checkpoint).final) && !c.paused() &&
		!c.allSuspended && (len(c.open) == 0 || !c.stopIsNext())
}

// periodicScheduled reports whether a periodic checkpoint will be triggered at triggerAt.
func (c *Coordinator) periodicScheduled() bool {
	return c.config.Interval > 0 && c.canTrigger() && !c.periodicSuspended
}

// triggerDue triggers a requested checkpoint if there is one, or else the periodic checkpoint if it
// is due, has damage to repair, state to rescue or a phase to close.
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

// trigger starts a checkpoint for the given client requests, if there are any. If no reserved id is
// left, it reserves more ids instead.
func (c *Coordinator) trigger(now time.Time, kind stream.BarrierKind, requests []request, effects []Effect) []Effect {
	if c.next > c.reserved {
		return c.reserve(0, effects)
	}
	p := &checkpoint{
		id: c.next, kind: kind, state: Pending, triggeredAt: now, requests: slices.Clone(requests),
		missing: len(c.members),
	}
	if closes, released := c.closing(); closes && kind != stream.StopBarrier { // no record follows a stop
		p.closes, p.released = true, released
		c.closeAt = now.Add(closingPause)
	}
	c.requests = slices.DeleteFunc(c.requests, func(r request) bool { return slices.Contains(p.requests, r) })
	c.beginAttempt(p)
	c.yield = c.yield && len(requests) > 0
	c.next++
	var roots []job.Execution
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

// deferTimers defers timers for the checkpoints in progress that somebody waits for: a request, or the
// upgrade that ends with the job's first checkpoint. Other periodic checkpoints must not do that: each
// would let a slow job take in more records than its timers can keep up with, so its state would grow
// without limit.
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

// barrier returns the barrier of a checkpoint. The barrier is always aligned for a savepoint, which
// must not contain in-flight records, at the end of a phase, and for a job that allows concurrent
// checkpoints.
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
