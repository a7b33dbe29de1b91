// Package javaio reads what Java's DataOutput writes: big-endian numbers and modified UTF-8.
//
// Input is not trusted. A Reader allocates memory only for bytes that it has received, so a wrong
// length can't exhaust it. The package starts no goroutine.
package javaio

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf16"
	"unicode/utf8"
)

// Errors of Reader and of the parsers that use it.
var (
	// ErrDamaged means that the input is not what Flink writes.
	ErrDamaged = errors.New("damaged")
	// ErrUnsupported means that the input may be intact, but is of a kind that can't be read.
	ErrUnsupported = errors.New("not supported")
)

const (
	// MaxLength is the limit for a length in bytes and for a count of elements.
	MaxLength = 256 << 20
	// MaxDepth is the limit for the nesting of types and of values.
	MaxDepth = 100
	// minRead is the minimum size of a read from a stream, in bytes.
	minRead = 64 << 10
)

// Reader reads from a slice or a stream. After the first error all methods return zero values, so
// it is enough to call Err at the end, and in the condition of each loop.
type Reader struct {
	// Release is the major version of the Flink that wrote the data: 1 for a _metadata up to
	// version 4, and 2 for later ones. Set it before reading the snapshot of a serializer. If it is
	// 0, all Kryo values are refused, because both releases write the same snapshot but encode
	// values differently.
	Release int
	// Context is passed on to the decoders of nested values. Package kryo keeps a trial there.
	Context any

	buf    []byte // received and not yet consumed
	src    io.Reader
	offset int64
	depth  int
	err    error
}

// FromBytes returns a Reader of b.
func FromBytes(b []byte) *Reader { return &Reader{buf: b} }

// FromStream returns a Reader of src. It reads ahead.
func FromStream(src io.Reader) *Reader { return &Reader{src: src} }

// Reset makes r a Reader of b.
func (r *Reader) Reset(b []byte) { *r = Reader{buf: b} }

// Inner returns a Reader of b, which must be the bytes that were last read from r. The new Reader
// inherits the offset and the nesting depth of r.
func (r *Reader) Inner(b []byte) *Reader {
	return &Reader{buf: b, offset: r.offset - int64(len(b)), depth: r.depth, Release: r.Release, Context: r.Context, err: r.err}
}

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// Offset returns the number of bytes that were consumed.
func (r *Reader) Offset() int64 { return r.offset }

// Fail records err, unless r has already failed.
func (r *Reader) Fail(err error) {
	if r.err == nil && err != nil {
		r.err, r.buf, r.src = err, nil, nil
	}
}

// Damaged fails with an ErrDamaged.
func (r *Reader) Damaged(format string, args ...any) {
	if r.err == nil {
		r.Fail(fmt.Errorf("%w at byte %d: %s", ErrDamaged, r.offset, fmt.Sprintf(format, args...)))
	}
}

// Unsupported fails with an ErrUnsupported. The text names what was found.
func (r *Reader) Unsupported(format string, args ...any) {
	if r.err == nil {
		r.Fail(fmt.Errorf("%s is %w", fmt.Sprintf(format, args...), ErrUnsupported))
	}
}

// fill reports whether n bytes are available. It never overwrites bytes that Take has returned.
func (r *Reader) fill(n int) bool {
	for len(r.buf) < n && r.src != nil {
		if len(r.buf) == cap(r.buf) {
			r.buf = slices.Grow(r.buf, max(minRead, min(len(r.buf), n-len(r.buf))))
		}
		got, err := r.src.Read(r.buf[len(r.buf):cap(r.buf)])
		r.buf = r.buf[:len(r.buf)+got]
		if err == io.EOF {
			r.src = nil
		} else {
			r.Fail(err)
		}
	}
	return len(r.buf) >= n
}

// Take returns the next n bytes, or nil after an error. They stay valid, and must not be changed.
func (r *Reader) Take(n int) []byte {
	if uint(n) > uint(len(r.buf)) {
		if n < 0 || n > MaxLength {
			r.Damaged("a length of %d bytes, where the limit is %d", n, MaxLength)
		} else if !r.fill(n) {
			r.Damaged("the data ends %d bytes too early", n-len(r.buf))
		}
		if r.err != nil {
			return nil
		}
	}
	b := r.buf[:n:n]
	r.buf, r.offset = r.buf[n:], r.offset+int64(n)
	return b
}

// Peek returns the next n bytes, or as many as there are, without consuming them.
func (r *Reader) Peek(n int) []byte {
	r.fill(n)
	return r.buf[:min(n, len(r.buf))]
}

// More reports whether there is another byte.
func (r *Reader) More() bool { return r.fill(1) }

// End fails unless all bytes were consumed. It returns the first error.
func (r *Reader) End() error {
	if r.More() {
		r.Damaged("the data continues after its end")
	}
	return r.err
}

var zeros [8]byte

func (r *Reader) fixed(n int) []byte {
	if b := r.Take(n); b != nil {
		return b
	}
	return zeros[:]
}

// Uint8 reads a byte.
func (r *Reader) Uint8() uint8 { return r.fixed(1)[0] }

// Uint16 reads an unsigned short or a char.
func (r *Reader) Uint16() uint16 { return binary.BigEndian.Uint16(r.fixed(2)) }

// Int32 reads an int.
func (r *Reader) Int32() int32 { return int32(binary.BigEndian.Uint32(r.fixed(4))) }

// Int64 reads a long.
func (r *Reader) Int64() int64 { return int64(binary.BigEndian.Uint64(r.fixed(8))) }

// Bool reads a boolean, which must be 0 or 1.
func (r *Reader) Bool() bool {
	b := r.Uint8()
	if b > 1 {
		r.Damaged("a boolean of %d", b)
	}
	return b == 1
}

// Count reads an int that gives the number of elements that follow. The count is untrusted, so
// callers must not preallocate by it: they append the elements, and stop at the first error.
func (r *Reader) Count() int {
	n := int(r.Int32())
	if n < 0 || n > MaxLength {
		r.Damaged("a count of %d, where the limit is %d", n, MaxLength)
		return 0
	}
	return n
}

// Blob reads an int and that many bytes, as Take returns them.
func (r *Reader) Blob() []byte { return r.Take(int(r.Int32())) }

// UTF reads a string in Java's modified UTF-8, after its length as an unsigned short.
func (r *Reader) UTF() string {
	b := r.Take(int(r.Uint16()))
	if utf8.Valid(b) { // the encodings differ only for NUL and surrogates, which are not valid UTF-8
		return string(b)
	}
	var units []uint16
	for len(b) > 0 {
		switch c := uint16(b[0]); {
		case c < 0x80:
			units, b = append(units, c), b[1:]
		case c>>5 == 0b110 && len(b) > 1 && b[1]>>6 == 0b10:
			units, b = append(units, c&0x1f<<6|uint16(b[1]&0x3f)), b[2:]
		case c>>4 == 0b1110 && len(b) > 2 && b[1]>>6 == 0b10 && b[2]>>6 == 0b10:
			units, b = append(units, c<<12|uint16(b[1]&0x3f)<<6|uint16(b[2]&0x3f)), b[3:]
		default:
			r.Damaged("a string is not modified UTF-8")
			return ""
		}
	}
	return r.Text(units)
}

// Text converts UTF-16 to a string. It fails for a lone surrogate, which UTF-8 can't represent.
func (r *Reader) Text(units []uint16) string {
	b := make([]byte, 0, len(units))
	for i := 0; i < len(units); i++ {
		c := rune(units[i])
		if utf16.IsSurrogate(c) {
			if i++; i < len(units) {
				c = utf16.DecodeRune(c, rune(units[i]))
			}
			if c <= 0xffff {
				r.Unsupported("a string with half of a surrogate pair")
				return ""
			}
		}
		b = utf8.AppendRune(b, c)
	}
	return string(b)
}

// Enter begins a nested type or value. It reports false after an error, or if the nesting is too
// deep. Otherwise call Leave at the end.
func (r *Reader) Enter() bool {
	if r.depth++; r.depth > MaxDepth {
		r.Damaged("more than %d levels of nesting", MaxDepth)
	}
	return r.err == nil
}

// Leave ends the nested type or value that Enter began.
func (r *Reader) Leave() { r.depth-- }
