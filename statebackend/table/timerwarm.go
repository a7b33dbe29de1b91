package table

import (
	"unsafe"

	"github.com/weirstream/weir/codec"
)

// Timers fire for keys whose slots have mostly left the CPU's cache, and the callback would wait for
// them one after the other. So while a timer fires, the slots of the next one are prefetched. This
// changes no state: a wrong guess only costs time.

// timerHints says which slots with a time the callback of a timer uses. Times are in ms after that
// of the timer.
type timerHints struct {
	panes state // nil: none
	times []int64
	again int64 // of the timer that it sets; 0: none
}

// usedWithin is the number of keys within which a state must have been used to be prefetched for a
// timer. It spares operators with many states that their timers do not use.
const usedWithin = 8

// HintPanes says that the callback of a timer of t mostly reads p at the given times, and sets a
// timer at the time again unless that is 0. The times are in ms after that of the timer.
func HintPanes[V any](t Timers, p *Panes[V], times []int64, again int64) {
	hintPanes(t, p.cells, p.blobs, timerHints{times: times, again: again})
}

// hintPanes is neither generic nor inlined, so that jobs do not compile the tables that it names.
//
//go:noinline
func hintPanes(t Timers, cells, blobs any, h timerHints) {
	if cells, ok := cells.(*paneCells); ok {
		h.panes = cells.t
	} else if blobs, ok := blobs.(*paneBlobs); ok {
		h.panes = blobs.t
	}
	if m, ok := t.(*timers); ok {
		m.hints = h
	}
}

// warm prefetches what the current key has in slabs, whose slots the last call has prefetched, and
// the slots of the next timer if that is due at now.
func (m *timers) warm(now int64) {
	s := m.t.s
	b, at, ok := m.queues.First()
	if !ok || at > now || s.staysInCache(s.memory) {
		return
	}
	var next uint64
	if h := &m.queues.heaps[b]; m.t.words {
		next = codec.HashWord(h.items[heapRoot].Key, s.opt.KeyWidth)
	} else {
		next = codec.HashBytes(h.keyOf(h.items[heapRoot]))
	}
	for _, t := range s.states {
		t.addForTimer(next)
	}
	m.t.addSlot(mixHash(next, mixTime(at)))
	if m.hints.again != 0 {
		m.t.addSlot(mixHash(next, mixTime(at+m.hints.again)))
	}
	if m.hints.panes != nil {
		m.hints.panes.addPanes(next, at, m.hints.times)
	}
	s.lines.prefetch()
}

// addForTimer adds the lines of the current key in the slab, and those of the slot of the key with
// the hash next, unless the slots have times.
func (t *tbl[V]) addForTimer(next uint64) {
	if t.hooks.time != nil || t.s.gen-t.gen > usedWithin {
		return
	}
	if !t.words || t.hooks.ref != nil {
		if g := t.segment(t.s.hash); g != nil {
			t.addSlab(g, t.s.hash)
		}
	}
	t.addSlot(next)
}

// addPanes adds the lines of a key's slots for the times after at.
func (t *tbl[V]) addPanes(hash uint64, at int64, after []int64) {
	for _, d := range after {
		t.addSlot(mixHash(hash, mixTime(at+d)))
	}
}

// addSlot adds the line in which the search for a slot's hash begins, and the next line.
func (t *tbl[V]) addSlot(hash uint64) {
	if g := t.segment(hash); g != nil {
		at := uintptr(unsafe.Pointer(&g.slots[g.home(hash)]))
		t.s.lines.add(at)
		t.s.lines.add(at + cacheLine)
	}
}
