package stats

import (
	"maps"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
)

// rateWindow is the minimum period over which rates are computed. A rate is the difference of two
// readings of the counters, and a longer period makes it smoother.
const rateWindow = 5 * time.Second

// staleAfter is the age from which counters are not current. Workers report them every second.
const staleAfter = 5 * time.Second

// Recent holds the latest counters of subtasks, and older ones for computing rates. The zero value
// is ready to use. It is not safe for concurrent use.
type Recent struct {
	Now map[job.SubtaskID]*weirpb.Counters

	// before and next are earlier copies of Now. next replaces before every rateWindow, so before
	// is between one and two rateWindows old.
	before, next map[job.SubtaskID]*weirpb.Counters
	copied       time.Time // when next was copied

	progress map[job.SubtaskID]progress
}

// progress has the times at which reports about a subtask have arrived.
type progress struct {
	Reported time.Time // the last one
	Moved    time.Time // the last one with more records in or out
	Yielded  time.Time // the last one with a sign that the subtask is not in a single call
	// Backpressured tells whether the subtask has waited for room between the last two.
	Backpressured bool
}

// add notes the counters c, which follow last.
func (p *progress) add(now time.Time, c, last *weirpb.Counters) {
	before := Before(c, last)
	moved := before != last || c.RecordsIn != before.RecordsIn || c.RecordsOut != before.RecordsOut
	p.Reported = now
	p.Backpressured = c.BackpressuredMs > before.BackpressuredMs
	if moved {
		p.Moved = now
	}
	if moved || p.Backpressured || c.IdleMs != before.IdleMs || c.StateBytes != before.StateBytes {
		p.Yielded = now
	}
}

// Stale reports whether the reports have stopped coming, so that rates say nothing about the present.
func (p *progress) Stale(now time.Time) bool { return now.Sub(p.Reported) >= staleAfter }

// Add stores the counters of a report. They must not be modified afterwards.
func (r *Recent) Add(now time.Time, report *weirpb.Report) {
	if r.Now == nil {
		r.Now = map[job.SubtaskID]*weirpb.Counters{}
	}
	if r.progress == nil {
		r.progress = map[job.SubtaskID]progress{}
	}
	if r.copied.IsZero() || now.Sub(r.copied) >= rateWindow {
		r.before, r.next, r.copied = r.next, maps.Clone(r.Now), now
	}
	for _, c := range report.Subtasks {
		id := job.SubtaskID{Vertex: job.VertexID(c.Vertex), Index: int(c.Subtask)}
		p := r.progress[id]
		p.add(now, c, r.Now[id])
		r.Now[id], r.progress[id] = c, p
	}
}

// Subtask returns the counters of a subtask. ok is false if this attempt has reported none.
func (r *Recent) Subtask(id job.SubtaskID, attempt job.Attempt) (s Subtask, ok bool) {
	c := r.Now[id]
	if c == nil || (job.Attempt{Epoch: c.Epoch, N: c.Attempt}) != attempt {
		return s, false
	}
	s = Subtask{ID: id, Counters: c, before: r.before[id], progress: r.progress[id]}
	if s.before == nil {
		s.before = r.next[id]
	}
	s.before = Before(c, s.before)
	return s, true
}

// Before returns the baseline for the counters c. That is last, unless last is nil or belongs to
// another attempt: counters start at zero with each attempt.
func Before(c, last *weirpb.Counters) *weirpb.Counters {
	if last == nil || last.Epoch != c.Epoch || last.Attempt != c.Attempt {
		return &weirpb.Counters{}
	}
	return last
}

// Subtask is a subtask with its last counters.
type Subtask struct {
	ID       job.SubtaskID
	Counters *weirpb.Counters
	before   *weirpb.Counters
	progress
}

// ClearRates makes all rates of s zero.
func (s *Subtask) ClearRates() { s.before = s.Counters }

// Rate returns the increase of a counter per second. The elapsed time is the sum of the subtask's
// busy, idle and back-pressured times, so the rate does not depend on when reports arrive.
func (s *Subtask) Rate(of func(*weirpb.Counters) uint64) float64 {
	passed := func(c *weirpb.Counters) float64 { return float64(c.BusyMs + c.IdleMs + c.BackpressuredMs) }
	ms := passed(s.Counters) - passed(s.before)
	if ms <= 0 {
		return 0
	}
	return (float64(of(s.Counters)) - float64(of(s.before))) * 1000 / ms
}
