package sst

import (
	"bytes"
	"encoding/binary"
	"sort"
)

// fields reads RocksDB's numbers and strings from a slice. After an error it returns zero values.
type fields struct {
	b   []byte
	bad bool
}

func (f *fields) fail() { f.b, f.bad = nil, true }

func (f *fields) uvarint() uint64 {
	v, n := binary.Uvarint(f.b)
	if n <= 0 {
		f.fail()
		return 0
	}
	f.b = f.b[n:]
	return v
}

func (f *fields) take(n uint64) []byte {
	if n > uint64(len(f.b)) {
		f.fail()
		return nil
	}
	b := f.b[:n:n]
	f.b = f.b[n:]
	return b
}

// bytes reads a length and that many bytes.
func (f *fields) bytes() []byte { return f.take(f.uvarint()) }

func (f *fields) handle() handle { return handle{f.uvarint(), f.uvarint()} }

// Kinds of entries.
const (
	kindDelete       = 0x00
	kindSet          = 0x01
	kindMerge        = 0x02
	kindSingleDelete = 0x07
	kindRangeDelete  = 0x0f
	kindBlobIndex    = 0x11
)

// internalKey is a key as tables store it. A higher sequence number means a later write.
type internalKey struct {
	user []byte
	seq  uint64
	kind byte
}

func parseKey(b []byte) (k internalKey, ok bool) {
	n := len(b) - 8
	if n < 0 {
		return internalKey{}, false
	}
	return internalKey{b[:n:n], binary.LittleEndian.Uint64(b[n:]) >> 8, b[n]}, true
}

// before reports whether k sorts before o: by user key ascending, then by sequence number
// descending.
func (k *internalKey) before(o *internalKey) bool {
	c := bytes.Compare(k.user, o.user)
	return c < 0 || c == 0 && k.seq > o.seq
}

// indexFormat tells how the entries of an index differ from those of other blocks.
type indexFormat struct {
	userKeys  bool // keys have no sequence number and kind
	deltas    bool // values have no length, and most are the size delta to the previous block
	firstKeys bool // a value ends with the first key of its block
}

// blockIter iterates over a block. Each key shares a prefix with the one before, except at the
// restart points, whose offsets are at the end of the block.
type blockIter struct {
	format   indexFormat
	entries  []byte
	restarts []byte
	rest     fields // the entries after the current one
	key      []byte
	value    []byte
	child    handle // the value of an index with deltas
	err      error
}

func newBlockIter(block []byte, format indexFormat) *blockIter {
	it := &blockIter{}
	it.reset(block, format)
	return it
}

// reset puts the iterator before the first entry of a block.
func (it *blockIter) reset(block []byte, format indexFormat) {
	const hashIndexFlag = 1 << 31
	*it = blockIter{format: format, key: it.key[:0]}
	end, count := int64(len(block))-4, uint32(0)
	if end >= 0 {
		count = binary.LittleEndian.Uint32(block[end:])
	}
	if count&hashIndexFlag != 0 && end >= 2 { // a hash table for single keys follows the restart points
		count &^= hashIndexFlag
		end -= 2 + int64(binary.LittleEndian.Uint16(block[end-2:]))
	}
	start := end - 4*int64(count)
	if start < 0 {
		it.fail()
		return
	}
	it.entries, it.restarts = block[:start], block[start:end]
	it.rest.b = it.entries
}

func (it *blockIter) fail() {
	it.rest.fail()
	it.err = damaged("a block is malformed")
}

// next moves to the next entry, and reports whether there is one.
func (it *blockIter) next() bool {
	f := &it.rest
	if len(f.b) == 0 {
		return false
	}
	shared, unshared, size := f.uvarint(), f.uvarint(), uint64(0)
	if !it.format.deltas {
		size = f.uvarint()
	}
	if shared > uint64(len(it.key)) {
		it.fail()
		return false
	}
	it.key, it.value = append(it.key[:shared], f.take(unshared)...), f.take(size)
	if it.format.deltas {
		if shared == 0 {
			it.child = f.handle()
		} else {
			zigzag := f.uvarint()
			it.child = handle{it.child.offset + it.child.size + trailerSize, it.child.size + (zigzag>>1 ^ -(zigzag & 1))}
		}
		if it.format.firstKeys {
			f.bytes()
		}
	}
	if f.bad {
		it.fail()
	}
	return !f.bad
}

// handle returns the block that the current entry of an index points to. It is zero if malformed.
func (it *blockIter) handle() handle {
	if it.format.deltas {
		return it.child
	}
	return (&fields{b: it.value}).handle()
}

// seek moves to the first entry whose key, without its sequence number, is not before target. It
// reports whether there is one.
func (it *blockIter) seek(target []byte) bool {
	reached := func() bool {
		key := it.key
		if !it.format.userKeys {
			key = key[:max(0, len(key)-8)]
		}
		return bytes.Compare(key, target) >= 0
	}
	if n := len(it.restarts) / 4; n > 1 {
		it.restart(sort.Search(n-1, func(i int) bool { it.restart(i + 1); return !it.next() || reached() }))
	}
	for it.next() {
		if reached() {
			return true
		}
	}
	return false
}

// restart puts the iterator before the restart point i.
func (it *blockIter) restart(i int) {
	if offset := binary.LittleEndian.Uint32(it.restarts[4*i:]); it.err != nil || uint64(offset) >= uint64(len(it.entries)) {
		it.fail()
	} else {
		it.rest.b, it.key = it.entries[offset:], it.key[:0]
	}
}

// cursor iterates over the entries of a table.
type cursor struct {
	t      *Table
	index  *[]byte // keeps the table's cached index alive
	levels []level // the index, a partition of it if it has any, and a block of data
	key    internalKey
	value  []byte
	last   []byte // buffer for the previous user key
}

// level is the current block at one depth of a table.
type level struct {
	blockIter
	blocks blockReader
}

// newCursor returns a cursor before the first entry.
func newCursor(t *Table, maxAhead uint64) (*cursor, error) {
	index, err := t.readIndex()
	if err != nil {
		return nil, err
	}
	c := &cursor{t: t, index: index, levels: make([]level, 2, 3)}
	if t.partitioned {
		c.levels = c.levels[:3]
	}
	for i := range c.levels {
		c.levels[i].blocks = blockReader{t: t, maxAhead: maxAhead}
	}
	c.levels[0].reset(*index, t.format)
	return c, nil
}

// step moves level i to its next entry. If target is not nil, it skips the keys before target.
func (c *cursor) step(i int, target []byte) (ok bool, err error) {
	l := &c.levels[i]
	for {
		if target == nil && l.next() || target != nil && l.seek(target) {
			return true, nil
		}
		if l.err != nil || i == 0 {
			return false, l.err
		}
		parentTarget := target
		if l.entries != nil { // the parent has already done its seek
			parentTarget = nil
		}
		if ok, err := c.step(i-1, parentTarget); !ok {
			return false, err
		}
		block, err := l.blocks.read(c.levels[i-1].handle())
		if err != nil {
			return false, err
		}
		format := c.t.format
		if i == len(c.levels)-1 {
			format = indexFormat{}
		}
		l.reset(block, format)
	}
}

// next moves to the next entry, and reports whether there is one. The first call may pass a target
// to skip the keys before it.
func (c *cursor) next(target []byte) (ok bool, err error) {
	c.last = append(c.last[:0], c.key.user...)
	first, previous := c.key.user == nil, internalKey{user: c.last, seq: c.key.seq}
	data := len(c.levels) - 1
	if ok, err := c.step(data, target); !ok {
		return false, err
	}
	c.value = c.levels[data].value
	if c.key, ok = parseKey(c.levels[data].key); !ok || !first && !previous.before(&c.key) {
		return false, damaged("its keys are malformed or out of order")
	}
	if c.t.ingested {
		c.key.seq = c.t.file.seq
	}
	return true, nil
}
