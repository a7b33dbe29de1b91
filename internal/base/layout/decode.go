package layout

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/weirstream/weir/internal/base/zone"
)

// Errors of decoding.
var (
	ErrShort     = errors.New("input ends inside a value")
	ErrMalformed = errors.New("malformed value")
)

// ErrUnencodable is wrapped by the panic of a codec that is given a value which would not be the same
// after decoding. A restart does not help.
var ErrUnencodable = errors.New("can't be stored or sent")

// MaxEmpty limits the number of zero-size elements in a value, which the size of the input does not
// bound.
const MaxEmpty = 1 << 22

// Decode decodes the value at the front of src, or the key if key is set. n is its length in bytes.
//
// The result is a bool, int64, uint64, float32, float64, string, []byte, time.Time, []any, MapValue,
// StructValue without names, or nil for a nil pointer. It shares no memory with src. Arrays of
// bytes, protocol buffers and values with a custom codec are []byte. A dated value loses its date.
// A nil slice or map is a nil []byte, []any or MapValue.
//
// Each part that is not nil is replaced by what render returns for it, inner parts first. Pointers,
// dates and registered names are not parts of their own. After an error, v is incomplete.
func Decode(l *Type, src []byte, key bool, render func(l *Type, v any) any) (v any, n int, err error) {
	d := decoder{src: src, key: key, render: render}
	v, err = d.value(l)
	return v, d.pos, err
}

type decoder struct {
	src    []byte
	key    bool
	render func(*Type, any) any
	pos    int
	empty  int // zero-size elements so far
}

func (d *decoder) value(l *Type) (v any, err error) {
	if l.Kind == Pointer || l.Kind == Proto {
		if b, err := d.take(1); err != nil || b[0] == 0 {
			return nil, err
		} else if b[0] > 1 {
			return nil, fmt.Errorf("%w: mark of a pointer is %d at byte %d", ErrMalformed, b[0], d.pos-1)
		}
	} else if l.Kind == Dated {
		if _, err := d.take(DateSize); err != nil {
			return nil, err
		}
	}
	switch {
	case l.Kind == Bool || l.Kind == Int || l.Kind == Uint || l.Kind == Float || l.Kind == Time:
		v, err = d.scalar(l)
	case l.Elem == nil && l.Kind != Struct || l.Kind == Array && l.Elem.Text == "uint8":
		v, err = d.bytes(l)
	case l.Kind == Struct:
		v, err = d.structure(l)
	case l.Kind == Array || l.Kind == Slice:
		v, err = d.list(l)
	case l.Kind == Map:
		v, err = d.mapping(l)
	default:
		return d.value(l.Elem)
	}
	if err != nil {
		return v, err
	}
	return d.render(l, v), nil
}

func (d *decoder) structure(l *Type) (_ any, err error) {
	all := make([]any, len(l.Fields))
	for i, f := range l.Fields {
		if all[i], err = d.value(f.Type); err != nil {
			return nil, fmt.Errorf("field %s: %w", f.Name, err)
		}
	}
	return StructValue{Values: all}, nil
}

func (d *decoder) list(l *Type) ([]any, error) {
	if d.takeNil(l) {
		return nil, nil
	}
	n, err := d.count(l, l.Elem.MinSize())
	all := make([]any, 0, min(n, len(d.src)-d.pos)) // the length of an array has not been checked
	for range n {
		v, err := d.value(l.Elem)
		if err != nil {
			return all, err
		}
		all = append(all, v)
	}
	return all, err
}

func (d *decoder) mapping(l *Type) (MapValue, error) {
	if d.takeNil(l) {
		return nil, nil
	}
	n, err := d.count(l, l.Key.MinSize()+l.Elem.MinSize())
	m := make(MapValue, n)
	for i := 0; i < n && err == nil; i++ {
		if m[i].Key, err = d.value(l.Key); err == nil {
			m[i].Value, err = d.value(l.Elem)
		}
	}
	return m, err
}

func (d *decoder) bytes(l *Type) (_ any, err error) {
	var b []byte
	var n int
	if d.key && l.Kind == String {
		b, n, err = Unescape(d.src[d.pos:])
		d.pos += n
	} else if d.takeNil(l) {
		return b, nil
	} else if n, err = d.count(l, 1); err == nil {
		b, err = d.take(n)
	}
	if l.Text == "string" {
		return string(b), err
	}
	return append([]byte{}, b...), err
}

// takeNil reads a nil slice or map, or a custom value without bytes, and reports whether one was next.
func (d *decoder) takeNil(l *Type) bool {
	if (l.Nilable() || l.Kind == Named) && d.pos < len(d.src) && d.src[d.pos] == 0 {
		d.pos++
		return true
	}
	return false
}

// scalar decodes a value of fixed width.
func (d *decoder) scalar(l *Type) (any, error) {
	b, err := d.take(l.Size)
	if err != nil {
		return nil, err
	}
	size := min(l.Size, 8) // a time begins with its seconds
	u, sign := d.word(b[:size]), uint64(1)<<(8*size-1)
	if d.key && l.Kind == Float && u&sign == 0 {
		u ^= 2*sign - 1
	} else if d.key && l.Kind != Bool && l.Kind != Uint {
		u ^= sign
	}
	switch l.Kind {
	case Bool:
		if u > 1 {
			return nil, fmt.Errorf("%w: bool %d", ErrMalformed, u)
		}
		return u == 1, nil
	case Int:
		return int64(u^sign) - int64(sign), nil
	case Time:
		return DecodeTime(int64(u), uint32(d.word(b[8:InstantSize])), b[InstantSize:])
	case Float:
		f32, f64 := math.Float32frombits(uint32(u)), math.Float64frombits(u)
		if d.key && (u == sign || size == 4 && f32 != f32 && u != 0x7fc00000 || f64 != f64 && u != 0x7ff8000000000000) {
			return nil, fmt.Errorf("%w: float %x in a key is −0 or another NaN", ErrMalformed, d.word(b))
		} else if size == 4 {
			return f32, nil
		}
		return f64, nil
	}
	return u, nil
}

// DecodeTime returns the time that is seconds and ns after the start of year 1. in is its zone.Zone, or
// empty for UTC.
func DecodeTime(seconds int64, ns uint32, in []byte) (time.Time, error) {
	if ns >= 1e9 {
		return time.Time{}, fmt.Errorf("%w: %d nanoseconds", ErrMalformed, ns)
	}
	t := time.Unix(seconds+time.Time{}.Unix(), int64(ns)).UTC()
	if len(in) == 0 || zone.Zone(in) == (zone.Zone{}) {
		return t, nil
	}
	t, err := zone.Zone(in).In(t)
	if err != nil {
		return time.Time{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return t, nil
}

// word returns b as an unsigned integer, which is big endian in keys and little endian in values.
func (d *decoder) word(b []byte) uint64 {
	var w [8]byte
	copy(w[:], b)
	if d.key {
		return binary.BigEndian.Uint64(w[:]) >> (64 - 8*len(b))
	}
	return binary.LittleEndian.Uint64(w[:])
}

func (d *decoder) take(n int) ([]byte, error) {
	if n > len(d.src)-d.pos {
		return nil, fmt.Errorf("%w: %d bytes wanted at byte %d of %d", ErrShort, n, d.pos, len(d.src))
	}
	d.pos += n
	return d.src[d.pos-n : d.pos], nil
}

// count returns the number of elements of the next value, each of which has at least size bytes.
func (d *decoder) count(l *Type, size int) (int, error) {
	n := uint64(l.Size)
	if l.Kind != Array {
		var w int
		switch n, w = binary.Uvarint(d.src[d.pos:]); {
		case w == 0:
			return 0, fmt.Errorf("%w: 1 bytes wanted at byte %d of %d", ErrShort, d.pos, len(d.src))
		case w < 0:
			return 0, fmt.Errorf("%w: length at byte %d is longer than 64 bits", ErrMalformed, d.pos)
		case string(d.src[d.pos:d.pos+w]) == Empty && (l.Nilable() || l.Kind == Named):
		case w > 1 && d.src[d.pos+w-1] == 0:
			return 0, fmt.Errorf("%w: length at byte %d is padded", ErrMalformed, d.pos)
		}
		if d.pos += w; size > 0 && n > uint64((len(d.src)-d.pos)/size) {
			return 0, fmt.Errorf("%w: length %d at byte %d, %d bytes left", ErrShort, n, d.pos-w, len(d.src)-d.pos)
		}
	}
	if size == 0 {
		if n > uint64(MaxEmpty-d.empty) {
			return 0, fmt.Errorf("%w: %d values without bytes", ErrMalformed, n)
		}
		d.empty += int(n)
	}
	return int(n), nil
}

// Unescape decodes the string at the front of a key. It returns the bytes before the terminator, and
// the length including the terminator. The bytes are a part of src if none of them was escaped.
func Unescape(src []byte) ([]byte, int, error) {
	var out []byte
	for from := 0; ; {
		i := bytes.IndexByte(src[from:], 0)
		if i < 0 || from+i+1 == len(src) {
			return nil, 0, fmt.Errorf("%w: key of %d bytes has no terminator", ErrShort, len(src))
		}
		i += from
		switch src[i+1] {
		case 1:
			if out == nil {
				return src[:i], i + 2, nil
			}
			return append(out, src[from:i]...), i + 2, nil
		case 0xff:
			out = append(out, src[from:i+1]...)
			from = i + 2
		default:
			return nil, 0, fmt.Errorf("%w: bytes 00 %02x at %d of a key", ErrMalformed, src[i+1], i)
		}
	}
}
