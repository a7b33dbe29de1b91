package host

import (
	"reflect"
	"time"
	"unsafe"

	"github.com/weirstream/weir/internal/base/invariants"
)

// RecordWidth returns the size in bytes of a record of type t in a batch, without the data that it points to.
func RecordWidth(t reflect.Type) int { return max(1, int(t.Size())) }

// Weight is the position of the length of a string or slice in a record, and the size of its elements. Maps,
// pointers and nested slices are not counted; the number of records in a batch is limited, too.
type Weight struct {
	offset uintptr // of the length in the record
	size   int     // bytes of an element
}

// WeightsOf returns a Weight for each string and slice of a record type; nil if there is none.
func WeightsOf(t reflect.Type) []Weight { return weights(t, 0, nil) }

func weights(t reflect.Type, at uintptr, to []Weight) []Weight {
	switch t.Kind() {
	case reflect.String:
		return append(to, Weight{at + unsafe.Sizeof(uintptr(0)), 1})
	case reflect.Slice:
		return append(to, Weight{at + unsafe.Sizeof(uintptr(0)), int(t.Elem().Size())})
	case reflect.Struct:
		for i := range t.NumField() {
			f := t.Field(i)
			to = weights(f.Type, at+f.Offset, to)
		}
	}
	return to
}

// Weigh returns the bytes in the strings and slices of v. NB: both begin with pointer and length
// (reflect.StringHeader, reflect.SliceHeader).
func Weigh[T any](ws []Weight, v *T) (bytes int) {
	for _, w := range ws {
		bytes += w.size * *(*int)(unsafe.Add(unsafe.Pointer(v), w.offset))
	}
	return bytes
}

// HasPointers reports whether values of type t contain pointers.
func HasPointers(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Bool, reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr,
		reflect.Float32, reflect.Float64, reflect.Complex64, reflect.Complex128:
		return false
	case reflect.Array:
		return t.Len() > 0 && HasPointers(t.Elem())
	case reflect.Struct:
		for i := range t.NumField() {
			if HasPointers(t.Field(i).Type) {
				return true
			}
		}
		return false
	}
	return true
}

// Mutable reports whether copies of a t would share a map, a slice or a pointer other than the location
// of a time. Unexported fields count too.
func Mutable(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Map, reflect.Slice, reflect.Pointer, reflect.Interface:
		return true
	case reflect.Array:
		return Mutable(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if Mutable(f.Type) {
				return !t.ConvertibleTo(reflect.TypeFor[time.Time]())
			}
		}
	}
	return false
}

// Mangle overwrites values that were returned to a pool, so that code which still uses them fails in tests.
// Values with pointers become zero. Without invariants.Enabled it does nothing.
func Mangle[T any](values []T) {
	switch {
	case !invariants.Enabled || len(values) == 0:
	case HasPointers(reflect.TypeFor[T]()):
		clear(values)
	default:
		size := uintptr(len(values)) * unsafe.Sizeof(values[0])
		invariants.Mangle(unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(values))), size))
	}
}
