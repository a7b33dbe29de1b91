package codec

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/weirstream/weir/internal/base/layout"
)

// Schema describes the layout of values or keys in canonical bytes. It is stored in every
// snapshot.
type Schema []byte

// Kinds of schema. These numbers are persisted.
const (
	valueSchema = 1
	keySchema   = 2
	// historySchema is the kind of a History: schemas, each behind its length as uvarint.
	historySchema = 3
)

// NewSchema returns the schema of a codec that a user has written. name and version are
// those of the type. layout is a text that must change whenever the layout does.
// SchemaInfo.Fields understands texts of the form struct{Name type;Name type}.
func NewSchema(name string, version uint64, layout string) Schema {
	return SchemaInfo{Format: FormatVersion, TypeName: name, Version: version, Description: layout}.Schema()
}

// SchemaInfo is a decoded Schema.
type SchemaInfo struct {
	Format      byte // version of the format, from 1 to FormatVersion
	Key         bool
	TypeName    string // Go name of the type, without its package
	Version     uint64 // given by the user's codec; 0 for codecs made by reflection
	Description string // canonical text of the layout, such as struct{ID uint64;Name string}
}

// Schema is the inverse of Schema.Parse.
func (i SchemaInfo) Schema() Schema {
	s := []byte{i.Format, valueSchema}
	if i.Key {
		s[1] = keySchema
	}
	s = append(binary.AppendUvarint(s, uint64(len(i.TypeName))), i.TypeName...)
	s = binary.AppendUvarint(s, i.Version)
	return append(binary.AppendUvarint(s, uint64(len(i.Description))), i.Description...)
}

// Parse decodes s.
func (s Schema) Parse() (SchemaInfo, error) {
	if len(s) < 2 {
		return SchemaInfo{}, fmt.Errorf("schema of %d bytes: %w", len(s), ErrShort)
	}
	if s[0] < 1 || s[0] > FormatVersion {
		return SchemaInfo{}, fmt.Errorf("schema has format version %d, this program knows 1 to %d: %w", s[0], FormatVersion, ErrMalformed)
	}
	if s[1] != valueSchema && s[1] != keySchema {
		return SchemaInfo{}, fmt.Errorf("schema kind %d: %w", s[1], ErrMalformed)
	}
	d := decoder{src: s, pos: 2}
	info := SchemaInfo{Format: s[0], Key: s[1] == keySchema}
	var err error
	if info.TypeName, err = d.string(); err != nil {
		return SchemaInfo{}, fmt.Errorf("type name of schema: %w", err)
	}
	v, k := binary.Uvarint(s[d.pos:])
	if k <= 0 || k > 1 && s[d.pos+k-1] == 0 {
		return SchemaInfo{}, fmt.Errorf("version of schema: %w", ErrMalformed)
	}
	info.Version = v
	d.pos += k
	if info.Description, err = d.string(); err != nil {
		return SchemaInfo{}, fmt.Errorf("description of schema: %w", err)
	}
	if d.pos != len(s) {
		return SchemaInfo{}, fmt.Errorf("schema has %d bytes too many: %w", len(s)-d.pos, ErrMalformed)
	}
	return info, nil
}

// parseLayout parses a description.
func parseLayout(desc string) (*layout.Type, error) {
	l, err := layout.Parse(desc)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return l, nil
}

// Field is a field of a struct's schema.
type Field struct {
	Name string
	Type string // description of its layout, such as []struct{ID uint64}
}

// Fields returns the fields of a struct in the order of the layout, with those of embedded
// structs in place. It returns nil if the description is not one of a struct.
func (i SchemaInfo) Fields() []Field {
	text, ok := strings.CutPrefix(i.Description, "struct{")
	if !ok || !strings.HasSuffix(text, "}") || text == "}" {
		return nil
	}
	text = text[:len(text)-1]
	var fields []Field
	depth, from := 0, 0
	for at := 0; at <= len(text); at++ {
		switch {
		case at == len(text) || text[at] == ';' && depth == 0:
			name, kind, ok := strings.Cut(text[from:at], " ")
			name, _, _ = strings.Cut(name, "<")
			if !ok || depth != 0 {
				return nil
			}
			fields = append(fields, Field{name, kind})
			from = at + 1
		case text[at] == '{':
			depth++
		case text[at] == '}':
			depth--
		}
	}
	return fields
}

// String returns the schema as text.
func (s Schema) String() string {
	info, err := s.Parse()
	if err != nil {
		return fmt.Sprintf("schema %x (%v)", []byte(s), err)
	}
	return fmt.Sprintf("%s v%d %s", info.TypeName, info.Version, info.Description)
}

// Compatibility tells whether a reader can use bytes with a writer's schema.
type Compatibility uint8

// Results of Compatible.
const (
	AsIs         Compatibility = iota + 1 // the layouts are the same
	Migrate                               // values are converted when they are read: see Codec.From
	Incompatible                          // values can't be read
)

func (c Compatibility) String() string {
	switch c {
	case AsIs:
		return "as is"
	case Migrate:
		return "migrate"
	case Incompatible:
		return "incompatible"
	}
	return fmt.Sprintf("Compatibility(%d)", uint8(c))
}

// Compatible compares the schema of stored bytes with the one of their reader. If the
// result is not AsIs, the text lists the changes, or says why the values can't be read.
// Only layouts matter, and the names of types that were registered with Struct or Custom;
// other type names don't. Keys can't change. For a History, the text lists the changes since
// its last schema. A stored field that was renamed is also found under its former names.
func Compatible(writer, reader Schema) (Compatibility, string) {
	e, _, err := evolve(writer, reader, nil)
	switch {
	case err != nil:
		return Incompatible, err.Error()
	case e.notes == nil:
		return AsIs, ""
	}
	notes := e.notes
	if more := len(notes) - maxNotes; more > 0 {
		notes = append(notes[:maxNotes:maxNotes], fmt.Sprintf("and %d more", more))
	}
	return Migrate, strings.Join(notes, "; ")
}

// Dropped returns the paths of fields in writer's values that reader's don't have, such as
// "Address.Zip". Their contents are lost when the values are migrated. The result is empty
// if Compatible returns Incompatible. Fields that a History has already dropped are not in it.
func Dropped(writer, reader Schema) []string {
	e, _, err := evolve(writer, reader, nil)
	if err != nil {
		return nil
	}
	return e.dropped
}

// maxNotes is the highest number of fields that a message lists.
const maxNotes = 8

// moverOf implements Codec.From.
func moverOf(writer, reader Schema, types *Types) (Mover, error) {
	if types == nil {
		types = &Types{}
	}
	_, m, err := evolve(writer, reader, types)
	if err != nil || m == nil {
		return nil, err
	}
	return func(dst, src []byte) ([]byte, int, error) {
		d := decoder{src: src}
		out, err := m.move(&d, dst)
		if err != nil {
			return dst, 0, err
		}
		return out, d.pos, nil
	}, nil
}

// evolve returns a mover that converts values of writer to reader, and the differences
// between the two. There are no notes if the layouts are the same. Without types the mover
// can't be used.
func evolve(writer, reader Schema, types *Types) (evolution, mover, error) {
	return convert(writer, reader, types, true)
}

// convert is evolve. reverse says whether the reader finds stored fields under their former names.
// The earlier programs of a History never do: a schema that is stored after a reversal has tags for it.
func convert(writer, reader Schema, types *Types, reverse bool) (e evolution, m mover, err error) {
	history := writer.history()
	w, err := history[len(history)-1].Parse()
	if err != nil {
		return e, nil, fmt.Errorf("the stored %w", err)
	}
	r, err := reader.Parse()
	if err != nil {
		return e, nil, fmt.Errorf("the program's %w", err)
	}
	switch {
	case w.Key != r.Key:
		return e, nil, cannot("", "one is the schema of a key, the other of a value")
	case w.Format > r.Format:
		return e, nil, cannot("", "stored in format %d of values, and the program reads only format %d", w.Format, r.Format)
	case w.Description == r.Description && w.Version == r.Version && len(history) == 1:
		e.noteFormat(w, r)
		return e, nil, nil
	case w.Version != r.Version:
		return e, nil, cannot("", "stored as version %d of %s, the program has version %d", w.Version, w.TypeName, r.Version)
	case w.Key:
		return e, nil, cannot("", "stored under keys %s, the program has %s: keys can't change", w.Description, r.Description)
	}
	from, steps, err := replay(history)
	if err != nil {
		return e, nil, err
	}
	to, err := parseLayout(r.Description)
	if err != nil {
		return e, nil, fmt.Errorf("the program's schema of %s: %w", r.TypeName, err)
	}
	if to, _, err = layout.Inherit(from, to, reverse); err != nil {
		return e, nil, err
	}
	e.types = types
	if m, e.result, err = e.from(from, to, ""); err != nil {
		return e, nil, err
	}
	note := "values of earlier programs are converted when they are read"
	if from.Text != to.Text {
		steps, note = append(steps, m), fmt.Sprintf("the fields of %s have another order", r.TypeName)
	}
	if len(steps) == 0 {
		e.noteFormat(w, r)
		return e, nil, nil
	}
	if len(e.notes) == 0 {
		e.notes = []string{note}
	}
	return e, &chain{steps: steps}, nil
}

// noteFormat notes that the reader can write values which the writer's format does not have. Stored
// values need no conversion, but the state needs the new schema, which older programs then refuse.
func (e *evolution) noteFormat(w, r SchemaInfo) {
	if w.Format == r.Format {
		return
	}
	if l, _ := layout.Parse(r.Description); l.Contains((*layout.Type).Nilable) {
		e.note("", "empty slices and maps are now stored as such")
	}
}
