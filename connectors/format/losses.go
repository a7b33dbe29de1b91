package format

import (
	"bytes"
	"database/sql"
	"encoding"
	"encoding/base64"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/connectors/internal/exact"
	"github.com/weirstream/weir/connectors/internal/rowtype"
)

// leafKind says how the type of a field, or of its elements, can change a value of Debezium.
type leafKind uint8

const (
	otherLeaf leafKind = iota
	ownLeaf            // it decodes itself
	rawLeaf
	stringLeaf
	anyLeaf
	bytesLeaf
	float32Leaf
	float64Leaf
	timeLeaf
	scannerLeaf // a struct such as sql.NullString, which JSON takes for any other struct
)

func decodesItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[json.UnmarshalerFrom]()) ||
		p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

func leafKindOf(t reflect.Type) leafKind {
	switch {
	case t == reflect.TypeFor[jsontext.Value]() || t == reflect.TypeFor[jsonv1.RawMessage]():
		return rawLeaf
	case t == reflect.TypeFor[time.Time]():
		return timeLeaf
	case decodesItself(t):
		return ownLeaf
	case exact.IsBytes(t):
		return bytesLeaf
	case t.Kind() == reflect.Struct && reflect.PointerTo(t).Implements(reflect.TypeFor[sql.Scanner]()):
		return scannerLeaf
	}
	return map[reflect.Kind]leafKind{
		reflect.String: stringLeaf, reflect.Interface: anyLeaf, reflect.Float32: float32Leaf, reflect.Float64: float64Leaf,
	}[t.Kind()]
}

// These losses continue the sentence of exact.Warning.
const (
	lossRaw        = "it gets Debezium's JSON for the value, in which a document or a text is a quoted string and NULL is null"
	lossBase64     = "it gets the bytes in Base64"
	lossNoSchema   = "a value looks like Base64, and no schema says whether it is a text, bytes or a decimal"
	lossNotBytes   = "the column has no bytes, unless Debezium has binary.handling.mode=base64, and its value is decoded as Base64"
	lossNotTime    = "the column is a text, whose spelling and zone are lost"
	lossScanner    = "this format does not call the method Scan, so the value is lost"
	lossBits       = "Debezium sends bits as bytes in reverse order"
	lossZone       = "Debezium converts a time of day to UTC"
	lossDimensions = "an array has only NULLs, which Debezium also sends for an array of several dimensions"
)

// columnWatch warns if a field does not keep the values that Debezium sends for its column.
type columnWatch struct {
	warnings *rowtype.Warnings
	typ      reflect.Type
	shape    exact.Shape
	leaf     leafKind
	key      bool
	avro     bool // the nodes of strings have no names
	// emptiesNull and zeroesNull are set if the field, or an element of it, can't hold NULL.
	emptiesNull, zeroesNull bool

	isText   bool     // a value without a schema was not Base64
	reported []string // losses
}

func newColumnWatch(t reflect.Type, w *rowtype.Warnings, key, avro bool) columnWatch {
	c := columnWatch{warnings: w, typ: t, shape: exact.ShapeOf(t, decodesItself), key: key, avro: avro}
	c.leaf = leafKindOf(c.shape.Leaf)
	c.emptiesNull = (t.Kind() == reflect.Slice || t.Kind() == reflect.Map) && !decodesItself(t)
	// A type such as decimal.NullDecimal holds NULL.
	holdsNull := c.leaf == anyLeaf || c.leaf == ownLeaf && (c.shape.Depth == 0 || strings.HasPrefix(c.shape.Leaf.Name(), "Null"))
	c.zeroesNull = !c.shape.Nullable && !holdsNull
	return c
}

// check checks what appendColumn has made of a value of the type n, which may be nil.
func (c *columnWatch) check(column, value []byte, n *node) {
	var loss string
	switch {
	case c.leaf == rawLeaf && c.shape.Depth == 0 && !c.shape.Nullable && isNull(value):
		loss = lossRaw
	case !isNull(value):
		loss = c.lossOf(value, n, 0)
	case c.emptiesNull:
		loss = exact.NullIsEmpty
	}
	if loss != "" && c.first(loss) {
		c.warnings.Warn(exact.Warning(string(column), c.typ, loss, c.remedy(loss, n)))
	}
}

// first reports whether a loss is new, and remembers it.
func (c *columnWatch) first(loss string) bool {
	if slices.Contains(c.reported, loss) {
		return false
	}
	c.reported = append(c.reported, loss)
	return true
}

// lossOf returns how a value other than null changes, or "". The value is within depth arrays.
func (c *columnWatch) lossOf(value []byte, n *node, depth int) string {
	quoted := value[0] == '"'
	switch {
	case value[0] == '[' && (depth < c.shape.Depth || depth == 0 && c.leaf != rawLeaf):
		return c.lossOfArray(value, n, depth)
	case c.leaf == otherLeaf:
	case c.leaf == rawLeaf:
		if quoted || n == nil || n.name != "" || n.logical != "" || value[0] == '[' {
			return lossRaw
		}
	case c.leaf == scannerLeaf:
		return lossScanner
	case c.leaf == float32Leaf || c.leaf == float64Leaf || c.leaf == anyLeaf && !quoted:
		if c.rounds(bytes.Trim(value, `"`), n) {
			return exact.Rounded
		}
	case quoted && len(value) > 1:
		return c.lossOfString(value[1:len(value)-1], n)
	}
	return ""
}

func (c *columnWatch) lossOfArray(value []byte, n *node, depth int) (loss string) {
	if n != nil {
		n = n.items.present()
	}
	elements := 0
	nulls := 0
	for rest := value; len(rest) > 0 && rest[0] != ']'; {
		value, rest = cutValue(rest[1:])
		if len(value) == 0 {
			break
		}
		elements++
		if isNull(value) {
			nulls++
		} else if loss == "" {
			loss = c.lossOf(value, n, depth+1)
		}
	}
	switch {
	case nulls > 0 && nulls == elements:
		return lossDimensions
	case nulls > 0 && c.zeroesNull:
		return exact.NullElement
	}
	return loss
}

func (c *columnWatch) lossOfString(text []byte, n *node) string {
	asString := c.leaf == stringLeaf || c.leaf == anyLeaf
	switch {
	case c.leaf == timeLeaf:
		if n == nil && !bytes.HasSuffix(text, []byte("Z")) || n != nil && n.kind == "string" && n.name == "" && !c.avro {
			return lossNotTime
		}
	case n == nil:
		if asString && !c.isText && c.looksEncoded(text) {
			return lossNoSchema
		}
	case n.name == "io.debezium.time.ZonedTime":
		return lossZone
	case len(text) == 0:
	case asString && isBits(n):
		return lossBits
	case asString && n.kind == "bytes" && n.logical != "decimal":
		return lossBase64
	case c.leaf == bytesLeaf && (n.kind == "string" || n.logical == "decimal"):
		return lossNotBytes
	}
	return ""
}

func isBits(n *node) bool { return n.logical == "bits" || n.foreign == "bits" }

// rounds reports whether the field rounds a number.
func (c *columnWatch) rounds(number []byte, n *node) bool {
	switch {
	case n != nil && n.kind == "float":
		return false
	case c.leaf != float32Leaf:
		// Java writes some doubles with more digits than they need, and always with a point.
		double := n != nil && n.kind == "double" || n == nil && bytes.IndexByte(number, 'E') >= 0
		return !double && exact.Rounds(number, 64)
	case n != nil:
		return exact.Rounds(number, 32)
	}
	// The column may be a real, whose 0.1 is that of a float32.
	var room [32]byte
	wide, _ := strconv.ParseFloat(string(number), 64) // the decoder refuses what is no number
	short, _ := strconv.ParseFloat(string(strconv.AppendFloat(room[:0], wide, 'e', -1, 32)), 64)
	return wide != short
}

var strictBase64 = base64.StdEncoding.Strict()

// looksEncoded reports whether a text is Base64, and no word or code such as "John", "PAID" or "sku1".
// Of a column's bytes or decimals, only few look like one.
func (c *columnWatch) looksEncoded(text []byte) bool {
	var room [48]byte
	tail := text[max(0, len(text)-64):]
	_, err := strictBase64.Decode(room[:], tail)
	c.isText = err != nil || len(text)%4 != 0
	if c.isText || len(text) == 0 {
		return false
	}
	const digits = "0123456789"
	word := bytes.TrimRight(tail[1:], digits)
	return len(bytes.Trim(word, "abcdefghijklmnopqrstuvwxyz"+digits)) > 0 && len(bytes.Trim(word, "ABCDEFGHIJKLMNOPQRSTUVWXYZ")) > 0
}

const (
	// withSchemas advises to let Debezium send schemas. A key needs key.converter.schemas.enable
	// instead, and a new topic, because the schema changes the key's bytes and so its partition.
	withSchemas = "set value.converter.schemas.enable=true in Debezium (for a key, that of key.converter, and only with a new topic)"
	withCDC     = "take the table from cdc.Table, and read it as *string"
)

// remedy says how to read a column of the type n without a loss.
func (c *columnWatch) remedy(loss string, n *node) string {
	switch {
	case loss == exact.NullIsEmpty:
		return exact.Use("*" + exact.Name(c.typ))
	case loss == lossDimensions:
		return withCDC + "; for one dimension, a slice of pointers is enough"
	case loss == lossBase64 && c.key:
		return "give the key an array of bytes, or a string type whose method UnmarshalText decodes Base64"
	case n == nil && loss == exact.NullElement:
		return exact.Use("*[]*" + exact.Name(c.shape.Leaf))
	case n == nil:
		return withSchemas + ", and use *[]byte for bytes, *int64 for integers, and *string for decimals, documents and texts"
	}
	prefix := "*"
	if c.key {
		prefix = ""
	}
	if n.items != nil {
		prefix += "[]*"
		n = n.items.present()
	}
	switch logical := n.logical + n.foreign; {
	case logical == "decimal" || n.name == variableDecimal:
	case isBits(n) || len(n.fields) > 0 || n.name == "io.debezium.time.ZonedTime":
		return withCDC
	case logical == "date" || strings.Contains(logical, "timestamp"):
		return exact.Use(prefix + "time.Time")
	case strings.HasPrefix(logical, "time"):
		return "set time.precision.mode=isostring in Debezium, and " + exact.Use(prefix+"string")
	case strings.HasPrefix(logical, "duration"):
		return "set interval.handling.mode=string in Debezium, and " + exact.Use(prefix+"string")
	case n.kind == "bytes":
		return exact.Use(prefix + "[]byte")
	case n.kind == "boolean":
		return exact.Use(prefix + "bool")
	case n.kind == "float" || n.kind == "double":
		return exact.Use(prefix + "float64")
	case n.kind == "long" || strings.HasPrefix(n.kind, "int"):
		return exact.Use(prefix + "int64")
	}
	return exact.Use(prefix + "string")
}
