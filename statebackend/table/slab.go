package table

import (
	"math/bits"
	"slices"

	"github.com/weirstream/weir/internal/base/host"
)

// A slab is replaced when it grows, is compacted, or its segment is rebuilt. Where values come and
// go, as in windows, that would allocate and clear ten times the bytes of the values. So a store
// keeps a few replaced slabs, and uses them again. In a table with few hits all entries come and go:
// an eviction empties a slab, which then grows through the sizes that the others have left behind.

const (
	// maxSpares is the number of slabs that a store keeps.
	maxSpares = 64
	// minSpare is the capacity below which an allocation is faster than a search of the spares.
	minSpare = 1 << 10
	// maxSpareBytes bounds the spares of a store, and so does its share divided by sharesOfSpares.
	// They do not count as its memory, like the garbage that they would otherwise be.
	maxSpareBytes  = 4 << 20
	sharesOfSpares = 32
)

// spareSlabs are replaced slabs, the oldest first.
type spareSlabs struct {
	slabs []spareSlab
	bytes int64
}

type spareSlab struct {
	slab []byte
	gen  uint64 // of the key during which it was replaced, whose callback may still read it
}

// remove takes slab i from the spares.
func (p *spareSlabs) remove(i int) []byte {
	slab := p.slabs[i].slab
	p.slabs = slices.Delete(p.slabs, i, i+1)
	p.bytes -= int64(cap(slab))
	return slab
}

// newSlab returns an empty slab with a capacity of at least size, and at most about twice that.
// Its memory need not be zero.
func (s *Store) newSlab(size int) []byte {
	most := 2 * size
	if s.turnover.high && size >= minSpare && size <= maxSlab {
		size = sizeClass(size)
		most = size
	}
	if size >= minSpare {
		for i, spare := range slices.Backward(s.spares.slabs) { // the newest may be in the CPU's cache
			if c := cap(spare.slab); c >= size && c <= most && spare.gen != s.gen {
				return s.spares.remove(i)
			}
		}
	}
	return host.HugePages(slices.Grow([]byte(nil), size))
}

// sizeClass rounds size up to 2 or 3 times a power of two. Slabs that grow through the same sizes
// can take each other's place without wasting room.
func sizeClass(size int) int {
	step := 1 << (bits.Len(uint(size)) - 2)
	return (size + step - 1) &^ (step - 1)
}

// spareLimit returns the most bytes of spares. A table with few hits may use the part of its budget
// that it leaves to garbage; see Store.Limit.
func (s *Store) spareLimit() int64 {
	budget := s.Budget()
	if budget == 0 {
		return maxSpareBytes
	}
	limit := min(maxSpareBytes, budget/(1+s.others.Load())/sharesOfSpares)
	return max(limit, min(s.claim(), budget)-s.memory)
}

// keepSpare adds a slab to the spares.
func (s *Store) keepSpare(slab []byte) {
	p, size, limit := &s.spares, int64(cap(slab)), s.spareLimit()
	if size >= minSpare && size <= limit/2 {
		p.slabs = append(p.slabs, spareSlab{slab[:0], s.gen})
		p.bytes += size
	}
	for len(p.slabs) > maxSpares || p.bytes > limit {
		p.remove(0)
	}
}

// retire is called for a slab that has been replaced. A running loop may still read it.
func (t *tbl[V]) retire(slab []byte) {
	if t.loops == 0 {
		t.s.keepSpare(slab)
	}
}

// withRoom returns the capacity of a slab for size bytes: a quarter more. A small one gets twice
// the size, but at most 4 KiB more: short-lived values would otherwise have it copied again and again.
func withRoom(size int) int { return size + max(size/4, min(size, 4<<10)) }

// push appends b to the slab of g, with room bytes in total, and returns its position.
func (t *tbl[V]) push(g *segment[V], b []byte, room int) (pos uint32) {
	old := g.slab
	if len(old)+room > cap(old) {
		g.slab = append(t.s.newSlab(withRoom(len(old)+room)), old...)
		t.retire(old)
	}
	g.slab = g.slab[:len(old)+room]
	copy(g.slab[len(old):], b)
	return uint32(len(old))
}
