package table

import (
	"fmt"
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

// Get implements Cells.
func (t *tbl[V]) Get() unsafe.Pointer {
	s := t.s
	if hash := s.hash; t.gen != s.gen && t.quick { // locate, written out
		d := &t.dirs[int(hash>>48>>(s.shift&15))-s.first]
		if d.segs != nil {
			g := d.segment(hash)
			word, slots, mask := s.word, g.slots, g.mask
			for i := hash & mask; ; i = (i + 1) & mask {
				sl := &slots[i]
				if sl.key == word && sl.meta != 0 {
					t.gen, t.seg, t.at = s.gen, g, int(i)
					if s.evicts {
						sl.meta |= flagRef
					}
					if sl.meta&flagGone != 0 {
						return nil
					}
					return unsafe.Pointer(&sl.val)
				}
				if sl.meta == 0 {
					break
				}
			}
		}
	}
	if t.gen != s.gen {
		t.locateSlow(true)
	}
	if sl := &t.seg.slots[t.at]; sl.meta&(flagUsed|flagGone) == flagUsed {
		return unsafe.Pointer(&sl.val)
	}
	return nil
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
	s.fail(fmt.Errorf("decode state %q: %w: %w", d.Name, statebackend.ErrCorrupt, err))
}
