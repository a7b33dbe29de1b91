package kryo

import (
	"math"
	"math/bits"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// input reads the numbers and strings of Kryo.
type input struct {
	*javaio.Reader
	v5 bool
}

// fixed reads a number of n bytes. Kryo 2 is big-endian and Kryo 5 little-endian.
func (in input) fixed(n int) uint64 {
	var v uint64
	for _, b := range in.Take(n) {
		v = v<<8 | uint64(b)
	}
	if in.v5 {
		return bits.ReverseBytes64(v) >> (64 - 8*n)
	}
	return v
}

// uvarlong reads a varint with 7 bits in each byte, low bits first. A ninth byte contributes all 8
// bits.
func (in input) uvarlong() int64 {
	var v int64
	for shift := 0; shift < 56; shift += 7 {
		b := in.Uint8()
		if v |= int64(b&0x7f) << shift; b < 0x80 {
			return v
		}
	}
	return v | int64(in.Uint8())<<56
}

// varlong reads a long in zigzag encoding.
func (in input) varlong() int64 {
	v := in.uvarlong()
	return int64(uint64(v)>>1) ^ -(v & 1)
}

// uvarint reads an int in the encoding that is optimized for positive values. The result may still
// be negative.
func (in input) uvarint() int {
	v := in.uvarlong()
	if uint64(v) > math.MaxUint32 {
		in.Damaged("an int in Kryo has more than 32 bits")
		return 0
	}
	return int(int32(v))
}

// varint reads an int in zigzag encoding.
func (in input) varint() int {
	v := uint32(in.uvarint())
	return int(int32(v>>1) ^ -int32(v&1))
}

// length reads a length, a count or an index.
func (in input) length() int { return in.limited(in.uvarint()) }

func (in input) limited(n int) int {
	if n < 0 || n > javaio.MaxLength {
		in.Damaged("a length of %d in Kryo, where the limit is %d", n, javaio.MaxLength)
		return 0
	}
	return n
}

// count decodes a length that is stored plus one. A stored zero would mean null, and is invalid
// here, because a null is already encoded in the reference marker.
func (in input) count(stored int) int {
	if stored == 0 {
		in.Damaged("an object in Kryo is null after its marker")
		return 0
	}
	return stored - 1
}

// flagged reads the rest of a length whose first byte has a flag, a continuation bit and 6 bits.
func (in input) flagged(first byte) int {
	n := int(first & 0x3f)
	if first&0x40 != 0 {
		n |= in.length() << 6
	}
	return in.limited(n)
}

// text reads a string in one of two forms: ASCII with the top bit set in the last byte, or a length
// followed by UTF-16 code units, each encoded like a UTF-8 character.
func (in input) text() string {
	first := in.Uint8()
	if first < 0x80 {
		ascii := append(make([]byte, 0, 64), first)
		for in.Err() == nil {
			b := in.Uint8()
			if ascii = append(ascii, b&0x7f); b >= 0x80 {
				return string(ascii)
			}
			in.limited(len(ascii))
		}
		return ""
	}
	units := make([]uint16, 0, 64)
	for n := in.count(in.flagged(first)); n > 0 && in.Err() == nil; n-- {
		c, more := uint16(in.Uint8()), 0
		switch {
		case c>>5 == 0b110:
			c, more = c&0x1f, 1
		case c>>4 == 0b1110:
			c, more = c&0x0f, 2
		case c >= 0x80:
			in.Damaged("a string in Kryo is malformed")
		}
		for _, b := range in.Take(more) {
			if c = c<<6 | uint16(b&0x3f); b>>6 != 0b10 {
				in.Damaged("a string in Kryo is malformed")
			}
		}
		units = append(units, c)
	}
	return in.Text(units)
}
