package table

import (
	"fmt"
	"unsafe"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// tbl is the table of one state: a directory of segments for each bundle. V is the content of a
// slot. The kinds of state differ in their hooks.
type tbl[V any] struct {
	// Immutable after newTbl.
	s     *Store
	d     statebackend.Descriptor
	words bool  // the keys of slots are words; otherwise bytes in the slab
	ttl   int64 // ms after which an entry expires; 0: never. See ttl.go
	quick bool  // words without ttl: locate has a fast path for them
	hooks hooks[V]

	dirs []dir[V] // by bundle
	mem  int64
	live int // entries with a value in memory

	// The slot of the current key, valid while gen equals that of the store.
	gen uint64
	seg *segment[V]
	at  int // the key's slot, or the empty one where it would be put

	writable writable // of Cells

	unused int // moving average of how many records do not use the table; see warm.go
	// distances has, by the low byte of a hash, how far from its first slot Prefetch has found the hash.
	// It saves the record a second search, whose end the CPU can't predict.
	distances [256]uint8

	loops int // number of running loops over lists or keys, whose bytes must not be overwritten

	credit    int // see ahead.go
	announced int // number of keys announced to a remote tier since the last read of the cold tier
	sample    sample

	dirty  []*segment[V] // segments with a dirty bit, each once
	frozen []*segment[V] // of the cut being copied
	part   *cutPart[V]   // of the cut being copied

	values valueReader // changed by Store.Evolve only
}

// hooks are the functions in which the kinds of state differ.
type hooks[V any] struct {
	// ref returns the value's place in the slab; nil: the value is in the slot.
	ref func(*V) *ref
	// encode appends the value as it is written to a run, without its envelope. slab has the bytes
	// that v refers to. The goroutine that writes the cut calls it.
	encode func(dst []byte, slab []byte, v *V) []byte
	// decode is the inverse: it returns v, and the bytes to be put into the slab.
	decode func(payload []byte) (v V, bytes []byte, err error)
	// from returns the Converter for payloads of another schema; a nil Converter: they are the
	// same. nil: the values have no schema.
	from func(writer []byte) (Converter, error)
	// time returns the place of the time that belongs to the slot's key, for panes and timers; nil:
	// there is none. In a full key it comes after the user's key, or before it with timeFirst, so
	// that it sorts first.
	time      func(*V) *int64
	timeFirst bool
	// split returns how many bytes after the state id of a full key are the user's key, and a value
	// that the other bytes add to the slot's hash. nil: all are the user's key.
	split func(rest []byte) (user int, mix uint64, err error)
	// relink is called after the slots of g have moved.
	relink func(g *segment[V])
	// loaded is called for each entry that a restore has put into the table.
	loaded func(g *segment[V], at int, user []byte, hash uint64)
	slots  int // slots that a new entry may take; 0: 1
	// timers is set for timers, which have their own eviction; see timerevict.go.
	timers *timers
	// needed reports whether a tombstone must stay although a durable run has it; nil: none must.
	needed func(g *segment[V], at int) bool
	// tails is set if slots may have partial values; see tail.go.
	tails *tails[V]
	// small is set if heads may have small maps; see smallmap.go.
	small smallMaps[V]
	// expired is called for an entry that is being cleared because it has expired.
	expired func(g *segment[V], at int)

	// For the store of a preloader; see preload.go.
	apply func(hash uint64, user, full []byte, c Change) error // of maps
	date  func(g *segment[V], at int)                          // of lists with a TTL
}

// smallMaps are the hooks for the heads of small maps.
type smallMaps[V any] interface {
	copySmall(g *segment[V], head int)
	requeueSmall(g *segment[V], full []byte, v *V) bool
	loadSmall(hash uint64, user, key, value []byte, again bool) (done bool, err error)
	evictSmall(g *segment[V], head int)
}

func newTbl[V any](s *Store, d statebackend.Descriptor, words bool, h hooks[V]) *tbl[V] {
	s.expires = s.expires || d.TTL.Millis > 0
	return &tbl[V]{
		s: s, d: d, words: words, ttl: d.TTL.Millis, quick: words && d.TTL.Millis == 0, hooks: h,
		dirs: make([]dir[V], s.bundles), values: newValueReader(d.Kind),
	}
}

func (t *tbl[V]) desc() statebackend.Descriptor { return t.d }
func (t *tbl[V]) bytes() int64                  { return t.mem }

func (t *tbl[V]) grew(n int64) {
	t.mem += n
	t.s.grew(t, n)
}

const segmentOverhead = 192 // a segment's struct and its place in the directory

func segmentBytes[V any](g *segment[V]) int64 {
	var s slot[V]
	return segmentOverhead + int64(len(g.slots))*int64(unsafe.Sizeof(s)) + int64(len(g.dirty))*16 + int64(len(g.written))*8 + int64(cap(g.slab))
}

// segment returns the segment for hash; nil if it was never made, or if the hash belongs to another
// subtask.
func (t *tbl[V]) segment(hash uint64) *segment[V] {
	b := t.s.bundleOf(hash)
	if uint(b) >= uint(len(t.dirs)) || t.dirs[b].segs == nil {
		return nil
	}
	d := &t.dirs[b]
	return d.segment(hash)
}

// segmentFor returns the segment for hash, and makes it if needed.
func (t *tbl[V]) segmentFor(hash uint64) *segment[V] {
	b := t.s.bundleOf(hash)
	d := &t.dirs[b]
	if d.segs == nil {
		g := t.newSegment(b, minSlots, 0, 0)
		d.only[0], d.segs = g, d.only[:]
		t.grew(segmentBytes(g))
	}
	return d.segment(hash)
}

// locate finds the current key's slot, and returns whether the key has a value. With read, it
// fetches a value that only the cold tier has.
//
// The fast path, for a word that is in the table, is inlined by hand: with few stores and calls
// between two cache misses, the CPU has several of them in flight.
func (t *tbl[V]) locate(read bool) bool {
	s := t.s
	if hash := s.hash; t.quick {
		d := &t.dirs[int(hash>>48>>(s.shift&15))-s.first]
		if d.segs != nil {
			g := d.segment(hash)
			word, slots, mask := s.word, g.slots, g.mask
			for i := hash & mask; ; i = (i + 1) & mask {
				sl := &slots[i]
				if sl.key == word && sl.meta&(hashMask|flagUsed) == hash&hashMask|flagUsed {
					t.gen, t.seg, t.at = s.gen, g, int(i)
					if s.evicts {
						sl.meta |= flagRef
					}
					return sl.meta&flagGone == 0
				}
				if sl.meta == 0 {
					break
				}
			}
		}
	}
	return t.locateSlow(read)
}

func (t *tbl[V]) locateSlow(read bool) bool {
	s := t.s
	g := t.segmentFor(s.hash)
	var at int
	var ok bool
	if t.words {
		at, ok = g.findWord(s.hash, s.word)
	} else {
		at, ok = g.findBytes(s.hash, s.enc, 0)
	}
	t.gen, t.seg, t.at = s.gen, g, at
	if !ok || (g.slots[at].meta^s.hash)&hashMask != 0 { // findWord does not compare hashes
		s.checkHash()
	}
	if ok {
		sl := &g.slots[at]
		if s.evicts {
			sl.meta |= flagRef
		}
		if t.ttl > 0 {
			return t.checkTTL(g, at, read)
		}
		return sl.meta&flagGone == 0
	}
	return read && t.mayBeCold(g, s.hash) && t.fetch()
}

// present reports whether the located slot has a value.
func (t *tbl[V]) present() bool {
	return t.seg.slots[t.at].meta&(flagUsed|flagGone) == flagUsed
}

// fetch reads the current key from the cold tier into the table.
func (t *tbl[V]) fetch() bool {
	t.credit = max(t.credit, creditDemand)
	t.s.ns = t.s.appendKey(t.s.ns[:0])
	payload, ok := t.readCold(t.s.ns)
	return ok && t.bring(payload)
}

// bring puts the current key's payload, which is from the cold tier, into the located empty slot.
func (t *tbl[V]) bring(payload []byte) bool {
	v, b, err := t.hooks.decode(payload)
	if err != nil {
		t.s.failKey(fmt.Errorf("decode state %q from the cold tier: %w: %w", t.d.Name, statebackend.ErrCorrupt, err))
		return false
	}
	sl := t.create()
	sl.val = v
	sl.meta |= flagStored | flagRef
	t.store(t.seg, t.at, b)
	if t.ttl > 0 {
		t.setWritten(t.seg, t.at)
		return t.checkTTL(t.seg, t.at, true)
	}
	return true
}

// readCold is getCold for an entry of the current key. An error fails the store.
func (t *tbl[V]) readCold(key []byte) (payload []byte, ok bool) {
	payload, ok, err := t.getCold(groupOf(t.s.hash), key)
	if err != nil {
		t.failRead(err)
		return nil, false
	}
	return payload, ok
}

// failRead fails the store because an entry of the current key can't be read from the cold tier.
func (t *tbl[V]) failRead(err error) {
	t.s.failKey(fmt.Errorf("read state %q from the cold tier: %w", t.d.Name, err))
}

// coldKey returns the full key for a read of the cold tier, and counts the read.
func (t *tbl[V]) coldKey(group stream.KeyGroup, key []byte) []byte {
	t.s.key = append(statebackend.AppendPrefix(t.s.key[:0], group, t.d.ID), key...)
	t.s.cold.Reads++
	t.announced = 0
	return t.s.key
}

// keepBuffer keeps the memory of a value from the cold tier for the next one, unless it is large.
func (s *Store) keepBuffer(value []byte) {
	if cap(value) <= 1<<20 {
		s.value = value
	}
}

// getCold reads a full key from the cold tier; key is the part after the state id. The payload is
// valid until the next call.
func (t *tbl[V]) getCold(group stream.KeyGroup, key []byte) (payload []byte, ok bool, err error) {
	s := t.s
	value, ok, err := s.opt.Cold.Get(s.value[:0], t.coldKey(group, key))
	if err == nil && ok {
		s.keepBuffer(value)
		payload, err = t.values.Open(value)
	}
	return payload, ok, err
}

// touch prepares the located slot for a change: it makes the slot if needed, copies its frozen
// value, and marks it dirty. A slot without a value gets the zero value.
func (t *tbl[V]) touch() *slot[V] {
	g, at := t.seg, t.at
	if sl := &g.slots[at]; sl.meta&flagGone == 0 && g.dirty[at>>6]&(1<<(at&63)) != 0 {
		return sl // a dirty slot has a value
	}
	return t.touchSlow()
}

func (t *tbl[V]) touchSlow() *slot[V] {
	sl := &t.seg.slots[t.at]
	if sl.meta == 0 {
		sl = t.create()
		if t.mayBeCold(t.seg, t.s.hash) {
			sl.meta |= flagStored
		}
	}
	t.mark(t.seg, t.at)
	if sl.meta&flagGone != 0 {
		var zero V
		t.markLive(sl)
		sl.val = zero
	}
	return sl
}

// clear makes the current key's slot a tombstone.
func (t *tbl[V]) clear() {
	t.writable.gen = 0
	g := t.seg
	sl := &g.slots[t.at]
	if sl.meta == 0 {
		if !t.mayBeCold(g, t.s.hash) {
			return // the key was never written
		}
		sl = t.create()
		sl.meta |= flagStored
		g = t.seg
	}
	if sl.meta&flagGone != 0 {
		return
	}
	t.mark(g, t.at)
	t.free(g, sl)
	t.markGone(sl)
}

// markGone makes a slot with a value a tombstone; markLive is the inverse.
func (t *tbl[V]) markGone(sl *slot[V]) { sl.meta |= flagGone; t.live-- }
func (t *tbl[V]) markLive(sl *slot[V]) { sl.meta &^= flagGone; t.live++ }

// free releases the value's bytes in the slab.
func (t *tbl[V]) free(g *segment[V], sl *slot[V]) {
	if t.hooks.ref != nil {
		r := t.hooks.ref(&sl.val)
		g.dead += int(r.cap)
		*r = ref{}
	}
}

// mark sets the slot's dirty bit. If the slot is frozen, its value is copied first.
func (t *tbl[V]) mark(g *segment[V], at int) {
	if hasBit(g.dirty, at) {
		return
	}
	if g.waiting && hasBit(g.frozen, at) {
		t.copyOut(g, at)
	}
	setBit(g.dirty, at)
	if !g.listed {
		g.listed = true
		t.dirty = append(t.dirty, g)
	}
}

// create uses the empty slot at t.at for the current key.
func (t *tbl[V]) create() *slot[V] {
	var sl *slot[V]
	if t.words {
		sl = t.createAt(t.s.hash, t.s.word, nil, 0)
	} else {
		sl = t.createAt(t.s.hash, 0, t.s.enc, 0)
	}
	if t.ttl == 0 { // otherwise each access checks the time
		t.gen = t.s.gen
	}
	return sl
}

// createAt makes a slot for a key that is not in the table, and sets t.seg and t.at to it. hash is
// that of the slot: its high bits are those of the user's key.
func (t *tbl[V]) createAt(hash, word uint64, key []byte, kind uint64) *slot[V] {
	g := t.reserve(hash, 1, len(key))
	at := t.put(g, hash, word, key, kind)
	t.seg, t.at = g, at
	return &g.slots[at]
}

// reserve returns the segment for hash with room for n more slots. It may rebuild the segment,
// which moves its slots.
func (t *tbl[V]) reserve(hash uint64, n, bytes int) *segment[V] {
	g := t.segmentFor(hash)
	for g.used+n > g.room() || !t.words && len(g.slab)+bytes > g.slabLimit && g.used > 64 {
		t.rebuild(g, bytes)
		g = t.segmentFor(hash)
	}
	return g
}

// put uses an empty slot of g for a key. g must have room, and must not have the key.
func (t *tbl[V]) put(g *segment[V], hash, word uint64, key []byte, kind uint64) (at int) {
	at = g.vacant(hash)
	if !t.words {
		t.fits(g, len(key)) // otherwise the store has failed, and the slot is never written
		was := cap(g.slab)
		word = uint64(t.push(g, key, len(key)))<<32 | uint64(len(key))
		if cap(g.slab) != was {
			t.grew(int64(cap(g.slab) - was))
		}
	}
	g.slots[at] = slot[V]{key: word, meta: hash&hashMask | kind | flagUsed}
	if t.ttl > 0 {
		g.written[at] = t.s.now
	}
	g.used++
	if kind != flagHead {
		t.live++
	}
	return at
}

// store sets the value of slot at to b, in place if it fits.
func (t *tbl[V]) store(g *segment[V], at int, b []byte) {
	if t.hooks.ref == nil {
		return
	}
	r := t.hooks.ref(&g.slots[at].val)
	if len(b) <= int(r.cap) {
		copy(g.slab[r.pos:], b)
		r.len = uint32(len(b))
		return
	}
	n := r.n
	if *r = t.room(g, r, (len(b)+7)&^7); r.cap == 0 {
		return // the store has failed
	}
	r.n, r.len = n, uint32(len(b))
	copy(g.slab[r.pos:], b)
}

// room returns a new place of size bytes for the value at old, whose bytes become unused.
func (t *tbl[V]) room(g *segment[V], old *ref, size int) ref {
	if g.wasteful(size) {
		t.compact(g, size)
	}
	if !t.fits(g, size) {
		return ref{}
	}
	g.dead += int(old.cap)
	was := cap(g.slab)
	pos := t.push(g, nil, size)
	if cap(g.slab) != was {
		t.grew(int64(cap(g.slab) - was))
	}
	return ref{pos: pos, cap: uint32(size)}
}

// fits reports whether the slab of g can grow by size bytes. If not, it fails the store.
func (t *tbl[V]) fits(g *segment[V], size int) bool {
	if uint64(len(g.slab))+uint64(size) <= slabRange {
		return true
	}
	t.failTooLarge(g, size)
	return false
}

func (t *tbl[V]) failTooLarge(g *segment[V], size int) {
	t.s.fail(fmt.Errorf("state %q needs %d bytes beside the %d of one segment, but the values of a key in memory must stay below 4 GiB: %w (divide the state among more keys)",
		t.d.Name, size, len(g.slab), statebackend.ErrBudget))
}

// enlarge gives the value at r room for need bytes and half as many more. The value moves, unless it is the last in
// the slab. An error fails the store.
func (t *tbl[V]) enlarge(g *segment[V], r *ref, need int) {
	size := (need + need/2 + 7) &^ 7
	last := r.cap > 0 && int(r.pos+r.cap) == len(g.slab)
	if end := int(r.pos) + size; last && end <= cap(g.slab) && uint64(end) <= slabRange {
		g.slab, r.cap = g.slab[:end], uint32(size)
		return
	}
	if more := size - int(r.cap); last && g.dead < len(g.slab)/4 && t.fits(g, more) {
		was := cap(g.slab)
		t.push(g, nil, more) // a new place would leave the old one unused, in a slab of twice the size
		r.cap = uint32(size)
		t.grew(int64(cap(g.slab) - was))
		return
	}
	grown := t.room(g, r, size)
	if t.s.err != nil {
		return
	}
	copy(g.slab[grown.pos:], g.valueOf(r))
	grown.n, grown.len = r.n, r.len
	*r = grown
}
