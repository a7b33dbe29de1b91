// Package serializer reads the snapshots of Flink's serializers, and decodes values with them.
//
// A snapshot becomes a Type, whose values are those of package dynamic. Enums are strings, dates
// and instants are a time.Time in UTC, and a time of day is a time.Duration. Rows and tuples have
// no names for their fields, because Flink stores none. Input is not trusted. The package starts no
// goroutine. Read type.go first, then snapshot.go.
package serializer

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// Kind tells how a Type is used in a state.
type Kind uint8

// Kinds of types.
const (
	Plain  Kind = iota // any type without a kind of its own
	List               // ListSerializer, as around the elements of a list state: []any
	Map                // MapSerializer, as around the entries of a map state: dynamic.Map
	TTL                // a value with the time of its last access: dynamic.Expiring
	Timer              // TimerSerializer: dynamic.Struct with the time, the key and the namespace
	Void               // VoidNamespace or GlobalWindow, as Type.Class tells: an empty dynamic.Struct
	Window             // TimeWindow: dynamic.Struct with the fields start and end
)

// Type is a serializer as its snapshot describes it.
type Type struct {
	Kind  Kind
	Class string // of the snapshot
	// Key is the type of a Map's keys and of a Timer's key. Elem is the type of a List's elements, a
	// Map's values, a TTL's value and a Timer's namespace.
	Key, Elem *Type
	// Length is the length of all values in bytes, or -1 if TypeSerializer.getLength is negative.
	Length int

	pojo *pojo // nil for other types

	decode     decoder
	text       string
	unreadable error
	label      string // the name of a named type of Avro
	// excess measures how much decoding allocates beyond the input that it consumes. Each struct
	// and each zero-size part of a value adds 1, and each other part subtracts allowance. The sum
	// is offset by one allowance, so that excess is 0 for an ordinary scalar. See limitExpansion.
	excess int
}

// decoder reads a value.
type decoder func(r *javaio.Reader) any

// Decode reads a value in the form of package dynamic. If a part of it can't be decoded, r fails
// with javaio.ErrUnsupported. Several goroutines may call it.
func (t *Type) Decode(r *javaio.Reader) any { return t.decode(r) }

// Unreadable returns an error if the type alone shows that some of its values can't be decoded.
func (t *Type) Unreadable() error { return t.unreadable }

// String describes the type for people, such as Order{id long; items List<String>}.
func (t *Type) String() string { return t.text }

// maxText limits the length of a type's description.
const maxText = 2000

// newType returns a type of variable length. It is unreadable if one of its parts is.
func newType(text string, decode decoder, parts ...*Type) *Type {
	if len(text) > maxText {
		text = strings.ToValidUTF8(text[:maxText], "") + "…"
	}
	t := &Type{Length: -1, text: text, decode: decode}
	for _, p := range parts {
		if t.unreadable == nil {
			t.unreadable = p.unreadable
		}
	}
	return t
}

// generic returns a type that is described as name<parts>.
func generic(name string, decode decoder, parts ...*Type) *Type {
	var b strings.Builder
	for i := 0; i < len(parts) && b.Len() <= maxText; i++ {
		b.WriteString(", " + parts[i].text)
	}
	return newType(name+"<"+strings.TrimPrefix(b.String(), ", ")+">", decode, parts...)
}

// structure returns a type that is described as Class{name type; …}.
func structure(names *dynamic.Names, decode decoder, fields []*Type) *Type {
	var b strings.Builder
	for i := 0; i < len(fields) && b.Len() <= maxText; i++ {
		b.WriteString("; " + printable(names.Fields[i]) + " " + fields[i].text)
	}
	t := newType(simpleName(names.Type)+"{"+strings.TrimPrefix(b.String(), "; ")+"}", decode)
	for i, f := range fields {
		if f.unreadable != nil {
			t.unreadable = fmt.Errorf("field %.100q: %w", names.Fields[i], f.unreadable)
			break
		}
	}
	return t
}

// opaque returns a type whose values are refused with err.
func opaque(text string, err error) *Type {
	t := newType(text, func(r *javaio.Reader) any { r.Fail(err); return nil })
	t.unreadable = err
	return t
}

// unsupported returns an error like that of javaio.Reader.Unsupported.
func unsupported(format string, args ...any) error {
	return fmt.Errorf("%s is %w", fmt.Sprintf(format, args...), javaio.ErrUnsupported)
}

// failed returns a placeholder for a snapshot that r has failed to read.
func failed(r *javaio.Reader) *Type { return opaque("?", r.Err()) }

// as sets the kind of t and its parts.
func (t *Type) as(kind Kind, key, elem *Type) *Type {
	t.Kind, t.Key, t.Elem = kind, key, elem
	return t
}

// inherit copies the unreadable error and the excess of other to t, which is an alias of it.
func (t *Type) inherit(other *Type) *Type {
	t.unreadable, t.excess = other.unreadable, other.excess
	return t
}

// sized sets the length of t to that of the parts plus n bytes, if all parts have a fixed length.
func (t *Type) sized(n int, parts ...*Type) *Type {
	for _, p := range parts {
		if p.Length < 0 {
			return t
		}
		n += p.Length
	}
	t.Length = n
	return t
}

// simpleName returns the name of a Java class without its package and its outer classes.
func simpleName(class string) string {
	return printable(class[strings.LastIndexAny(strings.TrimRight(class, ".$"), ".$")+1:])
}

// printable returns s, quoted if it contains characters that need escaping.
func printable(s string) string {
	if quoted := strconv.Quote(s); len(quoted) != len(s)+2 {
		return quoted
	}
	return s
}
