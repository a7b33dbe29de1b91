package table

import "slices"

// rebuild moves the entries of g into a new segment, or into two: when its slots are used up, or
// when its slab is too large or mostly unused. It leaves out tombstones that are not needed any
// more. Slots move, so that remembered positions become invalid.
func (t *tbl[V]) rebuild(g *segment[V], extra int) { t.rebuildDropping(g, extra, nil) }

// rebuildDropping is rebuild that also leaves out the slots for which drop returns true.
func (t *tbl[V]) rebuildDropping(g *segment[V], extra int, drop func(at int, sl *slot[V]) bool) {
	t.finishCopy(g)
	t.gen, t.writable.gen = 0, 0
	keep, bytes := 0, extra
	var ones int // number of kept entries whose next directory bit is set
	next := uint64(1) << (dirShift + g.depth)
	for i := range g.slots {
		sl := &g.slots[i]
		if sl.meta == 0 || t.droppable(g, i, sl) || drop != nil && drop(i, sl) {
			if sl.meta&(flagUsed|flagGone|flagHead) == flagUsed {
				t.live--
			}
			if sl.meta&(flagGone|flagStored) == flagGone|flagStored {
				t.noteDeleted(g.bundle)
			}
			if sl.meta != 0 {
				clearBit(g.dirty, i)
				sl.meta = 0
			}
			continue
		}
		keep++
		bytes += t.sizeOf(sl)
		if sl.meta&next != 0 {
			ones++
		}
	}
	split := keep > t.s.maxSlots/2 || bytes > maxSlab && keep > 64
	// A segment that is filled by the map of one key cannot be split.
	if split && g.depth < maxDepth && min(ones, keep-ones) > keep/16 {
		t.split(g, keep-ones, ones)
		return
	}
	t.resize(g, slotsFor(keep+2), bytes, extra)
}

// slotsFor returns the smallest size of which n entries use at most half.
func slotsFor(n int) int {
	size := minSlots
	for size < 2*n {
		size *= 2
	}
	return size
}

// droppable reports whether a tombstone, or a list head without a list, is not needed any more: no
// run has an older version, or the cut that wrote the tombstone is durable.
func (t *tbl[V]) droppable(g *segment[V], at int, sl *slot[V]) bool {
	if sl.meta&flagHead != 0 {
		return t.hooks.ref(&sl.val).n == 0
	}
	if sl.meta&flagGone == 0 {
		return false
	}
	if sl.meta&flagStored == 0 {
		return true
	}
	return !hasBit(g.dirty, at) && !t.s.inFlight(sl.meta) && (t.hooks.needed == nil || !t.hooks.needed(g, at))
}

func (t *tbl[V]) sizeOf(sl *slot[V]) int {
	n := 0
	if !t.words {
		n = int(uint32(sl.key))
	}
	if t.hooks.ref != nil {
		n += int(t.hooks.ref(&sl.val).cap)
	}
	return n
}

// resize moves the entries of g into size slots. g stays the same object. They need bytes in the slab,
// of which extra are still to come.
func (t *tbl[V]) resize(g *segment[V], size, bytes, extra int) {
	was := segmentBytes(g)
	old := *g
	fresh := t.newSegment(g.bundle, size, g.depth, g.bits)
	fresh.listed = g.listed
	*g = *fresh
	g.slabLimit = max(maxSlab, 2*bytes)
	// Few large values keep their slab. Otherwise small neighbors that come and go would make each
	// rebuild copy them.
	used := bytes - extra
	sameSlab := used > size<<10 && used > 64<<10 && used >= len(old.slab)/4*3
	// A segment that is filling up again after an eviction has no unused bytes to leave out.
	sameSlab = sameSlab || t.s.turnover.high && used > 0 && used == len(old.slab)
	if sameSlab {
		g.slab, g.dead = old.slab, len(old.slab)-used
	} else if bytes > 0 {
		g.slab = t.s.newSlab(bytes + bytes/8)
	}
	for i := range old.slots {
		t.move(&old, i, g, sameSlab)
	}
	if !sameSlab {
		t.retire(old.slab)
	}
	if t.hooks.relink != nil {
		t.hooks.relink(g)
	}
	t.grew(segmentBytes(g) - was)
}

// split divides the entries of g by the next bit of the directory: g keeps one half, and a new
// segment gets the other.
func (t *tbl[V]) split(g *segment[V], zeros, ones int) {
	was := segmentBytes(g)
	old := *g
	bit := uint32(1) << g.depth
	left := t.newSegment(g.bundle, slotsFor(zeros+2), g.depth+1, g.bits)
	right := t.newSegment(g.bundle, slotsFor(ones+2), g.depth+1, g.bits|bit)
	left.listed = g.listed
	*g = *left

	d := &t.dirs[g.bundle]
	if 1<<g.depth > len(d.segs) {
		d.segs = slices.Concat(d.segs, d.segs)
	}
	for i := range d.segs {
		if uint32(i)&(bit<<1-1) == right.bits {
			d.segs[i] = right
		}
	}
	for i := range old.slots {
		to := g
		if old.slots[i].meta>>dirShift&uint64(bit) != 0 {
			to = right
		}
		if t.move(&old, i, to, false) && to == right && !right.listed {
			right.listed = true
			t.dirty = append(t.dirty, right)
		}
	}
	if t.hooks.relink != nil {
		t.hooks.relink(g)
		t.hooks.relink(right)
	}
	t.grew(segmentBytes(g) + segmentBytes(right) - was)
}

// move copies slot i of old into to, with its dirty bit, which it returns, and with its bytes unless
// both have the same slab.
func (t *tbl[V]) move(old *segment[V], i int, to *segment[V], sameSlab bool) (dirty bool) {
	sl := &old.slots[i]
	if sl.meta == 0 {
		return false
	}
	at := to.vacant(sl.meta)
	dst := &to.slots[at]
	*dst = *sl
	to.used++
	if t.ttl > 0 {
		to.written[at] = old.written[i]
	}
	if !t.words && !sameSlab {
		key := old.keyOf(sl)
		dst.key = uint64(t.push(to, key, len(key)))<<32 | uint64(len(key))
	}
	if t.hooks.ref != nil && !sameSlab {
		if r := t.hooks.ref(&dst.val); r.cap > 0 {
			r.pos = t.push(to, old.slab[r.pos:r.pos+r.len], int(r.cap))
		}
	}
	if hasBit(old.dirty, i) {
		setBit(to.dirty, at)
		return true
	}
	return false
}

// compact copies the used bytes of g's slab into a new one, which has room for extra bytes more. The slots do not move.
func (t *tbl[V]) compact(g *segment[V], extra int) {
	old, was := g.slab, int64(cap(g.slab))
	g.slab, g.dead = t.s.newSlab(withRoom(len(old)-g.dead+extra)), 0
	for i := range g.slots {
		sl := &g.slots[i]
		if sl.meta == 0 {
			continue
		}
		if !t.words {
			pos, n := sl.key>>32, uint64(uint32(sl.key))
			sl.key = uint64(t.push(g, old[pos:pos+n], int(n)))<<32 | n
		}
		if t.hooks.ref != nil {
			if r := t.hooks.ref(&sl.val); r.cap > 0 {
				r.pos = t.push(g, old[r.pos:r.pos+r.len], int(r.cap))
			}
		}
	}
	t.retire(old)
	t.grew(int64(cap(g.slab)) - was)
}
