package serializer

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// tableMagic is the magic number of LinkedOptionalMapSerializer.
const tableMagic = 0x4F2C69A3D70

// Flags that begin the value of a POJO.
const (
	pojoNull       = 1
	pojoExact      = 2
	pojoSubclass   = 4
	pojoRegistered = 8
)

// classField is an extra field that holds the class name of an instance of a subclass. Without it,
// subclasses with the same fields would be indistinguishable.
const classField = "java_class"

// pojo decodes the values of a POJO or a Java record.
type pojo struct {
	names      *dynamic.Names
	fields     []*Type
	registered []*Type
	subclasses map[string]*Type
	isSubclass bool // names ends with classField
}

// readPOJO reads the body of a PojoSerializerSnapshot.
func readPOJO(r *javaio.Reader) *Type {
	p := &pojo{names: &dynamic.Names{Type: r.UTF()}, subclasses: map[string]*Type{}}
	p.names.Fields, p.fields = readTable(r)
	_, p.registered = readTable(r)
	classes, others := readTable(r)
	for i, class := range classes {
		p.subclasses[class] = others[i]
	}
	t := structure(p.names, p.decode, p.fields)
	t.pojo = p
	for _, sub := range append(others, p.registered...) {
		if s := sub.pojo; s != nil {
			s.names, s.isSubclass = &dynamic.Names{Type: s.names.Type, Fields: append(slices.Clip(s.names.Fields), classField)}, true
		}
		if t.unreadable == nil && sub.unreadable != nil {
			t.unreadable = fmt.Errorf("a subclass of %.300q: %w", p.names.Type, sub.unreadable)
		}
	}
	return t
}

// readTable reads a table of names and serializers.
func readTable(r *javaio.Reader) (names []string, types []*Type) {
	if magic := r.Int64(); magic != tableMagic {
		r.Damaged("a map of serializers begins with %#x", magic)
	}
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		name := r.UTF()
		if r.Bool() {
			r.Blob() // the field or the class, which repeats the name
		}
		var t *Type
		if r.Bool() {
			t = readFramed(r)
		} else {
			t = opaque("?", unsupported("%.300q, whose serializer Flink has not stored,", name))
		}
		names, types = append(names, name), append(types, t)
	}
	return names, types
}

// readFramed reads a snapshot that is prefixed with its length. A snapshot of an unknown class is
// skipped, and only the values that need it are refused.
func readFramed(r *javaio.Reader) *Type {
	inner := r.Inner(r.Blob())
	t := readSnapshot(inner)
	if err := inner.End(); !errors.Is(err, javaio.ErrUnsupported) {
		r.Fail(err)
	}
	return t
}

func (p *pojo) decode(r *javaio.Reader) any {
	switch flags := r.Uint8(); flags {
	case pojoNull:
	case pojoExact:
		values := make([]any, len(p.fields))
		for i, f := range p.fields {
			if !r.Bool() && r.Err() == nil {
				values[i] = f.decode(r)
			}
		}
		if p.isSubclass {
			values = append(values, p.names.Type)
		}
		return dynamic.Struct{Names: p.names, Values: values}
	case pojoSubclass:
		class := r.UTF()
		if sub := p.subclasses[class]; sub != nil {
			return sub.decode(r)
		}
		r.Unsupported("the subclass %.300q, whose fields Flink has not stored because it is not registered,", class)
	case pojoRegistered:
		i := int(r.Uint8())
		if i < len(p.registered) {
			return p.registered[i].decode(r)
		}
		r.Damaged("%.300q has no subclass %d", p.names.Type, i)
	default:
		r.Damaged("a value of %.300q with the flags %#x", p.names.Type, flags)
	}
	return nil
}
