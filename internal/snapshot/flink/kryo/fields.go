package kryo

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
)

// structure is a Go struct that a class of the job may be read as.
type structure struct {
	*layout.Type
	id    string // the layout with its tags
	names *dynamic.Names
	// order has the indexes of the fields without a tag, followed by the others in Kryo's order.
	order    []int
	untagged int
	noted    bool
}

func (s *structure) compare(other *structure) int { return strings.Compare(s.id, other.id) }

// structureOf returns the structure of l. Layouts that are equal, also in their tags, share it.
func (t *Twin) structureOf(l *layout.Type) *structure {
	if s := t.byLayout[l]; s != nil {
		return s
	}
	id := withTags(l)
	s := t.byText[id]
	if s == nil {
		s = &structure{Type: l, id: id, names: &dynamic.Names{Type: "a class in Kryo"}}
		tags := make([]string, len(l.Fields))
		for i, f := range l.Fields {
			if len(f.Was) > 0 {
				tags[i] = f.Was[0]
			} else {
				s.untagged++
			}
			s.order, s.names.Fields = append(s.order, i), append(s.names.Fields, cmp.Or(tags[i], f.Name))
		}
		slices.SortStableFunc(s.order, func(i, j int) int { return strings.Compare(tags[i], tags[j]) })
	}
	t.byLayout[l], t.byText[id] = s, s
	return s
}

// withTags returns a text that differs between layouts even if only the tags of a field do.
func withTags(l *layout.Type) string {
	if l == nil {
		return ""
	}
	text := l.Text + withTags(l.Key) + withTags(l.Elem)
	for _, f := range l.Fields {
		text += fmt.Sprint(f.Was) + withTags(f.Type)
	}
	return text
}

// form is a way in which an object is written. Only references from the same id may point to it.
type form struct {
	id string
	*class
}

func known(name string) form { return form{name, classes[name]} }

// own returns the form of a class that this package does not know. Its class is nil if the Twin can't
// read it either.
func (d *decoder) own(name string) form {
	t := d.trial
	if t == nil {
		return form{}
	}
	t.class = name
	switch {
	case t.Hooks[name] != nil:
		return d.hooked(name)
	case !d.s.writesFields(name):
		return form{}
	case strings.HasPrefix(name, "["):
		return d.objectArray()
	case d.want != nil && d.want.Kind == layout.Struct:
		return d.fields(name, t.structureOf(d.want))
	case len(t.structs) > 0:
		return d.fields(name, t.structs[d.choose(question{about: name}, len(t.structs))])
	}
	return form{}
}

// fields returns the form of a class that is read as s. name is "" if it is not stored.
func (d *decoder) fields(name string, s *structure) form {
	t := d.trial
	if name != "" { // two classes with the same struct could no longer be told apart
		if !slices.Contains(t.classes, name) {
			t.classes = append(t.classes, name)
		}
		q, class := question{about: s, n: -1}, slices.Index(t.classes, name)
		if other, ok := t.answers[q]; ok && other != class {
			d.Damaged("two classes are read as one struct")
		}
		t.answers[q] = class
	}
	if !s.noted {
		if t.unnoted == nil {
			t.unnoted = map[*structure]string{}
		}
		t.unnoted[s] = cmp.Or(name, t.unnoted[s])
	}
	return form{s.id, &class{read: func(d *decoder) any {
		values, left, untagged := make([]any, len(s.Fields)), slices.Clone(s.order), s.untagged
		for position := 0; len(left) > 0 && d.Err() == nil; position++ {
			next := d.choose(question{about: s, n: position}, min(untagged+1, len(left)))
			if next < untagged {
				untagged--
			}
			values[left[next]] = d.member(question{about: s.Fields[left[next]].Type}, s.Fields[left[next]].Type)
			left = slices.Delete(left, next, next+1)
		}
		return dynamic.Struct{Names: s.names, Values: values}
	}}}
}

// primitives maps the layouts of Go's numbers to the boxes of the Java types of the same size, and
// to the codes of these types. An int and a long are written alike.
var primitives = map[string]struct{ box, code string }{
	"bool": {"java.lang.Boolean", "Z"}, "int8": {"java.lang.Byte", "B"}, "uint8": {"java.lang.Byte", "B"},
	"int16": {"java.lang.Short", "S"}, "uint16": {"java.lang.Character", "C"},
	"int32": {"java.lang.Integer", "I"}, "uint32": {"java.lang.Integer", "I"},
	"int64": {"java.lang.Long", "J"}, "uint64": {"java.lang.Long", "J"},
	"float32": {"java.lang.Float", "F"}, "float64": {"java.lang.Double", "D"},
}

// member reads a field that becomes a value of the layout l. q stands for the field, and more has
// forms that it may have besides the usual ones.
func (d *decoder) member(q question, l *layout.Type, more ...form) any {
	for l.Kind == layout.Named && l.Elem != nil {
		l = l.Elem
	}
	p, ok := primitives[l.Text]
	if !ok {
		return d.part(q, l, more...)
	}
	forms := append([]form{known(p.box)}, more...)
	i := d.choose(q, len(forms)+1)
	if i == len(forms) {
		return classes[p.box].read(d)
	}
	v := d.instance(forms[i], true)
	if v == nil {
		d.Damaged("a number is null")
	}
	return v
}

// element reads an element, a key or a value of a collection. l is nil if its layout is not known.
func (d *decoder) element(l *layout.Type) any { return d.part(question{about: l, in: d.in}, l) }

// part reads an object or null. Kryo omits its class if the declared one is final.
func (d *decoder) part(q question, l *layout.Type, more ...form) (v any) {
	defer d.expect(l)()
	// All forms write null alike, so it answers no question.
	if next := d.Peek(1); l == nil || len(next) == 0 || next[0] == 0 {
		return d.tagged()
	}
	if final := d.final(q, more...); final.class != nil {
		v = d.instance(final, true)
	} else {
		v = d.tagged()
	}
	if !mayHold(d.want, v) {
		d.Damaged("an object is of another kind than its field")
	}
	return v
}

// expect makes l the layout of the next objects, and returns a function that undoes that.
func (d *decoder) expect(l *layout.Type) func() {
	outer := d.want
	d.want = underlying(l)
	return func() { d.want = outer }
}

// underlying returns l without pointers and names. l may be nil.
func underlying(l *layout.Type) *layout.Type {
	for l != nil && l.Elem != nil && (l.Kind == layout.Pointer || l.Kind == layout.Named) {
		l = l.Elem
	}
	return l
}

// parts returns the layouts of the keys and the values of the map that is being read, and of the
// elements of a collection. They are nil if they are not known.
func (d *decoder) parts() (key, value, element *layout.Type) {
	if d.want == nil {
		return nil, nil, nil
	}
	if e := underlying(d.want.Elem); d.want.Kind == layout.Slice && len(e.Fields) == 2 { // a map may become a slice of pairs
		return e.Fields[0].Type, e.Fields[1].Type, d.want.Elem
	}
	return d.want.Key, d.want.Elem, cmp.Or(d.want.Key, d.want.Elem) // a set may become a map
}

// final chooses among the final classes that can become d.want. It returns the zero form if the
// declared class is not final.
func (d *decoder) final(q question, more ...form) form {
	l := d.want
	if l == nil {
		return form{}
	}
	var all []func() form
	add := func(forms ...form) {
		for _, f := range forms {
			all = append(all, func() form { return f })
		}
	}
	add(form{})
	add(more...)
	for _, name := range d.finalClasses(l) {
		if !d.s.overridden(name) {
			add(known(name))
		}
	}
	switch {
	case l.Kind == layout.Struct && !d.s.ownCustom && !d.s.ownDefaults:
		all = append(all, func() form { return d.fields("", d.trial.structureOf(l)) })
	case l.Kind == layout.Slice || l.Kind == layout.Array:
		add(d.objectArray())
	}
	for _, name := range slices.Sorted(maps.Keys(d.trial.Hooks)) {
		if underlying(d.trial.Hooks[name].Result).Text == l.Text {
			all = append(all, func() form { return d.hooked(name) })
		}
	}
	return all[d.choose(q, len(all))]()
}

// finalClasses returns the final classes of the JDK that can become values of the layout l.
func (d *decoder) finalClasses(l *layout.Type) []string {
	const times = "java.time."
	switch p, primitive := primitives[l.Text]; {
	case primitive:
		return []string{p.box}
	case l.Text == "bytes":
		return []string{"[B"}
	case l.Kind == layout.String && d.v5: // there, each string of 16 bytes is also a UUID
		return []string{"java.lang.String"}
	case l.Kind == layout.String:
		return []string{"java.lang.String", "java.util.UUID"}
	case l.Text == "[16]uint8":
		return []string{"java.util.UUID", "[B"}
	case l.Kind == layout.Time:
		return []string{times + "Instant", times + "LocalDate", times + "LocalDateTime", times + "OffsetDateTime", times + "ZonedDateTime"}
	case len(l.Fields) == 2 && strings.EqualFold(l.Fields[0].Name, "time") && strings.EqualFold(l.Fields[1].Name, "zone"):
		return []string{times + "OffsetDateTime", times + "ZonedDateTime"}
	case (l.Kind == layout.Slice || l.Kind == layout.Array) && primitives[l.Elem.Text].code != "":
		return []string{"[" + primitives[l.Elem.Text].code}
	}
	return nil
}

// objectArray returns the form of an array of objects.
func (d *decoder) objectArray() form {
	_, _, l := d.parts()
	return form{"[L", &class{read: array(func(d *decoder) any {
		v := d.element(l)
		// A short list of strings also passes for an array whose string begins with the list's size.
		if s, ok := v.(string); ok && s != "" && s[0] < '\t' {
			d.Unsupported("a string in an array that begins with a control character")
		}
		return v
	})}}
}

// mayHold reports false if v is of a kind that l can't hold. It does not look into v.
func mayHold(l *layout.Type, v any) bool {
	is := func(kinds ...layout.Kind) bool { return slices.Contains(kinds, l.Kind) }
	switch v := v.(type) {
	case bool:
		return is(layout.Bool)
	case int64, float64:
		return is(layout.Int, layout.Uint, layout.Float)
	case string:
		return is(layout.String)
	case []byte:
		return is(layout.String) || is(layout.Array) && l.Size == len(v)
	case time.Time:
		return is(layout.Time)
	case dynamic.Zoned:
		return is(layout.Time, layout.String, layout.Struct)
	case dynamic.Ordered:
		return is(layout.Slice) || mayHold(l, v.Of)
	case dynamic.Decimal:
		return is(layout.Int, layout.Uint, layout.Float, layout.String, layout.Struct)
	case []any:
		return is(layout.Slice, layout.Array)
	case dynamic.Set:
		return is(layout.Slice, layout.Array, layout.Map)
	case dynamic.Map:
		return is(layout.Map)
	case dynamic.Struct:
		return is(layout.Struct)
	}
	return true
}
