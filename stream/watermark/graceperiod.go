package watermark

import "time"

// Pause is a span of wall clock time in which none of a set of inputs has had a record.
type Pause struct {
	Begin, End time.Time
	// AllIdle is set if all inputs were idle at End. High is then the highest of their watermarks.
	AllIdle bool
	High    int64
}

// MinPause returns the length from which a Pause starts a grace period. It is well below the
// idleness, because a backlog may begin just before the inputs turn idle, or when only some of them
// have.
func MinPause(idleness time.Duration) time.Duration { return idleness / 2 }

// IdleGracePeriod is the period after a Pause in which an input counts although it is idle. An
// input is a split, a reader or a channel. During a Pause no input has held another back, and a
// backlog reaches the inputs one by one, so each input gets its whole idleness again.
//
// Sparse input is a series of pauses, and must not stop event time. So a Pause in which all inputs
// were idle holds back only the records after it, and a shorter Pause starts a grace period only
// for inputs that have had a record shortly before it.
//
// The zero value is an active input without a grace period.
type IdleGracePeriod struct {
	idleAt time.Time // when the input has turned idle; zero: it is active
	until  time.Time // zero: there is no grace period
	floor  int64
}

// SetIdle notes whether the input is idle at the time now.
func (g *IdleGracePeriod) SetIdle(idle bool, now time.Time) {
	switch {
	case !idle:
		g.idleAt = time.Time{}
	case g.idleAt.IsZero():
		g.idleAt = now
	}
}

// Idle returns what SetIdle has noted.
func (g *IdleGracePeriod) Idle() bool { return !g.idleAt.IsZero() }

// Renew begins a grace period at the end of p, if p entitles an input with that idleness to one.
func (g *IdleGracePeriod) Renew(p Pause, idleness time.Duration) {
	threshold := p.Begin.Add(MinPause(idleness))
	quietBefore := g.Idle() && !g.idleAt.After(threshold)
	switch {
	case idleness == 0:
		return
	case p.AllIdle:
		g.floor = p.High
	case p.End.Before(threshold) || quietBefore:
		return
	case g.until.IsZero():
		g.floor = Min
	}
	g.until = p.End.Add(idleness)
}

// Expire ends the grace period if its time is over. It returns the time that is left, or 0.
func (g *IdleGracePeriod) Expire(now time.Time) (left time.Duration) {
	if g.until.After(now) {
		return g.until.Sub(now)
	}
	g.until = time.Time{}
	return 0
}

// Lasts reports whether a grace period has begun that Expire has not ended.
func (g *IdleGracePeriod) Lasts() bool { return !g.until.IsZero() }

// Limit returns the watermark with which an idle input counts while the grace period lasts. at is
// the input's own watermark.
func (g *IdleGracePeriod) Limit(at int64) int64 { return max(at, g.floor) }
