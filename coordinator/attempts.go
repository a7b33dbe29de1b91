package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/stream"
)

// This file decides which checkpoint goes next, and for how long it may keep others waiting (I48).
// In this file's identifiers, "attempt" means one try of a request, and not a deployment of a
// subtask.
//
// The barrier of a savepoint is always aligned, so under back pressure a savepoint can take much
// longer than a periodic checkpoint. Sinks commit nothing while the savepoint is in progress. A
// savepoint therefore has two time limits. Its time slice is how long it may delay a periodic
// checkpoint. The time slice applies only if periodic checkpoints can be unaligned, because aligned
// ones are no faster than the savepoint. The savepoint's grace period, which is shorter, is how
// long it may delay another request.
//
// A savepoint that exceeds either limit is aborted, and is said to give way. Its request then
// pauses (see pauseFactor), and is tried again with the exceeded limit doubled. The pauses leave
// most of the time to periodic checkpoints. The doubling lets a slow savepoint eventually run for
// the whole checkpoint timeout. No try runs longer than that, because sinks derive the timeouts of
// their transactions from the checkpoint timeout.
//
// A stop goes before all other requests, and never gives way. The sources pause for a stop, so the
// back pressure eases while the stop is in progress. If the stop were aborted, the sources would
// resume and fill the job's queues again. A stop that reaches the checkpoint timeout fails. A
// periodic checkpoint then follows before any other request, so that sinks can commit.

const (
	// firstTimeSlice is how long the first try of a savepoint may delay a periodic checkpoint.
	// Coordinator.timeSlice adds to this value the time that the savepoint needs to write state. For
	// comparison, an aligned barrier normally needs about a second to cross one edge of the job graph.
	firstTimeSlice = 10 * time.Second
	// firstGrace is how long the first try of a savepoint may delay a request that is not for a
	// savepoint. The value is less than firstTimeSlice, because a client is waiting for the delayed
	// request. Unless that request is a stop, beginAttempt adds the usual duration of a checkpoint to
	// this value.
	firstGrace = 3 * time.Second
	// pauseFactor determines the pause of a savepoint that has given way. Before its next try, the
	// savepoint waits pauseFactor times its time slice. If another request has ended the try sooner,
	// the duration of that try counts instead. With the value 3, periodic checkpoints get three
	// quarters of the time.
	pauseFactor = 3
	// maxTimeouts keeps the pause between two tries of a savepoint from doubling without end. That
	// pause is proportional to the savepoint's time slice (see pauseFactor), which is how long the
	// savepoint may delay a periodic checkpoint. The time slice doubles whenever a try runs out of
	// time, and is limited to maxTimeouts times the checkpoint timeout. The try itself never lasts
	// longer than one checkpoint timeout.
	maxTimeouts = 4
	// maxDoublings limits how often a time slice is doubled, so that the duration can't overflow.
	maxDoublings = 16
)

// retryState records how often a request has been tried, and when it may be tried again. It is not
// persisted, so it covers only the tries under this leader.
type retryState struct {
	attempts  int       // number of checkpoints that were triggered for the request
	overruns  int       // tries that expired or gave way to a periodic checkpoint
	displaced int       // number of tries that have given way to another request
	retryAt   time.Time // when the request may be tried again; zero if it is not paused
}

func (t retryState) pauses() bool { return !t.retryAt.IsZero() }

// isTimeSliced reports whether a request for this kind of checkpoint must pause between two tries,
// so that other checkpoints get their turn. That is true of savepoints and full checkpoints,
// because they may take much longer than periodic checkpoints.
//
// A savepoint may also be aborted early in favour of other checkpoints. A full checkpoint may run
// until it expires, because an abort would not end the uploads that it has started.
func isTimeSliced(kind stream.BarrierKind) bool {
	return kind == stream.SavepointBarrier || kind == stream.FullBarrier
}

// Attempts returns the number of checkpoints that were triggered for the request with this trigger
// id. If the request is waiting to be tried again, next is the earliest time of that try. Otherwise
// next is zero.
func (c *Coordinator) Attempts(trigger string) (n int, next time.Time) {
	r, p := c.findRequest(trigger)
	if p != nil {
		return r.attempts, time.Time{}
	}
	return r.attempts, r.retryAt
}

// ready reports whether a checkpoint may be triggered for r.
func (c *Coordinator) ready(r request) bool { return !c.waits(r) && !r.pauses() }

// stopIsNext reports whether a queued stop goes before all other requests. That is true of every
// stop with drain. It is true of a stop without drain only if a checkpoint may be triggered for
// that stop (see Coordinator.ready).
func (c *Coordinator) stopIsNext() bool {
	return slices.ContainsFunc(c.requests, func(r request) bool { return r.drain || r.stops() && c.ready(r) })
}

// nextKind returns the kind of the next requested checkpoint. It returns 0 if no request is ready,
// or if a periodic checkpoint must go before the requests (c.yield).
//
// Among the requests, a stop goes first. Savepoints and full checkpoints follow, in the order in
// which they were requested. A request for an ordinary checkpoint (stream.CheckpointBarrier) comes
// last, because a checkpoint of any kind satisfies it.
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

// timeSlice returns how long a savepoint may delay a periodic checkpoint. The first try gets
// firstTimeSlice for its barrier to pass through the job, plus twice the usual duration of a
// checkpoint for writing the state. The parameter overruns is the number of earlier tries that ran
// out of time. Each of those tries doubles the result, up to a limit.
func (c *Coordinator) timeSlice(overruns int) time.Duration {
	first := min(firstTimeSlice+2*c.usual, c.config.Timeout)
	return min(first<<min(overruns, maxDoublings), maxTimeouts*c.config.Timeout)
}

// ownedBy reports whether p is a savepoint or a full checkpoint that was triggered for the request
// r. A checkpoint can also satisfy requests for which it was not triggered, and those requests do
// not own it. For example, a savepoint can satisfy a request for an ordinary checkpoint, or a
// request that is still waiting for the time of its next try.
func (p *checkpoint) ownedBy(r request) bool {
	return isTimeSliced(p.kind) && r.kind == p.kind && !r.pauses()
}

// beginAttempt counts the new checkpoint p as one try of each request that p satisfies, and sets
// p's deadline. If p is a savepoint or a full checkpoint, beginAttempt also sets how long p may
// delay a periodic checkpoint (p.timeSlice) and another request (p.grace).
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

// abortsAlone reports whether p can be aborted without harm to another checkpoint. That is true
// only if p is the oldest checkpoint in progress. When a checkpoint is aborted, subtasks ignore the
// barriers of all older checkpoints too. If p were aborted while an older checkpoint is in
// progress, the older one would hang until its timeout.
func (c *Coordinator) abortsAlone(p *checkpoint) bool { return len(c.open) > 0 && p == c.open[0] }

// attemptEnd returns the time at which checkpoint p must be aborted if it is still in progress, and
// the cause of that abort. The time is normally p.deadline. It may be earlier if p is a savepoint
// that must give way to another request or to a periodic checkpoint.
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
	case c.stopIsNext():
		// The savepoint gives way to a stop after firstGrace, however often it has been tried before. The
		// savepoint's request loses nothing, because the stop's checkpoint satisfies that request too.
		limit(firstGrace, Displaced)
	case !c.canTrigger() && slices.ContainsFunc(c.requests, other), c.overtakes() && slices.ContainsFunc(p.requests, other):
		limit(p.grace, Displaced)
	}
	// The savepoint gives way to periodic checkpoints only if the barriers of those checkpoints may
	// overtake records. If their barriers were aligned, giving way would gain nothing. An aligned
	// checkpoint is no faster than the savepoint, and sinks commit after a savepoint just as they do
	// after a checkpoint.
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

// endAttempt gives other checkpoints their turn after checkpoint p has failed. It decides whether a
// periodic checkpoint goes before the next request, and it may pause requests.
//
// Requests are paused if p is a savepoint or a full checkpoint, and has expired or given way. The
// pause applies to p's own requests and to all other requests of p's kind, including those that
// arrive during the pause. If the other requests were not paused, a client that keeps asking for
// savepoints would starve the periodic checkpoints (I48).
func (c *Coordinator) endAttempt(now time.Time, p *checkpoint, cause Cause) {
	if len(p.requests) > 0 || cause == GivenUp {
		// Let a periodic checkpoint go before the next request if p has expired, or if p's request was
		// withdrawn (GivenUp) after p had run for at least one checkpoint interval. Sinks have committed
		// nothing while p was in progress, so the periodic checkpoint may be overdue.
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
