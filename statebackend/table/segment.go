package table

import (
	"bytes"

	"github.com/weirstream/weir/internal/base/host"
)

// Bits of slot.meta. The flags replace bits 40 to 47 of the hash. The table needs only the key
// group (top 16 bits) and the low 40 bits.
const (
	flagUsed   = 1 << 40 // the slot has a key; the meta of an empty slot is 0
	flagGone   = 1 << 41 // tombstone: the key was cleared
	flagStored = 1 << 42 // a run or the cold tier may have an older version
	flagHead   = 1 << 43 // head of a map: it has a list of entries, or a small map
	tagShift   = 44      // 3 bits: tag (1 to 7) of the last cut that copied the slot; 0: none
	tagMask    = 7 << tagShift
	flagRef    = 1 << 47 // used since eviction last looked at the slot
	hashMask   = ^uint64(0xff << 40)
	probeMask  = 1<<dirShift - 1 // bits that choose the slot in its segment
	dirShift   = 24              // bits 24 to 39 choose the segment
)

const (
	minSlots = 8
	// maxSlots bounds the time of a rebuild: moving 64 Ki slots of 24 bytes takes about 2 ms.
	maxSlots = 1 << 16
	// maxSlab is the size of keys and values at which a segment is split, for the same reason.
	maxSlab = 4 << 20
	// maxDepth is the number of hash bits that choose a segment.
	maxDepth = 16
	// slabRange is the size that no slab may exceed, because positions in it have 32 bits.
	slabRange = 1<<32 - 1
)

// slot is one entry. V has no pointers, so that the garbage collector does not scan []slot[V].
type slot[V any] struct {
	key  uint64 // the word, or position<<32 | length of the key in the segment's slab
	meta uint64
	val  V
}

// ref is the place of a value in the segment's slab.
type ref struct {
	pos, len, cap uint32
	n             uint32 // number of elements, if the value is a list
}

// segment is one open-addressing table of a bundle. All entries of a key's map are in the
// same segment, which grows beyond maxSlots for them. The timers and panes of a key are distributed
// over the segments of its bundle; see mixTime.
type segment[V any] struct {
	// The fields that each record needs come first, in one cache line.
	slots []slot[V]
	mask  uint64
	dirty []uint64 // marks the slots changed since the last freeze

	homeMask uint32 // see home
	stride   uint8

	used   int // slots with flagUsed
	bundle int
	depth  uint8
	bits   uint32 // the directory bits that all keys of the segment have in common

	slab []byte
	dead int // bytes of slab that are not used any more
	// slabLimit is the size of the slab at which adding a key rebuilds the segment.
	slabLimit int

	// frozen marks the slots of the last freeze that have not been copied yet. A freeze exchanges it
	// with dirty.
	frozen  []uint64
	copied  int  // number of words at the beginning of frozen that are known to be 0
	listed  bool // in tbl.dirty
	waiting bool // in tbl.frozen, and not completely copied

	// written has the time in ms at which each entry was written; nil: the state has no TTL.
	written []int64
}

// dir is a bundle's directory of segments (extendible hashing).
type dir[V any] struct {
	segs []*segment[V]  // a power of two of them
	only [1]*segment[V] // the memory of segs until the first split: it is in the same cache line
}

func (d *dir[V]) segment(hash uint64) *segment[V] { return d.segs[int(hash>>dirShift)&(len(d.segs)-1)] }

func newSegment[V any](bundle, slots int, depth uint8, bits uint32) *segment[V] {
	return &segment[V]{
		slots: host.HugePages(make([]slot[V], slots)),
		mask:  uint64(slots - 1),

		homeMask: uint32(slots - 1),

		bundle: bundle,
		depth:  depth,
		bits:   bits,
		dirty:  make([]uint64, (slots+63)/64),
		frozen: make([]uint64, (slots+63)/64),

		slabLimit: maxSlab,
	}
}

// home returns the slot at which the search for a hash begins. It is hash&mask, except in a segment
// of maps with more slots than the entries of one map have hashes. Their homes are then 1<<stride
// slots apart: if they were adjacent, the entries would form one cluster that each search reads.
func (g *segment[V]) home(hash uint64) uint64 { return hash & uint64(g.homeMask) << (g.stride & 63) }

// room returns how many slots may be used before the segment is rebuilt: three in four.
func (g *segment[V]) room() int { return len(g.slots) / 4 * 3 }

// findWord returns the slot of the key, or the empty slot where it would be put.
func (g *segment[V]) findWord(hash, word uint64) (at int, ok bool) {
	slots, mask := g.slots, g.mask
	i := hash & mask
	for {
		s := &slots[i]
		if s.meta == 0 {
			return int(i), false
		}
		if s.key == word {
			return int(i), true
		}
		i = (i + 1) & mask
	}
}

// findBytes is findWord for keys in the slab. kind is flagHead or 0.
func (g *segment[V]) findBytes(hash uint64, key []byte, kind uint64) (at int, ok bool) {
	want := hash&hashMask | kind | flagUsed
	slots, mask := g.slots, g.mask
	i := g.home(hash)
	for {
		s := &slots[i]
		if s.meta == 0 {
			return int(i), false
		}
		if s.meta&(hashMask|flagHead|flagUsed) == want && bytes.Equal(g.keyOf(s), key) {
			return int(i), true
		}
		i = (i + 1) & mask
	}
}

// seek returns the first slot that has a value and the hash, or an empty slot. It begins that distance
// after the hash's first slot, so an empty slot does not prove that the key is missing.
func (g *segment[V]) seek(hash, distance uint64) int {
	want := hash&hashMask | flagUsed
	for i := hash + distance; ; i++ {
		if meta := g.slots[i&g.mask].meta; meta&(hashMask|flagUsed|flagGone) == want || meta == 0 {
			return int(i & g.mask)
		}
	}
}

// vacant returns the empty slot for a key that is not in the segment.
func (g *segment[V]) vacant(hash uint64) int {
	i := g.home(hash)
	for g.slots[i].meta != 0 {
		i = (i + 1) & g.mask
	}
	return int(i)
}

func (g *segment[V]) keyOf(s *slot[V]) []byte {
	pos, n := s.key>>32, s.key&0xffffffff
	return g.slab[pos : pos+n : pos+n]
}

func (g *segment[V]) valueOf(r *ref) []byte {
	return g.slab[r.pos : r.pos+r.len : r.pos+r.cap]
}

// wasteful reports whether the slab should be compacted before size bytes are added: half of it is unused, or a quarter
// if it is full and has to be copied anyway. A few unused bytes are not worth it, because compact reads all slots.
func (g *segment[V]) wasteful(size int) bool {
	if len(g.slab)+size > cap(g.slab) {
		return g.dead > len(g.slab)/4 && g.dead > len(g.slots)
	}
	return g.dead > len(g.slab)/2 && g.dead > 64<<10
}

func hasBit(m []uint64, i int) bool { return m[i>>6]&(1<<(i&63)) != 0 }
func setBit(m []uint64, i int)      { m[i>>6] |= 1 << (i & 63) }
func clearBit(m []uint64, i int)    { m[i>>6] &^= 1 << (i & 63) }
