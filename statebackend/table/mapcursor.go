package table

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/weirstream/weir/statebackend"
)

// The limits of what a MapCursor reads from the cold tier at a time.
const (
	coldPageEntries = 512
	coldPageBytes   = 1 << 20
)

// keptCursorKeys is the number of keys for which a MapCursor keeps its memory when it is reset.
const keptCursorKeys = 4096

// MapCursor is a position in a map without a TTL. The map may change between two entries, provided that
// its key is selected again afterwards. The cursor returns each entry that exists from Reset until its
// turn, with its value at that time. It may or may not return an entry that is added meanwhile.
//
// The hash table has no order, so the cursor copies the keys that are in memory once. It reads the other
// entries from the cold tier in pages, and does not load them into the table.
type MapCursor struct {
	from []byte // the entries that are left have this key or a greater one

	listed bool    // hot has the keys that were in memory
	hot    keyHeap // without those that the cursor has passed
	cold   bool    // the cold tier had entries of the map when the keys were listed, or later

	page     []Entry // of the cold tier, without those that the cursor has passed
	lastPage bool
	pageGen  uint64 // the Store.gen during which page is valid
}

// Reset moves c to a result of Position, or for nil to the start of a map.
func (c *MapCursor) Reset(position []byte) {
	if cap(c.hot.items) > keptCursorKeys {
		c.hot = keyHeap{}
	}
	c.from = append(c.from[:0], position...)
	c.listed, c.page, c.lastPage = false, nil, false
}

// Position returns the position of c. It is empty until c has passed an entry, and valid until c moves.
func (c *MapCursor) Position() []byte { return c.from }

// Next implements Maps.
func (m *entries) Next(c *MapCursor) (e Entry, ok bool) {
	t := m.begin()
	cold := t.mapMayBeCold(t.segmentFor(t.s.hash), t.s.hash) && m.small() == nil
	if !c.listed || c.cold && !cold { // the entries of the cold tier have come back into memory
		m.listKeys(c)
	}
	c.cold = cold
	if c.pageGen != t.s.gen {
		c.page, c.lastPage, c.pageGen = nil, false, t.s.gen
	}
	for {
		if cold && len(c.page) == 0 && !c.lastPage {
			m.readPage(c)
		}
		e, stored, ok := c.pop()
		if !ok {
			return Entry{}, false
		}
		m.full = append(m.full[:m.key], e.Key...)
		if value, found, deleted := m.inMemory(); found {
			e.Value, stored = value, !deleted
		}
		if stored {
			return e, true
		}
	}
}

// pop passes the smallest key that is left. stored means that e has a value of the cold tier.
func (c *MapCursor) pop() (e Entry, stored, ok bool) {
	hot := len(c.hot.items) > 0
	switch {
	case len(c.page) > 0 && (!hot || bytes.Compare(c.page[0].Key, c.hot.key(0)) <= 0):
		e, stored, c.page = c.page[0], true, c.page[1:]
		hot = hot && bytes.Equal(e.Key, c.hot.key(0))
	case hot:
		e.Key = c.hot.key(0)
	default:
		return e, false, false
	}
	if hot {
		c.hot.removeFirst()
	}
	c.from = append(append(c.from[:0], e.Key...), 0)
	return e, stored, true
}

// inMemory looks for the entry full in the table, whose entries and tombstones are newer than the cold tier's.
func (m *entries) inMemory() (value []byte, found, deleted bool) {
	if b := m.small(); b != nil {
		value, ok := m.getSmall(b)
		return value, true, !ok
	}
	g, at, _, ok := m.find(m.t, false)
	if !ok {
		return nil, false, false
	}
	if g.slots[at].meta&flagGone != 0 {
		return nil, true, true
	}
	return g.valueOf(&g.slots[at].val.ref), true, false
}

// listKeys gives c the keys that are in memory, and that it has not passed.
func (m *entries) listKeys(c *MapCursor) {
	c.listed, c.hot.items, c.hot.keys = true, c.hot.items[:0], c.hot.keys[:0]
	g, head := m.head(m.t)
	if head == nil {
		return
	}
	c.hot.items = slices.Grow(c.hot.items, int(head.ref.n))
	for e := range smallEntries(g.valueOf(&head.ref)) {
		c.list(e.key())
	}
	for i := head.next; i != 0; i = g.slots[i-1].val.next {
		if sl := &g.slots[i-1]; sl.meta&flagGone == 0 {
			c.list(g.keyOf(sl)[m.key:])
		}
	}
	for i := len(c.hot.items)/2 - 1; i >= 0; i-- {
		c.hot.siftDown(i)
	}
}

func (c *MapCursor) list(key []byte) {
	if bytes.Compare(key, c.from) < 0 {
		return
	}
	var prefix [8]byte
	copy(prefix[:], key)
	h := &c.hot
	h.items = append(h.items, heapKey{binary.BigEndian.Uint64(prefix[:]), uint32(len(h.keys)), uint32(len(key))})
	h.keys = append(h.keys, key...)
}

// readPage gives c the next entries of the cold tier.
func (m *entries) readPage(c *MapCursor) {
	t := m.t
	prefix := append(statebackend.AppendPrefix(nil, groupOf(t.s.hash), t.d.ID), m.full[:m.key]...)
	t.announced = 0
	c.lastPage = true
	size := 0
	err := t.s.opt.Cold.Scan(prefix, slices.Concat(prefix, c.from), func(key, value []byte) bool {
		payload, err := t.values.Open(value)
		if err != nil {
			t.failRead(err)
			return false
		}
		c.page = append(c.page, newEntry(key[len(prefix):], payload))
		size += len(key) + len(payload)
		c.lastPage = len(c.page) < coldPageEntries && size < coldPageBytes
		return c.lastPage
	})
	if err != nil {
		t.failRead(err)
	}
}

// keyHeap is a min-heap of encoded keys. Unlike a sorted list, it is built in linear time, so the first step
// through a large map is short too.
type keyHeap struct {
	items []heapKey
	keys  []byte
}

// heapKey is a key in keyHeap.keys. Its first bytes decide most comparisons without a cache miss.
type heapKey struct {
	prefix   uint64
	pos, len uint32
}

func (h *keyHeap) key(i int) []byte { return h.keys[h.items[i].pos:][:h.items[i].len] }

func (h *keyHeap) less(i, j int) bool {
	if a, b := h.items[i].prefix, h.items[j].prefix; a != b {
		return a < b
	}
	return bytes.Compare(h.key(i), h.key(j)) < 0
}

func (h *keyHeap) removeFirst() {
	last := len(h.items) - 1
	h.items[0] = h.items[last]
	h.items = h.items[:last]
	h.siftDown(0)
}

func (h *keyHeap) siftDown(i int) {
	for child := 2*i + 1; child < len(h.items); i, child = child, 2*child+1 {
		if child+1 < len(h.items) && h.less(child+1, child) {
			child++
		}
		if !h.less(child, i) {
			return
		}
		h.items[i], h.items[child] = h.items[child], h.items[i]
	}
}
