package table

import (
	"encoding/binary"
	"fmt"
	"strings"
	"unsafe"

	"github.com/weirstream/weir/statebackend"
)

// Inline describes a type whose values are stored in slots. They have no pointers and at most 64
// bytes.
type Inline struct {
	Size   uintptr
	Encode func(dst []byte, v unsafe.Pointer) []byte
	Decode func(enc []byte, v unsafe.Pointer) error
	From   func(writer []byte) (Converter, error)
}

// words returns how many words a value takes.
func (f *Inline) words() int { return int(f.Size+7) / 8 }

// NewCells declares a value state in s. There is a table for each size in words; sizes between are
// rounded up.
func NewCells(s *Store, d statebackend.Descriptor, f *Inline) (Cells, error) {
	switch n := f.words(); {
	case n <= 1:
		return cellsOf[[1]uint64](s, d, f)
	case n == 2:
		return cellsOf[[2]uint64](s, d, f)
	case n == 3:
		return cellsOf[[3]uint64](s, d, f)
	case n == 4:
		return cellsOf[[4]uint64](s, d, f)
	case n <= 6:
		return cellsOf[[6]uint64](s, d, f)
	}
	return cellsOf[[8]uint64](s, d, f)
}

func cellsOf[W any](s *Store, d statebackend.Descriptor, f *Inline) (Cells, error) {
	read := new(W) // a local variable of decode would be allocated each time
	t := newTbl(s, d, s.opt.KeyWidth > 0, hooks[W]{
		encode: func(dst, _ []byte, v *W) []byte { return f.Encode(dst, unsafe.Pointer(v)) },
		decode: func(b []byte) (W, []byte, error) {
			err := f.Decode(b, unsafe.Pointer(read))
			return *read, nil, err
		},
		from: f.From,
	})
	return t, s.add(t)
}

// Access implements Cells.
func (t *tbl[V]) Access() (get func() unsafe.Pointer, w *writable) {
	t.writable.store = t.s
	switch {
	case t.ttl > 0:
		return t.get, &t.writable
	case t.words:
		return t.wordGetter(), &t.writable
	}
	return t.bytesGetter(), &t.writable
}

func (t *tbl[V]) get() unsafe.Pointer {
	if t.gen != t.s.gen {
		t.locateSlow(true)
	}
	if sl := &t.seg.slots[t.at]; sl.meta&(flagUsed|flagGone) == flagUsed {
		return unsafe.Pointer(&sl.val)
	}
	return nil
}

// wordGetter returns get with a fast path for a word that has a value in the table.
// It is not inlined, because the compiler would inline nothing into its closure then.
//
//go:noinline
func (t *tbl[V]) wordGetter() func() unsafe.Pointer {
	s := t.s
	return func() unsafe.Pointer {
		hash, word := s.hash, s.word
		if segs := t.dirs[s.bundleOf(hash)].segs; len(segs) > 0 {
			g := segs[int(hash>>dirShift)&(len(segs)-1)]
			for i := hash & g.mask; g.slots[i].meta != 0; i = (i + 1) & g.mask {
				if sl := &g.slots[i]; sl.key == word {
					if (sl.meta^hash&hashMask)&(hashMask|flagGone) != 0 { // a tombstone, or a wrong hash
						break
					}
					return t.found(g, int(i), sl)
				}
			}
		}
		return t.get()
	}
}

// bytesGetter is wordGetter for keys of bytes.
//
//go:noinline
func (t *tbl[V]) bytesGetter() func() unsafe.Pointer {
	s := t.s
	return func() unsafe.Pointer {
		hash := s.hash
		if segs := t.dirs[s.bundleOf(hash)].segs; len(segs) > 0 {
			g := segs[int(hash>>dirShift)&(len(segs)-1)]
			at := g.seek(hash, t.takeDistance(hash))
			if sl := &g.slots[at]; sl.meta != 0 && string(g.keyOf(sl)) == string(s.enc) {
				return t.found(g, at, sl)
			}
		}
		return t.get()
	}
}

// Finder implements Cells. Its function finds only dirty slots: a clean one may be frozen, so that
// its value must be copied before it changes.
//
//go:noinline
func (t *tbl[V]) Finder() func(hash uint64, key string) unsafe.Pointer {
	if t.ttl > 0 {
		return nil
	}
	s := t.s
	return func(hash uint64, key string) unsafe.Pointer {
		b := s.bundleOf(hash)
		if uint(b) >= uint(len(t.dirs)) || len(t.dirs[b].segs) == 0 {
			return nil
		}
		segs := t.dirs[b].segs
		g := segs[int(hash>>dirShift)&(len(segs)-1)]
		at := g.seek(hash, t.takeDistance(hash))
		sl := &g.slots[at]
		if sl.meta == 0 || !hasBit(g.dirty, at) || int(uint32(sl.key)) != len(key)+stringEnd {
			return nil
		}
		if s.evicts {
			sl.meta |= flagRef
		}
		t.unused = 0 // the table is in use, although the current key does not show it
		if !encodes(unsafe.Pointer(&g.slab[sl.key>>32]), key) {
			return nil
		}
		s.gen++ // noteTurnover counts the keys that are used
		return unsafe.Pointer(&sl.val)
	}
}

// stringEnd is the number of bytes that end the encoding of a string key.
const stringEnd = 2

// encodes reports whether the len(key) bytes at enc are the encoding of key without its end. It
// returns false for a key with a zero byte, which is escaped in the encoding. The usual lengths are
// compared as three words that may overlap, because a loop would be mispredicted if lengths vary.
func encodes(enc unsafe.Pointer, key string) bool {
	n := len(key)
	if n < 8 || n > 24 {
		return unsafe.String((*byte)(enc), n) == key && strings.IndexByte(key, 0) < 0
	}
	const ones, tops = 0x0101010101010101, 0x8080808080808080
	p := unsafe.Pointer(unsafe.StringData(key))
	first, middle, last := wordAt(p, 0), wordAt(p, n>>1-4), wordAt(p, n-8)
	zeros := ((first-ones)&^first | (middle-ones)&^middle | (last-ones)&^last) & tops
	return zeros|(first^wordAt(enc, 0))|(middle^wordAt(enc, n>>1-4))|(last^wordAt(enc, n-8)) == 0
}

func wordAt(p unsafe.Pointer, at int) uint64 {
	return binary.LittleEndian.Uint64((*[8]byte)(unsafe.Add(p, at))[:])
}

// found makes slot at of g, which has a value, the located one.
func (t *tbl[V]) found(g *segment[V], at int, sl *slot[V]) unsafe.Pointer {
	t.gen, t.seg, t.at = t.s.gen, g, at
	if t.s.evicts {
		sl.meta |= flagRef
	}
	if hasBit(g.dirty, at) {
		t.writable.gen, t.writable.value = t.gen, unsafe.Pointer(&sl.val)
	}
	return unsafe.Pointer(&sl.val)
}

// writable is the value that was read last, if its slot is dirty: Value.Set then only has to store it.
type writable struct {
	store *Store
	gen   uint64 // value is valid while it equals that of store
	value unsafe.Pointer
}

// Set implements Cells.
func (t *tbl[V]) Set() unsafe.Pointer {
	if t.gen != t.s.gen {
		t.locate(false)
	}
	g, at := t.seg, t.at
	if sl := &g.slots[at]; sl.meta&flagGone == 0 && g.dirty[at>>6]&(1<<(at&63)) != 0 {
		return unsafe.Pointer(&sl.val) // touch, written out: it is not inlined
	}
	return unsafe.Pointer(&t.touchSlow().val)
}

// Clear implements Cells.
func (t *tbl[V]) Clear() {
	if t.gen != t.s.gen {
		t.locate(false)
	}
	t.clear()
}

type blobs struct{ t *tbl[ref] }

// NewBlobs declares a value state in s.
func NewBlobs(s *Store, d statebackend.Descriptor, from func(writer []byte) (Converter, error)) (Blobs, error) {
	t := newTbl(s, d, s.opt.KeyWidth > 0, hooks[ref]{
		ref:    func(r *ref) *ref { return r },
		encode: func(dst, slab []byte, r *ref) []byte { return append(dst, slab[r.pos:r.pos+r.len]...) },
		decode: func(b []byte) (ref, []byte, error) { return ref{}, b, nil },
		from:   from,
	})
	return &blobs{t}, s.add(t)
}

func (v *blobs) Get() (enc []byte, ok bool) {
	t := v.t
	if t.gen != t.s.gen {
		t.locate(true)
	}
	if !t.present() {
		return nil, false
	}
	return t.seg.valueOf(&t.seg.slots[t.at].val), true
}

func (v *blobs) Set(enc []byte) {
	t := v.t
	if t.gen != t.s.gen {
		t.locate(false)
	}
	t.touch()
	t.store(t.seg, t.at, enc)
}

func (v *blobs) Clear() { v.t.Clear() }

func (v *blobs) Damaged(err error) { v.t.s.damaged(&v.t.d, err) }

func (s *Store) damaged(d *statebackend.Descriptor, err error) {
	s.failKey(fmt.Errorf("decode state %q: %w: %w", d.Name, statebackend.ErrCorrupt, err))
}
