package statebackend

import (
	"bytes"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
)

// Inherit returns the schema that a program lists for a state which it has restored with the schema
// stored. It is the program's own, with all former names of its fields. A later program can then
// reverse any of the renames, and those that this program has reversed are ordinary ones for
// whoever replays a History.
func Inherit(stored, program codec.Schema) codec.Schema {
	inherited, _ := inherit(stored, program, true)
	return inherited
}

// Renames returns what the former names in the schema stored mean for a program.
func Renames(stored, program codec.Schema) layout.Renames {
	_, renames := inherit(stored, program, true)
	return renames
}

// inherit is layout.Inherit for schemas. It returns program itself if the two can't be compared;
// the codec reports that when it is asked to convert.
func inherit(stored, program codec.Schema, reverse bool) (codec.Schema, layout.Renames) {
	if !bytes.ContainsRune(stored, '<') && !bytes.ContainsRune(program, '<') {
		return program, layout.Renames{}
	}
	w, _ := parse(stored)
	r, info := parse(program)
	if w == nil || r == nil {
		return program, layout.Renames{}
	}
	r, renames, err := layout.Inherit(w, r, reverse)
	if err != nil {
		return program, layout.Renames{}
	}
	info.Description = r.Description()
	return info.Schema(), renames
}

// parse returns the layout of a schema of values, or nil if it has none.
func parse(s codec.Schema) (*layout.Type, codec.SchemaInfo) {
	info, err := s.Parse()
	if err != nil || info.Key {
		return nil, info
	}
	l, _ := layout.Parse(info.Description) // nil for a codec of the user's own
	return l, info
}
