package codec

import (
	"errors"
	"fmt"
	"reflect"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unsafe"

	"github.com/weirstream/weir/internal/base/layout"
)

// planner builds the plan of a type. path is its current place, for error messages.
type planner struct {
	path  string
	seen  []reflect.Type
	types *Types // may be nil
	// format1 makes the plan of format 1, which has neither zones nor empty slices and maps.
	format1 bool
	inKey   bool // the place is in the key of a map, where times are instants
}

func (b planner) at(s string) planner {
	b.path += s
	return b
}

func (b planner) fail(t reflect.Type, why string) error {
	return fmt.Errorf("%s has type %v, %s", b.path, t, why)
}

var timeType = reflect.TypeFor[time.Time]()

func (b planner) value(t reflect.Type) (*plan, error) {
	n := b.types.of(t)
	switch {
	case n == nil:
		return b.unnamed(t)
	case n.custom != nil:
		desc, err := n.description(b.types, layout.Custom)
		return subPlan(n.custom, desc), err
	}
	p, err := b.unnamed(t)
	if err != nil {
		return nil, err
	}
	named := *p
	named.desc, err = n.description(b.types, p.desc)
	return &named, err
}

// unnamed returns the plan of t as if it were not registered. The type's own methods for marshalling
// come last, because they often serve people or other systems, and leave something out.
func (b planner) unnamed(t reflect.Type) (*plan, error) {
	p, err := b.reflected(t)
	if err != nil {
		if m := marshalPlan(t); m != nil {
			return m, nil
		}
	}
	return p, err
}

// isTime reports whether t is time.Time, or is declared as it.
func isTime(t reflect.Type) bool { return t.Kind() == reflect.Struct && t.ConvertibleTo(timeType) }

// reflected returns the plan that encodes t by its parts.
func (b planner) reflected(t reflect.Type) (*plan, error) {
	if slices.Contains(b.seen, t) {
		return nil, b.fail(t, "which contains itself; recursive types have no codec, unless you register one with codec.Custom")
	}
	b.seen = append(slices.Clip(b.seen), t)
	switch {
	case isTime(t) && (b.format1 || b.inKey):
		return onePlan(opInstant, layout.InstantSize, layout.Instant), nil
	case isTime(t):
		return onePlan(opTime, timeSize, layout.ZonedTime), nil
	}
	switch t.Kind() {
	case reflect.Bool:
		return onePlan(opBool, 1, "bool"), nil
	case reflect.Int8, reflect.Uint8, reflect.Int16, reflect.Uint16, reflect.Int32, reflect.Uint32,
		reflect.Int64, reflect.Uint64, reflect.Int, reflect.Uint, reflect.Float32, reflect.Float64:
		size := int(t.Size())
		return &plan{steps: []step{copyStep(0, size)}, fixed: size, minimum: size, desc: scalarName(t)}, nil
	case reflect.String:
		p := onePlan(opString, 0, "string")
		p.strings = true
		return p, nil
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 {
			return b.slice(t)
		}
		p := onePlan(opBytes, 0, "bytes")
		if b.format1 {
			p.steps[0].n = 1
		}
		return p, nil
	case reflect.Array:
		return b.array(t)
	case reflect.Map:
		return b.mapping(t)
	case reflect.Pointer:
		if t.Implements(protoType) {
			return protoPlan(t), nil
		}
		return b.pointer(t)
	case reflect.Struct:
		return b.structure(t)
	}
	return nil, b.fail(t, "which has no codec; use a concrete data type, register one with codec.Custom, or keep it out of records and state")
}

// onePlan returns a plan with a single step. fixed is 0 if the encoding starts with a
// length.
func onePlan(o op, fixed int, desc string) *plan {
	return &plan{steps: []step{{op: o}}, fixed: fixed, minimum: max(1, fixed), desc: desc}
}

// scalarName returns the name of a layout, not of the Go type: int and int64 have the same
// one.
func scalarName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Int:
		return "int64"
	case reflect.Uint:
		return "uint64"
	}
	return t.Kind().String()
}

// maxUnrolled is the highest number of steps for which an array is unrolled in the plan of
// its parent.
const maxUnrolled = 16

func (b planner) array(t reflect.Type) (*plan, error) {
	e, err := b.at("[]").value(t.Elem())
	if err != nil {
		return nil, err
	}
	n, size := t.Len(), t.Elem().Size()
	p := &plan{fixed: n * e.fixed, minimum: n * e.minimum, strings: e.strings, omits: e.omits, desc: fmt.Sprintf("[%d]%s", n, e.desc)}
	switch {
	case n == 0 || len(e.steps) == 0:
	case e.memory(size):
		p.steps = []step{copyStep(0, n*e.fixed)}
	case n <= maxUnrolled/len(e.steps):
		for i := range n {
			p.add(uintptr(i)*size, e)
		}
	default:
		p.steps = []step{{op: opSub, sub: &arrayWalker{e, n, size}}}
	}
	return p, nil
}

func (b planner) slice(t reflect.Type) (*plan, error) {
	e, err := b.at("[]").value(t.Elem())
	if err != nil {
		return nil, err
	}
	if e.minimum == 0 {
		return nil, b.fail(t, "a slice of values that take no bytes; use a count")
	}
	w := &sliceWalker{elem: e, typ: t, size: t.Elem().Size(), memory: e.memory(t.Elem().Size()), format1: b.format1}
	return subPlan(w, "[]"+e.desc, e), nil
}

func (b planner) pointer(t reflect.Type) (*plan, error) {
	e, err := b.at("*").value(t.Elem())
	if err != nil {
		return nil, err
	}
	return subPlan(&pointerWalker{onHeap(e), t.Elem()}, "*"+e.desc, e), nil
}

func (b planner) mapping(t reflect.Type) (*plan, error) {
	keys := b.at("{key}")
	keys.inKey = true
	k, err := keys.value(t.Key())
	if err != nil {
		return nil, err
	}
	if _, err := keyPlanOf(t.Key(), b.path+"{key}"); err != nil {
		return nil, err // for example, a pointer is a different key after decoding
	}
	e, err := b.at("{}").value(t.Elem())
	if err != nil {
		return nil, err
	}
	if k.minimum == 0 {
		return nil, b.fail(t, "a map with keys that take no bytes")
	}
	w := &mapWalker{key: k, elem: e, typ: t, format1: b.format1}
	if !b.format1 {
		w.unstable = unstable(k)
	}
	return subPlan(w, "map["+k.desc+"]"+e.desc, k, e), nil
}

// unstable returns the reason why a map's key with the plan k may be another one after decoding, or nil.
func unstable(k *plan) error {
	l, _ := layout.Parse(k.desc) // plans have valid descriptions
	switch {
	case l.Contains(func(l *layout.Type) bool { return l.Kind == layout.Time }):
		return errors.New("it has a time that is not in UTC, and Go tells such keys apart by the address of their location, " +
			"so the entry would not be found again; write t.UTC() or t.Unix() in the key")
	case l.Contains(func(l *layout.Type) bool { return l.Kind == layout.Named && l.Elem == nil }):
		return errors.New("its codec.Custom decodes it to another key, so the entry would not be found again; correct that codec")
	}
	return nil
}

// subPlan returns the plan whose only step is w. parts are the plans that w uses.
func subPlan(w walker, desc string, parts ...*plan) *plan {
	p := onePlan(opSub, 0, desc)
	p.steps[0].sub = w
	for _, e := range parts {
		p.strings, p.omits = p.strings || e.strings, p.omits || e.omits
	}
	return p
}

func (b planner) structure(t reflect.Type) (*plan, error) {
	p := &plan{flat: true}
	varies := false
	for i := range t.NumField() {
		f := t.Field(i)
		if f.Tag.Get("weir") == "-" || f.Name == "_" {
			p.omits = p.omits || f.Name != "_"
			continue
		}
		fb := b.at("." + f.Name)
		name, err := fieldName(f)
		if err != nil {
			return nil, fb.fail(f.Type, err.Error())
		}
		embedded := f.Anonymous && f.Type.Kind() == reflect.Struct && f.Type != timeType
		if !f.IsExported() && !embedded {
			return nil, b.unexported(t, f)
		}
		e, err := fb.value(f.Type)
		if err != nil {
			return nil, err
		}
		p.add(f.Offset, e)
		p.fixed += e.fixed
		p.minimum += e.minimum
		varies = varies || e.fixed == 0 && e.minimum > 0
		switch {
		case embedded && b.types.of(f.Type) != nil:
			return nil, fb.fail(f.Type, "which is embedded but registered as a type of its own; give the field a name")
		case embedded && e.flat:
			p.fields = append(p.fields, e.fields...)
		default:
			p.fields = append(p.fields, name+" "+e.desc)
		}
	}
	if varies {
		p.fixed = 0
	}
	var err error
	p.desc, err = structDescription(b.path, p.fields)
	return p, err
}

// unexported returns the error for the field f of the struct t. Users can change only their own types.
func (b planner) unexported(t reflect.Type, f reflect.StructField) error {
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Path != "" &&
		f.PkgPath != "main" && !strings.HasPrefix(strings.TrimSuffix(f.PkgPath, "_test")+"/", info.Main.Path+"/") {
		return b.fail(t, "which has unexported fields, and no methods such as MarshalBinary and UnmarshalBinary; "+
			"register a codec for it with codec.Custom, or tag the field `weir:\"-\"` to leave it out")
	}
	return b.at("."+f.Name).fail(f.Type, "and is not exported: it would be lost; export it, tag it `weir:\"-\"` to leave it out, "+
		"or register a codec for "+typeName(t)+" with codec.Custom")
}

// fieldName returns the name of a field in a description: its name in Go or the one in its
// tag, `weir:"name=N"`, followed by its former names, `weir:"was=A,was=B"`.
func fieldName(f reflect.StructField) (string, error) {
	name, tag := f.Name, f.Tag.Get("weir")
	var was []string
	for option := range strings.SplitSeq(tag, ",") {
		key, value, _ := strings.Cut(option, "=")
		if tag == "" {
			break
		}
		if key != "name" && key != "was" || !validFieldName(value) {
			return "", fmt.Errorf("and the tag weir:%q, which is not understood; there are name=N, was=N and -", tag)
		}
		if key == "name" {
			name = value
		} else {
			was = append(was, value)
		}
	}
	if len(was) > 0 {
		name += "<" + strings.Join(was, ",") + ">"
	}
	return name, nil
}

// validFieldName reports whether name could be the name of a field in Go.
func validFieldName(name string) bool {
	for i, c := range name {
		if c != '_' && !unicode.IsLetter(c) && (i == 0 || !unicode.IsDigit(c)) {
			return false
		}
	}
	return name != ""
}

// structDescription returns the description of a struct. Fields are matched by name, also
// those of embedded structs, so no name may occur twice.
func structDescription(path string, fields []string) (string, error) {
	names := map[string]bool{}
	for _, f := range fields {
		name, _, _ := strings.Cut(f, " ")
		name, _, _ = strings.Cut(name, "<")
		if names[name] {
			return "", fmt.Errorf("%s has two fields named %s, one of them in an embedded struct; give the embedded struct a name", path, name)
		}
		names[name] = true
	}
	return "struct{" + strings.Join(fields, ";") + "}", nil
}

// Plans copy memory, so they are only valid on little-endian 64-bit machines.
func init() {
	if one := uint16(1); *(*byte)(unsafe.Pointer(&one)) != 1 || strconv.IntSize != 64 {
		panic("weir: BUG: codec needs a little-endian machine of 64 bits (amd64, arm64)")
	}
}
