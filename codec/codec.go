package codec

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"unsafe"

	"github.com/weirstream/weir/internal/base/layout"
)

// Codec encodes values of type T as bytes and decodes them.
type Codec[T any] interface {
	// Append appends the encoding of v to dst. It allocates only memory for dst to grow
	// and, if v contains maps, for sorting their keys. It panics if v would not be the same
	// after decoding, such as a map whose keys are times that are not in UTC.
	Append(dst []byte, v T) []byte
	// Decode decodes one value from the front of src and returns its length n in bytes. The
	// value never refers to src. Its nil maps become empty ones, which can be written to; those
	// of DecodeBatch stay nil. Errors are ErrShort or ErrMalformed.
	Decode(src []byte) (v T, n int, err error)
	// AppendBatch appends the encodings of all vs.
	AppendBatch(dst []byte, vs []T) []byte
	// DecodeBatch decodes n values from the front of src, appends them to dst and returns
	// their length in bytes. All strings of a batch share one immutable copy of src, so src
	// should contain little besides the batch. After an error dst has the values before the
	// malformed one.
	DecodeBatch(dst []T, src []byte, n int) ([]T, int, error)
	// Schema describes the layout. It is stored in snapshots.
	Schema() Schema
	// From returns a Mover that converts values from the schema writer to this one, or nil
	// if they have the same layout. The error is the reason for which Compatible returns
	// Incompatible.
	From(writer Schema) (Mover, error)
	// Fixed returns the length of every value in bytes, or 0 if lengths vary.
	Fixed() int
}

// Mover decodes a value of an older layout from the front of src, appends it to dst in the
// newer layout, and returns its length n in src. Only one goroutine may use it at a time.
type Mover func(dst, src []byte) (out []byte, n int, err error)

// Errors of decoding.
var (
	// ErrShort means that the input ends inside a value.
	ErrShort = layout.ErrShort
	// ErrMalformed means that the input is not the encoding of any value.
	ErrMalformed = layout.ErrMalformed
)

// For returns the codec of T. If T contains an unsupported type, the error names the path
// to it, such as Order.Items[].Done.
func For[T any]() (Codec[T], error) { return In[T](nil) }

// In is For with the registered types of a program. types may be nil.
func In[T any](types *Types) (Codec[T], error) { return newCodec[T](planner{types: types}, true) }

// ForRecords is In for records that the runtime keeps in state. Its Decode leaves nil maps nil, so
// that a function gets the same record whether it had to wait or not.
func ForRecords[T any](types *Types) (Codec[T], error) {
	return newCodec[T](planner{types: types}, false)
}

// Format1 is In for version 1 of the format, which stores neither the locations of times nor whether
// an empty slice or map is nil. Snapshots have facts that are derived from that version and must not
// change, such as checksums of values and the layout of windows.
func Format1[T any](types *Types) (Codec[T], error) {
	return newCodec[T](planner{types: types, format1: true}, true)
}

//go:noinline
func newCodec[T any](b planner, maps bool) (Codec[T], error) {
	c := new(typedCodec[T])
	if err := describe(&c.described, reflect.TypeFor[T](), b); err != nil {
		return nil, err
	}
	c.maps = maps
	return c, nil
}

// Omits reports whether values of c have fields with the tag weir:"-". A copy of such a value in
// memory differs from the decoded one.
func Omits(c any) bool {
	d, ok := c.(interface{ omits() bool })
	return ok && d.omits()
}

func planOf(t reflect.Type, b planner) (*plan, error) {
	b.path = typeName(t)
	p, err := b.value(t)
	if err != nil {
		return nil, fmt.Errorf("codec of %v: %w", t, err)
	}
	return p, nil
}

// described is the part of a codec that needs no type parameter. It has few methods,
// because jobs compile each promoted method for each type.
type described struct {
	plan    *plan
	encoder encoder // plan, or a memoryEncoder
	size    int     // of a value in memory
	// memory means that values are copied as they are in memory. They have no padding and no
	// pointers, and every byte pattern is valid. The host is little-endian.
	memory bool
	maps   bool // Decode makes nil maps empty
	schema Schema
	types  *Types
}

func describe(c *described, t reflect.Type, b planner) error {
	p, err := planOf(t, b)
	if err != nil {
		return err
	}
	info := SchemaInfo{Format: FormatVersion, TypeName: typeName(t), Description: p.desc}
	if b.format1 {
		info.Format = 1
	}
	*c = described{
		plan: p, encoder: p, size: int(t.Size()), memory: p.memory(t.Size()),
		schema: info.Schema(), types: b.types,
	}
	if c.memory {
		c.encoder = &memoryEncoder{c.size}
	}
	return nil
}

// Schema implements Codec.
func (c *described) Schema() Schema { return c.schema }

// From implements Codec.
func (c *described) From(writer Schema) (Mover, error) { return moverOf(writer, c.schema, c.types) }

// Fixed implements Codec.
func (c *described) Fixed() int { return c.plan.fixed }

func (c *described) omits() bool { return c.plan.omits }

// typedCodec implements Codec. It passes the addresses of values to functions without type parameters.
type typedCodec[T any] struct{ described }

func (c *typedCodec[T]) Append(dst []byte, v T) []byte {
	return c.encoder.append(dst, noescape(unsafe.Pointer(&v)))
}

func (c *typedCodec[T]) Decode(src []byte) (v T, n int, err error) {
	p := noescape(unsafe.Pointer(&v))
	if size := int(unsafe.Sizeof(v)); c.memory && len(src) >= size {
		copy(unsafe.Slice((*byte)(p), size), src[:size])
		return v, size, nil
	}
	d := decoder{src: src, maps: c.maps}
	if err := c.plan.decode((*decoder)(noescape(unsafe.Pointer(&d))), p); err != nil {
		var zero T
		return zero, 0, err
	}
	return v, d.pos, nil
}

func (c *typedCodec[T]) AppendBatch(dst []byte, vs []T) []byte {
	return appendValues(&c.described, dst, unsafe.Pointer(unsafe.SliceData(vs)), len(vs))
}

// batchStep is the number of values for which DecodeBatch makes room at a time. It is the
// size of a whole batch of the exchange, and limits the memory that a wrong count can
// allocate.
const batchStep = 512

func (c *typedCodec[T]) DecodeBatch(dst []T, src []byte, n int) ([]T, int, error) {
	d, err := batchDecoder(&c.described, src, n)
	for n > 0 && err == nil {
		room, from := min(n, batchStep), len(dst)
		dst = slices.Grow(dst, room)[:from+room]
		if !c.memory {
			clear(dst[from:])
		}
		room, err = decodeValues(&c.described, &d, unsafe.Pointer(&dst[from]), room)
		dst, n = dst[:from+room], n-room
	}
	return dst, d.pos, err
}

// encoder appends the encoding of the value at v.
type encoder interface {
	append(dst []byte, v unsafe.Pointer) []byte
}

// memoryEncoder copies values of that size as they are in memory.
type memoryEncoder struct{ size int }

func (m *memoryEncoder) append(dst []byte, v unsafe.Pointer) []byte {
	switch m.size { // the most common sizes, without a call
	case 8:
		return binary.LittleEndian.AppendUint64(dst, *(*uint64)(v))
	case 16:
		w := (*[2]uint64)(v)
		return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(dst, w[0]), w[1])
	}
	return append(dst, unsafe.Slice((*byte)(v), m.size)...)
}

// appendValues appends the encodings of the array of n values at p.
func appendValues(c *described, dst []byte, p unsafe.Pointer, n int) []byte {
	if c.memory {
		return append(dst, unsafe.Slice((*byte)(p), n*c.size)...)
	}
	dst = slices.Grow(dst, c.plan.minimum*n)
	for i := range n {
		dst = c.plan.append(dst, noescape(unsafe.Add(p, i*c.size)))
	}
	return dst
}

// batchDecoder returns the decoder for n values in src, or an error if src can't have as many.
func batchDecoder(c *described, src []byte, n int) (decoder, error) {
	switch minSize := c.plan.minimum; {
	case n < 0 || minSize > 0 && n > len(src)/minSize:
		return decoder{}, fmt.Errorf("%w: %d bytes for %d values of %d or more", ErrShort, len(src), n, minSize)
	case minSize == 0 && n > maxEmpty:
		return decoder{}, fmt.Errorf("%w: %d values without bytes", ErrMalformed, n)
	}
	d := decoder{src: src}
	if c.plan.strings && n > 0 {
		d.text = heapString(src)
	}
	return d, nil
}

// decodeValues decodes n values into the array at p, and returns how many it has decoded. The array
// must be zero unless c.memory is set.
func decodeValues(c *described, d *decoder, p unsafe.Pointer, n int) (int, error) {
	if c.memory {
		d.pos += copy(unsafe.Slice((*byte)(p), n*c.size), d.src[d.pos:])
		return n, nil
	}
	for i := range n {
		if err := c.plan.decode((*decoder)(noescape(unsafe.Pointer(d))), noescape(unsafe.Add(p, i*c.size))); err != nil {
			return i, err
		}
	}
	return n, nil
}

// heapString copies b. It must not be inlined: noescape hides the decoder from escape
// analysis, which would then assume that the copy is not used after the call and put it on
// the stack.
//
//go:noinline
func heapString(b []byte) string { return string(b) }

// maxEmpty is the highest number of values in a batch of a type that takes no bytes. The
// length of the input can't limit their number.
const maxEmpty = 1 << 16

func typeName(t reflect.Type) string {
	if t.Name() != "" {
		return t.Name()
	}
	return t.String()
}
