package watermark

import "time"

// Report is the event time of the splits of one reader. Times are in ms since 1970.
type Report struct {
	// Low is the lowest watermark of the splits that are not idle; Max if there is none.
	Low int64
	// High is the highest watermark of all splits, including those that have ended.
	High int64
	// Idle is set if the reader has had nothing to read for the whole idleness, from the wall clock
	// time IdleSince on.
	Idle      bool
	IdleSince int64
	// EmptyAt is a wall clock time at which each split was known to be read to its end. It is Min if
	// one is not, or if event time does not follow the clock, and Max if there is no split.
	EmptyAt int64
	// Distance is how far event time stays behind EmptyAt.
	Distance int64
	// Idleness is that of the splits. It is 0 if there is no split, or if they never turn idle.
	Idleness time.Duration
}

// followsClock reports whether EmptyAt is a time.
func (r Report) followsClock() bool { return Min < r.EmptyAt && r.EmptyAt < Max }

// Limit returns the highest watermark that the splits allow; Max if none of them counts.
func (r Report) Limit() int64 {
	if r.followsClock() {
		return max(r.Low, r.EmptyAt-r.Distance)
	}
	return r.Low
}

// Watermark returns the watermark of the splits if there are no others, and whether they are idle.
func (r Report) Watermark() (at int64, idle bool) {
	r.Low = min(r.Low, r.High)
	return r.Limit(), r.Idle && !r.followsClock()
}

// Backlog describes the splits that an enumerator has found and not assigned yet.
type Backlog struct {
	// Pending is set if there are such splits, or if the enumerator can't tell at present.
	Pending bool
	// Floor is a watermark that holds for all pending splits; Min if none is known.
	Floor int64
	// Ordered replaces Floor: the splits are consecutive parts of one file or table, and are assigned
	// in that order. So each watermark of an assigned split holds for the pending ones.
	Ordered bool
	// ListedAt is the wall clock time at which the last successful search for splits began. It is Max
	// if the enumerator does not tell; then only the assigned splits count.
	ListedAt int64
}

// A Probe finds the watermark with which a split begins. It gets the split's first records one by
// one, until it returns done. floor holds for the split if it is done, or if no record follows.
type Probe func(record any) (floor int64, done bool)

// Results of Source.HeldBy other than a reader.
const (
	HeldByBacklog = -1 // a split that is not assigned yet
	HeldByNone    = -2 // all splits have ended or are idle
)

// Source computes the watermark of a source whose enumerator may still assign splits. It covers
// each split all the way: in the backlog, on the way to its reader, and in that reader's reports.
type Source struct {
	readers   []reader
	high      int64
	at        int64
	heldBy    int
	idle      bool
	idleSince int64
	activeAt  time.Time // the last Tick that has found progress
	pausedAt  time.Time // see TakePause
}

type reader struct {
	Report
	assigned int   // number of assignments sent to it
	floor    int64 // holds for all of its splits, also for one that has had no record yet

	// As of the last Tick:
	grace IdleGracePeriod
	high  int64
}

// NewSource returns a Source that stays at Min until each of its readers has reported.
func NewSource(readers int) *Source {
	s := &Source{readers: make([]reader, readers), high: Min, at: Min}
	for i := range s.readers {
		s.readers[i] = reader{Report: Report{Low: Min, EmptyAt: Min}, floor: Min, high: Min}
	}
	return s
}

// Reported notes the report that reader i made after it had received that many assignments. It is
// ignored if another assignment is on its way, because it says nothing about those splits.
func (s *Source) Reported(i, received int, r Report) {
	s.high = max(s.high, r.High)
	if to := &s.readers[i]; received == to.assigned {
		to.Report, to.Low = r, max(r.Low, to.floor)
	}
}

// Assigned notes an assignment to reader i. from is the backlog before the splits were taken.
func (s *Source) Assigned(i int, from Backlog) {
	r := &s.readers[i]
	r.assigned++
	r.floor = min(r.Low, s.floorOf(from))
	r.Low, r.Idle, r.EmptyAt = r.floor, false, Min
}

func (s *Source) floorOf(b Backlog) int64 {
	if b.Ordered {
		return s.high
	}
	return b.Floor
}

// Tick begins and ends the grace periods of the readers. Call it before each Merge, and after wait
// unless that is 0. expired means that a grace period has ended, so that Merge is due.
func (s *Source) Tick(now time.Time) (wait time.Duration, expired bool) {
	if s.activeAt.IsZero() {
		s.activeAt = now
	}
	pause := Pause{Begin: s.activeAt, End: now, AllIdle: true, High: Min}
	progress := false
	for i := range s.readers {
		r := &s.readers[i]
		pause.AllIdle = pause.AllIdle && r.grace.Idle()
		pause.High = max(pause.High, r.high)
		progress = progress || !r.Idle && (r.grace.Idle() || r.High > r.high)
		r.high = r.High
		r.grace.SetIdle(r.Idle, now)
	}
	for i := range s.readers {
		r := &s.readers[i]
		if progress {
			s.activeAt = now
			r.grace.Renew(pause, r.Idleness)
		}
		if progress && r.Idleness > 0 && now.Sub(pause.Begin) >= MinPause(r.Idleness) {
			s.pausedAt = pause.Begin
		}
		if !r.grace.Lasts() {
			continue
		}
		left := r.grace.Expire(now)
		if left == 0 {
			expired = true
		} else if wait == 0 || left < wait {
			wait = left
		}
	}
	return wait, expired
}

// TakePause returns the beginning of a pause of all readers that has ended since the last call, if
// the pause was long enough to start a grace period.
func (s *Source) TakePause() (begin time.Time, ok bool) {
	begin = s.pausedAt
	s.pausedAt = time.Time{}
	return begin, !begin.IsZero()
}

// Merge updates the results of At, Idle and HeldBy.
func (s *Source) Merge(b Backlog) {
	all := Report{Low: Max, High: s.high, Idle: true, EmptyAt: b.ListedAt}
	s.heldBy = HeldByNone
	for i, r := range s.readers {
		if r.Idle && r.grace.Lasts() {
			r.Idle = false
			r.Low = r.grace.Limit(r.High)
		}
		if r.Low < all.Low {
			all.Low, s.heldBy = r.Low, i
		}
		all.Idle, all.IdleSince = all.Idle && r.Idle, max(all.IdleSince, r.IdleSince)
		all.EmptyAt, all.Distance = min(all.EmptyAt, r.EmptyAt), r.Distance
	}
	if b.Pending {
		all.Idle, all.EmptyAt = false, Min
		if floor := s.floorOf(b); floor < all.Low {
			all.Low, s.heldBy = floor, HeldByBacklog
		}
	}
	at, idle := all.Watermark()
	if s.at, s.idle = max(s.at, at), idle; idle {
		s.idleSince = all.IdleSince
	}
}

// At returns the watermark of the source.
func (s *Source) At() int64 { return s.at }

// Idle reports whether all readers are idle, and no split is pending.
func (s *Source) Idle() bool { return s.idle }

// IdleSince returns the Report.IdleSince of the source's current or last idleness.
func (s *Source) IdleSince() int64 { return s.idleSince }

// HeldBy returns the reader that holds the watermark back, HeldByBacklog or HeldByNone.
func (s *Source) HeldBy() int { return s.heldBy }
