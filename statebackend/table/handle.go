package table

import (
	"fmt"
	"reflect"
	"unsafe"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/statebackend"
)

// Value, List and Map are the handles that programs declare and use; Panes and PaneList are those of windows and
// joins. A handle always uses the key of the current record or timer.
//
// The compiler compiles code that depends on a program's type again for each type in each program. So handles have
// only the code that needs the type: encoding, decoding, and access to values in their slots. Behind them (Cells,
// Blobs, Lists, Maps) values are stored by their size or encoding, which is compiled once. NB: no handle may have a
// field with a generic type such as tbl.

// Value is one value for each key. It always has the value of the current record's key, and only
// its operator's callbacks may use it.
//
// Values without pointers up to 64 bytes are stored as they are. Others are encoded by Set and
// decoded by Get, so the result of Get may be changed freely, and must be passed to Set to be kept.
type Value[V any] struct {
	name     string
	get      func() unsafe.Pointer // of cells
	writable *writable             // of cells
	cells    Cells                 // if values are in their slots
	blobs    Blobs                 // if values are encoded
	c        codec.Codec[V]
	buf      []byte
}

// NewValue declares a value state in s.
func NewValue[V any](s *Store, d statebackend.Descriptor, c codec.Codec[V]) (v *Value[V], err error) {
	v = &Value[V]{name: d.Name, c: c}
	if f := inline(c); f != nil {
		v.cells, err = NewCells(s, d, f)
		v.get, v.writable = v.cells.Access()
	} else {
		v.blobs, err = NewBlobs(s, d, ConvertValue(c))
	}
	return v, err
}

// InPlace returns a function that finds the value of a string key in v, for a caller that changes the
// value where it is. That saves encoding the key, making it the current key, and the calls of Get and
// Set. The value may be used until any other use of the store. The function returns nil if a change
// needs more than that, and the caller must then use Get and Set.
//
// The keys of the store must be strings. InPlace returns nil if values are not in slots, or expire.
func InPlace[V any](v *Value[V]) func(hash uint64, key string) unsafe.Pointer {
	if v.cells == nil {
		return nil
	}
	return v.cells.Finder()
}

// maxInline is the size of the largest value kept in a slot: one cache line.
const maxInline = 64

// inline describes V for a table that stores it in slots; nil if that is not possible.
//
//go:noinline
func inline[V any](c codec.Codec[V]) *Inline {
	t := reflect.TypeFor[V]()
	if t.Size() > maxInline || host.HasPointers(t) || codec.Omits(c) { // a slot would keep the fields that a snapshot leaves out
		return nil
	}
	return &Inline{
		Size:   t.Size(),
		Encode: func(dst []byte, v unsafe.Pointer) []byte { return c.Append(dst, *(*V)(v)) },
		Decode: func(b []byte, v unsafe.Pointer) (err error) {
			*(*V)(v), err = codec.Whole(c, b)
			return err
		},
		From: ConvertValue(c),
	}
}

// UnboundValue returns a handle for a job that is being built: using it panics with its name.
func UnboundValue[V any](d statebackend.Descriptor) *Value[V] { return &Value[V]{name: d.Name} }

// Get returns the current key's value; ok is false if it has none.
func (v *Value[V]) Get() (x V, ok bool) {
	if v.cells == nil {
		b, ok := v.encoded().Get()
		if !ok {
			return x, false
		}
		return decode(v.c, b, v.blobs)
	}
	if p := v.get(); p != nil {
		return *(*V)(p), true
	}
	return x, false
}

// Set sets the current key's value to x.
func (v *Value[V]) Set(x V) {
	if w := v.writable; w != nil && w.gen == w.store.gen {
		*(*V)(w.value) = x
		return
	}
	if v.cells == nil {
		t := v.encoded()
		v.buf = v.c.Append(v.buf[:0], x)
		t.Set(v.buf)
		return
	}
	*(*V)(v.cells.Set()) = x
}

// Update sets the current key's value to the result of f.
func (v *Value[V]) Update(f func(x V, ok bool) V) {
	x, ok := v.Get()
	v.Set(f(x, ok))
}

// Clear removes the current key's value.
func (v *Value[V]) Clear() {
	if v.cells == nil {
		v.encoded().Clear()
		return
	}
	v.cells.Clear()
}

// Bundles returns the number of bundles, for calls of Each. A caller that reads all keys can pause
// between bundles.
func (v *Value[V]) Bundles() int {
	if v.cells == nil {
		return v.encoded().Bundles()
	}
	return v.cells.Bundles()
}

// Each calls f once for each key of bundle b (0 … Bundles−1) that has a value, in no particular
// order. It does not change the current key, and f must not change the state. It ends at the first
// error.
func (v *Value[V]) Each(b int, f func(k Key, x V) error) error {
	encoded := func(k Key, enc []byte) error {
		x, err := codec.Whole(v.c, enc)
		if err != nil {
			return fmt.Errorf("decode state %q: %w: %w", v.name, statebackend.ErrCorrupt, err)
		}
		return f(k, x)
	}
	if v.cells == nil {
		return v.encoded().Each(b, encoded)
	}
	return v.cells.Each(b, func(k Key, x unsafe.Pointer) error { return f(k, *(*V)(x)) }, encoded)
}

func (v *Value[V]) encoded() Blobs {
	if v.blobs == nil {
		Unbound(v.name)
	}
	return v.blobs
}

// decode decodes a value that t stores encoded.
func decode[V any](c codec.Codec[V], b []byte, t Damager) (x V, ok bool) {
	x, n, err := c.Decode(b) // not codec.Whole: the conversion of c to its interface is a search in a table
	if err == nil && n != len(b) {
		err = fmt.Errorf("%w: the value ends after %d of %d bytes", codec.ErrMalformed, n, len(b))
	}
	if err != nil {
		t.Damaged(err)
	}
	return x, err == nil
}
