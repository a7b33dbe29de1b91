package jsonplan

import (
	"encoding/json/jsontext"
	"reflect"
	"strings"

	"github.com/weirstream/weir/connectors/internal/rowtype"
)

const (
	// A Watch inspects the first firstSamples records, and then one in samplePeriod. The period is
	// a prime, so that the samples do not follow a pattern of the input.
	firstSamples = 100
	samplePeriod = 10007
	// noticeBits is the length of the hashes by which a Watch remembers names. It limits the
	// inspections if the input has ever new names.
	noticeBits = 16
)

// Watch warns of fields that stay zero because the input spells their names differently. It belongs
// to one goroutine.
//
// JSON has no schema to check once, and inspecting a record takes many times as long as decoding
// it. So a record is inspected if the plan meets a new unknown name in an object that lacks a field.
// Samples cover the structs that the library decodes, and names whose hashes collide.
type Watch struct {
	wait      int // records to pass before the next inspection
	inspected int
	typ       reflect.Type
	warnings  *rowtype.Warnings
	fields    map[reflect.Type][]rowtype.Field
	noticed   [1 << noticeBits / 64]uint64 // a bit for each pair of a struct and an unknown name
}

// NewWatch returns a Watch for records of type t.
func NewWatch(t reflect.Type, warnings *rowtype.Warnings) *Watch {
	return &Watch{typ: t, warnings: warnings, fields: map[reflect.Type][]rowtype.Field{}}
}

// notice gets the hash of an unknown name in an object that lacks a field of n.
func (w *Watch) notice(n *node, hash uint64) {
	i := (hash ^ n.salt) >> (64 - noticeBits)
	if w.noticed[i/64]&(1<<(i%64)) == 0 {
		w.noticed[i/64] |= 1 << (i % 64)
		w.wait = 0
	}
}

// Due counts a record that was decoded, and reports whether to Inspect it. w may be nil.
func (w *Watch) Due() bool {
	if w == nil {
		return false
	}
	w.wait--
	return w.wait < 0
}

// Inspect gives the warnings for a record that was decoded.
func (w *Watch) Inspect(text string) {
	w.inspected++
	if w.inspected >= firstSamples {
		w.wait = samplePeriod - 1
	}
	_ = w.value(jsontext.NewDecoder(strings.NewReader(text)), w.typ) // the record is valid
}

// value inspects the next value, which was decoded into a t.
func (w *Watch) value(d *jsontext.Decoder, t reflect.Type) error {
	t = rowtype.Pointee(t)
	begin := d.PeekKind()
	if begin != '{' && begin != '[' || reading.custom(t) {
		return d.SkipValue()
	}
	switch t.Kind() {
	case reflect.Struct:
		return w.object(d, t)
	case reflect.Slice, reflect.Array, reflect.Map: // the keys of a map are skipped like all strings
		return each(d, func() error { return w.value(d, t.Elem()) })
	}
	return d.SkipValue()
}

// each reads an object or array, and calls read until it ends.
func each(d *jsontext.Decoder, read func() error) error {
	if _, err := d.ReadToken(); err != nil {
		return err
	}
	for d.PeekKind() != '}' && d.PeekKind() != ']' {
		if err := read(); err != nil {
			return err
		}
	}
	_, err := d.ReadToken()
	return err
}

func (w *Watch) object(d *jsontext.Decoder, t reflect.Type) error {
	if w.fields[t] == nil {
		w.fields[t] = rowtype.JSON.Fields(t)
	}
	fields := w.fields[t]
	set := map[string]bool{}
	var unread []string
	err := each(d, func() error {
		name, err := d.ReadToken()
		if err != nil {
			return err
		}
		f := fieldFor(fields, name.String())
		if f == nil {
			unread = append(unread, name.String())
			return d.SkipValue()
		}
		set[f.Column] = true
		return w.value(d, f.Type)
	})
	if err != nil || unread == nil {
		return err
	}
	var unset []rowtype.Field
	for _, f := range fields {
		if !set[f.Column] {
			unset = append(unset, f)
		}
	}
	w.warnings.Warn(rowtype.JSON.Misses(t, unset, unread)...)
	return nil
}

// delimiters removes what the option "case:ignore" ignores besides the case.
var delimiters = strings.NewReplacer("_", "", "-", "")

// fieldFor returns the field that reads a name, or nil.
func fieldFor(fields []rowtype.Field, name string) *rowtype.Field {
	var exact, folded *rowtype.Field
	for i := range fields {
		switch f := &fields[i]; {
		case f.Column == name && (exact == nil || len(f.Index) < len(exact.Index)):
			exact = f
		case folded == nil && f.Has("case:ignore") && strings.EqualFold(delimiters.Replace(f.Column), delimiters.Replace(name)):
			folded = f
		}
	}
	if exact != nil {
		return exact
	}
	return folded
}
