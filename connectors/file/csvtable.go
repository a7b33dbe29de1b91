package file

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/weirstream/weir/connectors/internal/csvindex"
	"github.com/weirstream/weir/internal/base/userdata"
)

// rowEnds replaces carriage returns outside of quotes by newlines, so that both end a row. Offsets
// do not change.
type rowEnds struct {
	r      *bufio.Reader
	quoted bool // the next byte is within quotes
	odd    bool // some of the text may be invalid UTF-8

	kept []byte // the text since the last call of keep; nil if none is kept

	// left is how many bytes may be read before measure is called; negative if it is not called.
	left    int
	measure func() error
	refused error // the error of measure; the text then seems to end
}

// keep starts to keep text, and forgets what was kept before. buffered is the text that was read
// from e and is not consumed yet.
func (e *rowEnds) keep(buffered []byte) {
	if e.kept == nil {
		e.kept = append([]byte{}, buffered...)
	}
	e.kept = e.kept[len(e.kept)-len(buffered):]
}

// Read implements io.Reader.
func (e *rowEnds) Read(p []byte) (int, error) {
	if e.left == 0 && e.measure != nil {
		e.left, e.refused = -1, e.measure()
	}
	if e.refused != nil {
		return 0, io.EOF // for an error at the end, package csv tells where the row begins
	}
	n, err := e.r.Read(p)
	if e.left > 0 {
		e.left = max(0, e.left-n)
	}
	summary := csvindex.Summarize(p[:n])
	e.odd = e.odd || !summary.ASCII && !utf8.Valid(p[:n])
	if summary.LoneReturn {
		e.replaceReturns(p[:n])
	} else {
		e.quoted = e.quoted != summary.OddQuotes
	}
	if n > 0 && p[n-1] == '\r' && !e.quoted {
		if next, _ := e.r.Peek(1); string(next) != "\n" { // the next read returns an error again
			p[n-1] = '\n'
		}
	}
	if e.kept != nil {
		e.kept = append(e.kept, p[:n]...)
	}
	return n, err
}

// replaceReturns replaces the carriage returns in b that end a row, except for its last byte.
func (e *rowEnds) replaceReturns(b []byte) {
	for {
		i := bytes.IndexByte(b, '\r')
		if i < 0 || i+1 == len(b) {
			e.quoted = e.quoted != (bytes.Count(b, []byte{'"'})%2 == 1)
			return
		}
		e.quoted = e.quoted != (bytes.Count(b[:i], []byte{'"'})%2 == 1)
		if !e.quoted && b[i+1] != '\n' {
			b[i] = '\n'
		}
		b = b[i+1:]
	}
}

// csvTable reads the rows of a CSV file. Each row gets a value for every column.
type csvTable struct {
	*csv.Reader
	text *bufio.Reader // input of Reader
	ends *rowEnds      // input of text

	columns    []string
	minColumns int   // number of columns up to the last one with a name
	used       []int // indexes of the columns with a field
	bytes      bool  // pass on values that are not valid UTF-8

	header  []string // the folded names in the line of names; nil if the file has none
	first   string   // the first name, as it is spelled
	names   map[string]bool
	numeric bool // a row of names can't be decoded

	// Lines that were skipped at the beginning of the file, which concatenated files repeat.
	titles  [][]string // they are not records
	unclear [][]string // they may be records

	again  []string // row that Read returns again
	begin  int64    // Reader.InputOffset before the last row
	begun  bool     // a row has been read
	broken int      // first line of the row with the last parse error
	cut    bool     // the last row has failed within its first value
}

// expect sets the columns of the file and the fields that need one.
func (t *csvTable) expect(columns, fields []string, bytes bool) {
	t.columns, t.bytes = columns, bytes
	isField := map[string]bool{}
	for _, f := range fields {
		isField[f] = true
	}
	for i, c := range columns {
		if isField[c] {
			t.used = append(t.used, i)
		}
		if c != "" {
			t.minColumns = i + 1
		}
	}
}

// expectHeader sets the line of names, which files repeat if they were concatenated.
func (t *csvTable) expectHeader(names []string, numeric bool) {
	t.first, t.numeric, t.names = strings.TrimSpace(names[0]), numeric, map[string]bool{}
	for _, n := range names {
		t.header = append(t.header, fold(n))
		t.names[n] = true
	}
}

// isHeader reports whether row repeats the line of names. It returns an error if the columns
// change, or if the row may also be a record.
func (t *csvTable) isHeader(row []string) (bool, error) {
	first, marked := strings.CutPrefix(row[0], byteOrderMark)
	if !t.beginsHeader(first) {
		return false, nil
	}
	names := []string{fold(first)}
	for _, value := range row[1:] {
		names = append(names, fold(value))
	}
	switch {
	case len(row) == 1 && !marked && !t.numeric:
		if first != t.first {
			return false, nil
		}
		return false, fmt.Errorf("%q may be a value, or repeat the name of the column: if it is a value, set file.Columns(%[1]q) and file.SkipLines(1)", userdata.Of(first))
	case slices.Equal(names, t.header):
		return true, nil
	case slices.Equal(slices.Sorted(slices.Values(names)), slices.Sorted(slices.Values(t.header))):
		return false, errors.New("it names the columns again, in another order: read the tables from separate files")
	}
	return false, nil
}

// beginsHeader reports whether a line of names may begin with the value first.
func (t *csvTable) beginsHeader(first string) bool {
	return t.header != nil && (t.names[first] || strings.EqualFold(strings.TrimSpace(first), t.first))
}

// mayRepeat reports whether a row that begins with the value first may repeat a line above the
// first row.
func (t *csvTable) mayRepeat(first string) bool {
	first = strings.TrimPrefix(first, byteOrderMark)
	begins := func(row []string) bool { return strings.TrimLeft(first, " ") == row[0] }
	return t.beginsHeader(first) || slices.ContainsFunc(t.titles, begins) || slices.ContainsFunc(t.unclear, begins)
}

// buffered returns the text after the last row that is available without reading.
func (t *csvTable) buffered() []byte {
	b, _ := t.text.Peek(t.text.Buffered()) // it can't fail
	return b
}

// expectTitles classifies the lines that were skipped at the beginning of the file: titles, Excel's
// line for the separator, or names that Columns replaces. Unless a line of names follows them, they
// may also be records; the values in the numeric columns decide.
func (t *csvTable) expectTitles(skipped [][]string, named bool, numeric []string) {
	for _, row := range slices.DeleteFunc(skipped, isBlank) {
		var hasNumber, hasText bool
		whole := t.fit(row)
		for i, value := range whole {
			if slices.Contains(numeric, t.columns[i]) && strings.TrimSpace(value) != "" {
				digits := strings.ContainsAny(value, "0123456789")
				hasNumber, hasText = hasNumber || digits, hasText || !digits
			}
		}
		switch {
		case named || whole == nil || hasText || strings.HasPrefix(row[0], "sep="):
			t.titles = append(t.titles, row)
		case !hasNumber:
			t.unclear = append(t.unclear, row)
		}
	}
}

// containsRow reports whether row equals one of rows, but for leading spaces and a byte order mark.
func containsRow(rows [][]string, row []string) bool {
	return slices.ContainsFunc(rows, func(other []string) bool {
		return strings.TrimLeft(strings.TrimPrefix(row[0], byteOrderMark), " ") == other[0] &&
			slices.EqualFunc(row[1:], other[1:], func(a, b string) bool { return strings.TrimLeft(a, " ") == b })
	})
}

// isEmpty reports whether the last row has only separators, as spreadsheets save unused rows. A row
// that begins with "" has values: CSVSink writes a record of empty strings in that way.
func (t *csvTable) isEmpty(row []string) bool {
	if len(row) == 1 {
		return len(t.columns) > 1 && isBlank(row)
	}
	if !isBlank(row) {
		return false
	}
	line, first := t.FieldPos(0)
	next, second := t.FieldPos(1)
	return t.TrimLeadingSpace || line == next && second-first == len(row[0])+utf8.RuneLen(t.Comma)
}

func isBlank(row []string) bool {
	return !slices.ContainsFunc(row, func(s string) bool { return strings.TrimSpace(s) != "" })
}

// Read implements csvutil.Reader.
func (t *csvTable) Read() ([]string, error) {
	if row := t.again; row != nil {
		t.again = nil
		return row, nil
	}
	for {
		row, err := t.next()
		if err != nil {
			t.cut = len(row) == 0
			return nil, t.wrong(err)
		}
		t.begun = true
		if t.isEmpty(row) || containsRow(t.titles, row) {
			continue
		}
		if containsRow(t.unclear, row) {
			if strings.HasPrefix(row[0], byteOrderMark) { // another file begins here
				continue
			}
			return nil, errors.New("it repeats a line that file.SkipLines has skipped, and may be a record or a heading: " +
				"if it is a record, remove file.SkipLines and filter in the job; otherwise read the tables from separate files")
		}
		if len(row) != len(t.columns) {
			whole := t.fit(row)
			if whole == nil && strings.ContainsAny(strings.Join(row, ""), "\r\n") {
				return nil, badRow{fmt.Errorf("it has %d values, and the file %d columns", len(row), len(t.columns))}
			}
			if whole == nil {
				return nil, badRow{fmt.Errorf("it has %d values, and the file %d columns: set file.Separator if it has another separator, and file.SkipLines if this line is above the rows", len(row), len(t.columns))}
			}
			row = whole
		}
		if repeated, err := t.isHeader(row); err != nil {
			return nil, err
		} else if repeated {
			continue
		}
		if t.ends.odd && !t.bytes {
			err = t.check(row)
		}
		return row, err
	}
}

// next returns the next row as package csv reads it, unless the scout refuses it.
func (t *csvTable) next() ([]string, error) {
	t.begin, t.ends.left = t.InputOffset(), longRow
	row, err := t.Reader.Read()
	if t.ends.refused == nil {
		return row, err
	}
	if parse := (*csv.ParseError)(nil); errors.As(err, &parse) {
		t.broken = parse.StartLine
	} else if err == nil {
		t.broken, _ = t.FieldPos(0)
	}
	return nil, t.ends.refused
}

// check returns an error if a used column has text that is not valid UTF-8.
func (t *csvTable) check(row []string) error {
	for _, i := range t.used {
		if !utf8.ValidString(row[i]) && isText(row[i]) {
			return badRow{fmt.Errorf("column %s: %q is not in UTF-8: name the encoding of the file, such as file.Encoding(\"windows-1252\")", t.columns[i], userdata.Of(row[i]))}
		}
	}
	return nil
}

// wrong returns the cause of a parse error without its line number, which counts from the beginning
// of Reader's input.
func (t *csvTable) wrong(err error) error {
	var parse *csv.ParseError
	if errors.As(err, &parse) {
		t.broken = parse.StartLine
		return badRow{parse.Err}
	}
	return err
}

// fit returns the row with one value for each column, or nil if that is impossible. Only empty
// values are removed, and only columns without a name are filled.
func (t *csvTable) fit(row []string) []string {
	for len(row) > len(t.columns) && row[len(row)-1] == "" {
		row = row[:len(row)-1]
	}
	for len(row) >= t.minColumns && len(row) < len(t.columns) {
		row = append(row, "")
	}
	if len(row) != len(t.columns) {
		return nil
	}
	return row
}

// line returns the line of the last row or error, counted from the beginning of Reader's input. It
// returns false if Reader does not know it.
func (t *csvTable) line() (line int, ok bool) {
	switch {
	case t.broken > 0 || !t.begun:
		return max(1, t.broken), true
	case t.cut:
		return 0, false
	}
	line, _ = t.FieldPos(0)
	return line, true
}

// isText reports whether a value may be text in a code page: it has no control characters.
func isText(value string) bool {
	return strings.IndexFunc(value, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }) < 0
}
