package tables

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/operator/windowing"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/window"
)

// part identifies a component of an entry, such as its key or its value. A part is encoded as the
// concatenation of its columns.
type part uint8

const (
	keyPart part = iota
	mapKeyPart
	valuePart
	timePart // of a timer, or of the last write
	subtaskPart
	indexPart   // within the subtask's list
	derivedPart // not stored; computed from another column
	parts
)

// entry holds the encoding of each part.
type entry [parts][]byte

// column is a column of a table.
type column struct {
	name string
	part part
	l    *layout.Type // a result of table.plain
	// derive computes a derived column from its source column, whose index is source.
	derive func(any) any
	source int
}

// Names of columns that are not fields.
const (
	keyColumn     = "key"
	valueColumn   = "value"
	writtenColumn = "written_at"
)

// Values of layout.Type.Text for types that exist only in tables.
const (
	millisText  = "a time in ms" // an int64
	nothingText = "nothing"      // a value without bytes; its cell is true, because Parquet has no empty group
)

// Values of Table.Times.
const (
	allTimes  = "all"
	someTimes = "some"
)

// table maps a state to columns.
type table struct {
	*state
	columns []column
	leaves  map[*layout.Type]*leaf
	lists   map[*layout.Type]string // the paths of the slices and maps
	nulls   []string                // as Table.Nulls
	// undated leaves out the times of the elements of a list with a TTL.
	undated bool
	// unlisted is set when a table without a manifest entry is imported. zoneless is set when the
	// table may come from an export, so that its times must not have a zone.
	unlisted, zoneless bool
	id                 []byte // scratch buffer of the method identity
}

// newTable returns the table of a state. times and nulls are as in Table.
func newTable(s *state, times string, nulls []string) (*table, error) {
	t := &table{state: s, leaves: map[*layout.Type]*leaf{}, lists: map[*layout.Type]string{}, nulls: nulls, undated: times == "" && s.TTL}
	key, mapKey, value, err := s.layouts()
	if err != nil {
		return nil, refuse("%v can't be written as columns: %w", s, err)
	}
	if key != nil {
		t.flatten(keyPart, keyColumn, keyColumn+"_", key)
	} else if s.Kind != metapb.StateKind_STATE_KIND_BROADCAST {
		t.add(subtaskPart, "subtask", scalar("int64"))
		t.add(indexPart, "index", scalar("int64"))
	}
	if mapKey != nil && !t.addWindow() {
		t.flatten(mapKeyPart, "map_key", "map_key_", mapKey)
	}
	switch {
	case s.Kind == metapb.StateKind_STATE_KIND_TIMER:
		t.add(timePart, "time", millis())
		return t, nil
	case times == allTimes:
		t.add(timePart, writtenColumn, millis())
	case times == someTimes:
		t.add(timePart, writtenColumn, &layout.Type{Kind: layout.Pointer, Elem: millis()})
	}
	t.flatten(valuePart, valueColumn, "", value)
	if s.position != nil && len(s.Value) == 0 {
		t.addPosition()
	}
	return t, nil
}

// addPosition adds a derived column that shows the split in the last column as JSON. Its cells are
// null if the connector is unknown.
func (t *table) addPosition() {
	t.add(derivedPart, "position", scalar("*string"))
	c := &t.columns[len(t.columns)-1]
	c.source, c.derive = len(t.columns)-2, func(entry any) any {
		shown, ok := t.position(entry.([]byte))
		if text, err := json.Marshal(shown); ok && err == nil {
			return string(text)
		}
		return nil
	}
}

// layouts parses the schemas of s. For a broadcast state, it splits the entry's type into key and
// value.
func (s *state) layouts() (key, mapKey, value *layout.Type, err error) {
	parse := func(schema codec.Schema) (l *layout.Type) {
		if err != nil || len(schema) == 0 {
			return nil
		}
		var info codec.SchemaInfo
		if info, err = schema.Parse(); err == nil {
			l, err = layout.Parse(info.Description)
		}
		return l
	}
	if value = parse(s.Value); value == nil {
		value = scalar("bytes")
	}
	if s.Keyed() {
		key, mapKey = parse(s.Op.KeySchema), parse(s.MapKey)
	}
	switch {
	case err != nil:
	case s.Keyed() && (key == nil || len(s.Value) == 0 && s.Kind != metapb.StateKind_STATE_KIND_TIMER):
		err = fmt.Errorf("it has no schema")
	case s.Kind == metapb.StateKind_STATE_KIND_BROADCAST && len(value.Fields) != 2:
		err = fmt.Errorf("its entries are no pairs")
	case s.Kind == metapb.StateKind_STATE_KIND_BROADCAST:
		key, value = value.Fields[0].Type, value.Fields[1].Type
	case s.Kind == metapb.StateKind_STATE_KIND_LIST:
		if s.Name == operator.WindowsState || s.Name == operator.SessionsState {
			for i, f := range value.Fields {
				if (f.Name == "Start" || f.Name == "End") && f.Type.Text == "int64" {
					value.Fields[i].Type = millis()
				}
			}
		}
		value = &layout.Type{Kind: layout.Slice, Elem: value, Text: "[]" + value.Text}
	}
	return key, mapKey, value, err
}

func scalar(text string) *layout.Type {
	l, _ := layout.Parse(text) // callers pass constants
	return l
}

func millis() *layout.Type { return &layout.Type{Kind: layout.Int, Size: 8, Text: millisText} }

// addWindow adds columns for the start and the end of a pane. One of them is the pane's map key,
// and the other is derived from it. It returns false for states without panes, and for sessions,
// whose panes keep their map keys when they merge.
func (t *table) addWindow() bool {
	l, ok, err := windowing.ParseShape(t.Op.StateShape)
	if !ok || err != nil || l.Assigner.Kind() == window.Sessions || l.Assigner.Kind() == window.Whole ||
		!slices.Contains([]string{operator.PanesState, operator.RightPanesState, operator.TriggersState}, t.Name) {
		return false
	}
	g, start, end := l.Assigner.Grid(), mapKeyPart, derivedPart
	derived, source := len(t.columns)+1, len(t.columns)
	if l.Sliced {
		start, end, derived, source = end, start, source, derived
	}
	t.add(start, "window_start", millis())
	t.add(end, "window_end", millis())
	var spans []window.Span
	t.columns[derived].source, t.columns[derived].derive = source, func(v any) any {
		at := window.Clamp(v.(int64))
		if l.Sliced {
			return g.Slice(at - 1).Start
		}
		spans = g.Windows(spans[:0], at)
		if i := slices.IndexFunc(spans, func(s window.Span) bool { return s.Start == at }); i >= 0 {
			return spans[i].End
		}
		return at
	}
	return true
}

// flatten adds a column for each field if l is a struct, and otherwise a single column called name.
func (t *table) flatten(p part, name, prefix string, l *layout.Type) {
	for l.Kind == layout.Named && l.Elem != nil {
		l = l.Elem
	}
	if l.Kind != layout.Struct || l.MinSize() == 0 {
		t.add(p, name, l)
		return
	}
	for _, f := range l.Fields {
		if f.Type.MinSize() > 0 {
			t.add(p, prefix+f.Name, f.Type)
		}
	}
}

func (t *table) add(p part, name string, l *layout.Type) {
	name = uniqueName(name, t.names())
	t.columns = append(t.columns, column{name: name, part: p, l: t.plain(l, name)})
}

func (t *table) names() (all []string) {
	for _, c := range t.columns {
		all = append(all, c.name)
	}
	return all
}

// uniqueName returns name, with a numeric suffix if it is taken. Names are compared without regard
// to case, as DuckDB and some file systems do.
func uniqueName(name string, taken []string) string {
	free := name
	for n := 2; slices.ContainsFunc(taken, func(s string) bool { return strings.EqualFold(s, free) }); n++ {
		free = fmt.Sprintf("%s_%d", name, n)
	}
	return free
}

// nullable reports whether l is a slice or a map whose cells are null if it is nil.
func (t *table) nullable(l *layout.Type) bool {
	if len(t.nulls) == 0 {
		return false
	}
	path, ok := t.lists[l]
	return ok && slices.Contains(t.nulls, path)
}

// plain returns a layout with the same encoding as l that uses only the types that both formats
// support: leaves, lists, maps, non-empty structs, and pointers to these. path identifies l in
// messages.
func (t *table) plain(l *layout.Type, path string) *layout.Type {
	p := *l
	if l.Nilable() {
		t.lists[&p] = path
	}
	switch {
	case l.MinSize() == 0:
		p = layout.Type{Kind: layout.Struct, Text: nothingText}
	case l.Kind == layout.Named && l.Elem != nil:
		return t.plain(l.Elem, path)
	case l.Kind == layout.Named:
		return t.plain(scalar("bytes"), path)
	case l.Kind == layout.Proto:
		return t.plain(scalar("*bytes"), path)
	case l.Kind == layout.Dated && t.undated:
		p.Elem = t.plain(l.Elem, path)
		return &p
	case l.Kind == layout.Dated:
		return t.plain(layout.StructOf([]layout.Field{{Name: writtenColumn, Type: millis()}, {Name: valueColumn, Type: l.Elem}}), path)
	case l.Kind == layout.Struct:
		var names []string
		p.Fields = nil
		for _, f := range l.Fields {
			if name := uniqueName(f.Name, names); f.Type.MinSize() > 0 {
				names, p.Fields = append(names, name), append(p.Fields, layout.Field{Name: name, Type: t.plain(f.Type, path+"."+name)})
			}
		}
		return layout.StructOf(p.Fields)
	case l.Kind == layout.Pointer:
		if p.Elem = t.plain(l.Elem, path); p.Elem.Kind == layout.Pointer || t.nullable(p.Elem) { // a cell has only one kind of null
			p.Elem = layout.StructOf([]layout.Field{{Name: valueColumn, Type: p.Elem}})
		}
		return &p
	case l.Kind == layout.Map:
		p.Key, p.Elem = t.plain(l.Key, path+"{key}"), t.plain(l.Elem, path+"{}")
		return &p
	case l.Kind == layout.Slice || l.Kind == layout.Array:
		// An array of bytes is a leaf, also if the type of its elements is registered.
		if p.Elem = t.plain(l.Elem, path+"[]"); l.Kind == layout.Slice || p.Elem.Text != "uint8" {
			return &p
		}
		delete(t.leaves, p.Elem)
	}
	t.leaves[&p] = &leaf{path: path}
	return &p
}
