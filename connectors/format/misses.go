package format

import (
	"reflect"
	"slices"

	"github.com/weirstream/weir/connectors/internal/rowtype"
)

// WithWarnings implements rowtype.Warner.
func (f *avroFormat[T]) WithWarnings(w *rowtype.Warnings) any {
	if f.err == nil && f.registry == nil {
		w.Warn(f.misses(f.reader)...)
	}
	own := *f
	own.warnings = w
	return &own
}

// misses returns the warnings of rowtype.Rules.Misses for records with the schema written.
func (f *avroFormat[T]) misses(written *node) []string {
	m := missFinder{resolver: resolver{inferred: f.inferred}, seen: map[typedPair]bool{}}
	m.value(f.reader, written, reflect.TypeFor[T](), false)
	if !f.inferred && f.registry != nil {
		for i := range m.warnings {
			m.warnings[i] += ", and use that name in format.AvroSchema"
		}
	}
	return m.warnings
}

// missFinder follows values from the writer's schema through the reader's into their Go types. A
// name may fail to match at either step.
type missFinder struct {
	resolver resolver
	seen     map[typedPair]bool
	warnings []string
}

type typedPair struct {
	pair
	t reflect.Type
}

// value follows a value of type w through r into a t. ambiguous is as in place.
func (m *missFinder) value(r, w *node, t reflect.Type, ambiguous bool) {
	t = rowtype.Pointee(t)
	key := typedPair{pair{r, w, ambiguous}, t}
	if m.seen[key] {
		return
	}
	m.seen[key] = true
	switch kind := t.Kind(); {
	case w.kind == "union":
		for _, b := range w.branches {
			m.value(r, b, t, w.isAmbiguous(b))
		}
	case r.kind == "union":
		if i := m.resolver.branch(r.branches, w); i >= 0 {
			m.value(r.branches[i], w, t, ambiguous)
		}
	case r.kind != w.kind:
	case r.items != nil && (kind == reflect.Slice || kind == reflect.Array || kind == reflect.Map):
		m.value(r.items, w.items, t.Elem(), false)
	case r.kind == "record" && kind == reflect.Struct && m.resolver.sameName(r, w, place{ambiguous: ambiguous}) == nil:
		m.record(r, w, t)
	}
}

func (m *missFinder) record(r, w *node, t reflect.Type) {
	unset := rowtype.Avro.Fields(t)
	read := make([]bool, len(w.fields))
	for _, f := range r.fields {
		from := f.in(w)
		of := fieldNamed(t, f.name)
		if from >= 0 && of != nil {
			read[from] = true
			unset = slices.DeleteFunc(unset, func(u rowtype.Field) bool { return u.Column == f.name })
			m.value(f.node, w.fields[from].node, of, false)
		}
	}
	var unread []string
	for i, f := range w.fields {
		if !read[i] {
			unread = append(unread, f.name)
		}
	}
	m.warnings = append(m.warnings, rowtype.Avro.Misses(t, unset, unread)...)
}
