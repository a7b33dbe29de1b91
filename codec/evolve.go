package codec

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/layout"
)

// evolution finds out how to convert values from one layout to another. It notes the
// differences, such as dropped and new fields.
type evolution struct {
	types   *Types // nil: only check whether conversion is possible
	notes   []string
	dropped []string // paths of the fields whose contents are lost
	// replaying is set if the reader is an earlier program, whose Up and Old are not available.
	replaying bool
	result    *layout.Type // set by evolve, unless it has not parsed the layouts
}

// cannot returns the reason why a layout can't be converted. at is the place in the value,
// or "".
func cannot(at, format string, args ...any) error {
	if at != "" {
		at += " "
	}
	return errors.New(at + fmt.Sprintf(format, args...))
}

func (e *evolution) note(path, format string, args ...any) {
	if path != "" {
		path = "field " + path + " "
	}
	e.notes = append(e.notes, path+fmt.Sprintf(format, args...))
}

// drop notes a stored field that the reader's type does not have.
func (e *evolution) drop(path, typ string) {
	e.note(path, "%s is dropped", typ)
	e.dropped = append(e.dropped, path)
}

// noteType notes a change of type, if there is one.
func (e *evolution) noteType(w, r *layout.Type, path string) {
	if w.Text != r.Text {
		e.note(path, "%s becomes %s", w.Text, r.Text)
	}
}

// from returns a mover that converts values of w to r, and the layout of its results. That is r
// with the origins of its fields and, while replaying, with the parts of w that await an upgrade.
// path is the place of the values in the whole value, "" for the whole value itself.
func (e *evolution) from(w, r *layout.Type, path string) (mover, *layout.Type, error) {
	switch {
	case w.Kind == layout.Dated || r.Kind == layout.Dated:
		return e.dated(w, r, path)
	case r.Kind == layout.Pointer && r.Elem.Kind == layout.Named && r.Elem.Name == w.Registered():
		return e.toPointer(w, r, path)
	case w.Awaits != "":
		return e.awaited(w, r, path)
	case w.Kind == layout.Named || r.Kind == layout.Named:
		return e.named(w, r, path)
	case w.Kind == r.Kind:
		return e.sameKind(w, r, path)
	case r.Kind == layout.Pointer:
		return e.toPointer(w, r, path)
	case w.Kind == layout.Uint && r.Kind == layout.Int && r.Size > w.Size,
		w.Kind == layout.Int && r.Kind == layout.Float && mantissa(r) >= 8*w.Size-1,
		w.Kind == layout.Uint && r.Kind == layout.Float && mantissa(r) >= 8*w.Size:
		e.noteType(w, r, path)
		return &widen{w, r}, r, nil
	}
	return nil, nil, e.differ(w, r, path)
}

// toPointer is from for a value that the reader keeps behind a pointer.
func (e *evolution) toPointer(w, r *layout.Type, path string) (mover, *layout.Type, error) {
	e.noteType(w, r, path)
	m, elem, err := e.from(w, r.Elem, path)
	return &toPointer{m}, r.With(elem), err
}

func (e *evolution) differ(w, r *layout.Type, path string) error {
	if path == "" {
		return cannot("", "stored as %s, the program has %s", w.Text, r.Text)
	}
	return cannot("field "+path, "is stored as %s, the program has %s", w.Text, r.Text)
}

// mantissa returns how many bits of an integer a float can hold exactly.
func mantissa(l *layout.Type) int {
	if l.Size == 4 {
		return 24
	}
	return 53
}

// sameKind is from for two layouts of the same kind.
func (e *evolution) sameKind(w, r *layout.Type, path string) (mover, *layout.Type, error) {
	switch w.Kind {
	case layout.Bool, layout.String:
		if e.noteType(w, r, path); w.Nilable() && !r.Nilable() {
			return bytesToString{}, r, nil
		}
		return &copied{w}, r, nil
	case layout.Time:
		switch {
		case w.Size == r.Size:
			return &copied{w}, r, nil
		case w.Size < r.Size:
			e.note(path, "now keeps its location; stored times are in UTC")
			return inUTC{}, r, nil
		}
	case layout.Int, layout.Uint, layout.Float:
		switch e.noteType(w, r, path); {
		case w.Size == r.Size:
			return &copied{w}, r, nil
		case w.Size < r.Size:
			return &widen{w, r}, r, nil
		}
	case layout.Array:
		if w.Size == r.Size {
			m, elem, err := e.from(w.Elem, r.Elem, path+"[]")
			return &arrayMover{w, m}, r.With(elem), err
		}
	case layout.Slice:
		m, elem, err := e.from(w.Elem, r.Elem, path+"[]")
		return &sliceMover{nil, w.Elem, m}, r.With(elem), err
	case layout.Map:
		if w.Key.Text == r.Key.Text {
			m, elem, err := e.from(w.Elem, r.Elem, path+"{}")
			return &sliceMover{w.Key, w.Elem, m}, r.With(elem), err
		}
	case layout.Pointer:
		m, elem, err := e.from(w.Elem, r.Elem, path)
		return &pointerMover{m}, r.With(elem), err
	case layout.Struct:
		return e.structure(w, r, path)
	case layout.Proto:
		return e.proto(w, r, path)
	}
	return nil, nil, e.differ(w, r, path)
}

// structure matches fields by name. A field of r gets the value of the field of w with its
// name or, if there is none, with one of its former names.
func (e *evolution) structure(w, r *layout.Type, path string) (mover, *layout.Type, error) {
	m := &structMover{from: w.Fields, parts: make([]structPart, len(r.Fields))}
	fields := slices.Clone(r.Fields)
	taken := make([]bool, len(w.Fields))
	var problems []string
	for i, f := range r.Fields {
		at := w.Source(r, i)
		if at < 0 {
			e.note(dot(path, f.Name), "%s is new", f.Type.Text)
			m.parts[i] = structPart{-1, nil, layout.AppendZero(nil, f.Type)}
			continue
		}
		if taken[at] {
			problems = append(problems, fmt.Sprintf("field %s and another one of the program both were %s", dot(path, f.Name), w.Fields[at].Name))
			continue
		}
		taken[at] = true
		old := w.Fields[at]
		if old.Name != f.Name {
			e.note(dot(path, f.Name), "was %s", old.Name)
		}
		part, typ, err := e.from(old.Type, f.Type, dot(path, f.Name))
		if err != nil {
			problems = append(problems, err.Error())
		}
		m.parts[i] = structPart{at, part, nil}
		fields[i].Type, fields[i].Origin = typ, old.Origin
	}
	if len(problems) > 0 {
		return nil, nil, errors.New(strings.Join(problems, "; "))
	}
	for i, f := range w.Fields {
		if !taken[i] {
			e.drop(dot(path, f.Name), f.Type.Text)
		}
	}
	if len(w.Fields) > 0 && len(r.Fields) > 0 && !slices.Contains(taken, true) {
		return nil, nil, cannot("", "%sno field of the stored %s is in the program's %s", prefixed(path), w.Text, r.Text)
	}
	return m, layout.StructOf(fields), nil
}

func dot(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

func prefixed(path string) string {
	if path == "" {
		return ""
	}
	return "field " + path + ": "
}

// named is from if at least one of the layouts is of a registered type.
func (e *evolution) named(w, r *layout.Type, path string) (mover, *layout.Type, error) {
	at := prefixed(path)
	switch {
	case r.Kind != layout.Named: // the program no longer registers the type
		if w.Elem == nil {
			return nil, nil, cannot("", "%sstored as %s version %d, which only its own codec reads", at, w.Name, w.Version)
		}
		return e.from(w.Elem, r, path)
	case w.Kind != layout.Named: // stored before the type was registered
		if r.Elem == nil || r.Older(0) != nil {
			return e.upgrade(w, r, path)
		}
		m, elem, err := e.from(w, r.Elem, path)
		return m, r.With(elem), err
	case w.Name != r.Name:
		return nil, nil, cannot("", "%sstored as %s, the program keeps %s there", at, w.Name, r.Name)
	case w.Version != r.Version:
		return e.upgrade(w, r, path)
	case w.Elem == nil && r.Elem == nil:
		return &copied{w}, r, nil
	case w.Elem != nil && r.Elem != nil:
		m, elem, err := e.from(w.Elem, r.Elem, path)
		return m, r.With(elem), err
	}
	return nil, nil, cannot("", "%s%s version %d is stored by another codec; give the new one another version", at, w.Name, w.Version)
}

// awaited is from for values that an earlier program converted with a function when it read them.
// Matching their fields instead would give them another meaning than the values that it rewrote.
func (e *evolution) awaited(w, r *layout.Type, path string) (mover, *layout.Type, error) {
	if r.Kind != layout.Named || r.Name != w.Awaits || r.Version <= w.Version {
		return nil, nil, cannot("", "%ssome values may still be version %d of %s, which an earlier program converted with a function; "+
			"register the type with a higher version and codec.Up(%d, …)", prefixed(path), w.Version, w.Awaits, w.Version)
	}
	return e.upgrade(w, r, path)
}

// upgrade is from for values of another version of the registered type r. Values from before it
// was registered have version 0.
func (e *evolution) upgrade(w, r *layout.Type, path string) (mover, *layout.Type, error) {
	unchanged := *w
	if e.replaying {
		unchanged.Awaits = r.Name
		return &copied{w}, &unchanged, nil
	}
	unchanged.Awaits = ""
	stored, o := &unchanged, r.Older(w.Version)
	if w.Kind == layout.Named {
		stored = w.Elem
	}
	switch {
	case o == nil:
		return nil, nil, cannot("", "%sstored as version %d of %s, the program has version %d and does not read the other one; add codec.Up(%d, …)",
			prefixed(path), w.Version, r.Name, r.Version, w.Version)
	case (o.Type == nil) != (stored == nil):
		return nil, nil, cannot("", "%sversion %d of %s is stored by another codec than the one that the program reads it with", prefixed(path), o.Version, r.Name)
	}
	var inner mover = &copied{w}
	result := r
	if stored != nil {
		var err error
		if inner, result, err = e.from(stored, o.Type, path); err != nil {
			return nil, nil, err
		}
		// What the function does with its argument is not known, so that stands for the result.
		result = layout.StructOf([]layout.Field{{Name: fmt.Sprintf("Up(%d)", o.Version), Type: result}})
	}
	e.notes = append(e.notes, fmt.Sprintf("%sversion %d of %s becomes version %d", prefixed(path), o.Version, r.Name, r.Version))
	if e.types == nil {
		return inner, result, nil
	}
	convert, err := e.types.upgrade(r.Name, o.Version)
	return &upgraded{inner, convert}, result, err
}

// proto compares the layouts of protocol buffers by field number, with the compatibility
// rules of protobuf. The encoding is not changed, so the result still has the dropped fields.
func (e *evolution) proto(w, r *layout.Type, path string) (mover, *layout.Type, error) {
	if w.Name != r.Name {
		return nil, nil, cannot("", "%sstored as message %s, the program keeps %s there", prefixed(path), w.Name, r.Name)
	}
	result := *r
	result.Fields = slices.Clone(r.Fields)
	for _, f := range w.Fields {
		i := r.Field(f.Name)
		switch {
		case i < 0:
			if !f.Unknown {
				e.drop(dot(path, f.Name), f.Wire)
			}
			f.Unknown = true
			result.Fields = append(result.Fields, f)
		case f.Wire == r.Fields[i].Wire:
		case !sameOnWire(f.Wire, r.Fields[i].Wire):
			return nil, nil, cannot(prefixed(path)+"field "+f.Name+" of "+w.Name, "is stored as %s, the program has %s", f.Wire, r.Fields[i].Wire)
		default:
			e.note(dot(path, f.Name), "%s becomes %s", f.Wire, r.Fields[i].Wire)
		}
	}
	for _, f := range r.Fields {
		if w.Field(f.Name) < 0 {
			e.note(dot(path, f.Name), "%s is new", f.Wire)
		}
	}
	return &copied{w}, &result, nil
}

// sameOnWire reports whether a field may change from one kind to another without changing
// the meaning of its bytes (protobuf.dev, "Updating a message type").
func sameOnWire(from, to string) bool {
	single, fromKind := cutCardinality(from)
	singleTo, toKind := cutCardinality(to)
	if !single && singleTo {
		return false // all values but the last would be lost
	}
	wider := map[string][]string{
		"bool": {"int32", "int64", "uint32", "uint64"}, "enum": {"int32", "int64"},
		"int32": {"int64"}, "uint32": {"uint64", "int64"}, "sint32": {"sint64"}, "string": {"bytes"},
	}
	return fromKind == toKind || slices.Contains(wider[fromKind], toKind)
}

func cutCardinality(wire string) (single bool, kind string) {
	kind, repeated := strings.CutPrefix(wire, "repeated ")
	return !repeated, kind
}
