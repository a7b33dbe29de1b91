package table

import (
	"fmt"
	"math"
	"slices"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// After a restore that only attaches files, timers are in the cold tier, where those of a key group are sorted by time.
// The timer indexes of the files give a time for each group before which it has none. So LoadTimers visits first the
// groups with timers that are due or soon will be, and reads little more than these timers. It loads the others when
// the files are on the local disk.
//
// A timer fires only if no group may have one of the same or an earlier time left, so timers fire in order. Loading
// relies on the same facts as that of other entries (reload.go). A timer that is registered meanwhile, or loaded again,
// may be in the queue twice, and one that is deleted leaves a tombstone.

const (
	// timerLead is how far timers are loaded beyond the time that was asked for, in ms, so that time which passes steadily
	// does not wait for the store.
	timerLead = 2000
	// minVisit timers of a group are loaded even if they are not due. They are mostly in the same block.
	minVisit = 32
	// maxVisits is the number of groups whose blocks are requested together. With a block of each of eight runs, they
	// keep a remote store busy.
	maxVisits = 32
	// seekCost is the time to find the timers of a group, ~3 µs, and indexCost that to read the timer index of a large
	// file, ~200 µs, as numbers of entries.
	seekCost  = 10
	indexCost = 40 * seekCost
)

// coldTimers knows which timers of a state may be only in the cold tier. Groups are counted from the subtask's first.
type coldTimers struct {
	pending []bool     // by group: it may have such timers
	from    timerFront // by group: none of them is earlier. The groups in visits do not take part in First
	left    int        // number of pending groups
	// earliest is the least time in from of a pending group, or math.MinInt64 until all indexes have been read.
	earliest int64

	indexed   bool  // all indexes have been read
	unindexed bool  // a file has no index, so all of its groups are pending
	wanted    int64 // timers up to this time are loaded first
	waiting   bool  // loading waits for the store

	visits []int  // groups that are loaded next
	next   []byte // full key at which the visit of visits[0] continues; empty: it has not begun
	swept  int    // no group before it is pending
	whole  bool   // visits[0] is loaded to its end, although no timer of it is wanted
}

// markCold notes that the cold tier may have any timer.
func (m *timers) markCold() {
	n := m.t.s.opt.Range.Size()
	m.cold = &coldTimers{pending: make([]bool, n), from: newTimerFront(n), earliest: math.MinInt64, wanted: math.MinInt64}
	m.restoring = true
}

// note notes that a group may have timers from at on.
func (l *coldTimers) note(g int, at int64) {
	if !l.pending[g] {
		l.pending[g] = true
		l.left++
	} else if l.from.times[g] <= at {
		return
	}
	l.from.Set(g, at)
}

// mayBeCold reports whether the cold tier may have a timer of that group and time which neither the table nor the
// spill knows.
func (m *timers) mayBeCold(group stream.KeyGroup, at int64) bool {
	l, g := m.cold, int(group-m.t.s.opt.Range.First)
	return l != nil && (!l.indexed || l.pending[g] && at >= l.from.times[g])
}

// AwaitTimers makes LoadTimers load those of the given timers up to at before all others, as Timers.Due does.
// It returns at if they are loaded, and otherwise an earlier time up to which all are, or math.MinInt64.
func (s *Store) AwaitTimers(of Timers, at int64) (loaded int64) { return of.(*timers).await(at) }

func (m *timers) await(at int64) (loaded int64) {
	l := m.cold
	if l == nil {
		return at
	}
	l.wanted = max(l.wanted, min(at, math.MaxInt64-timerLead)+timerLead)
	return min(at, max(l.earliest, math.MinInt64+1)-1)
}

// TimersLoaded reports whether all restored timers have been read.
func (s *Store) TimersLoaded() bool {
	return !slices.ContainsFunc(s.timerStates, func(m Timers) bool { return m.(*timers).cold != nil })
}

// LoadTimers loads about limit timers: those that are awaited or, if there are none and the files are on the local
// disk, any others. Those that exceed the budget move on to the spill. It does not wait for a remote store.
// progress is false if it could do nothing.
func (s *Store) LoadTimers(limit int) (progress bool, err error) {
	if s.TimersLoaded() {
		return false, nil
	}
	left := limit
	if err := readTimerIndexes(s, &left); err != nil {
		return false, fmt.Errorf("look for timers in the cold tier: %w", err)
	}
	remote := s.Remote()
	for _, all := range []bool{false, true} {
		for m := range timersOf(s) {
			if m.cold == nil || !m.cold.indexed || all && remote {
				continue
			}
			if err := m.loadCold(&left, all, remote); err != nil {
				return false, fmt.Errorf("load the timers of state %q from the cold tier: %w", m.name, err)
			}
		}
	}
	return left < limit, nil
}

// readTimerIndexes reads the indexes of the next files, and subtracts its work from limit.
func readTimerIndexes(s *Store, limit *int) error {
	if !slices.ContainsFunc(s.timerStates, func(m Timers) bool { l := m.(*timers).cold; return l != nil && !l.indexed }) {
		return nil
	}
	for first := int(s.opt.Range.First); *limit > 0; *limit -= indexCost {
		x, groups, more := TimerIndex(nil), s.opt.Range, false
		if s.restored != nil {
			var err error
			if x, groups, more, err = s.restored.NextTimerIndex(); err != nil {
				return err
			}
		}
		for m := range timersOf(s) {
			l := m.cold
			note := func(g stream.KeyGroup, at int64) {
				if groups.Contains(g) {
					l.note(int(g)-first, at)
				}
			}
			if s.restored == nil || more && !x.Each(m.t.d.ID, note) {
				l.unindexed = true
				for g := int(groups.First); g <= int(groups.Last); g++ {
					l.note(g-first, math.MinInt64)
				}
			}
			if l.indexed = !more; l.indexed {
				m.findEarliest()
			}
		}
		if !more {
			*limit -= seekCost
			return nil
		}
	}
	return nil
}

// findEarliest updates coldTimers.earliest, and ends the loading if no group is pending.
func (m *timers) findEarliest() {
	l := m.cold
	if l.left == 0 {
		m.cold = nil
		return
	}
	l.earliest = math.MaxInt64
	if _, at, ok := l.from.First(); ok {
		l.earliest = at
	}
	for _, g := range l.visits {
		l.earliest = min(l.earliest, l.from.times[g])
	}
}

// loadCold visits groups with wanted timers, or with all also the others, and subtracts its work from limit.
func (m *timers) loadCold(limit *int, all, remote bool) error {
	l := m.cold
	// Without an index, the visits would fetch the files a second time.
	if l.waiting = remote && l.unindexed; l.waiting {
		return nil
	}
	defer m.findEarliest()
	for *limit > 0 && l.left > 0 {
		for g, at, ok := l.from.First(); ok && at <= l.wanted && len(l.visits) < maxVisits; g, at, ok = l.from.First() {
			l.from.Clear(g)
			if l.visits = append(l.visits, g); remote {
				m.t.s.restored.PrefetchRange(m.coldRange(g))
			}
		}
		if len(l.visits) == 0 {
			if !all {
				return nil
			}
			l.swept += slices.Index(l.pending[l.swept:], true)
			l.from.Clear(l.swept)
			l.visits, l.whole = append(l.visits, l.swept), true
		}
		from, prefix := m.coldRange(l.visits[0])
		if len(l.next) > 0 {
			from = l.next
		}
		if l.waiting = remote && !m.t.s.restored.PrefetchRange(from, prefix); l.waiting {
			return nil
		}
		n, err := m.visit(from, *limit)
		if err != nil {
			return fmt.Errorf("key group %d: %w", statebackend.GroupOf(prefix), err)
		}
		*limit -= n + seekCost
	}
	return nil
}

// coldRange returns the full key from which a group may have timers that are not loaded, and the prefix of its timers.
func (m *timers) coldRange(g int) (from, prefix []byte) {
	s := m.t.s
	s.key = statebackend.AppendPrefix(s.key[:0], s.opt.Range.First+stream.KeyGroup(g), m.t.d.ID)
	s.key = statebackend.AppendTime(s.key, m.cold.from.times[g])
	return s.key, s.key[:statebackend.PrefixLen]
}

// visit loads up to limit timers of the first group in visits, beginning at the full key from.
func (m *timers) visit(from []byte, limit int) (n int, err error) {
	s, l := m.t.s, m.cold
	g, stop := l.visits[0], int64(0)
	to := statebackend.AppendPrefix(nil, statebackend.GroupOf(from), m.t.d.ID+1)
	rest, enough := false, false
	walk := s.opt.Cold.Walk(from, to, func(key, value []byte) bool {
		if len(key) >= statebackend.PrefixLen+statebackend.TimeLen { // otherwise load fails
			stop = statebackend.DecodeTime(key[statebackend.PrefixLen:])
			enough = !l.whole && stop > l.wanted && n >= min(limit, minVisit)
			if rest = enough || n >= limit; rest {
				l.next = append(l.next[:0], key...)
				return false
			}
		}
		n++
		err = s.load(key, value, true)
		return err == nil
	})
	if err == nil {
		err = walk
	}
	switch {
	case err != nil:
		return n, err
	case enough:
		l.from.Set(g, stop)
	case rest:
		l.from.times[g] = stop
		return n, nil
	default:
		l.pending[g] = false
		l.left--
	}
	l.visits, l.next, l.whole = slices.Delete(l.visits, 0, 1), l.next[:0], false
	return n, nil
}
