package serializer

import (
	"encoding/binary"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// binaryData is a row or an array in the binary format of Flink SQL. It is little-endian, and
// consists of a header with a null bit for each value, a fixed-size slot for each value, and a
// variable-length part.
type binaryData struct {
	r    *javaio.Reader // records errors
	data []byte
	// unclaimed is the number of bytes of the variable-length part that no slot has referred to
	// yet. Without this limit, slots that refer to the same bytes could expand to any amount of
	// memory.
	unclaimed int
}

// column is the type of a field of a binary row, or of the elements of a binary array.
type column struct {
	*Type     // for the description; its decoder is not used
	size  int // of a slot in an array; in a row it is 8
	get   func(b *binaryData, slot []byte) any
}

// claim returns bytes of the variable-length part, and deducts them from b.unclaimed.
func (b *binaryData) claim(offset, size uint32) []byte {
	if int64(size) > int64(b.unclaimed) || int64(offset)+int64(size) > int64(len(b.data)) {
		b.r.Damaged("a binary row or array of %d bytes has no room for %d bytes at %d", len(b.data), size, offset)
		return nil
	}
	b.unclaimed -= int(size)
	return b.data[offset:][:size]
}

// contents returns the bytes that a slot points to.
func (b *binaryData) contents(slot []byte) []byte {
	return b.claim(binary.LittleEndian.Uint32(slot[4:]), binary.LittleEndian.Uint32(slot))
}

// bytes returns a string, which is in the slot itself if it is short.
func (b *binaryData) bytes(slot []byte) []byte {
	if n := slot[7] ^ 0x80; n < 8 {
		return slot[:n]
	}
	return b.contents(slot)
}

// timestamp returns a timestamp whose slot has nanoseconds in place of a length.
func (b *binaryData) timestamp(slot []byte) any {
	ms := b.claim(binary.LittleEndian.Uint32(slot[4:]), 8)
	if ms == nil {
		return nil
	}
	return timestamp(b.r, int64(binary.LittleEndian.Uint64(ms)), binary.LittleEndian.Uint32(slot))
}

// isNull returns bit i of the header. Bit 0 is the lowest bit of the first byte.
func (b *binaryData) isNull(i int) bool { return b.data[i/8]&(1<<(i%8)) != 0 }

// container is the type of a row, an array or a map in the binary format.
type container struct {
	*Type // for the description; its decoder is not used
	parse func(r *javaio.Reader, data []byte) any
}

// framed returns the type of a container that is prefixed with its length.
func (c container) framed() *Type {
	return newType(c.text, func(r *javaio.Reader) any { return c.parse(r, r.Blob()) }, c.Type)
}

// nested returns the column for a container within another container.
func (c container) nested() *column {
	return &column{c.Type, 8, func(b *binaryData, slot []byte) any {
		if !b.r.Enter() {
			return nil
		}
		defer b.r.Leave()
		return c.parse(b.r, b.contents(slot))
	}}
}

// binaryRow returns the type of a BinaryRowData. The names may be nil.
func binaryRow(names []string, fields []*column) container {
	shape, header := newRowShape(len(fields), names), (8+len(fields)+63)/64*8
	var types []*Type
	for _, f := range fields {
		types = append(types, f.Type)
	}
	t := generic("Row", nil, types...)
	if names != nil {
		t = structure(shape.insert, nil, types)
	}
	return container{t, func(r *javaio.Reader, data []byte) any {
		b := &binaryData{r, data, len(data) - header - 8*len(fields)}
		if b.unclaimed < 0 || int(data[0]) >= len(rowKinds) {
			r.Damaged("%d bytes are not a binary row with %d fields", len(data), len(fields))
			return nil
		}
		values := make([]any, len(fields))
		for i, f := range fields {
			if !b.isNull(8 + i) {
				values[i] = f.get(b, data[header+8*i:])
			}
		}
		return shape.value(data[0], values)
	}}
}

// parseArray parses a BinaryArrayData.
func parseArray(r *javaio.Reader, data []byte, elem *column) []any {
	var n int
	if len(data) >= 4 {
		n = int(min(binary.LittleEndian.Uint32(data), uint32(len(data))))
	}
	header := 4 + (n+31)/32*4
	b := &binaryData{r, data, len(data) - header - n*elem.size}
	if b.unclaimed < 0 {
		r.Damaged("%d bytes are too few for a binary array", len(data))
		return nil
	}
	values := make([]any, n)
	for i := 0; i < n && r.Err() == nil; i++ {
		if !b.isNull(32 + i) {
			values[i] = elem.get(b, data[header+i*elem.size:])
		}
	}
	return values
}

func binaryArray(elem *column) container {
	return container{generic("Array", nil, elem.Type), func(r *javaio.Reader, data []byte) any {
		return parseArray(r, data, elem)
	}}
}

// binaryMap returns the type of a BinaryMapData, which has the length of an array of keys, that
// array, and an array of values.
func binaryMap(key, value *column) container {
	return container{generic("Map", nil, key.Type, value.Type), func(r *javaio.Reader, data []byte) any {
		if len(data) < 4 || int64(binary.LittleEndian.Uint32(data)) > int64(len(data)-4) {
			r.Damaged("%d bytes are too few for a binary map", len(data))
			return nil
		}
		end := 4 + binary.LittleEndian.Uint32(data)
		keys, values := parseArray(r, data[4:end], key), parseArray(r, data[end:], value)
		if len(keys) != len(values) {
			r.Damaged("a binary map has %d keys and %d values", len(keys), len(values))
			return nil
		}
		m := make(dynamic.Map, len(keys))
		for i := range m {
			m[i] = dynamic.Pair{Key: keys[i], Value: values[i]}
		}
		return m
	}}
}
