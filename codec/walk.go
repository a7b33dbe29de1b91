package codec

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"
	"unsafe"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/base/zone"
)

// plan describes how to encode values of one type. It is made once for each type. Its steps
// read and write memory at fixed offsets, in the order of the encoding.
type plan struct {
	steps   []step
	fixed   int      // length in bytes; 0: it varies
	minimum int      // length of the shortest value in bytes; it limits the counts that decoding accepts
	strings bool     // values contain strings: those of a batch share one copy of the input
	desc    string   // canonical description, for the schema
	fields  []string // of a struct: its described fields, with those of embedded structs in place
	flat    bool     // it is the plan of a struct that is encoded field by field
	omits   bool     // values have fields that are left out
}

// step encodes the part of a value at one offset.
type step struct {
	op  op
	off uintptr
	n   int    // opCopy: bytes; opBytes: 1 if an empty slice is written as nil
	sub walker // opSub
}

// op is the operation of a step.
type op uint8

const (
	opCopy8   op = iota // 8 bytes, copied from memory
	opCopy4             // 4 bytes
	opCopy              // n bytes
	opBool              // a byte that is 0 or 1
	opString            // length and bytes
	opBytes             // the same, of a slice
	opTime              // seconds, nanoseconds and zone
	opInstant           // seconds and nanoseconds
	opSub               // a walker of its own: long arrays, slices, maps, pointers
)

// walker encodes parts for which one step is not enough.
type walker interface {
	append(dst []byte, v unsafe.Pointer) []byte
	decode(d *decoder, v unsafe.Pointer) error
}

// memory reports whether the encoding is equal to the value's memory of size bytes.
func (p *plan) memory(size uintptr) bool {
	return len(p.steps) == 1 && p.steps[0].off == 0 && p.steps[0].op <= opCopy && p.fixed == int(size)
}

// add appends the steps of e for a part at offset off. Steps for bytes that are adjacent in
// memory and in the encoding are combined.
func (p *plan) add(off uintptr, e *plan) {
	for _, s := range e.steps {
		s.off += off
		if k := len(p.steps) - 1; k >= 0 && s.op <= opCopy && p.steps[k].op <= opCopy && p.steps[k].off+uintptr(p.steps[k].n) == s.off {
			p.steps[k] = copyStep(p.steps[k].off, p.steps[k].n+s.n)
			continue
		}
		p.steps = append(p.steps, s)
	}
	p.strings, p.omits = p.strings || e.strings, p.omits || e.omits
}

func copyStep(off uintptr, n int) step {
	switch n {
	case 8:
		return step{op: opCopy8, off: off, n: 8}
	case 4:
		return step{op: opCopy4, off: off, n: 4}
	}
	return step{op: opCopy, off: off, n: n}
}

// noescape hides p from escape analysis, as internal/abi.NoEscape does. The result must not
// be kept beyond the call. So no walker passes an address inside a value to package
// reflect, which may keep it. Pointers that are stored at p must already point to the heap,
// because the compiler does not see that they are stored.
//
// While x is an integer the stack must not move. So nothing may be called here, not even
// the pointer checks that -race adds.
//
//go:nosplit
//go:nocheckptr
func noescape(p unsafe.Pointer) unsafe.Pointer {
	x := uintptr(p)
	return *(*unsafe.Pointer)(unsafe.Pointer(&x))
}

func (p *plan) append(dst []byte, v unsafe.Pointer) []byte {
	for i := range p.steps {
		s := &p.steps[i]
		q := unsafe.Add(v, s.off)
		switch s.op {
		case opCopy8:
			dst = binary.LittleEndian.AppendUint64(dst, *(*uint64)(q))
		case opCopy4:
			dst = binary.LittleEndian.AppendUint32(dst, *(*uint32)(q))
		case opCopy:
			dst = append(dst, unsafe.Slice((*byte)(q), s.n)...)
		case opBool:
			b := byte(0)
			if *(*bool)(q) {
				b = 1
			}
			dst = append(dst, b)
		case opString:
			text := *(*string)(q)
			dst = append(appendLength(dst, len(text)), text...)
		case opBytes:
			b := *(*[]byte)(q)
			dst = append(appendCount(dst, len(b), b == nil || s.n == 1), b...)
		case opTime:
			dst = appendTime(dst, *(*time.Time)(q))
		case opInstant:
			dst = appendInstant(dst, *(*time.Time)(q))
		case opSub:
			dst = s.sub.append(dst, q)
		}
	}
	return dst
}

func appendLength(dst []byte, n int) []byte {
	if n < 0x80 {
		return append(dst, byte(n))
	}
	return binary.AppendUvarint(dst, uint64(n))
}

// appendCount appends the length of a slice or map.
func appendCount(dst []byte, n int, isNil bool) []byte {
	if n == 0 && !isNil {
		return append(dst, layout.Empty...)
	}
	return appendLength(dst, n)
}

func appendInstant(dst []byte, t time.Time) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(t.Unix()+secondsToYear1))
	return binary.LittleEndian.AppendUint32(dst, uint32(t.Nanosecond()))
}

func appendTime(dst []byte, t time.Time) []byte {
	var z zone.Zone
	if t.Location() != time.UTC {
		var err error
		if z, err = zone.Of(t); err != nil {
			refuse("a time", err)
		}
	}
	at := len(dst)
	dst = slices.Grow(dst, timeSize)[:at+timeSize]
	appendInstant(dst[:at], t)
	*(*zone.Zone)(dst[at+layout.InstantSize:]) = z
	return dst
}

// timeSize is the length of a time with its zone, in bytes.
const timeSize = layout.InstantSize + zone.Size

// refuse ends the encoding of a value that would not be the same after decoding. Append has no error to
// return, so it panics; the subtask reports that as its failure, with the operator and the key.
func refuse(what string, why error) {
	panic(fmt.Errorf("%s %w: %w", what, layout.ErrUnencodable, why))
}

func (p *plan) decode(d *decoder, v unsafe.Pointer) error {
	for i := range p.steps {
		s := &p.steps[i]
		q := unsafe.Add(v, s.off)
		switch s.op {
		case opCopy8:
			b := d.src[d.pos:]
			if len(b) < 8 {
				return d.short(8)
			}
			*(*uint64)(q) = binary.LittleEndian.Uint64(b)
			d.pos += 8
		case opCopy4:
			b := d.src[d.pos:]
			if len(b) < 4 {
				return d.short(4)
			}
			*(*uint32)(q) = binary.LittleEndian.Uint32(b)
			d.pos += 4
		case opString:
			n, err := d.length(1)
			if err != nil {
				return err
			}
			*(*string)(q) = d.cut(n)
		default:
			if err := s.decodeRare(d, q); err != nil {
				return err
			}
		}
	}
	return nil
}

// decodeRare is decode for steps that are rare or slow.
func (s *step) decodeRare(d *decoder, q unsafe.Pointer) error {
	switch s.op {
	case opCopy:
		b, err := d.take(s.n)
		if err != nil {
			return err
		}
		copy(unsafe.Slice((*byte)(q), s.n), b)
	case opBool:
		b, err := d.take(1)
		if err != nil {
			return err
		}
		if b[0] > 1 {
			return fmt.Errorf("%w: bool is %d at byte %d", ErrMalformed, b[0], d.pos-1)
		}
		*(*bool)(q) = b[0] == 1
	case opBytes:
		n, isNil, err := d.count(1)
		if err != nil {
			return err
		}
		if *(*[]byte)(q) = nil; !isNil {
			*(*[]byte)(q) = slices.Clone(d.src[d.pos : d.pos+n])
		}
		d.pos += n
	case opTime, opInstant:
		size := timeSize
		if s.op == opInstant {
			size = layout.InstantSize
		}
		b, err := d.take(size)
		if err != nil {
			return err
		}
		*(*time.Time)(q), err = layout.DecodeTime(int64(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint32(b[8:]), b[layout.InstantSize:])
		return err
	case opSub:
		return s.sub.decode(d, q)
	default:
		panic(fmt.Sprintf("weir: BUG: step with op %d", s.op))
	}
	return nil
}

// fresh returns a copy of b, nil if b is empty.
func fresh(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return slices.Clone(b)
}

// secondsToYear1 is added to Unix seconds to get seconds since year 1, so that the zero
// time is encoded as zeros.
const secondsToYear1 = 62135596800

// decoder reads from src. text, if set, is an immutable copy of src; decoded strings are
// parts of it.
type decoder struct {
	src  []byte
	text string
	pos  int
	maps bool // nil maps become empty ones
}

func (d *decoder) left() int { return len(d.src) - d.pos }

func (d *decoder) short(n int) error {
	return fmt.Errorf("%w: %d bytes wanted at byte %d of %d", ErrShort, n, d.pos, len(d.src))
}

func (d *decoder) take(n int) ([]byte, error) {
	if n < 0 || d.left() < n {
		return nil, d.short(n)
	}
	b := d.src[d.pos : d.pos+n]
	d.pos += n
	return b, nil
}

// length reads the number of elements that follow, of at least minimum bytes each.
func (d *decoder) length(minimum int) (int, error) {
	b := d.src[d.pos:]
	if minimum == 1 && len(b) > 0 && b[0] < 0x80 && int(b[0]) < len(b) {
		d.pos++
		return int(b[0]), nil
	}
	n, k := binary.Uvarint(b)
	switch {
	case k == 0:
		return 0, d.short(1)
	case k < 0:
		return 0, fmt.Errorf("%w: length at byte %d is longer than 64 bits", ErrMalformed, d.pos)
	case k > 1 && b[k-1] == 0:
		return 0, fmt.Errorf("%w: length at byte %d is padded", ErrMalformed, d.pos)
	}
	d.pos += k
	if n > uint64(d.left())/uint64(max(1, minimum)) {
		return 0, fmt.Errorf("%w: length %d at byte %d, %d bytes left", ErrShort, n, d.pos-k, d.left())
	}
	return int(n), nil
}

// count is length for a slice or a map.
func (d *decoder) count(minimum int) (n int, isNil bool, err error) {
	if b := d.src[d.pos:]; len(b) >= len(layout.Empty) && string(b[:len(layout.Empty)]) == layout.Empty {
		d.pos += len(layout.Empty)
		return 0, false, nil
	}
	n, err = d.length(minimum)
	return n, n == 0, err
}

// cut returns the next n bytes as a string. The caller has checked that they exist.
func (d *decoder) cut(n int) string {
	at := d.pos
	d.pos += n
	if len(d.text) == len(d.src) {
		return d.text[at:d.pos]
	}
	return string(d.src[at:d.pos])
}

func (d *decoder) string() (string, error) {
	n, err := d.length(1)
	if err != nil {
		return "", err
	}
	return d.cut(n), nil
}
