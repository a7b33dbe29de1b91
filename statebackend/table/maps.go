package table

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/weirstream/weir/statebackend"
)

// entries implements Maps.
type entries struct {
	t    *tbl[link]
	full []byte // the current key's encoding, followed by that of the map's key
	key  int    // length of the current key's encoding
	gen  uint64 // Store.gen at which full was set
	last int    // offset of the entry that Get found last in the located small map, or 0
}

// link is the value of a slot of a map: the place of the entry's value, and the next entry of the
// same key. The entries of a key form a list that begins at its head, a slot with flagHead, whose
// ref.n is the number of entries that are not deleted. A deleted entry stays in the list until its
// segment is rebuilt. A small map has no slots but its head; see smallmap.go.
type link struct {
	ref  ref
	next uint32 // slot + 1; 0: end of the list
	key  uint32 // length of the user's key; linkedBit: the slot is in the list
}

const linkedBit = 1 << 31

var errKeyLen = errors.New("the store has no Options.KeyLen, which maps under keys of bytes need")

// NewMaps declares a map state in s.
func NewMaps(s *Store, d statebackend.Descriptor, from func(writer []byte) (Converter, error)) (Maps, error) {
	if s.opt.KeyWidth == 0 && s.opt.KeyLen == nil {
		return nil, fmt.Errorf("declare map state %q: %w", d.Name, errKeyLen)
	}
	m := &entries{}
	m.t = newTbl(s, d, false, hooks[link]{
		ref:    func(l *link) *ref { return &l.ref },
		encode: func(dst, slab []byte, l *link) []byte { return append(dst, slab[l.ref.pos:l.ref.pos+l.ref.len]...) },
		decode: func(b []byte) (link, []byte, error) { return link{}, b, nil },
		from:   from,
		split:  s.splitMapKey,
		relink: m.relink,
		loaded: func(g *segment[link], at int, user []byte, hash uint64) {
			g.slots[at].val.key = uint32(len(user))
			m.link(g, at, hash)
		},
		expired: m.unlink,
		apply:   m.apply,
		slots:   2,
	})
	if m.t.ttl == 0 {
		m.t.hooks.small = m
	}
	return m, s.add(m.t)
}

func (s *Store) splitMapKey(rest []byte) (user int, mix uint64, err error) {
	n := s.opt.KeyWidth
	if n == 0 {
		if n, err = s.opt.KeyLen(rest); err != nil {
			return 0, 0, err
		}
	}
	if n > len(rest) {
		return 0, 0, fmt.Errorf("%d bytes are no key of %d", len(rest), n)
	}
	return n, s.mixKey(rest[n:]), nil
}

// mixKey returns the bits that a map's key adds to the hash of a slot. They do not choose the
// segment, because the entries of a map are linked by their positions in it.
func (s *Store) mixKey(key []byte) uint64 { return xxh3.Hash(key) & s.mixMask }

// begin sets full to the current key.
func (m *entries) begin() *tbl[link] {
	t := m.t
	if m.gen != t.s.gen {
		m.full = t.s.appendKey(m.full[:0])
		m.key, m.gen = len(m.full), t.s.gen
	}
	return t
}

func (m *entries) Key() []byte {
	m.begin()
	return m.full[:m.key]
}

// find returns the slot of the entry with the key full: slot at of g, if ok. hash is that of the
// slot. With read, an entry that the table does not have is read from the cold tier. Often it is the entry that
// was found last: a program reads it, then writes it.
func (m *entries) find(t *tbl[link], read bool) (g *segment[link], at int, hash uint64, ok bool) {
	if t.gen == t.s.gen {
		if sl := &t.seg.slots[t.at]; sl.meta&(flagUsed|flagHead) == flagUsed && bytes.Equal(t.seg.keyOf(sl), m.full) {
			return t.seg, t.at, sl.meta & hashMask, true
		}
	}
	hash = mixHash(t.s.hash, t.s.mixKey(m.full[m.key:]))
	g = t.segmentFor(hash)
	if at, ok = g.findBytes(hash, m.full, 0); ok {
		if t.s.evicts {
			g.slots[at].meta |= flagRef
		}
		t.gen, t.seg, t.at = t.s.gen, g, at
		return g, at, hash, true
	}
	if t.s.checkHash(); !read || !t.mayBeCold(g, hash) {
		return g, at, hash, false
	}
	payload, found := t.readCold(m.full)
	if !found {
		return g, at, hash, false
	}
	g, at = m.bring(hash, payload)
	return g, at, hash, true
}

// bring puts the entry full, read from the cold tier, into the table.
func (m *entries) bring(hash uint64, payload []byte) (g *segment[link], at int) {
	g, at = m.insert(hash, flagStored|flagRef)
	m.t.store(g, at, payload)
	m.link(g, at, m.t.s.hash)
	m.t.setWritten(g, at)
	return g, at
}

// insert makes a slot for full, which is not in the table.
func (m *entries) insert(hash, flags uint64) (g *segment[link], at int) {
	return m.insertKey(hash, flags, m.full, m.key)
}

// insertKey is insert for any entry. The first user bytes of full are the user's key.
func (m *entries) insertKey(hash, flags uint64, full []byte, user int) (g *segment[link], at int) {
	g = m.t.reserve(hash, 2, len(full)+user)
	at = m.t.put(g, hash, 0, full, 0)
	g.slots[at].meta |= flags
	g.slots[at].val.key = uint32(user)
	return g, at
}

// insertTombstone makes a tombstone for full, which has no slot but may be in a run.
func (m *entries) insertTombstone(hash uint64) {
	g, at := m.insert(hash, flagStored)
	m.t.markGone(&g.slots[at])
	m.t.mark(g, at)
}

// link counts an entry of the key with that hash, and adds it to the key's list. There must be room
// for a head.
func (m *entries) link(g *segment[link], at int, hash uint64) {
	v := &g.slots[at].val
	user := g.keyOf(&g.slots[at])[:v.key&^linkedBit]
	i, ok := g.findBytes(hash, user, flagHead)
	if !ok {
		i = m.t.put(g, hash, 0, user, flagHead)
	}
	head := &g.slots[i].val
	head.ref.n++
	if v.key&linkedBit == 0 {
		v.next, v.key = head.next, v.key|linkedBit
		head.next = uint32(at) + 1
	}
}

// unlink subtracts an expired entry from the count of its key.
func (m *entries) unlink(g *segment[link], at int) {
	sl := &g.slots[at]
	user := g.keyOf(sl)[:sl.val.key&^linkedBit]
	if i, ok := g.findBytes(xxh3.Hash(user), user, flagHead); ok {
		g.slots[i].val.ref.n--
	}
}

// relink builds the lists of g again after its slots have moved.
func (m *entries) relink(g *segment[link]) {
	for i := range g.slots {
		if sl := &g.slots[i]; sl.meta != 0 {
			sl.val.next = 0
			if sl.meta&flagHead == 0 {
				sl.val.key &^= linkedBit
			} else if !m.t.isSmall(sl) {
				sl.val.ref.n = 0
			}
		}
	}
	for i := range g.slots {
		if sl := &g.slots[i]; sl.meta&(flagUsed|flagHead|flagGone) == flagUsed {
			key := g.keyOf(sl)
			m.link(g, i, xxh3.Hash(key[:sl.val.key]))
		}
	}
}

// head returns the head of the current key's list, or nil.
func (m *entries) head(t *tbl[link]) (g *segment[link], head *link) {
	g = t.segmentFor(t.s.hash)
	if i, ok := g.findBytes(t.s.hash, m.full[:m.key], flagHead); ok {
		return g, &g.slots[i].val
	}
	t.s.checkHash()
	return g, nil
}

func (m *entries) Get(full []byte) (value []byte, ok bool) {
	m.full = full
	if b := m.small(); b != nil {
		return m.getSmall(b)
	}
	g, at, _, ok := m.find(m.t, true)
	if !ok || m.t.ttl > 0 && !m.t.checkTTL(g, at, true) || g.slots[at].meta&flagGone != 0 {
		return nil, false
	}
	return g.valueOf(&g.slots[at].val.ref), true
}

func (m *entries) Damaged(err error) { m.t.s.damaged(&m.t.d, err) }

func (m *entries) Set(full, value []byte) {
	m.full = full
	if len(full)-m.key > statebackend.MaxKeyBytes && !m.allowLongKey() {
		return
	}
	if b := m.small(); b != nil && m.setSmall(b, value) {
		return
	}
	t := m.t
	g, at, hash, ok := m.find(t, false)
	if !ok {
		if m.beginSmall(value) {
			return
		}
		flags := uint64(0)
		if t.mayBeCold(g, hash) {
			flags = flagStored
		}
		g, at = m.insert(hash, flags)
		t.mark(g, at)
		m.link(g, at, t.s.hash)
	} else {
		t.mark(g, at)
		if t.ttl > 0 {
			g.written[at] = t.s.now
		}
		if sl := &g.slots[at]; sl.meta&flagGone != 0 {
			t.markLive(sl)
			if _, head := m.head(t); head == nil && g.used >= g.room() {
				t.rebuild(g, m.key) // links the entry
				g = t.segmentFor(hash)
				at, _ = g.findBytes(hash, m.full, 0)
			} else {
				m.link(g, at, t.s.hash)
			}
		}
	}
	t.store(g, at, value)
}

// allowLongKey is Store.AllowLongKey for the key within the map of the entry full.
func (m *entries) allowLongKey() bool {
	t := m.t
	if t.s.preloading { // its entries are those of a snapshot
		return true
	}
	if g, at, _, ok := m.find(t, true); ok && g.slots[at].meta&flagGone == 0 {
		return true
	}
	t.s.failKey(statebackend.KeyTooLong(fmt.Sprintf("a key of map %q", t.d.Name), len(m.full)-m.key))
	return false
}

func (m *entries) Delete(full []byte) {
	m.full = full
	m.remove()
}

// remove makes the entry full a tombstone.
func (m *entries) remove() {
	if b := m.small(); b != nil {
		m.removeSmall(b)
		return
	}
	t := m.t
	g, at, hash, ok := m.find(t, false)
	if !ok {
		if t.mayBeCold(g, hash) {
			m.insertTombstone(hash)
		}
		return
	}
	sl := &g.slots[at]
	if sl.meta&flagGone != 0 {
		return
	}
	t.mark(g, at)
	t.free(g, sl)
	t.markGone(sl)
	if _, head := m.head(t); head != nil {
		head.ref.n--
	}
}

func (m *entries) Clear() {
	for _, e := range m.Entries() {
		m.begin()
		m.full = append(m.full[:m.key], e.Key...)
		m.remove()
	}
}

func (m *entries) Count() int {
	if _, head := m.head(m.begin()); head != nil {
		return int(head.ref.n)
	}
	return 0
}

func (m *entries) Len() int {
	t := m.begin()
	g := t.segmentFor(t.s.hash)
	if t.ttl > 0 || t.mapMayBeCold(g, t.s.hash) {
		return len(m.Entries())
	}
	return m.Count()
}

// Entries implements Maps.
func (m *entries) Entries() (es []Entry) {
	t := m.begin()
	g, head := m.head(t)
	if head != nil {
		es = make([]Entry, 0, head.ref.n)
		for e := range smallEntries(g.valueOf(&head.ref)) {
			es = append(es, newEntry(e.key(), e.value()))
		}
		for i := head.next; i != 0; i = g.slots[i-1].val.next {
			sl := &g.slots[i-1]
			if sl.meta&flagGone == 0 && (t.ttl == 0 || t.checkTTL(g, int(i-1), true)) {
				es = append(es, newEntry(g.keyOf(sl)[m.key:], g.valueOf(&sl.val.ref)))
			}
		}
	}
	if t.mapMayBeCold(g, t.s.hash) && m.small() == nil {
		es = m.coldEntries(t, es)
	}
	slices.SortFunc(es, func(a, b Entry) int { return bytes.Compare(a.Key, b.Key) })
	return es
}

// newEntry returns an Entry with copies of key and value.
func newEntry(key, value []byte) Entry {
	both, n := slices.Concat(key, value), len(key)
	return Entry{both[:n:n], both[n:]}
}

// coldEntries adds the entries that only the cold tier has. Entries in the table, including
// tombstones, are newer.
func (m *entries) coldEntries(t *tbl[link], es []Entry) []Entry {
	s := t.s
	prefix := append(statebackend.AppendPrefix(nil, groupOf(s.hash), t.d.ID), m.full[:m.key]...)
	t.announced = 0
	err := s.opt.Cold.Scan(prefix, prefix, func(key, value []byte) bool {
		m.full = append(m.full[:m.key], key[len(prefix):]...)
		_, _, hash, ok := m.find(t, false)
		if ok {
			return true
		}
		payload, err := t.values.Open(value)
		if err != nil {
			t.failRead(err)
			return false
		}
		if t.ttl > 0 {
			if g, at := m.bring(hash, payload); !t.checkTTL(g, at, true) {
				return true
			}
		}
		es = append(es, newEntry(key[len(prefix):], payload))
		return true
	})
	if err != nil {
		t.failRead(err)
	}
	return es
}
