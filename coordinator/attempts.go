package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/stream"
)

// This file decides which checkpoint goes next, and for how long it may keep others waiting (I48).
//
// The barrier of a savepoint is always aligned, so under back pressure a savepoint can take much
// longer than a periodic checkpoint. Sinks commit nothing while it runs. A savepoint therefore gets
// a time slice. If a periodic checkpoint or another request has waited for longer than that, the
// savepoint is aborted: it gives way. The savepoint then pauses for a multiple of the time that it
// has used, and is tried again with twice the time slice.
//
// So periodic checkpoints get most of the time, and a slow savepoint eventually gets the whole
// checkpoint timeout. It never gets more, because sinks choose the timeouts of their transactions
// by that limit.
//
// A stop goes before all other requests, and never gives way. Its sources pause, so its queues
// drain, and an abort would only fill them again. A stop fails at the timeout. A periodic
// checkpoint then follows before any other request, so that sinks can commit.

const (
	// firstTimeSlice is how long a periodic checkpoint waits for the first attempt of a savepoint. An
	// aligned barrier normally needs about a second for each edge of its path.
	firstTimeSlice = 10 * time.Second
	// firstGrace is how long another request waits for the first attempt of a savepoint. It is shorter
	// than firstTimeSlice, because a client is waiting.
	firstGrace = 3 * time.Second
	// pauseFactor is the pause of a savepoint that has given way, as a multiple of the time that it
	// has used. The value leaves three quarters of the time to periodic checkpoints.
	pauseFactor = 3
	// maxTimeouts limits the time slice, as a multiple of the checkpoint timeout. An attempt ends at
	// the timeout anyway, so a longer time slice only lengthens the pause after the attempt.
	maxTimeouts = 4
	// maxDoublings limits how often a time slice is doubled, so that the duration can't overflow.
	maxDoublings = 16
)

// retryState is the history of a request under this leader.
type retryState struct {
	attempts  int       // number of checkpoints that were triggered for the request
	overruns  int       // how many of them have expired, or given way to a periodic checkpoint
	displaced int       // how many of them have given way to another request
	retryAt   time.Time // when the request may be tried again; zero if it is not paused
}

func (t retryState) pauses() bool { return !t.retryAt.IsZero() }

// isTimeSliced reports whether checkpoints of this kind may take much longer than periodic ones,
// and are tried again. A full checkpoint gives way only when it expires, because an abort does not
// end its uploads.
func isTimeSliced(kind stream.BarrierKind) bool {
	return kind == stream.SavepointBarrier || kind == stream.FullBarrier
}

// Attempts returns the number of checkpoints that were triggered for a request, and the end of its
// pause, which is zero if it does not pause.
func (c *Coordinator) Attempts(trigger string) (n int, next time.Time) {
	r, p := c.findRequest(trigger)
	if p != nil {
		return r.attempts, time.Time{}
	}
	return r.attempts, r.retryAt
}

// ready reports whether a checkpoint may be triggered for r.
func (c *Coordinator) ready(r request) bool { return !c.waits(r) && !r.pauses() }

// stopIsNext reports whether a stop waits only for the checkpoints in progress.
func (c *Coordinator) stopIsNext() bool {
	return slices.ContainsFunc(c.requests, func(r request) bool { return r.drain || r.stops() && c.ready(r) })
}

// nextKind returns the kind of the next requested checkpoint, or 0. Savepoints and full checkpoints
// go in the order of their arrival. Each kind satisfies the requests for a plain checkpoint.
func (c *Coordinator) nextKind() (kind stream.BarrierKind) {
	switch {
	case c.yield && c.periodicScheduled():
		return 0
	case c.stopIsNext():
		return stream.StopBarrier
	}
	for _, r := range c.requests {
		switch {
		case !c.ready(r):
		case isTimeSliced(r.kind):
			return r.kind
		default:
			kind = c.periodicKind()
		}
	}
	return kind
}

// timeSlice returns how long a periodic checkpoint waits for a savepoint that has already overrun
// the given number of time slices. The result includes twice the usual duration of a checkpoint,
// because even a savepoint with a fast barrier must write its state.
func (c *Coordinator) timeSlice(overruns int) time.Duration {
	first := min(firstTimeSlice+2*c.usual, c.config.Timeout)
	return min(first<<min(overruns, maxDoublings), maxTimeouts*c.config.Timeout)
}

// ownedBy reports whether the time-sliced checkpoint p was triggered for r. It is false for a
// request of another kind, or a paused one, that p satisfies as well.
func (p *checkpoint) ownedBy(r request) bool {
	return isTimeSliced(p.kind) && r.kind == p.kind && !r.pauses()
}

// beginAttempt counts the new checkpoint p as an attempt of its requests, and sets its time slice
// and its deadline.
func (c *Coordinator) beginAttempt(p *checkpoint) {
	for i, r := range p.requests {
		p.requests[i].attempts++
		if p.ownedBy(r) {
			p.timeSlice = max(p.timeSlice, c.timeSlice(r.overruns))
			p.grace = max(p.grace, (firstGrace+c.usual)<<min(r.displaced, maxDoublings))
		}
	}
	p.deadline = p.triggeredAt.Add(c.config.Timeout)
}

// abortsAlone reports whether p can be aborted without harm to another checkpoint, which is true
// only for the oldest one in progress. After an abort, subtasks ignore all older barriers too, so
// an older checkpoint would hang until its timeout.
func (c *Coordinator) abortsAlone(p *checkpoint) bool { return len(c.open) > 0 && p == c.open[0] }

// attemptEnd returns when p will be aborted, and with which cause. That is its deadline, unless p
// is a savepoint that must give way to a request or a periodic checkpoint.
func (c *Coordinator) attemptEnd(p *checkpoint) (at time.Time, cause Cause) {
	at, cause = p.deadline, Expired
	if p.kind != stream.SavepointBarrier || p.missing == 0 || !c.abortsAlone(p) || c.allSuspended {
		return at, cause
	}
	limit := func(d time.Duration, why Cause) {
		if t := p.triggeredAt.Add(d); t.Before(at) {
			at, cause = t, why
		}
	}
	other := func(r request) bool { return r.kind != p.kind && c.ready(r) }
	switch {
	case c.stopIsNext(): // the stop's checkpoint will satisfy the savepoint's request too
		limit(firstGrace, Displaced)
	case !c.canTrigger() && slices.ContainsFunc(c.requests, other), c.overtakes() && slices.ContainsFunc(p.requests, other):
		limit(p.grace, Displaced)
	}
	// The savepoint gives way to periodic checkpoints only if their barriers may overtake. An aligned
	// checkpoint would be no faster than the savepoint, and sinks commit with either.
	if c.overtakes() && c.config.Interval > 0 && !c.periodicSuspended {
		limit(c.config.Interval+p.timeSlice, GaveWay)
	}
	return at, cause
}

// advanceAttempts resumes the requests whose pause has ended, and aborts the checkpoints that have
// expired or must give way.
func (c *Coordinator) advanceAttempts(now time.Time, effects []Effect) []Effect {
	for i, r := range c.requests {
		if !now.Before(r.retryAt) {
			c.requests[i].retryAt = time.Time{}
		}
	}
	for _, p := range slices.Clone(c.open) {
		at, cause := c.attemptEnd(p)
		if !p.state.abortable() || now.Before(at) {
			continue
		}
		if cause != Expired {
			at = now
		}
		effects = c.abort(now, p, cause, fmt.Sprintf("%d of %d acks within %v, %s missing",
			len(p.parts)-p.missing, len(p.parts), at.Sub(p.triggeredAt).Round(time.Millisecond), c.firstMissing(p)), effects)
	}
	return effects
}

// endAttempt pauses the requests of the failed checkpoint p, so that other checkpoints get their
// turn. It also pauses the requests of the same kind that are queued or arrive soon. Otherwise a
// client that keeps asking for savepoints would starve the periodic checkpoints (I48).
func (c *Coordinator) endAttempt(now time.Time, p *checkpoint, cause Cause) {
	if len(p.requests) > 0 || cause == GivenUp {
		// After a withdrawal, requests yield only if a periodic checkpoint has become due meanwhile.
		c.yield = cause == Expired || cause == GivenUp && !now.Before(p.triggeredAt.Add(c.config.Interval))
	}
	if p.timeSlice == 0 || cause != Expired && cause != GaveWay && cause != Displaced {
		return
	}
	occupied := p.timeSlice
	if cause == Displaced {
		occupied = min(occupied, now.Sub(p.triggeredAt))
	}
	pausedUntil := now.Add(pauseFactor * min(occupied, c.timeSlice(0)))
	c.pausedUntil[p.kind] = pausedUntil
	for i := range p.requests {
		r := &p.requests[i]
		if !p.ownedBy(*r) {
			continue
		}
		r.retryAt = now.Add(pauseFactor * occupied)
		if cause == Displaced {
			r.displaced++
		} else {
			r.overruns++
		}
	}
	for _, requests := range [][]request{p.requests, c.requests} {
		for i, r := range requests {
			if r.kind == p.kind {
				requests[i].retryAt = later(r.retryAt, pausedUntil)
			}
		}
	}
}
