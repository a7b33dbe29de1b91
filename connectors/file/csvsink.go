package file

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/jszwec/csvutil"

	"github.com/weirstream/weir/operator"
)

// CSVSink returns a sink like Sink that writes rows to CSV files. The first line of each file has
// the names of the columns. T is as for CSV.
func CSVSink[T any](dir string, opts ...SinkOption) *SinkOf[T] {
	s := newSink[T](dir, append([]SinkOption{Suffix(".csv"), Separator(',')}, opts...))
	columns, err := columnsOf[T]()
	if err == nil {
		var text strings.Builder
		w := csv.NewWriter(&text)
		w.Comma = s.config.values.comma
		err = w.Write(columns)
		w.Flush()
		s.config.header = text.String()
	}
	s.err = err
	s.writer = func(f *files, in func(T) string) operator.Writer[T] {
		return &writer[T]{files: f, folder: in, appendTo: newCSVEncoder[T](f.config.values.comma).appendRow}
	}
	return s
}

// csvEncoder encodes the records of one subtask as rows.
type csvEncoder[T any] struct {
	fields  []csvField // nil: the library encodes all records
	library *csvutil.Encoder
	w       *csv.Writer  // output of library
	line    bytes.Buffer // output of w
}

func newCSVEncoder[T any](comma rune) *csvEncoder[T] {
	e := &csvEncoder[T]{}
	e.w = csv.NewWriter(&e.line)
	e.w.Comma = comma
	e.library = csvutil.NewEncoder(e.w)
	e.library.AutoHeader = false
	fields := csvFieldsOf[T](csvMarshalers)
	if slices.Contains(separators, comma) && !slices.ContainsFunc(fields, func(f csvField) bool { return f.kind == csvCustom }) {
		e.fields = fields
	}
	return e
}

// appendRow appends v and a newline.
func (e *csvEncoder[T]) appendRow(dst []byte, v T) ([]byte, error) {
	comma := e.w.Comma
	all, ok := appendCSVRow(dst, e.fields, csvRecordOf(&v), byte(comma))
	if !ok {
		e.line.Reset()
		err := e.library.Encode(v)
		e.w.Flush()
		if err = errors.Join(err, e.w.Error()); err != nil {
			return dst, operator.Fatal(fmt.Errorf("write a row as CSV: %w", err))
		}
		all = append(dst, e.line.Bytes()...)
	}
	isValue := func(r rune) bool { return r != comma && r != '"' && !unicode.IsSpace(r) }
	if row := all[len(dst):]; row[0] != '"' && !bytes.ContainsFunc(row, isValue) { // readers would skip it as an empty row
		all = slices.Insert(all, len(dst), '"', '"')
	}
	return all, nil
}

// appendCSVRow appends a record as the library writes it. It returns false if the library has to
// encode it.
func appendCSVRow(dst []byte, fields []csvField, r csvRecord, comma byte) (_ []byte, ok bool) {
	for i := range fields {
		if dst, ok = fields[i].appendTo(dst, r, comma); !ok {
			return nil, false
		}
		dst = append(dst, comma)
	}
	if ok {
		dst[len(dst)-1] = '\n'
	}
	return dst, ok
}

// appendCSVString appends s, in quotes if encoding/csv would write them.
func appendCSVString(dst []byte, s string, comma byte) []byte {
	if !needsQuotes(s, comma) {
		return append(dst, s...)
	}
	dst = append(dst, '"')
	for i := strings.IndexByte(s, '"'); i >= 0; i = strings.IndexByte(s, '"') {
		dst = append(append(dst, s[:i+1]...), '"')
		s = s[i+1:]
	}
	return append(append(dst, s...), '"')
}

func needsQuotes(s string, comma byte) bool {
	for i := range len(s) {
		if c := s[i]; c == comma || c <= '"' && (c == '"' || c == '\n' || c == '\r') {
			return true
		}
	}
	first, _ := utf8.DecodeRuneInString(s)
	return unicode.IsSpace(first) || s == `\.` // PostgreSQL's mark for the end of the data
}
