package table

import (
	"math/bits"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// newPart begins the table's part of the next cut.
func (t *tbl[V]) newPart() cutState {
	t.writable.gen = 0 // its slot is about to become clean
	l := partLayout[V]{ID: t.d.ID, Time: t.hooks.time, TimeFirst: t.hooks.timeFirst}
	if t.words {
		l.Width = t.s.opt.KeyWidth
	}
	if h := t.hooks.tails; h != nil {
		l.Operand = func(v *V) bool { return h.of(v).partial }
	}
	l.Envelope, l.Encode = statebackend.Envelope{Kind: uint8(t.d.Kind), Schema: t.values.Ordinal, HasTime: t.ttl > 0}, t.hooks.encode
	t.part = newCutPart(t.s.bundles, l)
	return t.part
}

// copyOut copies slot at as it was at the freeze.
func (t *tbl[V]) copyOut(g *segment[V], at int) {
	clearBit(g.frozen, at)
	sl := &g.slots[at]
	if sl.meta&flagHead != 0 {
		t.hooks.small.copySmall(g, at)
		return
	}
	if sl.meta&(flagGone|flagStored) == flagGone {
		return // written and cleared between two cuts
	}
	over := t.ttl > 0 && sl.meta&flagGone == 0 && t.hasExpired(g.written[at])
	if over {
		if t.s.cut.expired++; sl.meta&flagStored == 0 {
			return
		}
	}
	sl.meta = sl.meta&^tagMask | t.s.cut.tag<<tagShift | flagStored
	e := t.part.Add(g.bundle, copiedSlot[V]{Key: sl.key, Hash: sl.meta, Val: sl.val}, over)
	if t.ttl > 0 {
		t.part.NoteTime(g.written[at])
	}
	if t.part.last.shared {
		t.part.NoteShared(t.sizeOf(sl))
		return
	}
	if !t.words {
		key := g.keyOf(sl)
		e.Key = uint64(t.part.Push(key))<<32 | uint64(len(key))
	}
	if t.hooks.ref == nil || over {
		return
	}
	r := t.hooks.ref(&e.Val)
	if h := t.hooks.tails; h != nil && sl.meta&flagGone == 0 {
		t.copyTail(g, h.of(&sl.val), h.of(&e.Val))
	}
	r.pos = t.part.Push(g.valueOf(r))
}

func (t *tbl[V]) entries() int { return t.live }

// freeze exchanges the bitmaps, so that the dirty slots are frozen. With full, all slots are.
func (t *tbl[V]) freeze(full bool) cutState {
	if full {
		for b := range t.dirs {
			t.segments(b, t.markAll)
		}
	}
	t.newPart()
	t.frozen, t.dirty = t.dirty, t.frozen[:0]
	for _, g := range t.frozen {
		g.dirty, g.frozen = g.frozen, g.dirty
		g.listed, g.waiting, g.copied = false, true, 0
	}
	return t.part
}

// markAll makes every entry of g dirty.
func (t *tbl[V]) markAll(g *segment[V]) {
	any := false
	for i := range g.slots {
		if sl := &g.slots[i]; sl.meta&(flagUsed|flagHead|flagGone) == flagUsed || t.isSmall(sl) {
			setBit(g.dirty, i)
			any = true
		}
	}
	if any && !g.listed {
		g.listed = true
		t.dirty = append(t.dirty, g)
	}
}

// copyFrozen copies up to limit entries; done is true if none is left.
func (t *tbl[V]) copyFrozen(limit int) (n int, done bool) {
	for len(t.frozen) > 0 {
		g := t.frozen[len(t.frozen)-1]
		n += t.copySegment(g, limit-n)
		if g.waiting {
			return n, false
		}
		t.frozen[len(t.frozen)-1] = nil
		t.frozen = t.frozen[:len(t.frozen)-1]
		if n >= limit {
			break
		}
	}
	return n, len(t.frozen) == 0
}

// copySegment copies up to limit frozen entries of g. Afterwards g.waiting is true if some may be
// left.
func (t *tbl[V]) copySegment(g *segment[V], limit int) (n int) {
	if !g.waiting {
		return 1 // a rebuild has copied it
	}
	for w := g.copied; w < len(g.frozen); w++ {
		for g.frozen[w] != 0 {
			if n >= limit {
				g.copied = w
				return n
			}
			t.copyOut(g, w<<6+bits.TrailingZeros64(g.frozen[w]))
			n++
		}
	}
	g.waiting = false
	return n + 1
}

// finishCopy copies all frozen entries of g, because its slots are about to move.
func (t *tbl[V]) finishCopy(g *segment[V]) {
	if g.waiting {
		t.copySegment(g, len(g.slots)+1)
	}
}

// requeue makes the keys of a failed cut dirty again.
func (t *tbl[V]) requeue(p cutState) {
	p.(*cutPart[V]).Each(func(e *copiedSlot[V], key []byte) {
		g := t.segmentFor(e.Hash)
		at, ok := t.find(g, e.Hash, e.Key, key, t.timeOf(&e.Val))
		if !ok && t.hooks.small != nil && t.hooks.small.requeueSmall(g, key, &e.Val) {
			return
		}
		if !ok {
			// Entries of an open cut are neither evicted nor dropped.
			panic("weir: BUG: entry of a failed cut is not in the table")
		}
		if h := t.hooks.tails; h != nil {
			h.of(&g.slots[at].val).failed(h.of(&e.Val)) // before another cut copies it
		}
		t.mark(g, at)
	})
	t.gen = 0
}

func groupOf(hash uint64) stream.KeyGroup { return stream.GroupOf(hash) }
