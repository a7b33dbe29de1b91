package snappy

import (
	"encoding/binary"

	"golang.org/x/sys/cpu"
)

var hasAVX2 = cpu.X86.HasAVX2

// The kinds of elements, which are the lowest two bits of their first byte, the tag. The number of
// a copy is that of the bytes of its offset.
const (
	tagLiteral = iota
	tagCopy1
	tagCopy2
	tagCopy4
)

const (
	// vector is how many bytes fillTable handles in a step.
	vector = 32
	// window is how many of the last bytes of the output decodeByTable keeps in a register.
	window = 16
	// margin is how far decodeByTable may read and write from the beginning of an element: a tag
	// and the 64 bytes of the longest element, rounded up to a multiple of window.
	margin = 80
	// tableSize is so large that the mispredicted end of a table costs 2 % of its elements' time, and
	// so small that the table takes a sixth of the L1 cache.
	tableSize = 1024
	// maxRatio bounds the output for a byte of input: three bytes copy at most 64.
	maxRatio = 22
)

// table describes, for each of some consecutive bytes of the input, the element that begins there if
// the byte is a tag.
//
//lint:ignore U1000 only the assembly uses the fields
type table struct {
	size         [tableSize]uint8  // of the element in the input
	length       [tableSize]uint8  // of its output; 255 if it is rare or its offset is 0
	windowOffset [tableSize]uint8  // twice the offset of a copy from the window, or 0
	otherOffset  [tableSize]uint16 // the offset of any other copy, or 0
}

// shuffles has the masks for the instruction PSHUFB, for which 0x80 selects no byte.
type shuffles struct {
	repeat [window + 1][window]uint8 // by offset: repeats that many of the window's last bytes
	keep   [2 * window]uint8         // from index n on: removes the window's first n bytes
	add    [2 * window]uint8         // from index n on: moves an element's n bytes to the end
}

var masks = func() (m shuffles) {
	for i := range window {
		m.repeat[0][i] = 0x80
		for offset := 1; offset <= window; offset++ {
			m.repeat[offset][i] = uint8(window - offset + i%offset)
		}
		m.keep[i], m.keep[window+i] = uint8(i), 0x80
		m.add[i], m.add[window+i] = 0x80, uint8(i)
	}
	return m
}()

// fillTable fills the first n entries of t from src. n is a positive multiple of vector, and src
// has at least n+2 bytes.
//
//go:noescape
func fillTable(t *table, src *byte, n int)

// decodeByTable decodes the elements from src[s] on into dst[d:], and returns the new d and s. t
// describes the first n bytes of src, and margin more follow. It needs s < n and d >= window. It
// stops at an element that begins beyond those n bytes, is rare or invalid, or is within margin of
// the end of dst.
//
//go:noescape
func decodeByTable(dst []byte, d int, src *byte, s, n int, t *table, m *shuffles) (nextD, nextS int)

// decodeFast decodes a block into dst, or into new memory if dst is too small. It returns false if
// the block is invalid or the processor lacks AVX2.
func decodeFast(dst, src []byte) ([]byte, bool) {
	size, s := binary.Uvarint(src)
	if !hasAVX2 || s <= 0 || s > binary.MaxVarintLen32 || size > min(1<<32-1, maxRatio*uint64(len(src))) {
		return nil, false
	}
	if uint64(cap(dst)) < size {
		dst = make([]byte, size)
	}
	dst = dst[:size]
	var t table
	d, from, to := 0, 0, 0 // t describes src[from:to]
	for ok := true; s < len(src); {
		if n := min(tableSize, len(src)-s-margin) &^ (vector - 1); s >= to && n > 0 {
			from, to = s, s+n
			fillTable(&t, &src[from], n)
		}
		if s < to && d >= window {
			d, s = decodeByTable(dst, d, &src[from], s-from, to-from, &t, &masks)
			if s += from; s >= to {
				continue
			}
		}
		if d, s, ok = decodeElement(dst, d, src, s); !ok {
			return nil, false
		}
	}
	return dst, d == len(dst)
}

// decodeElement decodes the element at src[s] into dst[d:]. It returns the new d and s, or false if
// the element is invalid.
func decodeElement(dst []byte, d int, src []byte, s int) (nextD, nextS int, ok bool) {
	tag := int(src[s])
	kind, length := tag&3, tag>>2+1
	// A literal of more than 60 bytes has its length after the tag, where a copy has its offset.
	width := [...]int{tagLiteral: max(0, length-60), tagCopy1: 1, tagCopy2: 2, tagCopy4: 4}[kind]
	if s += 1 + width; s > len(src) {
		return 0, 0, false
	}
	number := 0
	for i, b := range src[s-width : s] {
		number |= int(b) << (8 * i)
	}
	if kind == tagLiteral {
		if width > 0 {
			length = number + 1
		}
		if length > len(src)-s || length > len(dst)-d {
			return 0, 0, false
		}
		copy(dst[d:], src[s:s+length])
		return d + length, s + length, true
	}
	offset := number
	if kind == tagCopy1 {
		length = tag>>2&7 + 4
		offset |= tag >> 5 << 8
	}
	if offset == 0 || offset > d || length > len(dst)-d {
		return 0, 0, false
	}
	// A copy may overlap its own output, and then repeats it.
	for begin, end := d-offset, d+length; d < end; {
		d += copy(dst[d:end], dst[begin:d])
	}
	return d, s, true
}
