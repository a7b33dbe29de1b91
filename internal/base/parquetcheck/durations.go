package parquetcheck

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go"
)

// Durations returns the units of the columns of f that hold durations, by the index of the column.
//
// Parquet has no such type. Arrow (so also pandas and Polars) and Spark write plain integers, and
// keep the unit in their own schema in the file's metadata. Both schemas have their leaves in the
// order of the columns.
func Durations(f *parquet.File) (map[int]time.Duration, error) {
	var leaves []time.Duration
	var err error
	if text, ok := f.Lookup("ARROW:schema"); ok {
		leaves, err = arrowLeaves(text)
	} else if text, ok := f.Lookup("org.apache.spark.sql.parquet.row.metadata"); ok && strings.Contains(text, `"interval `) {
		var schema any
		err = json.Unmarshal([]byte(text), &schema)
		leaves = sparkLeaves(nil, schema)
	}
	if columns := len(f.Schema().Columns()); err == nil && len(leaves) != columns && slices.Max(append(leaves, 0)) > 0 {
		err = fmt.Errorf("it has %d columns, and the file %d", len(leaves), columns)
	}
	if err != nil {
		return nil, fmt.Errorf("the schema in its metadata, which has the units of durations, is damaged: %w", err)
	}
	units := map[int]time.Duration{}
	for i, unit := range leaves {
		if unit > 0 {
			units[i] = unit
		}
	}
	return units, nil
}

// sparkLeaves appends the unit of each leaf of a type of Spark, or 0 if it is no duration.
func sparkLeaves(dst []time.Duration, t any) []time.Duration {
	switch t := t.(type) {
	case string:
		if strings.HasPrefix(t, "interval ") && !strings.Contains(t, "year") && !strings.Contains(t, "month") {
			return append(dst, time.Microsecond)
		}
		if t == "variant" {
			return append(dst, 0, 0)
		}
		return append(dst, 0)
	case map[string]any:
		fields, _ := t["fields"].([]any)
		for _, f := range fields {
			field, _ := f.(map[string]any)
			dst = sparkLeaves(dst, field["type"])
		}
		for _, member := range []string{"elementType", "keyType", "valueType", "sqlType"} {
			dst = sparkLeaves(dst, t[member])
		}
	}
	return dst
}

// Numbers from Arrow's Message.fbs and Schema.fbs.
const (
	messageHeader = 2 // fields of tables
	schemaFields  = 1
	fieldKind     = 2
	fieldType     = 3
	fieldChildren = 5
	durationUnit  = 0

	kindDuration = 18 // in the union Type
)

var arrowUnits = []time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond}

// arrowLeaves returns the unit of each leaf of Arrow's schema, or 0 if it is no duration. text is a
// message with its length, in Base64.
func arrowLeaves(text string) ([]time.Duration, error) {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, err
	}
	m := &flatBuffer{b: b}
	start := 4
	if m.number(0, 4) == -1 { // the marker before the length, since Arrow 0.15
		start = 8
	}
	schema := m.follow(m.field(m.follow(start), messageHeader))
	leaves := m.leaves(nil, m.field(schema, schemaFields))
	if m.damaged {
		return nil, errors.New("it is not a schema of Arrow")
	}
	return leaves, nil
}

// flatBuffer reads data in the encoding FlatBuffers. Its methods take and return offsets in b.
type flatBuffer struct {
	b       []byte
	fields  int // that were visited; an intact buffer has more bytes
	damaged bool
}

// number returns the signed number of 1, 2 or 4 bytes at an offset.
func (m *flatBuffer) number(at, size int) int {
	switch {
	case at < 0 || at+size > len(m.b):
		m.damaged = true
		return 0
	case size == 1:
		return int(int8(m.b[at]))
	case size == 2:
		return int(int16(binary.LittleEndian.Uint16(m.b[at:])))
	}
	return int(int32(binary.LittleEndian.Uint32(m.b[at:])))
}

// follow returns the table or vector that the reference at an offset points to.
func (m *flatBuffer) follow(at int) int { return at + m.number(at, 4) }

// field returns field i of a table, or -1 if it has its default.
func (m *flatBuffer) field(table, i int) int {
	layout := table - m.number(table, 4)
	if entry := 4 + 2*i; entry < m.number(layout, 2) && m.number(layout+entry, 2) != 0 {
		return table + m.number(layout+entry, 2)
	}
	return -1
}

// leaves appends the units of the leaves below a reference to a vector of fields.
func (m *flatBuffer) leaves(dst []time.Duration, reference int) []time.Duration {
	if reference < 0 {
		return dst
	}
	vector := m.follow(reference)
	for i := 0; i < m.number(vector, 4) && !m.damaged; i++ {
		m.fields++
		m.damaged = m.fields > len(m.b)/4
		field, before := m.follow(vector+4+4*i), len(dst)
		if dst = m.leaves(dst, m.field(field, fieldChildren)); len(dst) == before {
			dst = append(dst, m.unit(field))
		}
	}
	return dst
}

// unit returns the unit of a field, or 0 if it is no duration.
func (m *flatBuffer) unit(field int) time.Duration {
	if at := m.field(field, fieldKind); at < 0 || m.number(at, 1) != kindDuration {
		return 0
	}
	at := m.field(m.follow(m.field(field, fieldType)), durationUnit)
	if at < 0 {
		return time.Millisecond
	}
	if unit := m.number(at, 2); unit >= 0 && unit < len(arrowUnits) {
		return arrowUnits[unit]
	}
	m.damaged = true
	return 0
}
