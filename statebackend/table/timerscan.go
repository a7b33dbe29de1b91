package table

import (
	"math"

	"github.com/weirstream/weir/codec"
)

// This file finds timers in another order than that of their times.

// DueOfKey is Timers.Due for the key with this hash. The timers up to now must be loaded. Timers have no
// index of keys, so it reads the due ones of the key's bundle, and all due ones of the spill.
func (s *Store) DueOfKey(of Timers, hash uint64, now int64) (d Timer, ok bool) {
	m := of.(*timers)
	var earliest []byte // the key
	consider := func(at int64, key []byte) {
		if at > now || ok && at >= d.At || codec.HashBytes(key) != hash {
			return
		}
		m.setKey(key)
		if g, i, _, found := m.find(at); found && g.slots[i].meta&flagGone == 0 {
			earliest, d.At, ok = append(earliest[:0], key...), at, true
		}
	}
	for _, it := range m.soon {
		consider(it.at, it.key)
	}
	h := &m.queues.heaps[s.bundleOf(hash)]
	h.eachUpTo(heapRoot, now, func(it timerItem) { consider(it.At, m.keyOfItem(h, it)) })
	m.check(m.eachOnlyInSpill(now, func(at int64, key []byte) error {
		if (!ok || at < d.At) && codec.HashBytes(key) == hash {
			earliest, d.At, ok = append(earliest[:0], key...), at, true
		}
		return nil
	}))
	if !ok {
		return Timer{}, false
	}
	m.fired = earliest
	m.setKey(m.fired)
	m.Delete(d.At)
	return Timer{Hash: s.hash, Word: s.word, Enc: s.enc, At: d.At}, true
}

// eachUpTo calls f for the item at index i and those below it, as far as their time is not after now.
func (h *timerHeap) eachUpTo(i int, now int64, f func(timerItem)) {
	if i >= len(h.items) || h.items[i].At > now {
		return
	}
	f(h.items[i])
	for child := 4 * (i - 2); child < 4*(i-1); child++ {
		h.eachUpTo(child, now, f)
	}
}

// keyOfItem returns the encoded key of an item of h. It is valid until the next call.
func (m *timers) keyOfItem(h *timerHeap, it timerItem) []byte {
	if !m.t.words {
		return h.keyOf(it)
	}
	return appendWord(m.word[:0], it.Key, m.t.s.opt.KeyWidth)
}

// EachTimer calls f for each timer, in no particular order, with the timer's key as the current one.
// The timers must be loaded. f may read state, but must not change any.
func (s *Store) EachTimer(of Timers, f func(Timer)) {
	m := of.(*timers)
	visit := func(at int64, key []byte) {
		m.fired = append(m.fired[:0], key...)
		m.setKey(m.fired)
		f(Timer{Hash: s.hash, Word: s.word, Enc: s.enc, At: at})
	}
	m.eachInTable(visit)
	m.check(m.eachOnlyInSpill(math.MaxInt64, func(at int64, key []byte) error {
		visit(at, key)
		return nil
	}))
}

// eachInTable calls f with the time and the encoded key of each timer that has a slot.
func (m *timers) eachInTable(f func(at int64, key []byte)) {
	for b := range m.t.dirs {
		m.t.segments(b, func(g *segment[due]) {
			for i := range g.slots {
				if sl := &g.slots[i]; sl.meta&(flagUsed|flagGone) == flagUsed {
					f(*timeIn(&sl.val), m.keyOf(g, sl))
				}
			}
		})
	}
}

// eachOnlyInSpill is eachInTable for the other timers up to a time. It ends at the first error.
func (m *timers) eachOnlyInSpill(upTo int64, f func(at int64, key []byte) error) error {
	t := m.t
	if first := m.spill.queue.first(); first == nil || first.at > upTo {
		return nil
	}
	for all := mergeOfClones(m.spill.runs); all.first() != nil && all.first().at <= upTo; {
		r, err := all.pop()
		if err != nil {
			return err
		}
		own := mixHash(codec.HashBytes(r.key), mixTime(r.at))
		if _, known := t.findTimed(t.segmentFor(own), own, wordOf(r.key), r.key, r.at); known || r.deleted {
			continue
		}
		if err := f(r.at, r.key); err != nil {
			return err
		}
	}
	return nil
}
