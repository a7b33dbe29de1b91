package table

import (
	"math/bits"
)

// Eviction moves the entries of a bundle to the cold tier in two steps. CutBundles copies the dirty entries for
// an eviction run, which is appended to the run list like the run of any cut. DropClean then frees
// the clean entries.
//
// I38: while a cut is being written, only DropClean may be used, so that an older value never hides a newer one.
// An entry that was used since eviction last looked at it stays for one more round; see inUse.

// ColdTraffic counts what moves between memory and the cold tier.
type ColdTraffic struct {
	Reads     uint64 // values that were looked up there, for a record
	Evictions uint64 // entries that have left memory
}

// ColdTraffic returns the numbers so far.
func (s *Store) ColdTraffic() ColdTraffic { return s.cold }

// turnover tells whether the table saves few reads of the cold tier.
type turnover struct {
	high           bool   // more than one entry was evicted for two keys that were used
	gen, evictions uint64 // Store.gen and ColdTraffic.Evictions when high was set
}

// Limit returns the memory at which entries are to be evicted, in bytes; 0: none. It is the budget,
// or three quarters of it while the table has few hits. Entries that come and go make garbage, and
// the memory then saves more time as room for the garbage collector than in the table.
func (s *Store) Limit() int64 {
	budget := s.Budget()
	if s.turnover.high {
		return budget - budget/4
	}
	return budget
}

// claim returns the budget that the present memory needs: it is the inverse of Limit.
func (s *Store) claim() int64 {
	if s.turnover.high {
		return s.memory + s.memory/3
	}
	return s.memory
}

// noteTurnover judges the hits each time that as many entries have been evicted as the table has.
func (s *Store) noteTurnover() {
	last := s.turnover
	evicted := s.cold.Evictions - last.evictions
	if evicted <= uint64(s.Entries()) {
		return
	}
	s.turnover = turnover{2*evicted > s.gen-last.gen, s.gen, s.cold.Evictions}
	s.addMemory(0) // the claim may have changed
}

// Bundles returns the number of bundles.
func (s *Store) Bundles() int { return s.bundles }

// Busy reports whether a cut is neither durable nor failed.
func (s *Store) Busy() bool { return s.open.Any() }

// evictBytes ends an eviction run of large values early, because records wait for it, and because the
// copies of lists are not in the budget.
const evictBytes = 2 << 20

// CutBundles copies the dirty entries of bundle first and of the following bundles (in a ring),
// except recently used ones, until there are limit of them or evictBytes. It returns the number of
// bundles. No other cut may be open. Afterwards the entries are clean, unless the cut fails.
//
// The cut refers to keys and values in the table, so it must be encoded before the store is changed.
func (s *Store) CutBundles(first, limit int) (c *Cut, n int) {
	if s.open.Any() || s.cut != nil {
		panic("weir: BUG: eviction of dirty entries while a cut is being written (I38)")
	}
	c, err := s.open.Begin(s.bundles, s.groupsOf)
	if err != nil {
		panic("weir: BUG: no cut flies and there are too many")
	}
	s.cut = c
	for _, t := range s.states {
		c.parts = append(c.parts, t.newPart())
	}
	for n < s.bundles && (n == 0 || c.Len() < limit && s.open.Bytes() < evictBytes) {
		for _, t := range s.states {
			t.cutBundle((first + n) % s.bundles)
		}
		n++
	}
	s.cut = nil
	c.endCopying()
	return c, n
}

// DropClean frees the entries of bundle b that a run has and that were not used recently. It
// returns the number of bytes freed.
func (s *Store) DropClean(b int) int64 {
	was, dropped := s.memory, 0
	if !s.spilled[b] { // the filter then has all keys that only the cold tier has
		s.coldKeys[b] = &coldFilter{}
	}
	for _, t := range s.states {
		dropped += t.dropClean(b)
	}
	if dropped == 0 && !s.spilled[b] {
		s.dropFilter(b)
	}
	if dropped > 0 {
		s.cold.Evictions += uint64(dropped)
		s.spilled[b] = true
		s.loading.begun = s.loading.begun && s.loading.bundle != b
	}
	s.limitFilter(b, dropped)
	s.noteTurnover()
	return was - s.memory
}

// segments calls f once for each segment of bundle b.
func (t *tbl[V]) segments(b int, f func(g *segment[V])) {
	d := &t.dirs[b]
	for i := 0; i < len(d.segs); i++ {
		// f may split the segment, which changes d. The first place of a segment in the directory
		// is the one at which the bits above its depth are 0.
		if g := d.segs[i]; uint32(i) == g.bits {
			f(g)
		}
	}
}

func (t *tbl[V]) cutBundle(b int) {
	if m := t.hooks.timers; m != nil && !m.evicts() {
		return
	}
	// Lists and small maps are rearranged while they are copied. Other entries stay in their slab.
	shares := t.hooks.tails == nil && t.hooks.small == nil
	t.segments(b, func(g *segment[V]) {
		if n := countBits(g.dirty); shares && n > 0 {
			t.part.Share(b, g.slab, n)
		}
		for w := range g.dirty {
			for m := g.dirty[w]; m != 0; m &= m - 1 {
				at := w<<6 + bits.TrailingZeros64(m)
				if !t.inUse(&g.slots[at]) {
					clearBit(g.dirty, at)
					t.copyOut(g, at)
				}
			}
		}
	})
}

func countBits(words []uint64) (n int) {
	for _, w := range words {
		n += bits.OnesCount64(w)
	}
	return n
}

// inUse reports whether a slot stays in memory for one more round. Appends do not keep a long list
// there, because they do not need its elements. In a table with few hits, other values get no second
// round: it would copy them once more, and make three times as many runs of a third of the size.
func (t *tbl[V]) inUse(sl *slot[V]) bool {
	h := t.hooks.tails
	if h == nil {
		return sl.meta&flagRef != 0 && !t.s.turnover.high
	}
	return sl.meta&flagRef != 0 && (h.of(&sl.val).needed || h.of(&sl.val).len < h.long)
}

// evictable reports whether the slot may leave memory: it is clean, in no open cut, and not
// recently used. Of the heads of maps, only those of small maps have flagStored.
func (t *tbl[V]) evictable(g *segment[V], at int) bool {
	m := g.slots[at].meta
	return m&flagUsed != 0 && m&flagStored != 0 && !t.inUse(&g.slots[at]) &&
		!hasBit(g.dirty, at) && !hasBit(g.frozen, at) && !t.s.inFlight(m)
}

func (t *tbl[V]) dropClean(b int) (dropped int) {
	if m := t.hooks.timers; m != nil {
		if m.evicts() {
			m.evict(b, b+1)
		}
		return 0 // the bundle does not count as spilled: no timer is looked up in the cold tier
	}
	t.segments(b, func(g *segment[V]) {
		n, unneeded, bytes := 0, 0, g.dead
		for i := range g.slots {
			switch sl := &g.slots[i]; {
			case t.evictable(g, i):
				n++
				bytes += t.sizeOf(sl)
			case sl.meta&(flagGone|flagStored) == flagGone:
				unneeded++
			}
		}
		// A rebuild takes as long as the segment is large, so it must free enough slots or bytes.
		if n > 0 && n >= g.used/8 || unneeded > max(minSlots, g.used/2) || int64(bytes) > segmentBytes(g)/2 {
			t.rebuildDropping(g, 0, func(at int, sl *slot[V]) bool {
				if !t.evictable(g, at) {
					return false
				}
				if sl.meta&flagHead != 0 {
					dropped += int(t.hooks.ref(&sl.val).n) - 1
					t.hooks.small.evictSmall(g, at)
				} else {
					t.noteCold(b, sl.meta)
				}
				return true
			})
			dropped += n
		}
		for i := range g.slots {
			sl := &g.slots[i]
			if h := t.hooks.tails; h != nil && sl.meta&flagRef != 0 {
				h.of(&sl.val).needed = false
			}
			sl.meta &^= flagRef
		}
	})
	return dropped
}
