package table

import (
	"bytes"
	"iter"

	"github.com/zeebo/xxh3"
)

// A small map has all its entries in the value of its head, one after the other. Prefetch can load that value
// from the hash of the key alone, while an entry with a slot of its own costs two cache misses, one after the
// other. The key is stored once instead of once for each entry. Runs have the same entries in both cases.
//
// A map is small from its first entry until it passes smallBytes. It is never small if its state has a TTL, or if the
// cold tier may have entries of it. So a small map is complete, and is evicted as a whole. Tombstones always have
// slots of their own, and no entry is both in a small map and in a slot.

// smallBytes is the size of the largest small map: as much as Prefetch loads.
const smallBytes = warmBytes

// smallEntry is an entry of a small map: a byte of flags and tag, a byte each for the lengths of the map's key and
// the value, then the key and the value.
type smallEntry []byte

const (
	smallHeader = 3
	smallField  = 255 // bytes of the longest key or value

	smallDirty  = 1 << 7   // changed since a cut copied it; the head is then dirty or frozen
	smallStored = 1 << 6   // as flagStored
	smallTag    = 1<<6 - 1 // see tagOf
)

func (e smallEntry) size() int     { return smallHeader + int(e[1]) + int(e[2]) }
func (e smallEntry) key() []byte   { return e[smallHeader : smallHeader+int(e[1])] }
func (e smallEntry) value() []byte { return e[smallHeader+int(e[1]) : e.size()] }

// tagOf returns bits in which the keys of a map mostly differ, so that a search compares few keys. Numbers differ
// in their last byte, and strings in the one before their terminator of two bytes.
func tagOf(key []byte) byte {
	if len(key) == 0 {
		return 0
	}
	return (key[0]*7 + key[len(key)-1] + key[max(len(key)-3, 0)]) & smallTag
}

// smallEntries yields the entries of a small map.
func smallEntries(b []byte) iter.Seq[smallEntry] {
	return func(yield func(smallEntry) bool) {
		for len(b) > 0 && yield(b) {
			b = b[smallEntry(b).size():]
		}
	}
}

// findSmall returns the offset of the entry with that key in a small map; -1 if there is none.
func findSmall(b, key []byte) int {
	tag := tagOf(key)
	for at := 0; at < len(b); at += smallEntry(b[at:]).size() {
		if b[at]&smallTag == tag && bytes.Equal(smallEntry(b[at:]).key(), key) {
			return at
		}
	}
	return -1
}

// isSmall reports whether sl is the head of a small map.
func (t *tbl[V]) isSmall(sl *slot[V]) bool {
	return sl.meta&flagHead != 0 && t.hooks.ref(&sl.val).len > 0
}

// small returns the entries of the current key's map if it is small, and nil otherwise. Its head is then the
// located slot of the table.
func (m *entries) small() []byte {
	t, s := m.t, m.t.s
	if t.ttl > 0 {
		return nil
	}
	if t.gen != s.gen || t.seg.slots[t.at].meta&flagGone != 0 {
		g := t.segmentFor(s.hash)
		at, ok := g.findBytes(s.hash, m.full[:m.key], flagHead)
		if !ok {
			return nil
		}
		if s.evicts {
			g.slots[at].meta |= flagRef
		}
		t.gen, t.seg, t.at, m.last, s.checked = s.gen, g, at, 0, s.gen
	}
	if sl := &t.seg.slots[t.at]; sl.meta&flagHead != 0 && sl.val.ref.len > 0 {
		return t.seg.valueOf(&sl.val.ref)
	}
	return nil
}

// getSmall is Get for the small map b.
func (m *entries) getSmall(b []byte) (value []byte, ok bool) {
	at := findSmall(b, m.full[m.key:])
	if at < 0 {
		return nil, false
	}
	m.last = at
	return smallEntry(b[at:]).value(), true
}

// setSmall is Set for the small map b. If the entry does not fit, it gives each entry a slot and returns false.
func (m *entries) setSmall(b, value []byte) bool {
	t, key := m.t, m.full[m.key:]
	g, head := t.seg, t.at
	t.mark(g, head)
	at := m.last
	if !bytes.Equal(smallEntry(b[at:]).key(), key) {
		at = findSmall(b, key)
	}
	if at < 0 {
		if _, tombstone := g.findBytes(mixHash(t.s.hash, t.s.mixKey(key)), m.full, 0); !tombstone && fitsSmall(len(b), key, value) {
			m.appendSmall(g, head, smallDirty, key, value)
			return true
		}
	} else if e := smallEntry(b[at:]); len(value) == len(e.value()) {
		e[0] |= smallDirty
		copy(e.value(), value)
		return true
	} else if fitsSmall(len(b)-e.size(), key, value) {
		flags := e[0]&smallStored | smallDirty
		m.cutOut(g, head, at)
		m.appendSmall(g, head, flags, key, value)
		return true
	}
	m.spread(g, head, t.s.hash)
	return false
}

// fitsSmall reports whether a small map of size bytes has room for another entry.
func fitsSmall(size int, key, value []byte) bool {
	return len(key) <= smallField && len(value) <= smallField && size+smallHeader+len(key)+len(value) <= smallBytes
}

// beginSmall makes the current key's map a small one with the entry full, which has no slot. It returns false if
// the map has entries, or can't be small.
func (m *entries) beginSmall(value []byte) bool {
	t, key := m.t, m.full[m.key:]
	if t.ttl > 0 || !fitsSmall(0, key, value) {
		return false
	}
	if g, head := m.head(t); head != nil && head.ref.n > 0 || t.mapMayBeCold(g, t.s.hash) {
		return false
	}
	g, head := m.headFor(t.s.hash, m.full[:m.key])
	t.mark(g, head)
	m.appendSmall(g, head, smallDirty, key, value)
	return true
}

// headFor returns the head of a key, and makes it if needed.
func (m *entries) headFor(hash uint64, user []byte) (g *segment[link], head int) {
	g = m.t.reserve(hash, 1, len(user))
	head, ok := g.findBytes(hash, user, flagHead)
	if !ok {
		head = m.t.put(g, hash, 0, user, flagHead)
	}
	return g, head
}

// appendSmall adds an entry to the small map of a head.
func (m *entries) appendSmall(g *segment[link], head int, flags byte, key, value []byte) {
	r := &g.slots[head].val.ref
	size := int(r.len) + smallHeader + len(key) + len(value)
	if size > int(r.cap) {
		if m.t.enlarge(g, r, size); m.t.s.err != nil {
			return
		}
	}
	e := smallEntry(g.valueOf(r)[r.len:size])
	e[0], e[1], e[2] = flags|tagOf(key), byte(len(key)), byte(len(value))
	copy(e.key(), key)
	copy(e.value(), value)
	r.len = uint32(size)
	r.n++
	m.t.live++
}

// cutOut removes the entry at an offset from the small map of a head.
func (m *entries) cutOut(g *segment[link], head, at int) {
	r := &g.slots[head].val.ref
	b := g.valueOf(r)
	r.len = uint32(at + copy(b[at:], b[at+smallEntry(b[at:]).size():]))
	r.n--
	m.t.live--
	m.last = 0
}

// removeSmall is remove for the small map b.
func (m *entries) removeSmall(b []byte) {
	t, key := m.t, m.full[m.key:]
	at := findSmall(b, key)
	if at < 0 {
		return
	}
	g, head := t.seg, t.at
	t.mark(g, head) // before the flag is read: a cut may copy the entry now
	stored := b[at]&smallStored != 0
	if m.cutOut(g, head, at); g.slots[head].val.ref.n == 0 {
		m.endSmall(g, head)
	}
	if stored {
		m.insertTombstone(mixHash(t.s.hash, t.s.mixKey(key)))
	}
}

// endSmall makes the head of a small map, which is not frozen, that of an empty list.
func (m *entries) endSmall(g *segment[link], head int) {
	sl := &g.slots[head]
	m.t.live -= int(sl.val.ref.n)
	m.t.free(g, sl)
	sl.meta &^= flagStored | tagMask
	clearBit(g.dirty, head)
	m.last = 0
}

// spread gives each entry of a small map a slot. Its head is not frozen, and its key has that hash.
func (m *entries) spread(g *segment[link], head int, hash uint64) {
	t, sl := m.t, &g.slots[head]
	var room [smallBytes]byte
	b := room[:copy(room[:], g.valueOf(&sl.val.ref))]
	full := append(t.s.ns[:0], g.keyOf(sl)...)
	user, tag := len(full), sl.meta&tagMask
	m.endSmall(g, head)
	for e := range smallEntries(b) {
		full = append(full[:user], e.key()...)
		flags := tag
		if e[0]&smallStored != 0 {
			flags |= flagStored
		}
		g, at := m.insertKey(mixHash(hash, t.s.mixKey(e.key())), flags, full, user)
		t.store(g, at, e.value())
		m.link(g, at, hash)
		if e[0]&smallDirty != 0 {
			t.mark(g, at)
		}
	}
	t.s.ns = full
}

// copySmall is copyOut for the head of a small map. The cut gets the changed entries as if each had a slot.
func (m *entries) copySmall(g *segment[link], head int) {
	t, sl := m.t, &g.slots[head]
	sl.meta = sl.meta&^tagMask | t.s.cut.tag<<tagShift | flagStored
	user := g.keyOf(sl)
	for e := range smallEntries(g.valueOf(&sl.val.ref)) {
		if e[0]&smallDirty == 0 && !t.s.cut.all {
			continue
		}
		e[0] = e[0]&^smallDirty | smallStored
		c := t.part.Add(g.bundle, copiedSlot[link]{Hash: mixHash(sl.meta&^flagHead, t.s.mixKey(e.key()))}, false)
		c.Key = uint64(t.part.Push(user))<<32 | uint64(len(user)+len(e.key()))
		pos := t.part.Push(e[smallHeader:e.size()])
		c.Val = link{ref: ref{pos: pos + uint32(e[1]), len: uint32(e[2])}, key: uint32(len(user))}
	}
}

// requeueSmall makes an entry of a failed cut dirty again. It returns false if no small map has it.
func (m *entries) requeueSmall(g *segment[link], full []byte, v *link) bool {
	user := full[:v.key&^linkedBit]
	head, ok := g.findBytes(xxh3.Hash(user), user, flagHead)
	if !ok {
		return false
	}
	b := g.valueOf(&g.slots[head].val.ref)
	at := findSmall(b, full[len(user):])
	if at >= 0 {
		m.t.mark(g, head)
		b[at] |= smallDirty
	}
	return at >= 0
}

// loadSmall is load for an entry whose map is or may become small. done is false if the entry needs a slot.
func (m *entries) loadSmall(hash uint64, user, key, value []byte, again bool) (done bool, err error) {
	if again { // the map would not be complete until its last entry is loaded, so it does not become small
		g := m.t.segmentFor(hash)
		head, ok := g.findBytes(hash, user, flagHead)
		return ok && m.t.isSmall(&g.slots[head]), nil
	}
	g, head := m.headFor(hash, user)
	sl := &g.slots[head]
	switch b := g.valueOf(&sl.val.ref); {
	case len(b) == 0 && sl.val.ref.n > 0:
		return false, nil
	case findSmall(b, key) >= 0:
		return false, errKeyTwice
	case !fitsSmall(len(b), key, value):
		m.spread(g, head, hash)
		return false, nil
	}
	sl.meta |= flagStored
	m.appendSmall(g, head, smallStored, key, value)
	return true, nil
}

// evictSmall notes that the entries of a small map leave memory.
func (m *entries) evictSmall(g *segment[link], head int) {
	sl := &g.slots[head]
	m.t.live -= int(sl.val.ref.n)
	for e := range smallEntries(g.valueOf(&sl.val.ref)) {
		m.t.noteCold(g.bundle, mixHash(sl.meta, m.t.s.mixKey(e.key())))
	}
}
