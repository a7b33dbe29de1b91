package codec

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/base/zone"
)

// mover reads a value of an older layout and appends it in the newer one. It checks lengths
// only; other errors in a value are found when it is decoded.
type mover interface {
	move(d *decoder, dst []byte) ([]byte, error)
}

// copied copies values with an unchanged encoding.
type copied struct{ l *layout.Type }

func (m *copied) move(d *decoder, dst []byte) ([]byte, error) {
	from := d.pos
	if err := skip(d, m.l); err != nil {
		return dst, err
	}
	return append(dst, d.src[from:d.pos]...), nil
}

// skip skips a value.
func skip(d *decoder, l *layout.Type) error {
	switch l.Kind {
	case layout.Bool, layout.Int, layout.Uint, layout.Float, layout.Time:
		_, err := d.take(l.Size)
		return err
	case layout.Array:
		return skipMany(d, l.Size, l.Elem)
	case layout.Slice:
		n, _, err := d.count(l.Elem.MinSize())
		if err != nil {
			return err
		}
		return skipMany(d, n, l.Elem)
	case layout.Map:
		n, _, err := d.count(l.Key.MinSize() + l.Elem.MinSize())
		for range n {
			if err = skip(d, l.Key); err == nil {
				err = skip(d, l.Elem)
			}
			if err != nil {
				return err
			}
		}
		return err
	case layout.Pointer, layout.Proto:
		there, err := mark(d)
		if err != nil || !there {
			return err
		}
		if l.Kind == layout.Pointer {
			return skip(d, l.Elem)
		}
	case layout.Struct:
		for _, f := range l.Fields {
			if err := skip(d, f.Type); err != nil {
				return err
			}
		}
		return nil
	case layout.Dated:
		if _, err := d.take(layout.DateSize); err != nil {
			return err
		}
		return skip(d, l.Elem)
	case layout.Named:
		if l.Elem != nil {
			return skip(d, l.Elem)
		}
	}
	n, _, err := d.count(1) // a string, bytes, a protocol buffer, a custom value
	if err == nil {
		d.pos += n
	}
	return err
}

func skipMany(d *decoder, n int, l *layout.Type) error {
	if l.MinSize() == 0 {
		return nil // elements without bytes
	}
	for range n {
		if err := skip(d, l); err != nil {
			return err
		}
	}
	return nil
}

// mark reads the byte that tells whether a pointer is not nil.
func mark(d *decoder) (there bool, err error) {
	b, err := d.take(1)
	switch {
	case err != nil:
		return false, err
	case b[0] > 1:
		return false, fmt.Errorf("%w: mark of a pointer is %d at byte %d", ErrMalformed, b[0], d.pos-1)
	}
	return b[0] == 1, nil
}

// inUTC converts an instant to a time with a zone.
type inUTC struct{}

func (inUTC) move(d *decoder, dst []byte) ([]byte, error) {
	b, err := d.take(layout.InstantSize)
	return append(append(dst, b...), make([]byte, zone.Size)...), err
}

// bytesToString converts a []byte to a string, which has only one way to be empty.
type bytesToString struct{}

func (bytesToString) move(d *decoder, dst []byte) ([]byte, error) {
	n, _, err := d.count(1)
	if err != nil {
		return dst, err
	}
	b, err := d.take(n)
	return append(appendLength(dst, n), b...), err
}

// widen converts numbers to a wider type.
type widen struct{ from, to *layout.Type }

func (m *widen) move(d *decoder, dst []byte) ([]byte, error) {
	b, err := d.take(m.from.Size)
	if err != nil {
		return dst, err
	}
	var word [8]byte
	copy(word[:], b)
	u := binary.LittleEndian.Uint64(word[:])
	if unused := 64 - 8*m.from.Size; m.from.Kind == layout.Int {
		u = uint64(int64(u<<unused) >> unused)
	}
	switch {
	case m.from.Kind == layout.Float:
		u = math.Float64bits(float64(math.Float32frombits(uint32(u))))
	case m.to.Kind == layout.Float:
		f := float64(u)
		if m.from.Kind == layout.Int {
			f = float64(int64(u))
		}
		if u = math.Float64bits(f); m.to.Size == 4 {
			u = uint64(math.Float32bits(float32(f)))
		}
	}
	binary.LittleEndian.PutUint64(word[:], u)
	return append(dst, word[:m.to.Size]...), nil
}

// arrayMover converts the elements of an array.
type arrayMover struct {
	l *layout.Type
	m mover
}

func (m *arrayMover) move(d *decoder, dst []byte) (_ []byte, err error) {
	for range m.l.Size {
		if dst, err = m.m.move(d, dst); err != nil {
			return dst, err
		}
	}
	return dst, nil
}

// sliceMover converts the elements of a slice or, if key is set, of a map.
type sliceMover struct {
	key, elem *layout.Type
	m         mover
}

func (m *sliceMover) move(d *decoder, dst []byte) ([]byte, error) {
	minSize := m.elem.MinSize()
	if m.key != nil {
		minSize += m.key.MinSize()
	}
	n, isNil, err := d.count(minSize)
	if err != nil {
		return dst, err
	}
	dst = appendCount(dst, n, isNil)
	for range n {
		if m.key != nil {
			from := d.pos
			if err := skip(d, m.key); err != nil {
				return dst, err
			}
			dst = append(dst, d.src[from:d.pos]...)
		}
		if dst, err = m.m.move(d, dst); err != nil {
			return dst, err
		}
	}
	return dst, nil
}

// pointerMover converts the value that a pointer points to.
type pointerMover struct{ m mover }

func (m *pointerMover) move(d *decoder, dst []byte) ([]byte, error) {
	there, err := mark(d)
	if err != nil || !there {
		return append(dst, 0), err
	}
	return m.m.move(d, append(dst, 1))
}

// toPointer converts a value to a pointer to it.
type toPointer struct{ m mover }

func (m *toPointer) move(d *decoder, dst []byte) ([]byte, error) {
	return m.m.move(d, append(dst, 1))
}

// structMover fills the fields of the new struct from those of the old one.
type structMover struct {
	from  []layout.Field
	parts []structPart
}

// structPart is a field of the new struct.
type structPart struct {
	from int // index of the old field, or -1
	m    mover
	zero []byte // the value of a field without an old one
}

func (m *structMover) move(d *decoder, dst []byte) (_ []byte, err error) {
	var few [16]int
	starts := few[:0]
	for _, f := range m.from {
		starts = append(starts, d.pos)
		if err := skip(d, f.Type); err != nil {
			return dst, err
		}
	}
	end := d.pos
	for i := range m.parts {
		p := &m.parts[i]
		if p.from < 0 {
			dst = append(dst, p.zero...)
			continue
		}
		d.pos = starts[p.from]
		if dst, err = p.m.move(d, dst); err != nil {
			return dst, err
		}
	}
	d.pos = end
	return dst, nil
}

// upgraded first converts a value to an older version of its type that the program can
// read. Then a function of the program converts that to the current version.
type upgraded struct {
	m       mover
	convert func(dst, old []byte) ([]byte, error)
}

func (m *upgraded) move(d *decoder, dst []byte) ([]byte, error) {
	old, err := m.m.move(d, nil)
	if err != nil {
		return dst, err
	}
	return m.convert(dst, old)
}
