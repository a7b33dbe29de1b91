package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/stream"
)

// This file decides which checkpoint goes next, and for how long it may keep others waiting (I48).
//
// The barrier of a savepoint is aligned, so it can take much longer than that of a checkpoint. A
// savepoint therefore gets time slices. It gives way when somebody has waited for it long enough, and then
// pauses for a multiple of that time. Whoever it has given way to waits twice as long the next time.
// So checkpoints have most of the time, and a barrier gets up to the timeout in the end. It never gets
// more, because sinks count on that limit for their transactions.
//
// A stop goes first, and does not give way: its queues drain only while its sources stand still. It
// fails at the timeout, and a periodic checkpoint follows before any other request.

const (
	// firstTimeSlice is how long a periodic checkpoint waits for the first attempt of a savepoint. An
	// aligned barrier normally needs about a second for each edge of its path.
	firstTimeSlice = 10 * time.Second
	// firstGrace is the same for a request, for which a client is waiting.
	firstGrace = 3 * time.Second
	// pauseFactor leaves three quarters of the time to periodic checkpoints.
	pauseFactor = 3
	// maxTimeouts bounds the time slice. Above the timeout it only lengthens the pauses.
	maxTimeouts = 4
	// maxDoublings keeps the durations from overflowing.
	maxDoublings = 16
)

// retryState is the history of a request under this leader.
type retryState struct {
	attempts  int       // checkpoints that were triggered for it
	overruns  int       // those that have expired, or given way to a periodic checkpoint
	displaced int       // those that have given way to a request
	retryAt   time.Time // the end of its pause, or zero
}

func (t retryState) pauses() bool { return !t.retryAt.IsZero() }

// isTimeSliced reports whether checkpoints of this kind may take much longer than periodic ones, and
// are tried again. A full checkpoint gives way only when it expires, because an abort does not end
// its uploads.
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

// timeSlice returns how long periodic checkpoints wait for a request after so many overruns. It
// allows for the time that every checkpoint needs to write its state.
func (c *Coordinator) timeSlice(overruns int) time.Duration {
	first := min(firstTimeSlice+2*c.usual, c.config.Timeout)
	return min(first<<min(overruns, maxDoublings), maxTimeouts*c.config.Timeout)
}

// ownedBy reports whether p is an attempt of r, which does not merely share it.
func (p *checkpoint) ownedBy(r request) bool {
	return isTimeSliced(p.kind) && r.kind == p.kind && !r.pauses()
}

// beginAttempt sets the limits of the new checkpoint p.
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

// abortsAlone reports whether p can be aborted without harm to another checkpoint. After an abort,
// subtasks also ignore older barriers, whose checkpoints would then wait for their timeout.
func (c *Coordinator) abortsAlone(p *checkpoint) bool { return len(c.open) > 0 && p == c.open[0] }

// attemptEnd returns when and why p is aborted, given those that wait for it now.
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
	case c.stopIsNext(): // its checkpoint serves the savepoint too
		limit(firstGrace, Displaced)
	case !c.canTrigger() && slices.ContainsFunc(c.requests, other), c.overtakes() && slices.ContainsFunc(p.requests, other):
		limit(p.grace, Displaced)
	}
	// An aligned checkpoint would be no faster than the savepoint, which commits results as well.
	if c.overtakes() && c.config.Interval > 0 && !c.periodicSuspended {
		limit(c.config.Interval+p.timeSlice, GaveWay)
	}
	return at, cause
}

// advanceAttempts ends the pauses and aborts the checkpoints whose time is over.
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

// endAttempt lets others go before the requests of the failed checkpoint p. Requests of its kind that are
// queued or arrive soon pause too, or a stream of them would leave no time for others.
func (c *Coordinator) endAttempt(now time.Time, p *checkpoint, cause Cause) {
	if len(p.requests) > 0 || cause == GivenUp {
		// A withdrawal may come before any checkpoint is due.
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
