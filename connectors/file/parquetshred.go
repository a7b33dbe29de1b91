package file

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
	"unsafe"

	"github.com/parquet-go/parquet-go"

	"github.com/weirstream/weir/internal/base/userdata"
)

// shredded holds the values of some rows, by column.
type shredded struct {
	columns [][]parquet.Value
	rows    int
	bytes   int    // of strings and of the elements of lists and maps
	copies  []byte // of arrays, because the record does not stay
}

// valueSize is what a value takes in shredded, without the bytes that it refers to.
const valueSize = int(unsafe.Sizeof(parquet.Value{}))

// shredder appends the Go value at p to its columns. rep is the repetition level of its first value
// in each. The error says which value its column can't hold.
type shredder func(to *shredded, p unsafe.Pointer, rep int) error

// shredding makes the shredders of a row, in the order of their columns.
type shredding struct {
	zone *time.Location // see Zone; may be nil
	next int            // index of the next column
}

// levels are the repetition and definition level of a value that is present.
type levels struct{ rep, def int }

// shredderOf returns the shredder for rows. It returns an error if no value of a field can be written.
func shredderOf(row *shape, zone *time.Location) (shredder, error) {
	shred, err := (&shredding{zone: zone}).present(row, levels{})
	if err != nil || !row.pointer {
		return shred, err
	}
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		if p = *(*unsafe.Pointer)(p); p == nil {
			return errors.New("a record is nil, which is not a row")
		}
		return shred(to, p, rep)
	}, nil
}

// null appends a null to the columns [first, end).
func (b *shredded) null(first, end, rep, def int) {
	for i := first; i < end; i++ {
		b.columns[i] = append(b.columns[i], parquet.Value{}.Level(rep, def, i))
	}
}

// value returns the shredder for a value that may be null. at has the levels of what contains it.
func (g *shredding) value(s *shape, at levels) (shredder, error) {
	if s.kind == variantShape {
		return g.variant(s, at), nil
	}
	first, outer, nullable := g.next, at.def, s.node.Optional()
	if nullable {
		at.def++
	}
	shred, err := g.present(s, at)
	end, isZero := g.next, zeroTest(s)
	if err != nil || !s.pointer && isZero == nil {
		return shred, err
	}
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		if s.pointer {
			p = *(*unsafe.Pointer)(p)
		}
		switch {
		case p != nil && (isZero == nil || !isZero(p)):
			return shred(to, p, rep)
		case !nullable:
			return fmt.Errorf("%s has a nil in it, which its column can't store: give the field the tag `parquet:\",list\"`", s.path)
		}
		to.null(first, end, rep, outer)
		return nil
	}, nil
}

// zeroTest returns a function that reports whether a value is written as null because it is zero,
// or nil if none is.
func zeroTest(s *shape) func(unsafe.Pointer) bool {
	switch k := s.typ.Kind(); {
	case !s.optional || !s.node.Optional():
		return nil
	case s.typ == timeType && (!s.pointer || unitOf(s.node.Type()) == time.Nanosecond):
		return func(p unsafe.Pointer) bool { return (*time.Time)(p).IsZero() }
	case s.pointer || k == reflect.Struct:
		return nil
	case k == reflect.String:
		return func(p unsafe.Pointer) bool { return *(*string)(p) == "" }
	case k == reflect.Slice, k == reflect.Map, k == reflect.Interface:
		return func(p unsafe.Pointer) bool { return *(*unsafe.Pointer)(p) == nil }
	case k >= reflect.Bool && k <= reflect.Float64:
		bits := int(s.typ.Size()) * 8
		return func(p unsafe.Pointer) bool { return loadInteger(p, bits) == 0 }
	}
	return func(p unsafe.Pointer) bool { return reflect.NewAt(s.typ, p).Elem().IsZero() }
}

// present returns the shredder for a value of type s.typ that is not null.
func (g *shredding) present(s *shape, at levels) (shredder, error) {
	if s.kind == leafShape {
		g.next++
		return leafShredder(s, slot{g.next - 1, at.def}, g.zone)
	}
	first, inner := g.next, at
	if s.kind != structShape {
		inner = levels{at.rep + 1, at.def + 1}
	}
	members, offsets := make([]shredder, len(s.members)), make([]uintptr, len(s.members))
	for i, m := range s.members {
		var err error
		if members[i], err = g.value(m, inner); err != nil {
			return nil, err
		}
		offsets[i] = m.offset
	}
	switch s.kind {
	case listShape:
		return listShredder(s.typ, members[0], first, g.next, at), nil
	case mapShape:
		return mapShredder(s.typ, members[0], members[1], first, g.next, at), nil
	}
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		for i, shred := range members {
			if err := shred(to, unsafe.Add(p, offsets[i]), rep); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// listShredder returns the shredder for a slice with the columns [first, end).
func listShredder(t reflect.Type, element shredder, first, end int, at levels) shredder {
	size := t.Elem().Size()
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		list := *(*[]byte)(p) // only for its address and length
		if len(list) == 0 {
			to.null(first, end, rep, at.def)
		}
		to.bytes += len(list) * (end - first) * valueSize
		for i := range uintptr(len(list)) {
			if err := element(to, unsafe.Add(unsafe.Pointer(unsafe.SliceData(list)), i*size), rep); err != nil {
				return err
			}
			rep = at.rep + 1
		}
		return nil
	}
}

// mapShredder returns the shredder for a map with the columns [first, end). Keys that have an order
// are written in it, so that equal maps are equal for other programs.
func mapShredder(t reflect.Type, key, value shredder, first, end int, at levels) shredder {
	keys, values := reflect.New(reflect.SliceOf(t.Key())).Elem(), reflect.New(reflect.SliceOf(t.Elem())).Elem()
	var order []int
	compare := func(i, j int) int {
		switch a, b := keys.Index(i), keys.Index(j); {
		case a.Kind() == reflect.String:
			return strings.Compare(a.String(), b.String())
		case a.CanInt():
			return cmp.Compare(a.Int(), b.Int())
		case a.CanUint():
			return cmp.Compare(a.Uint(), b.Uint())
		case a.CanFloat():
			return cmp.Compare(a.Float(), b.Float())
		}
		return 0
	}
	return func(to *shredded, p unsafe.Pointer, rep int) error {
		m := reflect.NewAt(t, p).Elem()
		if m.Len() == 0 {
			to.null(first, end, rep, at.def)
			return nil
		}
		to.bytes += m.Len() * (end - first) * valueSize
		for _, all := range [...]reflect.Value{keys, values} {
			all.SetLen(0)
			all.Grow(m.Len())
			all.SetLen(m.Len())
		}
		defer keys.Clear()
		defer values.Clear()
		order = order[:0]
		for entry := m.MapRange(); entry.Next(); order = append(order, len(order)) {
			keys.Index(len(order)).SetIterKey(entry)
			values.Index(len(order)).SetIterValue(entry)
		}
		slices.SortFunc(order, compare)
		for _, i := range order {
			if err := cmp.Or(key(to, keys.Index(i).Addr().UnsafePointer(), rep), value(to, values.Index(i).Addr().UnsafePointer(), rep)); err != nil {
				return err
			}
			rep = at.rep + 1
		}
		return nil
	}
}

// variant returns the shredder for a VARIANT.
func (g *shredding) variant(s *shape, at levels) shredder {
	outer := structWithField(s.typ, strings.Split(s.tag, ",")[1:]...)
	schema, first := parquet.SchemaOf(reflect.New(outer).Interface()), g.next
	g.next += len(schema.Columns())
	return func(to *shredded, p unsafe.Pointer, rep int) (err error) {
		defer func() {
			if reason := recover(); reason != nil { // the library has no other way to refuse a value
				err = fmt.Errorf("%s can't be written as a VARIANT: %v", s.path, userdata.Of(reason))
			}
		}()
		for _, v := range schema.Deconstruct(nil, reflect.NewAt(outer, p).Interface()) {
			i := first + v.Column()
			to.columns[i] = append(to.columns[i], v.Level(rep, at.def+v.DefinitionLevel(), i))
			to.bytes += len(v.ByteArray())
		}
		return nil
	}
}
