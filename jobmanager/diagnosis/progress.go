package diagnosis

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/poison"
)

// A careful replay must last until the job has passed the place of the failure, whose position is
// not known. There are two measures of the distance to it. The number of records that the sources
// had read is precise, but unknown after a change of leader, and up to a report too low if a
// process was lost. The time that the failed attempt took is always known, but must be converted to
// the speed of the replay.

const (
	// slowdown is how many times longer a careful replay is assumed to take at most. A source that
	// waits for input is not slowed down; it gets idleSlowdown as a margin.
	slowdown     = 64
	idleSlowdown = 2
	// unreported is how long a lost process may have read after its last report. margin is the same
	// for an attempt with a final report, whose sources may have taken their splits in another order.
	unreported = time.Second
	margin     = 50 * time.Millisecond
	// sourceMargin is added to the distance if sources have not delivered what they had before. They may
	// be waiting for a server.
	sourceMargin = 5 * time.Second
	// longestReplay ends a careful attempt whatever the distance. If the job then fails again, it
	// replays from a nearer checkpoint.
	longestReplay = time.Hour
	// drainTime is the time that records get to pass through a job without checkpoints.
	drainTime = 10 * time.Second
)

// replay is the progress of the careful attempts since the last deployment.
type replay struct {
	began      time.Time
	caughtUp   bool          // the sources have read as many records as before the failure
	caughtUpAt time.Duration // the distance that was replayed then
	passedAt   time.Time     // since when the sources are probably behind the place; or zero
	overdueAt  time.Time     // since when they are behind it by any measure; or zero
	ended      bool          // see InputEnded
}

func (c *Core) progress(e Progress) {
	if !c.state.Careful {
		return
	}
	p := &c.replay
	if p.began.IsZero() {
		p.began = c.now
	}
	replayed, read, again, known := longestReplay, uint64(0), uint64(0), true
	for _, s := range e.Sources {
		if c.attempts[s.Region].careful {
			replayed, read = min(replayed, s.Idle/idleSlowdown+s.Working/slowdown), read+s.Records
		}
	}
	for _, a := range c.attempts {
		if a.careful && a.again == nil {
			known = false
		} else if a.careful {
			again += *a.again
		}
	}
	// A process that was lost before its first report has a count of 0, although it read records.
	if known && read >= again && (read > 0 || c.state.Counted) && !p.caughtUp {
		p.caughtUp, p.caughtUpAt = true, replayed
	}
	span, tail := max(margin, time.Duration(c.state.SpanMs)*time.Millisecond), unreported
	if c.state.Counted {
		tail = margin
	}
	overdue := replayed >= span+sourceMargin || c.now.Sub(p.began) >= longestReplay
	passed := overdue || p.caughtUp && replayed-p.caughtUpAt >= min(span, tail) || !known && read > 0 && replayed >= span
	if ran := min(time.Duration(c.state.RanMs)*time.Millisecond, longestWait); c.state.Timed && c.now.Sub(p.began) < ran+ran/4+2*time.Second {
		passed, overdue = false, false
	}
	if overdue && p.overdueAt.IsZero() {
		p.overdueAt = c.now
	}
	if passed && p.passedAt.IsZero() {
		if p.passedAt = c.now; c.cfg.Checkpoints && len(c.state.OnTrial) == 0 {
			c.emit(TakeCheckpoint{})
		}
	}
	c.judgeTrials(e.Cleared, p.ended || !p.passedAt.IsZero() && c.now.Sub(p.passedAt) >= longestTrial)
	// A function that hangs shows only in a checkpoint that times out, so that needs checkpoints.
	if !c.cfg.Checkpoints && !c.endsAt().IsZero() && c.now.Sub(c.endsAt()) >= drainTime {
		c.passed()
	}
}

// passed ends a careful replay that has got beyond the place of the failure.
func (c *Core) passed() {
	c.state.Doubt, c.state.Hosts = false, nil
	c.endCareful("the job has passed the place of its failure")
}

// endsAt returns the time from which a checkpoint ends the careful replay, or zero. The sources
// tell when they have passed a named record, so estimates only count if they never do.
func (c *Core) endsAt() time.Time {
	if c.state.Named.GetRecord().GetSource() != nil {
		return c.replay.overdueAt
	}
	return c.replay.passedAt
}

func (c *Core) checkpointCompleted(e CheckpointCompleted) {
	c.checkpointed, c.expired, c.stalled = e.TriggeredAt, 0, false
	if e.TriggeredAt.Before(c.deployedAt) {
		return // it is of the attempt that has failed
	}
	switch s := c.state; {
	case s.Careful && e.Passed != "" && e.Passed == poison.ID(s.Named.GetRecord().GetSource()):
		c.passed() // even after a failure, because no source will read the record again
	case !e.TriggeredAt.After(c.failedAt):
		// A checkpoint whose pointer is being committed can still complete after a failure. Its barriers
		// were ahead of the failure, so it does not show that the job has passed that place.
	case !s.Careful:
		// A checkpoint before the place of an operator's failure does not show that it is mended.
		if e.TriggeredAt.Sub(c.deployedAt) >= 2*time.Duration(s.SpanMs)*time.Millisecond {
			s.Places, s.Doubt = nil, false
		}
		s.Places = slices.DeleteFunc(s.Places, func(place string) bool { return place == "" })
	case !c.endsAt().IsZero() && !e.TriggeredAt.Before(c.endsAt()):
		c.passed()
	}
}

// checkpointExpired shortens the wait for a hang, and keeps a careful replay from holding up
// checkpoints for long.
func (c *Core) checkpointExpired() {
	c.expired, c.stalled = c.expired+1, true
	switch {
	case !c.state.Careful:
	case c.state.Hang:
		// The job may only be catching up. The limit lets the restart strategy end one that stays stuck.
		c.probing = true
		c.emit(FailOver{Excused: c.excused < maxSuspects})
		c.excused++
	case c.expired > 1:
		c.endCareful("checkpoints time out")
	}
}
