// Package layout parses the description in a codec.Schema, and decodes stored values with the result.
// The grammar and the encodings are in codec/format.go. codec.Schema.Show and the tables of an export
// are renderings of what Decode returns, and package dynamic encodes such values. The package has no
// state and starts no goroutine.
package layout

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/base/zone"
)

// Type is a parsed description.
type Type struct {
	Kind   Kind
	Size   int   // bytes of a scalar, elements of an array
	Key    *Type // of a map
	Elem   *Type // of an array, slice, map, pointer or dated value; of a named type its layout, nil if custom
	Fields []Field
	// For a registered type:
	Name    string
	Version uint64
	Reads   []Older
	// Awaits is set while a History is replayed. It is the name of the registered type whose Up or
	// Old has yet to convert the value.
	Awaits string
	// For a protocol buffer: Fields has its fields. Their names are their numbers, such as
	// "1".
	Text string // the description without the parts that only a reader has: former names, readable versions
}

// Field is a field of a struct or of a protocol buffer.
type Field struct {
	Name string
	Was  []string // former names
	Type *Type
	Wire string // of a protocol buffer's field: its cardinality and kind

	// While a History is replayed:
	Origin  string // path of the stored field that the value comes from; "": the field is new
	Unknown bool   // the protocol buffer no longer declares the field, but keeps its bytes
}

// Older is an older version of a registered type that the program can read.
type Older struct {
	Version uint64
	Type    *Type // nil: custom
}

// Kind is the kind of a layout.
type Kind uint8

// Kinds of layouts.
const (
	Bool Kind = iota + 1
	Int
	Uint
	Float
	String // and []byte: the same bytes
	Time
	Array
	Slice
	Map
	Pointer
	Struct
	Named
	Proto
	Dated
)

var scalars = map[string]Type{
	"bool": {Kind: Bool, Size: 1},
	"int8": {Kind: Int, Size: 1}, "int16": {Kind: Int, Size: 2}, "int32": {Kind: Int, Size: 4}, "int64": {Kind: Int, Size: 8},
	"uint8": {Kind: Uint, Size: 1}, "uint16": {Kind: Uint, Size: 2}, "uint32": {Kind: Uint, Size: 4}, "uint64": {Kind: Uint, Size: 8},
	"float32": {Kind: Float, Size: 4}, "float64": {Kind: Float, Size: 8},
	"string": {Kind: String}, "bytes": {Kind: String},
	Instant: {Kind: Time, Size: InstantSize}, ZonedTime: {Kind: Time, Size: InstantSize + zone.Size},
}

// Layouts of times. Keys, the keys of maps, and values of format 1 have instants.
const (
	Instant   = "time"
	ZonedTime = "time+zone" // an instant, then a zone.Zone
)

// InstantSize is the length of an Instant in bytes.
const InstantSize = 12

// Empty takes the place of the length of a slice or map that is empty but not nil, from format 2 on.
// As a uvarint it is padded, so no value of format 1 has it.
const Empty = "\x80\x00"

// Custom is the layout in the description of a type with a codec of its own.
const Custom = "custom"

// DatedPrefix is the beginning of the description of dated values.
const DatedPrefix = "dated("

// DateSize is the length of the time before a dated value, in bytes.
const DateSize = 8

// maxNesting is the greatest depth of a description. The limit is there for damaged
// snapshots.
const maxNesting = 100

// maxArray is the highest number of elements of an array in a description.
const maxArray = 1 << 31

// Parse parses a description.
func Parse(desc string) (*Type, error) {
	p := parser{text: desc}
	l, err := p.layout(0)
	if err == nil && p.at != len(desc) {
		err = p.fail("nothing more")
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

type parser struct {
	text string
	at   int
}

func (p *parser) fail(want string) error {
	return fmt.Errorf("layout of %d characters: want %s at %d", len(p.text), want, p.at)
}

// take skips s if it comes next, and reports whether it did.
func (p *parser) take(s string) bool {
	if !strings.HasPrefix(p.text[p.at:], s) {
		return false
	}
	p.at += len(s)
	return true
}

// until returns the text before the next of the bytes stops, and skips it. It returns "" if
// there is none.
func (p *parser) until(stops string) string {
	i := strings.IndexAny(p.text[p.at:], stops)
	if i <= 0 {
		return ""
	}
	p.at += i
	return p.text[p.at-i : p.at]
}

func (p *parser) layout(depth int) (*Type, error) {
	if depth > maxNesting {
		return nil, p.fail("less nesting")
	}
	switch {
	case p.take("struct{"):
		return p.structure(depth)
	case p.take("map["):
		key, err := p.layout(depth + 1)
		if err != nil {
			return nil, err
		}
		if !p.take("]") {
			return nil, p.fail("]")
		}
		return p.over(Type{Kind: Map, Key: key, Text: "map[" + key.Text + "]"}, depth)
	case p.take("[]"):
		return p.over(Type{Kind: Slice, Text: "[]"}, depth)
	case p.take("["):
		digits := p.until("]")
		n, err := strconv.Atoi(digits)
		if err != nil || n < 0 || n > maxArray || !p.take("]") {
			return nil, p.fail("a number and ]")
		}
		return p.over(Type{Kind: Array, Size: n, Text: "[" + digits + "]"}, depth)
	case p.take("*"):
		return p.over(Type{Kind: Pointer, Text: "*"}, depth)
	case p.take("@"):
		return p.named(depth)
	case p.take("proto("):
		return p.proto()
	case p.take(DatedPrefix):
		l, err := p.over(Type{Kind: Dated, Text: DatedPrefix}, depth)
		if err == nil && !p.take(")") {
			return nil, p.fail(")")
		}
		if err == nil {
			l.Text += ")"
		}
		return l, err
	}
	from := p.at
	for p.at < len(p.text) && (p.text[p.at] >= 'a' && p.text[p.at] <= 'z' || p.text[p.at] >= '0' && p.text[p.at] <= '9' || p.text[p.at] == '+') {
		p.at++
	}
	name := p.text[from:p.at]
	l, ok := scalars[name]
	if !ok {
		p.at = from
		return nil, p.fail("a type")
	}
	l.Text = name
	return &l, nil
}

// over parses the element type that comes next and completes l with it.
func (p *parser) over(l Type, depth int) (*Type, error) {
	elem, err := p.layout(depth + 1)
	if err != nil {
		return nil, err
	}
	l.Elem = elem
	l.Text += elem.Text
	return &l, nil
}

func (p *parser) structure(depth int) (*Type, error) {
	l := &Type{Kind: Struct}
	for !p.take("}") {
		if len(l.Fields) > 0 && !p.take(";") {
			return nil, p.fail("; or }")
		}
		f := Field{Name: p.until(" <")}
		if f.Name == "" {
			return nil, p.fail("the name of a field")
		}
		if p.take("<") {
			was := p.until(">")
			if was == "" || !p.take(">") {
				return nil, p.fail("former names and >")
			}
			f.Was = strings.Split(was, ",")
		}
		if !p.take(" ") {
			return nil, p.fail("a space")
		}
		var err error
		if f.Type, err = p.layout(depth + 1); err != nil {
			return nil, err
		}
		if l.Field(f.Name) >= 0 {
			return nil, p.fail("each name once")
		}
		l.Fields = append(l.Fields, f)
	}
	return StructOf(l.Fields), nil
}

// StructOf returns the layout of a struct.
func StructOf(fields []Field) *Type {
	texts := make([]string, len(fields))
	for i, f := range fields {
		texts[i] = f.Name + " " + f.Type.Text
	}
	return &Type{Kind: Struct, Fields: fields, Text: "struct{" + strings.Join(texts, ";") + "}"}
}

// With returns l with another Elem; nil if elem is nil, as it is after an error.
func (l *Type) With(elem *Type) *Type {
	if elem == nil {
		return nil
	}
	end := ""
	if l.Kind == Named || l.Kind == Dated {
		end = ")"
	}
	c := *l
	c.Elem, c.Text = elem, strings.TrimSuffix(l.Text, l.Elem.Text+end)+elem.Text+end
	return &c
}

// Registered returns the name of the registered type that values of l belong to, or "".
func (l *Type) Registered() string {
	if l.Kind == Named {
		return l.Name
	}
	return l.Awaits
}

// Older returns the older version that the program can read, or nil.
func (l *Type) Older(version uint64) *Older {
	if i := slices.IndexFunc(l.Reads, func(o Older) bool { return o.Version == version }); i >= 0 {
		return &l.Reads[i]
	}
	return nil
}

// Field returns the index of the field with that name, or -1.
func (l *Type) Field(name string) int {
	return slices.IndexFunc(l.Fields, func(f Field) bool { return f.Name == name })
}

// named parses name/version(layout<version(layout)…>).
func (p *parser) named(depth int) (*Type, error) {
	l := &Type{Kind: Named, Name: p.until("/")}
	if l.Name == "" || !p.take("/") {
		return nil, p.fail("a name and /")
	}
	var err error
	if l.Version, l.Elem, err = p.version(depth, func() error {
		for p.take("<") {
			var o Older
			if o.Version, o.Type, err = p.version(depth, func() error { return nil }); err != nil {
				return err
			}
			if !p.take(">") {
				return p.fail(">")
			}
			l.Reads = append(l.Reads, o)
		}
		return nil
	}); err != nil {
		return nil, err
	}
	inner := Custom
	if l.Elem != nil {
		inner = l.Elem.Text
	}
	l.Text = fmt.Sprintf("@%s/%d(%s)", l.Name, l.Version, inner)
	return l, nil
}

// version parses version(layout…). It calls rest before the closing parenthesis.
func (p *parser) version(depth int, rest func() error) (v uint64, l *Type, err error) {
	if v, err = strconv.ParseUint(p.until("("), 10, 64); err != nil || !p.take("(") {
		return 0, nil, p.fail("a version and (")
	}
	if !p.take(Custom) {
		if l, err = p.layout(depth + 1); err != nil {
			return 0, nil, err
		}
	}
	if err := rest(); err != nil {
		return 0, nil, err
	}
	if !p.take(")") {
		return 0, nil, p.fail(")")
	}
	return v, l, nil
}

// proto parses name){number kind;…}.
func (p *parser) proto() (*Type, error) {
	from := p.at
	l := &Type{Kind: Proto, Name: p.until(")")}
	if l.Name == "" || !p.take("){") {
		return nil, p.fail("a name and ){")
	}
	for !p.take("}") {
		if len(l.Fields) > 0 && !p.take(";") {
			return nil, p.fail("; or }")
		}
		f := Field{Name: p.until(" ")}
		if f.Name == "" || !p.take(" ") {
			return nil, p.fail("the number of a field")
		}
		if f.Wire = p.until(";}"); f.Wire == "" {
			return nil, p.fail("a kind")
		}
		l.Fields = append(l.Fields, f)
	}
	l.Text = "proto(" + p.text[from:p.at]
	return l, nil
}

// Nilable reports whether l is a slice or a map.
func (l *Type) Nilable() bool { return l.Kind == Slice || l.Kind == Map || l.Text == "bytes" }

// Marshalled reports whether l is a type that is encoded by its own standard methods.
func (l *Type) Marshalled() bool {
	form, _, found := strings.Cut(l.Name, ":")
	return l.Kind == Named && l.Elem == nil && found && (form == "binary" || form == "gob" || form == "text")
}

// Contains reports whether is returns true for l or for one of its parts.
func (l *Type) Contains(is func(*Type) bool) bool {
	return l != nil && (is(l) || l.Key.Contains(is) || l.Elem.Contains(is) ||
		slices.ContainsFunc(l.Fields, func(f Field) bool { return f.Type.Contains(is) }))
}

// MinSize returns the length of the shortest value in bytes.
func (l *Type) MinSize() int {
	switch l.Kind {
	case Bool, Int, Uint, Float, Time:
		return l.Size
	case Array:
		return l.Size * min(l.Elem.MinSize(), 1<<20)
	case Dated:
		return DateSize + l.Elem.MinSize()
	case Struct:
		n := 0
		for _, f := range l.Fields {
			n += f.Type.MinSize()
		}
		return min(n, 1<<50)
	case Named:
		if l.Elem != nil {
			return l.Elem.MinSize()
		}
	}
	return 1
}

// AppendZero appends the encoding of the zero value of l.
func AppendZero(dst []byte, l *Type) []byte {
	switch l.Kind {
	case Bool, Int, Uint, Float, Time:
		return append(dst, make([]byte, l.Size)...)
	case Array:
		for range l.Size {
			if l.Elem.MinSize() == 0 {
				break
			}
			dst = AppendZero(dst, l.Elem)
		}
		return dst
	case Struct:
		for _, f := range l.Fields {
			dst = AppendZero(dst, f.Type)
		}
		return dst
	case Dated:
		return AppendZero(append(dst, make([]byte, DateSize)...), l.Elem)
	case Named:
		if l.Elem != nil {
			return AppendZero(dst, l.Elem)
		}
	}
	return append(dst, 0) // an empty string, a nil slice, map or pointer, a custom value of no bytes
}
