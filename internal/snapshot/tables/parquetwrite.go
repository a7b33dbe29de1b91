package tables

import (
	"io"
	"reflect"
	"time"

	"github.com/parquet-go/parquet-go"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
)

// Buffered rows are written to the Parquet writer after batchSize bytes of entries, and a row group
// ends after groupSize bytes. The library holds a whole row group in memory.
const batchSize, groupSize = 64 << 10, 32 << 20

// parquetWriter writes a table as Parquet.
type parquetWriter struct {
	w            *parquet.GenericWriter[any]
	root         *shredder
	values       [][]parquet.Value // by column of the file
	batch, group int
}

// shredder splits the nested values of one node of the schema into the leaf columns [first, end).
type shredder struct {
	l          *layout.Type
	form       form
	nullable   bool        // see table.nullable
	parts      []*shredder // fields; the element; or key and value
	first, end int
}

func newParquetWriter(t *table, out io.Writer) rowWriter {
	w := &parquetWriter{}
	root, node := w.plan(t, t.rowLayout())
	// All readers support the plain encoding and data pages of version 1.
	w.root, w.w = root, parquet.NewGenericWriter[any](out, parquet.NewSchema("state", node), parquet.Compression(&parquet.Snappy),
		parquet.DefaultEncoding(&parquet.Plain), parquet.DataPageVersion(1))
	return w
}

func (w *parquetWriter) plan(t *table, l *layout.Type) (s *shredder, node parquet.Node) {
	s = &shredder{l: l, nullable: t.nullable(l), first: len(w.values)}
	part := func(l *layout.Type) parquet.Node {
		p, node := w.plan(t, l)
		s.parts = append(s.parts, p)
		return node
	}
	switch f := t.leaves[l]; {
	case f != nil:
		s.form, w.values = f.form(l), append(w.values, nil)
		node = leafNode(l, s.form)
	case l.Kind == layout.Pointer:
		node = parquet.Optional(part(l.Elem))
	case l.Kind == layout.Map:
		node = parquet.Map(part(l.Key), part(l.Elem))
	case l.Kind == layout.Struct:
		g := group{Group: parquet.Group{}}
		for _, f := range l.Fields {
			g.Group[f.Name] = part(f.Type)
			g.fields = append(g.fields, field{g.Group[f.Name], f.Name})
		}
		node = g
	default:
		node = parquet.List(part(l.Elem))
	}
	if s.end = len(w.values); s.nullable {
		node = parquet.Optional(node)
	}
	return s, node
}

// leafNode returns the type of a leaf. Times are not marked as UTC, because DuckDB would then cut
// them to microseconds.
func leafNode(l *layout.Type, f form) parquet.Node {
	switch {
	case l.Kind == layout.Bool || l.Text == nothingText:
		return parquet.Leaf(parquet.BooleanType)
	case l.Text == millisText && f == usual:
		return parquet.TimestampAdjusted(parquet.Millisecond, false)
	case l.Kind == layout.Time && f == usual:
		return parquet.TimestampAdjusted(parquet.Nanosecond, false)
	case f == asMicros:
		return parquet.TimestampAdjusted(parquet.Microsecond, false)
	case l.Kind == layout.Int:
		return parquet.Int(8 * l.Size)
	case l.Kind == layout.Uint:
		return parquet.Uint(8 * l.Size)
	case l.Kind == layout.Float && l.Size == 4:
		return parquet.Leaf(parquet.FloatType)
	case l.Kind == layout.Float:
		return parquet.Leaf(parquet.DoubleType)
	case f == asText || f == withZone || l.Text == "string" && f == usual:
		return parquet.String()
	}
	return parquet.Leaf(parquet.ByteArrayType)
}

// group is a parquet.Group that keeps the order of its fields.
type group struct {
	parquet.Group
	fields []parquet.Field
}

func (g group) Fields() []parquet.Field { return g.fields }

type field struct {
	parquet.Node
	name string
}

func (f field) Name() string { return f.name }

// Value implements parquet.Field. It is needed only for writing Go values, which this package never
// does.
func (f field) Value(reflect.Value) reflect.Value { return reflect.Value{} }

// levels are the repetition and definition levels of Parquet. depth is the number of enclosing
// lists.
type levels struct{ repetition, definition, depth int }

// shred appends v to the columns of s.
func (w *parquetWriter) shred(s *shredder, v any, at levels) {
	all, _ := v.([]any)
	pairs, _ := v.(dynamic.Map)
	_, isNil := layout.Length(v)
	if s.nullable && !isNil {
		at.definition++
	}
	switch n := len(all) + len(pairs); {
	case s.parts == nil && !(s.nullable && isNil):
		w.values[s.first] = append(w.values[s.first], s.value(v).Level(at.repetition, at.definition, s.first))
	case s.l.Kind == layout.Pointer && v != nil:
		at.definition++
		w.shred(s.parts[0], v, at)
	case n == 0:
		for i := s.first; i < s.end; i++ {
			w.values[i] = append(w.values[i], parquet.NullValue().Level(at.repetition, at.definition, i))
		}
	case s.l.Kind == layout.Struct:
		for i, p := range s.parts {
			w.shred(p, all[i], at)
		}
	default:
		at.definition, at.depth = at.definition+1, at.depth+1
		for i := range n {
			if pairs != nil {
				w.shred(s.parts[0], pairs[i].Key, at)
				w.shred(s.parts[1], pairs[i].Value, at)
			} else {
				w.shred(s.parts[0], all[i], at)
			}
			at.repetition = at.depth
		}
	}
}

func (s *shredder) value(v any) parquet.Value {
	switch v := v.(type) {
	case bool:
		return parquet.BooleanValue(v)
	case uint64:
		return s.value(int64(v))
	case int64:
		if s.l.Size < 8 {
			return parquet.Int32Value(int32(v))
		}
		return parquet.Int64Value(v)
	case float32:
		return parquet.FloatValue(v)
	case float64:
		return parquet.DoubleValue(v)
	case string:
		return parquet.ByteArrayValue([]byte(v))
	case time.Time:
		switch s.form {
		case usual:
			return parquet.Int64Value(v.UnixNano())
		case asMicros:
			return parquet.Int64Value(v.UnixMicro())
		}
		return parquet.ByteArrayValue(appendTime(nil, v, s.form))
	}
	return parquet.ByteArrayValue(v.([]byte))
}

func (w *parquetWriter) write(cells []any, size int) error {
	w.shred(w.root, cells, levels{})
	if w.batch += size + len(cells); w.batch < batchSize {
		return nil
	}
	if err := w.flushRows(); err != nil || w.group < groupSize {
		return err
	}
	w.group = 0
	return w.w.Flush()
}

// flushRows writes the buffered rows to the Parquet writer.
func (w *parquetWriter) flushRows() error {
	w.group, w.batch = w.group+w.batch, 0
	for i, c := range w.w.ColumnWriters() {
		if len(w.values[i]) == 0 {
			continue
		}
		if _, err := c.WriteRowValues(w.values[i]); err != nil {
			return err
		}
		clear(w.values[i])
		w.values[i] = w.values[i][:0]
	}
	return nil
}

func (w *parquetWriter) close() error {
	if err := w.flushRows(); err != nil {
		return err
	}
	return w.w.Close()
}
