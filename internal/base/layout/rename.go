package layout

import (
	"fmt"
	"slices"
	"strings"
)

// Renames is what the former names of stored fields mean for a reader. Paths are those of the reader.
type Renames struct {
	// Reversed are the fields that the reader knows by a former name of the stored field.
	Reversed []Rename
	// Doubtful are the fields whose name has passed from one stored field to another. They are matched
	// by name, which is wrong if the reader is from before that.
	Doubtful []Doubt
	// Ignored are the fields whose tags would swap two stored names, which has no effect.
	Ignored []Rename
}

// Rename names a field of the reader, and a stored field of the same struct.
type Rename struct{ Path, Stored string }

// Doubt is a field of the reader whose name once belonged to the field Stored.
type Doubt struct {
	Rename
	// Older is true if the reader looks like one from that time: it drops the field Stored, or
	// declares the two fields in another order.
	Older bool
}

// Inherit returns the reader's layout r, in which each field also has the former names of the field
// of w that it reads, and first that field's name. So the result reads w with its tags alone, and
// passes all renames on to later programs when it is stored.
//
// With reverse, a field that w lacks reads the otherwise dropped field that formerly had its name.
// It is an error if there are several.
func Inherit(w, r *Type, reverse bool) (*Type, Renames, error) {
	h := heir{reverse: reverse}
	r = h.inherit(w, r, "")
	return r, h.Renames, h.err
}

// heir is the state of Inherit.
type heir struct {
	Renames
	reverse bool
	err     error
}

func (h *heir) inherit(w, r *Type, path string) *Type {
	if w == nil || r == nil || w.Awaits != "" {
		return r
	}
	within := func(w *Type, step string) *Type {
		c := *r
		c.Elem = h.inherit(w, r.Elem, path+step)
		return &c
	}
	switch {
	case w.Kind == Dated:
		return h.inherit(w.Elem, r, path)
	case r.Kind == Dated, r.Kind == Pointer && w.Kind != Pointer && (w.Kind != Named || r.Elem.Kind == Named):
		return within(w, "")
	case w.Kind == Named && r.Kind != Named:
		return h.inherit(w.Elem, r, path)
	case r.Kind == Named && w.Kind != Named && r.Older(0) == nil:
		return within(w, "")
	case w.Kind != r.Kind, w.Name != r.Name, w.Version != r.Version: // a function converts it, if anything
		return r
	case r.Kind == Struct:
		return h.structure(w, r, path)
	case r.Kind == Map:
		return within(w.Elem, "{}")
	case r.Kind == Slice, r.Kind == Array:
		return within(w.Elem, "[]")
	}
	return within(w.Elem, "")
}

func (h *heir) structure(w, r *Type, path string) *Type {
	if path != "" {
		path += "."
	}
	sources := make([]int, len(r.Fields))
	for i := range r.Fields {
		sources[i] = w.Source(r, i)
	}
	if h.reverse {
		h.overrideTags(w, r, path, sources)
		h.reverseRenames(w, r, path, sources)
	}
	c := *r
	c.Fields = slices.Clone(r.Fields)
	for i, f := range r.Fields {
		if sources[i] < 0 { // a tag that names a stored field has had no effect
			c.Fields[i].Was = slices.DeleteFunc(slices.Clone(f.Was), func(name string) bool { return w.Field(name) >= 0 })
			continue
		}
		old := w.Fields[sources[i]]
		if old.Name == f.Name {
			h.doubt(w, r, path, sources, i)
		}
		var was []string
		for n, name := range slices.Concat([]string{old.Name}, old.Was, f.Was) {
			other := n > len(old.Was) && w.Field(name) >= 0 // the tag names a field that f does not read
			if name != f.Name && !other && !slices.Contains(was, name) {
				was = append(was, name)
			}
		}
		c.Fields[i].Was, c.Fields[i].Type = was, h.inherit(old.Type, f.Type, path+f.Name)
	}
	return &c
}

// Source returns the index of the field of the struct l that field i of the reader r reads, or -1.
// That is the field with its name or, if there is none, with one of its former names that no field
// of r has now.
func (l *Type) Source(r *Type, i int) int {
	if at := l.Field(r.Fields[i].Name); at >= 0 {
		return at
	}
	for _, name := range r.Fields[i].Was {
		if at := l.Field(name); at >= 0 && r.Field(name) < 0 {
			return at
		}
	}
	return -1
}

// formerly reports whether the stored field s may be f under a later name, which r does not have.
func formerly(s, f Field, r *Type) bool {
	return slices.Contains(s.Was, f.Name) && r.Field(s.Name) < 0 && related(s.Type, f.Type)
}

// overrideTags handles a reader whose own rename lies in the past of a stored field, while the name
// in its tag has since been given to another field.
func (h *heir) overrideTags(w, r *Type, path string, sources []int) {
	for i, f := range r.Fields {
		if sources[i] < 0 || w.Fields[sources[i]].Name == f.Name {
			continue
		}
		tagged := w.Fields[sources[i]].Name
		if at := slices.IndexFunc(w.Fields, func(s Field) bool {
			return s.Name != tagged && formerly(s, f, r) && slices.Contains(s.Was, tagged)
		}); at >= 0 {
			sources[i] = at
			h.Reversed = append(h.Reversed, Rename{path + f.Name, w.Fields[at].Name})
		}
	}
}

// reverseRenames gives each stored field that would be dropped to the new field that has the most
// recent of its former names.
func (h *heir) reverseRenames(w, r *Type, path string, sources []int) {
	forward := slices.Clone(sources)
	for at, s := range w.Fields {
		if slices.Contains(forward, at) {
			continue
		}
		for _, name := range s.Was {
			i := r.Field(name)
			if i < 0 || forward[i] >= 0 || !formerly(s, r.Fields[i], r) {
				continue
			}
			for other, o := range w.Fields {
				if other != at && h.err == nil && !slices.Contains(forward, other) && formerly(o, r.Fields[i], r) {
					h.err = fmt.Errorf("field %s: the stored fields %s and %s both had that name; "+
						"say which one it is, with the tag `weir:\"was=%s\"` or `weir:\"was=%s\"`",
						path+name, s.Name, o.Name, s.Name, o.Name)
				}
			}
			sources[i] = at
			h.Reversed = append(h.Reversed, Rename{path + name, s.Name})
			break
		}
	}
}

// doubt examines field i of r, which reads the field of w with the same name.
func (h *heir) doubt(w, r *Type, path string, sources []int, i int) {
	f, at := r.Fields[i], w.Field(r.Fields[i].Name)
	renamed := slices.ContainsFunc(w.Fields[at].Was, func(name string) bool { return r.Field(name) >= 0 })
	confirmed := slices.ContainsFunc(f.Was, func(name string) bool {
		return name == f.Name || slices.Contains(w.Fields[at].Was, name)
	})
	for other, o := range w.Fields {
		j, read := r.Field(o.Name), slices.Contains(sources, other)
		switch {
		case other == at || !related(o.Type, f.Type):
		case !confirmed && (renamed || !read) && slices.Contains(o.Was, f.Name):
			older := !read || (slices.Index(sources, other) < i) != (other < at)
			h.Doubtful = append(h.Doubtful, Doubt{Rename{path + f.Name, o.Name}, older})
		case j > i && slices.Contains(f.Was, o.Name) && slices.Contains(r.Fields[j].Was, f.Name) &&
			!slices.Contains(o.Was, f.Name):
			h.Ignored = append(h.Ignored, Rename{path + f.Name, o.Name})
		}
	}
}

// related reports whether one of two layouts may have developed from the other.
func related(a, b *Type) bool {
	number := func(l *Type) bool { return l.Kind == Int || l.Kind == Uint || l.Kind == Float }
	switch {
	case a.Registered() != "" || b.Registered() != "":
		return true
	case a.Kind == Pointer:
		return related(a.Elem, b)
	case b.Kind == Pointer:
		return related(a, b.Elem)
	case a.Kind == b.Kind && a.Elem != nil:
		return related(a.Elem, b.Elem)
	}
	return a.Kind == b.Kind || number(a) && number(b)
}

// Description returns the text that Parse turns into l. Unlike Text, it has the former names and the
// readable versions. A nil layout is Custom.
func (l *Type) Description() string {
	switch {
	case l == nil:
		return Custom
	case l.Kind == Struct:
		fields := make([]string, len(l.Fields))
		for i, f := range l.Fields {
			if len(f.Was) > 0 {
				f.Name += "<" + strings.Join(f.Was, ",") + ">"
			}
			fields[i] = f.Name + " " + f.Type.Description()
		}
		return "struct{" + strings.Join(fields, ";") + "}"
	case l.Kind == Named:
		text := fmt.Sprintf("@%s/%d(%s", l.Name, l.Version, l.Elem.Description())
		for _, o := range l.Reads {
			text += fmt.Sprintf("<%d(%s)>", o.Version, o.Type.Description())
		}
		return text + ")"
	case l.Kind == Dated:
		return DatedPrefix + l.Elem.Description() + ")"
	case l.Kind == Map:
		return "map[" + l.Key.Description() + "]" + l.Elem.Description()
	case l.Elem != nil:
		return strings.TrimSuffix(l.Text, l.Elem.Text) + l.Elem.Description()
	}
	return l.Text
}
