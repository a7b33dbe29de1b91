package file

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/jszwec/csvutil"

	"github.com/weirstream/weir/connectors/internal/jsonplan"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/operator"
)

// CSVSink returns a sink like Sink that writes rows to CSV files. The first line of each file has
// the names of the columns. T is as for CSV. For files that people open in a spreadsheet, see
// EscapeFormulas.
func CSVSink[T any](dir string, opts ...SinkOption) *SinkOf[T] {
	s := newSink[T](dir, append([]SinkOption{Suffix(".csv"), Separator(',')}, opts...))
	columns, err := columnsOf[T]()
	if err == nil {
		var text strings.Builder
		w := csv.NewWriter(&text)
		w.Comma = s.config.values.comma
		err = csvRowWriter{w, s.config.values.formulas}.Write(columns)
		w.Flush()
		s.config.header = text.String()
	}
	s.err = err
	s.writer = func(f *files, in func(T) string) operator.Writer[T] {
		e := newCSVEncoder[T](f.config.values.comma)
		if f.config.values.formulas {
			e.escapeFormulas()
		}
		return &writer[T]{files: f, folder: in, appendTo: e.appendRow}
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
	e.library = newLibraryEncoder(e.w)
	fields := csvFieldsOf[T](csvMarshalers)
	if slices.Contains(separators, comma) && !slices.ContainsFunc(fields, func(f csvField) bool { return f.kind == csvCustom }) {
		e.fields = fields
	}
	return e
}

// newLibraryEncoder returns an encoder that writes no header, and times as the fast path does.
func newLibraryEncoder(w csvutil.Writer) *csvutil.Encoder {
	e := csvutil.NewEncoder(w)
	e.AutoHeader = false
	text := func(t time.Time) ([]byte, error) { return jsonplan.ForRFC3339(t).MarshalText() }
	e.WithMarshalers(csvutil.NewMarshalers(csvutil.MarshalFunc(text), csvutil.MarshalFunc(func(t *time.Time) ([]byte, error) {
		if t == nil {
			return nil, nil
		}
		return text(*t)
	})))
	return e
}

// escapeFormulas applies the option EscapeFormulas.
func (e *csvEncoder[T]) escapeFormulas() {
	e.library = newLibraryEncoder(csvRowWriter{e.w, true})
	for i := range e.fields {
		e.fields[i].noFormula = true
	}
}

// csvRowWriter writes the rows of the library.
type csvRowWriter struct {
	w      *csv.Writer
	escape bool // see EscapeFormulas
}

// Write implements csvutil.Writer. It may change row.
func (w csvRowWriter) Write(row []string) error {
	for i, text := range row {
		if w.escape && isFormula(text) {
			row[i] = "'" + text
		}
	}
	return w.w.Write(row)
}

// isFormula reports whether a spreadsheet may run a value as a formula.
func isFormula(text string) bool {
	if text != "" && (text[0] == '\t' || text[0] == '\r') {
		return true
	}
	switch text = strings.TrimLeftFunc(text, unicode.IsSpace); {
	case text == "":
		return false
	case text[0] == '-' || text[0] == '+':
		_, err := strconv.ParseFloat(text, 64)
		return err != nil || strings.Trim(text, "0123456789.eE+-") != "" && text[1:] != "Inf"
	}
	return text[0] == '=' || text[0] == '@'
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
			return dst, operator.Fatal(fmt.Errorf("write a row as CSV: %w", userdata.Of(err)))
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
