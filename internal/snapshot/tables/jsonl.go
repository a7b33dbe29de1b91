package tables

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"time"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
)

// jsonWriter writes a table as JSON lines. A map is a list of pairs, because DuckDB would read an
// object as a struct with the keys of all rows.
type jsonWriter struct {
	t            *table
	w            *bufio.Writer
	row          *layout.Type
	line, escape []byte
}

func newJSONWriter(t *table, w io.Writer) rowWriter {
	return &jsonWriter{t: t, w: bufio.NewWriterSize(w, 256<<10), row: t.rowLayout()}
}

func (w *jsonWriter) write(cells []any, _ int) error {
	w.line = append(w.append(w.line[:0], w.row, cells), '\n')
	_, err := w.w.Write(w.line)
	return err
}

func (w *jsonWriter) close() error { return w.w.Flush() }

func (w *jsonWriter) append(b []byte, l *layout.Type, v any) []byte {
	if _, isNil := layout.Length(v); v == nil || isNil && w.t.nullable(l) {
		return append(b, "null"...)
	} else if l.Kind == layout.Pointer {
		l = l.Elem
	}
	switch v := v.(type) {
	case []any:
		if l.Kind == layout.Struct {
			b = append(b, '{')
			for i, f := range l.Fields {
				b = append(w.append(append(quote(b, f.Name), ':'), f.Type, v[i]), ',')
			}
			return closeComposite(b, '}')
		}
		b = append(b, '[')
		for _, e := range v {
			b = append(w.append(b, l.Elem, e), ',')
		}
		return closeComposite(b, ']')
	case dynamic.Map:
		b = append(b, '[')
		for _, p := range v {
			b = w.append(append(b, `{"key":`...), l.Key, p.Key)
			b = append(w.append(append(b, `,"value":`...), l.Elem, p.Value), "},"...)
		}
		return closeComposite(b, ']')
	case bool:
		return strconv.AppendBool(b, v)
	case uint64:
		return strconv.AppendUint(b, v, 10)
	case int64:
		if l.Text == millisText && w.t.leaves[l].form(l) == usual {
			return time.UnixMilli(v).UTC().AppendFormat(b, `"2006-01-02T15:04:05.000Z"`)
		}
		return strconv.AppendInt(b, v, 10)
	case float32:
		return appendFloat(b, float64(v), 32)
	case float64:
		return appendFloat(b, v, 64)
	case time.Time:
		w.escape = appendTime(w.escape[:0], v, w.t.leaves[l].form(l))
		return quote(b, w.escape)
	case string:
		if w.t.leaves[l].binary {
			return w.append(b, l, []byte(v))
		}
		return quote(b, v)
	}
	w.escape = appendEscaped(w.escape[:0], v.([]byte))
	return quote(b, w.escape)
}

// closeComposite appends the closing bracket of a list or an object, replacing a trailing comma.
func closeComposite(b []byte, end byte) []byte { return append(bytes.TrimSuffix(b, []byte{','}), end) }

func quote[S string | []byte](b []byte, s S) []byte {
	b, _ = jsontext.AppendQuote(b, s) // s is UTF-8
	return b
}

// appendFloat appends f with a decimal point or an exponent (1.0, -0.0), so that other programs
// infer a float.
func appendFloat(b []byte, f float64, bits int) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return quote(b, strconv.FormatFloat(f, 'g', -1, 64))
	}
	at := len(b)
	if b = jsontext.AppendFloat(b, f, bits); !bytes.ContainsAny(b[at:], ".e") {
		b = append(b, ".0"...)
	}
	return b
}

// maxLine is the greatest length of a line in bytes.
const maxLine = 1 << 30

// readJSON calls f for each line that is not blank, with its number.
func readJSON(r io.Reader, f func(row int64, cells dynamic.Struct) error) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 64<<10), maxLine)
	var p dynamic.JSONParser
	for n := int64(1); lines.Scan(); n++ {
		line := lines.Bytes()
		if n == 1 {
			line = bytes.TrimPrefix(line, []byte("\uFEFF"))
		}
		if line = bytes.TrimSpace(line); len(line) == 0 {
			continue
		}
		if line[0] != '{' {
			return refuse("row %d: it is not an object: the file must be Parquet, or have a JSON object in UTF-8 on each line", n)
		}
		v, err := p.Parse(line)
		if err != nil {
			return refuse("row %d: %w", n, err)
		}
		if err := f(n, v.(dynamic.Struct)); err != nil {
			return err
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		return refuse("a line is longer than %d bytes", maxLine)
	} else if lines.Err() != nil {
		return fmt.Errorf("read it: %w", lines.Err())
	}
	return nil
}
