package serializer

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"math"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

const (
	// maxSchema limits the bytes of an Avro schema.
	maxSchema = 8 << 20
	// maxBranches limits the branches of a union, each of which is a field of every value.
	maxBranches = 128
)

// readAvro reads the body of an AvroSerializerSnapshot.
//
// Flink does not use Avro's binary encoding, so no library can decode the values. The schema is not
// validated beyond what decoding needs: a wrong default must not block a savepoint.
func readAvro(r *javaio.Reader, version int32) *Type {
	var text string
	if version == 2 {
		_, text = r.UTF(), r.UTF()
	} else {
		decodeString(r) // the class
		text, _ = decodeString(r).(string)
	}
	var schema any
	if len(text) > maxSchema {
		r.Unsupported("an Avro schema of %d bytes", len(text))
	} else if err := json.Unmarshal([]byte(text), &schema); err != nil {
		r.Damaged("an Avro schema is not JSON: %q", err)
	}
	p := avroParser{r: r, named: map[string]*Type{}}
	t := p.parse(schema, "")
	return newType("Avro<"+t.text+">", t.decode).inherit(t)
}

// avroParser converts a schema from JSON.
type avroParser struct {
	r     *javaio.Reader   // records errors and tracks the nesting depth
	named map[string]*Type // references to records, enums and fixed types, by their full names
}

// jsonObject is an object of a schema.
type jsonObject map[string]any

func (o jsonObject) text(name string) string { s, _ := o[name].(string); return s }
func (o jsonObject) list(name string) []any  { l, _ := o[name].([]any); return l }

// number returns 0 for a missing attribute, and -1 for one that is not a plausible size.
func (o jsonObject) number(name string) int {
	f, ok := o[name].(float64)
	if !ok && o[name] != nil || f < 0 || f > javaio.MaxLength || f != math.Trunc(f) {
		return -1
	}
	return int(f)
}

func (p *avroParser) parse(schema any, namespace string) *Type {
	if !p.r.Enter() {
		return failed(p.r)
	}
	defer p.r.Leave()
	switch s := schema.(type) {
	case string:
		return p.reference(s, namespace)
	case []any:
		return p.union(s, namespace)
	case map[string]any:
		if t := logicalAvro(s); t != nil {
			return t
		}
		return p.define(s, namespace)
	}
	p.r.Damaged("an Avro schema lacks a type")
	return failed(p.r)
}

var avroPrimitives = map[string]decoder{
	"boolean": decodeBool, "int": decodeInt, "long": decodeLong, "float": decodeFloat, "double": decodeDouble,
	"bytes": decodeBytes, "string": decodeUTF8,
}

// reference returns a primitive type, or one that was defined before.
func (p *avroParser) reference(name, namespace string) *Type {
	if name == "null" {
		return nothing(name, nil)
	}
	if decode := avroPrimitives[name]; decode != nil {
		return newType(name, decode)
	}
	for _, full := range []string{namespace + "." + name, name} {
		if t := p.named[full]; t != nil {
			return t
		}
	}
	p.r.Damaged("an Avro schema does not define the type %.300q", name)
	return failed(p.r)
}

// define returns the type that o describes.
func (p *avroParser) define(o jsonObject, namespace string) *Type {
	switch kind := o.text("type"); kind {
	case "record", "error", "enum", "fixed":
		return p.defineNamed(o, namespace)
	case "array":
		elem := p.parse(o["items"], namespace)
		return generic(kind, func(r *javaio.Reader) any {
			all := []any{}
			for n := readVarint(r); n > 0; n = readVarint(r) {
				all = appendElements(all, r, n, elem.decode)
			}
			return all
		}, elem)
	case "map":
		elem := p.parse(o["values"], namespace)
		return generic(kind, func(r *javaio.Reader) any {
			m := dynamic.Map{}
			for n := readVarint(r); n > 0; n = readVarint(r) {
				for ; n > 0 && r.Err() == nil; n-- {
					m = append(m, dynamic.Pair{Key: decodeUTF8(r), Value: elem.decode(r)})
				}
			}
			return m
		}, elem)
	default:
		return p.reference(kind, namespace)
	}
}

func (p *avroParser) defineNamed(o jsonObject, namespace string) *Type {
	name := o.text("name")
	if s, ok := o["namespace"].(string); ok {
		namespace = s
	}
	if i := strings.LastIndexByte(name, '.'); i >= 0 {
		namespace = name[:i]
	} else if namespace != "" {
		name = namespace + "." + name
	}
	if len(name) > maxText { // every nested name would repeat the long namespace
		p.r.Damaged("an Avro schema has a name of %d bytes", len(name))
	}
	// A record may refer to itself. References are described by the name alone.
	var t *Type
	reference := newType(simpleName(name), func(r *javaio.Reader) any { return t.decode(r) })
	p.named[name] = reference
	switch o.text("type") {
	case "enum":
		var symbols []string
		for _, s := range o.list("symbols") {
			symbol, _ := s.(string)
			symbols = append(symbols, symbol)
		}
		t = enum(name, symbols)
	case "fixed":
		t = fixedAvro(o, name)
	default:
		names, fields := &dynamic.Names{Type: name}, []*Type{}
		for _, f := range o.list("fields") {
			field, _ := f.(map[string]any)
			names.Fields = append(names.Fields, jsonObject(field).text("name"))
			fields = append(fields, p.parse(field["type"], namespace))
		}
		t = limitExpansion(structure(names, fieldsOf(names, fields), fields), fields)
	}
	reference.inherit(t)
	t.label, reference.label = reference.text, reference.text
	return t
}

// union returns the type of a union. If it has several branches besides null, its values are
// structs with one field for each of them, because a value alone may not identify its branch.
func (p *avroParser) union(schemas []any, namespace string) *Type {
	names, parts := &dynamic.Names{Type: "union"}, []*Type{}
	var fieldOf []int // by the index of a branch; -1 for null
	for _, s := range schemas {
		t := p.parse(s, namespace)
		o, _ := s.(map[string]any)
		name := cmp.Or(t.label, jsonObject(o).text("type"), t.text)
		if name == "null" && t.label == "" {
			fieldOf = append(fieldOf, -1)
			continue
		}
		fieldOf, names.Fields, parts = append(fieldOf, len(parts)), append(names.Fields, name), append(parts, t)
	}
	if len(parts) > maxBranches {
		return opaque("union", unsupported("an Avro union of %d types", len(parts)))
	}
	decode := func(r *javaio.Reader) any {
		switch i := int(r.Int32()); {
		case i < 0 || i >= len(fieldOf):
			r.Damaged("an Avro union has no branch %d", i)
		case fieldOf[i] >= 0 && len(parts) == 1:
			return parts[0].decode(r)
		case fieldOf[i] >= 0:
			values := make([]any, len(parts))
			values[fieldOf[i]] = parts[fieldOf[i]].decode(r)
			return dynamic.Struct{Names: names, Values: values}
		}
		return nil
	}
	if len(parts) == 1 {
		return newType(parts[0].text+"?", decode, parts...)
	}
	return structure(names, decode, parts)
}

func fixedAvro(o jsonObject, name string) *Type {
	size, scale := o.number("size"), o.number("scale")
	switch logical := o.text("logicalType"); {
	case size == 0:
		return nothing(simpleName(name), []byte{})
	case logical == "decimal" && scale >= 0:
		return newType(logical, func(r *javaio.Reader) any { return decimal(r, r.Take(size), scale) })
	case logical == "uuid" && size == len(dynamic.UUID{}):
		return newType(logical, func(r *javaio.Reader) any {
			var u dynamic.UUID
			copy(u[:], r.Take(size))
			return u
		})
	}
	return newType(simpleName(name), func(r *javaio.Reader) any { return bytes.Clone(r.Take(size)) })
}

// logicalAvro returns the logical type with which o annotates a primitive type, or nil. Avro's
// specification requires readers to ignore unknown logical types.
func logicalAvro(o jsonObject) *Type {
	logical, scale := o.text("logicalType"), o.number("scale")
	var decode decoder
	switch o.text("type") + " " + strings.TrimPrefix(logical, "local-") {
	case "int date":
		decode = func(r *javaio.Reader) any { return dateOfDays(r.Int32()) }
	case "int time-millis":
		decode = func(r *javaio.Reader) any { return time.Duration(r.Int32()) * time.Millisecond }
	case "long time-micros":
		decode = func(r *javaio.Reader) any { return duration(r, r.Int64(), time.Microsecond) }
	case "long timestamp-millis":
		decode = func(r *javaio.Reader) any { return time.UnixMilli(r.Int64()).UTC() }
	case "long timestamp-micros":
		decode = func(r *javaio.Reader) any { return time.UnixMicro(r.Int64()).UTC() }
	case "long timestamp-nanos":
		decode = func(r *javaio.Reader) any { return time.Unix(0, r.Int64()).UTC() }
	case "string uuid":
		decode = decodeUUID
	case "bytes decimal":
		if scale < 0 {
			return nil
		}
		decode = func(r *javaio.Reader) any { return decimal(r, r.Blob(), scale) }
	default:
		return nil
	}
	return newType(logical, decode)
}

// decodeUUID returns a dynamic.UUID if the text is a UUID in canonical form, and otherwise the
// text.
func decodeUUID(r *javaio.Reader) any {
	s := utf8Text(r, r.Blob())
	b, _ := hex.DecodeString(strings.ReplaceAll(s, "-", ""))
	if len(b) == len(dynamic.UUID{}) && dynamic.UUID(b).String() == s {
		return dynamic.UUID(b)
	}
	return s
}

func decodeUTF8(r *javaio.Reader) any { return utf8Text(r, r.Blob()) }

func utf8Text(r *javaio.Reader, b []byte) string {
	if !utf8.Valid(b) {
		r.Damaged("a string is not UTF-8")
	}
	return string(b)
}

func decimal(r *javaio.Reader, unscaled []byte, scale int) any {
	return dynamic.Decimal{Unscaled: twosComplement(r, unscaled), Scale: int32(scale)}
}

// dateOfDays converts the number of days since 1970.
func dateOfDays(n int32) time.Time { return time.Unix(int64(n)*86400, 0).UTC() }

func duration(r *javaio.Reader, n int64, unit time.Duration) time.Duration {
	if limit := int64(math.MaxInt64 / unit); n > limit || n < -limit {
		r.Unsupported("a duration of %d times %v", n, unit)
	}
	return time.Duration(n) * unit
}
