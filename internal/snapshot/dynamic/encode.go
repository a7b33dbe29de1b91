package dynamic

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
)

// Encoder encodes values as the codec of a schema would. A value that the layout can't hold is an
// error. If only a property such as its order or its time zone is lost, Lost reports that.
//
// Fields are matched by their names or former names, ignoring case and underscores, or by position
// if they have none. A field that only the layout has gets its zero value. Only one goroutine may
// use an Encoder.
type Encoder struct {
	// AllowDrop permits values with fields that the layout lacks.
	AllowDrop bool
	// Now is the time of the last access, in ms since 1970, for values that are not Expiring where
	// the layout has such a time.
	Now int64
	// Complete requires values to have exactly the fields of the layout.
	Complete bool
	// KeepsEmpty reports whether an empty slice or map with the layout l stays different from nil,
	// which it can't in format 1 of values. With Complete, a null is then nil.
	KeepsEmpty func(l *layout.Type) bool
	// ZeroInKeys encodes a null in a key as the zero value, because keys can't have pointers. The
	// caller must find the keys that become equal, except those of a Map.
	ZeroInKeys bool
	// Adapt, if set, converts each part of a value that is not nil before it is encoded as l. It
	// refuses one by returning a Raw.
	Adapt func(l *layout.Type, v any) any

	root           *node
	key            bool
	dropped, added map[string]bool
	lost           map[Loss]bool

	// These belong to the current call of Append.
	problems Problems
	failures int // counts the problems, also those that are not kept
	inKey    bool
}

// node is a part of the layout.
type node struct {
	*layout.Type
	path      string
	named     string // the layout with its name and version, if the type is registered
	key, elem *node
	fields    []*node
	// matches has, for each field, the index of its value in a Struct, or -1.
	matches map[*Names][]int
	class   string // the Names.Type of the first Struct
}

// maxMatches limits the size of node.matches, in case values do not share their Names.
const maxMatches = 1024

// NewEncoder returns an encoder for the values or keys that s describes.
func NewEncoder(s codec.Schema) (*Encoder, error) {
	info, err := s.Parse()
	if err != nil {
		return nil, err
	}
	l, err := layout.Parse(info.Description)
	if err != nil {
		return nil, fmt.Errorf("type %s has a codec of its own: %w", info.TypeName, err)
	}
	e := EncoderOf(l, info.Key)
	if info.Format > 1 {
		e.KeepsEmpty = (*layout.Type).Nilable
	}
	return e, nil
}

// EncoderOf returns an encoder for values with the layout l, or for keys.
func EncoderOf(l *layout.Type, key bool) *Encoder {
	return &Encoder{
		KeepsEmpty: func(*layout.Type) bool { return false },
		root:       newNode(l, ""), key: key, dropped: map[string]bool{}, added: map[string]bool{}, lost: map[Loss]bool{},
	}
}

func newNode(l *layout.Type, path string) *node {
	if l.Kind == layout.Named && l.Elem != nil {
		n := newNode(l.Elem, path)
		n.named = l.Text
		return n
	}
	n := &node{Type: l, path: path}
	switch l.Kind {
	case layout.Array, layout.Slice:
		n.elem = newNode(l.Elem, path+"[]")
	case layout.Map:
		n.key, n.elem = newNode(l.Key, path+"{key}"), newNode(l.Elem, path+"{}")
	case layout.Pointer, layout.Dated:
		n.elem = newNode(l.Elem, path)
	case layout.Struct:
		n.matches = map[*Names][]int{}
		for _, f := range l.Fields {
			n.fields = append(n.fields, newNode(f.Type, n.child(f.Name)))
		}
	}
	return n
}

// child returns the path of a field.
func (n *node) child(name string) string { return strings.TrimPrefix(n.path+"."+name, ".") }

// Dropped returns the sorted paths of the fields that values had and the layout lacks.
func (e *Encoder) Dropped() []string { return slices.Sorted(maps.Keys(e.dropped)) }

// Added returns the sorted paths of the fields that got their zero values.
func (e *Encoder) Added() []string { return slices.Sorted(maps.Keys(e.added)) }

// Append appends the encoding of v to dst. An error is a Problems, which covers all parts of v.
func (e *Encoder) Append(dst []byte, v any) ([]byte, error) {
	e.problems, e.inKey = nil, e.key
	if dst = e.part(dst, e.root, v); e.problems != nil {
		return dst, e.problems
	}
	return dst, nil
}

// part appends a part of a value. It records an error, so that the other parts are checked, too.
func (e *Encoder) part(dst []byte, n *node, v any) []byte {
	dst, err := e.append(dst, n, v)
	if err != nil {
		e.fail(err)
	}
	return dst
}

func (e *Encoder) fail(err error) {
	e.failures++
	e.problems.Add("", err)
}

// keyPart is like part for the key of a map.
func (e *Encoder) keyPart(dst []byte, n *node, v any) []byte {
	if f, ok := v.(float64); ok && f == 0 {
		v = 0.0 // a Go map takes -0 and 0 for the same key
	}
	outer := e.inKey
	e.inKey = true
	dst = e.part(dst, n, v)
	e.inKey = outer
	return dst
}

func (e *Encoder) append(dst []byte, n *node, v any) ([]byte, error) {
	at := e.Now
	if x, ok := v.(Expiring); ok {
		at, v = x.LastAccess, x.Value
	}
	if e.Adapt != nil && v != nil {
		v = e.Adapt(n.Type, v)
	}
	switch v := v.(type) {
	case Raw:
		return dst, n.undecodable(v)
	case Key:
		return e.keyPart(dst, n, v.Of), nil
	case Zero:
		return layout.AppendZero(dst, n.Type), nil
	}
	switch _, isNil := layout.Length(v); {
	case n.Kind == layout.Dated:
		return e.append(binary.LittleEndian.AppendUint64(dst, uint64(at)), n.elem, v)
	case v == nil && (n.Kind == layout.Pointer || n.Kind == layout.Proto || e.Complete && e.KeepsEmpty(n.Type)):
		return append(dst, 0), nil
	case n.Nilable() && !e.key && isNil:
		return append(dst, 0), nil
	case v == nil && e.inKey && e.ZeroInKeys:
		e.lose(n, lostNull)
		return e.zero(dst, n)
	case v == nil && e.Complete:
		return dst, n.problem(Null, "it is null, which %.60s can't be", n.Text)
	case v == nil:
		return dst, n.problem(Null, "it is null, which %.60s can't be: use a pointer", n.Text)
	}
	if x, ok := v.(Encoded); ok {
		if x.Key == e.key && (x.Layout == n.Text || x.Layout == n.named) {
			return append(dst, x.Bytes...), nil
		} else if n.Kind != layout.Pointer {
			return dst, n.errorf("it was converted to %.200s, but the program has %.200s", x.Layout, n.Text)
		}
	}
	switch n.Kind {
	case layout.Pointer:
		return e.append(append(dst, 1), n.elem, v)
	case layout.Array, layout.Slice:
		return e.list(dst, n, v)
	case layout.Map:
		return e.mapping(dst, n, v)
	case layout.Struct:
		return e.structure(dst, n, v)
	}
	return e.scalar(dst, n, v)
}

// zero appends the zero value. Its encoding in a key differs from that in a value.
func (e *Encoder) zero(dst []byte, n *node) (_ []byte, err error) {
	if !e.key {
		return layout.AppendZero(dst, n.Type), nil
	}
	parts := n.fields
	switch n.Kind {
	case layout.Struct:
	case layout.Array:
		parts = slices.Repeat([]*node{n.elem}, n.Size)
	case layout.Bool:
		return e.scalar(dst, n, false)
	case layout.String:
		return e.scalar(dst, n, "")
	case layout.Time:
		return e.scalar(dst, n, time.Time{})
	default:
		return e.scalar(dst, n, int64(0))
	}
	for i := 0; i < len(parts) && err == nil; i++ {
		dst, err = e.zero(dst, parts[i])
	}
	return dst, err
}

// mismatch returns the error for a value that n can't hold.
func mismatch(n *node, cause Cause, v any) error {
	return n.problem(cause, "%s does not fit into %.60s", Quote(v), n.Text)
}

// appendCount appends the length of a slice or a map that is not nil.
func (e *Encoder) appendCount(dst []byte, n *node, length int) []byte {
	if length == 0 && e.KeepsEmpty(n.Type) {
		return append(dst, layout.Empty...)
	}
	return binary.AppendUvarint(dst, uint64(length))
}

func (e *Encoder) list(dst []byte, n *node, v any) ([]byte, error) {
	var all []any
	switch x := v.(type) {
	case []any:
		all = x
	case Set:
		all = x
	case Ordered:
		return e.list(dst, n, x.Of)
	case Map:
		for _, p := range x {
			all = append(all, Struct{Values: []any{p.Key, p.Value}})
		}
	case UUID:
		return e.list(dst, n, x[:])
	case []byte:
		if n.Kind != layout.Array || n.Size != len(x) || n.elem.Text != "uint8" {
			return dst, mismatch(n, WrongType, v)
		}
		return append(dst, x...), nil
	case Struct:
		if x.Names != nil || n.Kind != layout.Array {
			return dst, mismatch(n, WrongType, v)
		}
		all = x.Values
	default:
		return dst, mismatch(n, WrongType, v)
	}
	if n.Kind == layout.Slice {
		dst = e.appendCount(dst, n, len(all))
	} else if len(all) != n.Size {
		return dst, mismatch(n, WrongValue, v)
	}
	for _, x := range all {
		dst = e.part(dst, n.elem, x)
	}
	return dst, nil
}

func (e *Encoder) mapping(dst []byte, n *node, v any) ([]byte, error) {
	x, ordered := v.(Ordered)
	if ordered {
		v = x.Of
	}
	pairs, ok := v.(Map)
	if set, isSet := v.(Set); isSet && (n.elem.Kind == layout.Bool || n.elem.Text == "struct{}") {
		var member any = Struct{}
		if ok = true; n.elem.Kind == layout.Bool {
			member = true
		}
		for _, k := range set {
			pairs = append(pairs, Pair{Key: k, Value: member})
		}
	}
	if !ok {
		return dst, mismatch(n, WrongType, v)
	}
	if ordered && len(pairs) > 1 {
		e.lose(n, lostOrder)
	}
	type span struct{ pair, key, value, end int }
	var b []byte
	spans, failures := make([]span, len(pairs)), e.failures
	for i, p := range pairs {
		s := span{pair: i, key: len(b)}
		b = e.keyPart(b, n.key, p.Key)
		s.value = len(b)
		b = e.part(b, n.elem, p.Value)
		s.end = len(b)
		spans[i] = s
	}
	if e.failures > failures {
		return dst, nil // the keys may be incomplete
	}
	compare := func(x, y span) int { return bytes.Compare(b[x.key:x.value], b[y.key:y.value]) }
	slices.SortStableFunc(spans, compare)
	dst = e.appendCount(dst, n, len(spans))
	for i, s := range spans {
		if i > 0 && compare(spans[i-1], s) == 0 {
			return dst, n.problem(WrongValue, "the keys %s and %s of a map become equal",
				Quote(pairs[spans[i-1].pair].Key), Quote(pairs[s.pair].Key))
		}
		dst = append(dst, b[s.key:s.end]...)
	}
	return dst, nil
}

// The fields of the structs that can hold a Decimal and a Zoned.
var (
	decimalNames = &Names{Type: "a decimal", Fields: []string{"unscaled", "scale"}}
	zonedNames   = &Names{Type: "a time with a zone", Fields: []string{"time", "zone"}}
)

// asStruct returns v as the value of the struct n.
func (e *Encoder) asStruct(n *node, v any) (s Struct, ok bool) {
	switch v := v.(type) {
	case Struct:
		return v, true
	case Ordered:
		return e.asStruct(n, v.Of)
	case Map: // keys can't have maps, so a struct with a field for each entry takes their place
		s.Names = &Names{Type: "a map"}
		for _, p := range v {
			name, ok := p.Key.(string)
			if !ok {
				return s, false
			}
			s.Names.Fields, s.Values = append(s.Names.Fields, name), append(s.Values, p.Value)
		}
		return s, e.key
	case Decimal:
		s = Struct{Names: decimalNames, Values: []any{Decimal{Unscaled: v.Unscaled}, int64(v.Scale)}}
	case Zoned:
		s = Struct{Names: zonedNames, Values: []any{v.Time, v.Zone}}
	default:
		return s, false
	}
	return s, len(n.fields) == 2 && indexOf(n.Fields[0], s.Names.Fields) >= 0 && indexOf(n.Fields[1], s.Names.Fields) >= 0
}

func (e *Encoder) structure(dst []byte, n *node, v any) ([]byte, error) {
	s, ok := e.asStruct(n, v)
	if !ok {
		return dst, mismatch(n, WrongType, v)
	}
	if last := len(s.Values); s.Names == nil && last == len(n.fields)-1 && indexOf(n.Fields[last], []string{RowKind}) == 0 {
		s.Values = append(slices.Clip(s.Values), Zero{})
	}
	from, err := e.match(n, s)
	for i := range from {
		if from[i] >= 0 {
			dst = e.part(dst, n.fields[i], s.Values[from[i]])
		} else if e.key {
			e.fail(n.fields[i].errorf("the key has no such field"))
		} else {
			dst = layout.AppendZero(dst, n.fields[i].Type)
		}
	}
	return dst, err
}

// match returns, for each field of n, the index of its value in s, or -1.
func (e *Encoder) match(n *node, s Struct) ([]int, error) {
	if s.Names == nil && len(s.Values) != len(n.fields) {
		return nil, n.errorf("%s has %d fields, which are matched by position, but %.60s has %d",
			Quote(s), len(s.Values), n.Text, len(n.fields))
	}
	if from, ok := n.matches[s.Names]; ok {
		return from, nil
	}
	if s.Names != nil {
		if n.class = cmp.Or(n.class, s.Names.Type); n.class != s.Names.Type {
			e.lose(n, lostClass)
		}
	}
	failures := e.failures
	from, taken := make([]int, len(n.fields)), make([]bool, len(s.Values))
	for i, f := range n.Fields {
		if from[i] = i; s.Names != nil {
			from[i] = indexOf(f, s.Names.Fields)
		}
		switch {
		case from[i] < 0 && e.Complete:
			return nil, n.fields[i].errorf("it is missing")
		case from[i] < 0:
			e.added[n.fields[i].path] = true
		case taken[from[i]]:
			return nil, n.fields[i].errorf("another field also matches %q of %q", s.Names.Fields[from[i]], s.Names.Type)
		default:
			taken[from[i]] = true
		}
	}
	for i := range taken {
		if taken[i] {
			continue
		}
		// A struct without any match is another type, not one that has lost fields.
		name, allowable := s.Names.Fields[i], slices.Contains(taken, true)
		if e.Complete {
			return nil, n.errorf("there is no field %s in %.200s", Quote(name), n.Text)
		}
		if !e.AllowDrop || !allowable {
			hint := fmt.Sprintf("add one, or tag one with weir:%q", "was="+name)
			if e.key { // schemas of keys have no former names
				hint = "give the key a field of that name"
			}
			err := Problem{n.child(name), Undeclared, &DropError{allowable,
				fmt.Sprintf("field %q of %q has no counterpart in the program: %s", n.child(name), s.Names.Type, hint)}}
			if !allowable {
				return nil, err
			}
			e.fail(err)
			continue
		}
		e.dropped[n.child(name)] = true
	}
	if len(n.matches) < maxMatches && e.failures == failures {
		n.matches[s.Names] = from
	}
	return from, nil
}

// DropError means that a value has a field that the layout lacks.
type DropError struct {
	Allowable bool // whether Encoder.AllowDrop would accept the value
	text      string
}

func (e *DropError) Error() string { return e.text }

// IndexOf returns the index of the name that a field with that name matches, or -1.
func IndexOf(name string, names []string) int { return indexOf(layout.Field{Name: name}, names) }

// indexOf returns the index of the name that f matches, or -1. Former names come first, so that a
// tag can correct a match, and exact matches come before others.
func indexOf(f layout.Field, names []string) int {
	loose := func(s string) string { return strings.ToLower(strings.ReplaceAll(s, "_", "")) }
	for _, name := range append(slices.Clone(f.Was), f.Name) {
		if i := slices.Index(names, name); i >= 0 {
			return i
		}
		if i := slices.IndexFunc(names, func(s string) bool { return loose(s) == loose(name) }); i >= 0 {
			return i
		}
	}
	return -1
}
