package table

import (
	"unsafe"

	"github.com/weirstream/weir/statebackend"
)

// copiedSlot is the copy of a slot in a cut.
type copiedSlot[V any] struct {
	Key  uint64 // the word, or position<<32 | length of the key in the chunk's bytes
	Hash uint64 // meta of the slot; its top 16 bits are the key group
	Val  V
}

// partLayout describes how the entries of a state are sorted and encoded. Its functions must be
// safe for concurrent use.
type partLayout[V any] struct {
	ID    statebackend.StateID
	Width int // bytes of a key that is a word; 0: keys are bytes
	// Time returns the place of the time that belongs to the entry's key; nil: there is none.
	Time      func(*V) *int64
	TimeFirst bool // in a full key, the time comes before the key
	// Envelope is that of all values, but for its time.
	Envelope statebackend.Envelope
	// Encode appends the value of v without its envelope. bytes are the chunk's bytes, to which v refers.
	Encode func(dst, bytes []byte, v *V) []byte
	// Operand reports whether v is an operand; nil: there are none.
	Operand func(v *V) bool
}

// cutPart has the copied entries of one state, by bundle, in chunks without pointers. Once copying
// has ended it is not changed.
type cutPart[V any] struct {
	layout  partLayout[V]
	bundles [][]partChunk[V]
	last    *partChunk[V] // chunk of the last Add
	n, gone int           // number of entries, and of tombstones among them
	tails   int           // number of operands among them
	size    int64         // memory of the chunks
}

type partChunk[V any] struct {
	entries []copiedSlot[V]
	bytes   []byte
	written []int64 // by entry; nil: the state has no TTL
	shared  bool    // bytes is the slab of a segment; see Share
}

const (
	firstChunk = 16
	// maxChunk entries of 24 bytes take 96 KiB. A cut grows without copying, and little room is
	// unused.
	maxChunk = 4096
	// maxBytes ends a chunk: appending to more bytes would copy all of them again and again.
	maxBytes = 256 << 10
)

// full reports whether the next entry needs a new chunk.
func (c *partChunk[V]) full() bool {
	return len(c.entries) == cap(c.entries) || !c.shared && len(c.bytes) >= maxBytes
}

// next returns the chunk after c. It is a quarter larger, up to the limits, so that little of a cut's
// memory is unused. It has some more room for bytes, because entries differ in size.
func (c *partChunk[V]) next() partChunk[V] {
	entries := min(maxChunk, len(c.entries)+len(c.entries)/4+1)
	if c.shared {
		return partChunk[V]{entries: make([]copiedSlot[V], 0, entries), bytes: c.bytes, shared: true}
	}
	n := min(maxBytes, len(c.bytes)*entries/len(c.entries))
	return partChunk[V]{entries: make([]copiedSlot[V], 0, entries), bytes: make([]byte, 0, n+n/8)}
}

// size returns the memory of c, with its unused room.
func (c *partChunk[V]) size() int64 {
	size := int64(cap(c.entries)) * int64(unsafe.Sizeof(copiedSlot[V]{}))
	if c.shared {
		return size
	}
	return size + int64(cap(c.bytes))
}

// newCutPart returns an empty part.
func newCutPart[V any](bundles int, l partLayout[V]) *cutPart[V] {
	return &cutPart[V]{layout: l, bundles: make([][]partChunk[V], bundles)}
}

// Share makes the next entries of bundle b, about n of them, refer to slab, so that they need no
// Push. The slab must not change until the part has been encoded.
func (p *cutPart[V]) Share(b int, slab []byte, n int) {
	c := partChunk[V]{entries: make([]copiedSlot[V], 0, min(n, maxChunk)), bytes: slab, shared: true}
	p.bundles[b] = append(p.bundles[b], c)
	p.size += c.size()
}

// NoteShared counts the n bytes that the last entry has in a shared slab.
func (p *cutPart[V]) NoteShared(n int) { p.size += int64(n) }

// Add adds an entry of bundle b, with gone as a tombstone, and returns its place, which is valid
// until the next Add. The entry's bytes are added with Push.
func (p *cutPart[V]) Add(b int, e copiedSlot[V], gone bool) *copiedSlot[V] {
	if gone {
		e.Hash |= flagGone
	}
	chunks := p.bundles[b]
	if n := len(chunks); n == 0 {
		chunks = append(chunks, partChunk[V]{entries: make([]copiedSlot[V], 0, firstChunk)})
		p.bundles[b] = chunks
		p.size += chunks[n].size()
	} else if last := &chunks[n-1]; last.full() {
		chunks = append(chunks, last.next())
		p.bundles[b] = chunks
		p.size += chunks[n].size()
	}
	c := &chunks[len(chunks)-1]
	p.last = c
	p.n++
	if e.Hash&flagGone != 0 {
		p.gone++
	}
	c.entries = append(c.entries, e)
	return &c.entries[len(c.entries)-1]
}

// Push adds bytes of the last entry and returns their position.
func (p *cutPart[V]) Push(b []byte) (pos uint32) {
	c := p.last
	pos = uint32(len(c.bytes))
	was := cap(c.bytes)
	c.bytes = append(c.bytes, b...)
	p.size += int64(cap(c.bytes) - was)
	return pos
}

// NoteTime adds the time in ms at which the last entry was written. It must be called for all
// entries or for none.
func (p *cutPart[V]) NoteTime(written int64) {
	c := p.last
	if c.written == nil {
		c.written = make([]int64, 0, cap(c.entries))
		p.size += 8 * int64(cap(c.written))
	}
	c.written = append(c.written, written)
}

// NoteOperand counts the last entry as an operand.
func (p *cutPart[V]) NoteOperand() { p.tails++ }

// ID returns the id of the state.
func (p *cutPart[V]) ID() statebackend.StateID { return p.layout.ID }

// Len returns the number of entries, including tombstones.
func (p *cutPart[V]) Len() int { return p.n }

// Live returns the number of entries without tombstones.
func (p *cutPart[V]) Live() int { return p.n - p.gone }

// Operands returns the number of operands.
func (p *cutPart[V]) Operands() int { return p.tails }

// Bytes returns the memory of the entries, with the unused room of their chunks, and with their bytes
// in shared slabs.
func (p *cutPart[V]) Bytes() int64 { return p.size }

// Each calls f for each entry; key is the encoded key, if keys are bytes.
func (p *cutPart[V]) Each(f func(e *copiedSlot[V], key []byte)) {
	for _, chunks := range p.bundles {
		for i := range chunks {
			c := &chunks[i]
			for j := range c.entries {
				f(&c.entries[j], p.keyOf(c, &c.entries[j]))
			}
		}
	}
}

func (p *cutPart[V]) keyOf(c *partChunk[V], e *copiedSlot[V]) []byte {
	if p.layout.Width > 0 {
		return nil
	}
	pos, n := e.Key>>32, e.Key&0xffffffff
	return c.bytes[pos : pos+n : pos+n]
}
