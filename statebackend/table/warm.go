package table

import (
	"unsafe"

	"github.com/weirstream/weir/internal/base/host"
)

// Prefetch begins to load state into the CPU's cache. The table of a million keys does not fit there. A
// record that waits for its slot takes 100 ns or more, while the loads that Prefetch begins overlap with each
// other and with the work on earlier records.
//
// For the hashes later it loads the slots. For the hashes soon it reads the slots, which an earlier call should
// have loaded, and loads the keys and values that they have in the slab. Panes, whose slots depend on a time,
// have a Warm of their own.
func (s *Store) Prefetch(later, soon []uint64) {
	if s.staysInCache(s.memory) {
		return
	}
	for _, t := range s.states {
		t.prefetch(later, soon, nil)
	}
}

// staysInCache reports whether a table of that many bytes stays in the CPU's cache, which it shares with
// the tables of the other stores of the pool.
func (s *Store) staysInCache(bytes int64) bool { return bytes*(1+s.others.Load()) < warmFrom }

// Warm is Prefetch for keys that are used next, in one step.
func (s *Store) Warm(hashes []uint64) { s.Prefetch(hashes, hashes) }

func (p *paneCells) Warm(hashes []uint64, at []int64) { p.t.prefetch(hashes, hashes, at) }

func (p *paneBlobs) Warm(hashes []uint64, at []int64) { p.t.prefetch(hashes, hashes, at) }

const (
	// warmFrom is the size of a table in bytes from which Prefetch pays. Smaller tables stay in the
	// second-level cache.
	warmFrom = 1 << 20
	// warmBytes is how many bytes of a key or value are prefetched.
	warmBytes = 512
	cacheLine = 64
	// neverUsed is the value of tbl.unused if no record uses the table. Prefetching a slot takes a quarter of the time
	// of waiting for it, so it does not pay for a table that fewer records use.
	neverUsed = 1 << 12
)

// lines are the cache lines to prefetch next.
type lines struct {
	at [64]uintptr
	n  int
}

func (l *lines) add(at uintptr) {
	if l.n == len(l.at) {
		l.prefetch()
	}
	l.at[l.n] = at
	l.n++
}

// addBytes adds the lines of the first bytes at an address.
func (l *lines) addBytes(at, bytes uintptr) {
	for end := at + min(bytes, warmBytes); at < end; at = at&^(cacheLine-1) + cacheLine {
		l.add(at)
	}
}

func (l *lines) prefetch() {
	host.Prefetch(&l.at, l.n)
	l.n = 0
}

func (t *tbl[V]) prefetch(later, soon []uint64, at []int64) {
	if t.s.staysInCache(t.mem) || (t.hooks.time != nil) != (at != nil) {
		return
	}
	if at == nil && t.ttl == 0 { // with a TTL, gen does not tell whether the last record has used the table
		if t.unused -= t.unused / 16; t.gen != t.s.gen {
			t.unused += neverUsed / 16
		}
		if t.unused > neverUsed*3/4 {
			return
		}
	}
	t.prefetchSlots(later, at)
	switch {
	case t.hooks.ref != nil || !t.words && at != nil:
		t.prefetchSlabs(soon, at)
	case !t.words:
		t.prefetchKeys(soon)
	}
}

// prefetchSlots loads, for each hash, the line in which its search begins, the next line, and the dirty bit.
func (t *tbl[V]) prefetchSlots(hashes []uint64, at []int64) {
	const linesOfHash = 4
	l := &t.s.lines.at
	for from := 0; from < len(hashes); from += len(l) / linesOfHash {
		// The inner loop has no call, so that its variables stay in registers.
		dirs, shift, first, n := t.dirs, 48+t.s.shift&15, t.s.first, 0
		for i, to := from, min(len(hashes), from+len(l)/linesOfHash); i < to; i++ {
			h := hashes[i]
			b := int(h>>shift) - first
			if uint(b) >= uint(len(dirs)) || len(dirs[b].segs) == 0 {
				continue
			}
			if at != nil {
				h = mixHash(h, mixTime(at[i]))
			}
			segs := dirs[b].segs
			g := segs[int(h>>dirShift)&(len(segs)-1)]
			place := uintptr(h & g.mask)
			next := (*[linesOfHash]uintptr)(unsafe.Pointer(&l[n&(len(l)-1)]))
			next[0] = addressOf(g.slots) + place*unsafe.Sizeof(slot[V]{})
			next[1] = next[0] + cacheLine
			next[2] = addressOf(g.dirty) + place/8
			if n += 3; t.ttl > 0 {
				next[3] = addressOf(g.written) + place*8
				n++
			}
		}
		host.Prefetch(l, n)
	}
}

// addressOf returns the address of the first element of s.
func addressOf[E any](s []E) uintptr { return uintptr(unsafe.Pointer(unsafe.SliceData(s))) }

// prefetchKeys is prefetchSlabs for a table whose slab has only keys. It loads the first and the last
// line of each, and notes the distance of its slot for takeDistance.
func (t *tbl[V]) prefetchKeys(hashes []uint64) {
	const linesOfHash = 2
	l := &t.s.lines.at
	for ; len(hashes) > 0; hashes = hashes[min(len(hashes), len(l)/linesOfHash):] {
		dirs, shift, first, n := t.dirs, 48+t.s.shift&15, t.s.first, 0
		for _, h := range hashes[:min(len(hashes), len(l)/linesOfHash)] {
			b := int(h>>shift) - first
			if uint(b) >= uint(len(dirs)) || len(dirs[b].segs) == 0 {
				continue
			}
			segs := dirs[b].segs
			g := segs[int(h>>dirShift)&(len(segs)-1)]
			at := g.seek(h, 0)
			sl := &g.slots[at]
			t.distances[uint8(h)] = uint8((uint64(at) - h) & g.mask)
			key := addressOf(g.slab) + uintptr(sl.key>>32)
			l[n&(len(l)-1)], l[(n+1)&(len(l)-1)] = key, key+uintptr(uint32(sl.key))-1
			n += linesOfHash
		}
		host.Prefetch(l, n)
	}
}

// takeDistance returns the distance that prefetchKeys has noted for a hash, or 0. The distance may be
// that of another hash, or from before the slots have moved. A search then fails, and the caller
// repeats it from the first slot.
func (t *tbl[V]) takeDistance(hash uint64) uint64 {
	distance := t.distances[uint8(hash)]
	t.distances[uint8(hash)] = 0
	return uint64(distance)
}

func (t *tbl[V]) prefetchSlabs(hashes []uint64, at []int64) {
	l := &t.s.lines
	for i, h := range hashes {
		if at != nil {
			h = mixHash(h, mixTime(at[i]))
		}
		if g := t.segment(h); g != nil {
			t.addSlab(g, h)
		}
	}
	l.prefetch()
}

// addSlab adds what the first slot with that hash has in the slab.
func (t *tbl[V]) addSlab(g *segment[V], hash uint64) {
	want := hash&hashMask | flagUsed
	slab := uintptr(unsafe.Pointer(unsafe.SliceData(g.slab)))
	for i := g.home(hash); g.slots[i].meta != 0; i = (i + 1) & g.mask {
		sl := &g.slots[i]
		if sl.meta&(hashMask|flagUsed) != want {
			continue
		}
		if !t.words {
			t.s.lines.addBytes(slab+uintptr(sl.key>>32), uintptr(uint32(sl.key)))
		}
		if t.hooks.ref != nil {
			r := t.hooks.ref(&sl.val)
			t.s.lines.addBytes(slab+uintptr(r.pos), uintptr(r.len))
		}
		return
	}
}
