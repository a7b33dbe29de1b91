package file

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/weirstream/weir/connectors/internal/csvindex"
)

// maxScanRows and maxScanBytes limit a scan, so that its text, its index and its records stay in
// the L1 cache while one column after the other is decoded. A single row may be longer.
const (
	maxScanRows  = 64
	maxScanBytes = 16 << 10
)

// csvScanner finds the values of ordinary rows in the buffer of a csvTable, without copying them.
// A row is ordinary if it is complete in the buffer, is well-formed, has one value for each column,
// and csvTable.Read would certainly return it unchanged. All other rows are left to csvTable.Read,
// so the scanner has no errors of its own.
type csvScanner struct {
	table *csvTable
	comma byte
	// A first value that begins or ends with such a byte is no blank, name or title.
	plainFirst, plainLast csvindex.Set

	index     csvindex.Index // of the last scan
	rowLength int            // the mean in the last scan that has found rows
	values    [maxScanRows]csvindex.Span
}

// newCSVScanner returns a scanner for the rows of t, or nil if none of them is ordinary.
func newCSVScanner(t *csvTable) *csvScanner {
	if t.Comma >= utf8.RuneSelf || t.TrimLeadingSpace {
		return nil
	}
	s := &csvScanner{table: t, comma: byte(t.Comma), rowLength: 1}
	first, _ := utf8.DecodeRuneInString(t.first)
	last, _ := utf8.DecodeLastRuneInString(t.first)
	for b := '!'; b <= '~'; b++ {
		if b != t.Comma && b != '"' {
			s.plainFirst.Put(byte(b), !strings.EqualFold(string(b), string(first)))
			s.plainLast.Put(byte(b), !strings.EqualFold(string(b), string(last)))
		}
	}
	exclude := func(value string) {
		if value != "" {
			s.plainFirst.Put(value[0], false)
			s.plainLast.Put(value[len(value)-1], false)
		}
	}
	for name := range t.names {
		exclude(name)
	}
	for _, row := range slices.Concat(t.titles, t.unclear) {
		exclude(row[0])
	}
	return s
}

// scan indexes up to want ordinary rows at the beginning of text that begin before limit, and
// returns their number. It may find fewer than there are, but none only if there is none. s.index
// is valid until the next scan or read.
func (s *csvScanner) scan(text []byte, want int, limit int64) int {
	rows := s.build(text, min(want, maxScanRows))
	for rows > 0 && int64(s.index.Offset(rows-1)) >= limit {
		rows--
	}
	if s.table.ends.odd && !s.table.bytes {
		rows = s.validRows(text, rows)
	}
	first := s.values[:rows]
	s.index.Column(first, 0, 0)
	text = s.index.Text()
	for row, v := range first {
		plain := v.From < v.To && (s.plainFirst.Has(text[v.From]) || s.plainLast.Has(text[v.To-1]))
		if !plain && (s.table.mayRepeat(sharedString(v.Of(text))) || s.isBlank(row)) {
			return row
		}
	}
	return rows
}

// build indexes about as much of text as want rows need, and returns the number of well-formed
// rows, up to want.
func (s *csvScanner) build(text []byte, want int) int {
	const spare = 48 // bytes; it usually suffices for a single row that is longer than the last
	size := max(s.rowLength, min(want*s.rowLength, maxScanBytes)) + spare
	for ; ; size *= 2 {
		rows := s.index.Build(text[:min(size, len(text))], s.comma, len(s.table.columns))
		if rows > 0 {
			s.rowLength = s.index.Offset(rows)/rows + 1
		}
		if !s.index.Short() || size >= len(text) {
			return min(rows, want)
		}
	}
}

// validRows returns how many of the first rows of the index are valid UTF-8.
func (s *csvScanner) validRows(text []byte, rows int) int {
	if utf8.Valid(text[:s.index.Offset(rows)]) {
		return rows
	}
	row := 0
	for utf8.Valid(text[s.index.Offset(row):s.index.Offset(row+1)]) {
		row++
	}
	return row
}

// isBlank reports whether all values of a row of the index are empty or spaces.
func (s *csvScanner) isBlank(row int) bool {
	var v [1]csvindex.Span
	for column := range s.table.columns {
		s.index.Column(v[:], row, column)
		if len(bytes.TrimSpace(v[0].Of(s.index.Text()))) > 0 {
			return false
		}
	}
	return true
}

// csvPlan decodes ordinary rows into records, with the same results as the library.
type csvPlan struct {
	*csvScanner
	columns []csvColumn
	// custom means that a field has a method of the user. Such methods are called in the order of
	// the rows, and not for rows after one that fails.
	custom bool
	// ahead is how many rows the next scan asks for. It is low after a row that was left to the
	// library, so that little is decoded in vain if there are many of them.
	ahead   int
	strings stringBlock
	decimal rune   // as in csvRows
	number  []byte // a number whose decimal comma is replaced
}

// csvColumn is a field with the index of its column.
type csvColumn struct {
	csvField
	index int
	times utcParser
}

// newCSVPlan returns the plan for the rows of t, or nil if they are all left to the library.
func newCSVPlan(t *csvTable, fields []csvField, decimal rune) *csvPlan {
	p := &csvPlan{csvScanner: newCSVScanner(t), ahead: 1, decimal: decimal}
	if p.csvScanner == nil || fields == nil {
		return nil
	}
	indexes := map[string]int{}
	for i, name := range t.columns {
		indexes[name] = i
	}
	var texts []csvColumn
	for _, f := range fields {
		switch i, ok := indexes[f.name]; {
		case !ok:
			return nil
		case f.kind == reflect.String && !f.pointer:
			texts = append(texts, csvColumn{csvField: f, index: i})
		default:
			p.columns = append(p.columns, csvColumn{csvField: f, index: i})
		}
		p.custom = p.custom || f.kind == csvCustom
	}
	p.columns = append(p.columns, texts...) // they can't fail, so they are not copied in vain
	return p
}

// read decodes ordinary rows at the beginning of text that begin before limit, except those whose
// offset and text skip accepts; skip may be nil. It returns the number of records, and the length
// of their text in bytes and in lines. dst is zero. Afterwards the dirty records that follow the
// last one may be partly set.
func (p *csvPlan) read(dst csvRecords, text []byte, limit int64, skip func(at int, row []byte) bool) (n, dirty, length, lines int) {
	for n < dst.len && int64(length) < limit {
		found := p.scan(text[length:], min(p.ahead, dst.len-n), limit-int64(length))
		var rows, records int
		if skip == nil && !p.custom {
			rows = p.decode(dst.slice(n, n+found), 0)
			records = rows
		} else {
			rows, records = p.decodeEach(dst.slice(n, n+found), text, length, skip)
		}
		n += records
		length += p.index.Offset(rows)
		lines += p.index.Lines(rows)
		if rows == 0 || rows < found {
			p.ahead = max(1, p.ahead/4)
			return n, found - rows, length, lines
		}
		p.ahead = min(p.ahead+rows, maxScanRows)
	}
	return n, 0, length, lines
}

// decodeEach is decode for one row after the other. The rows of the index begin at text[first]. It
// returns how many of them it has decoded or skipped, and the number of records.
func (p *csvPlan) decodeEach(dst csvRecords, text []byte, first int, skip func(at int, row []byte) bool) (rows, records int) {
	for ; rows < dst.len; rows++ {
		if skip != nil {
			at := first + p.index.Offset(rows)
			row := withoutLineEnd(text[at : first+p.index.Offset(rows+1)])
			if lineBreaks(row) > 0 {
				break
			}
			if skip(at, row) {
				continue
			}
		}
		if p.decode(dst.slice(records, records+1), rows) == 0 {
			break
		}
		records++
	}
	return rows, records
}

// decode sets dst to the rows of the index from first on, column by column, up to a row that the
// library has to decode. It returns the number of rows. The other records may be partly set.
func (p *csvPlan) decode(dst csvRecords, first int) int {
	values, text := p.values[:dst.len], p.index.Text()
	for i := range p.columns {
		c := &p.columns[i]
		p.index.Column(values, first, c.index)
		for row := 0; row < len(values); row++ {
			row += p.setCanonical(c, dst.slice(row, len(values)), text, values[row:])
			if row < len(values) && !p.set(c, dst.at(row), values[row].Of(text)) {
				values = values[:row]
			}
		}
	}
	return len(values)
}

// setCanonical sets the field c of dst to values, as long as they have the usual spelling for its type.
// It returns their number.
func (p *csvPlan) setCanonical(c *csvColumn, dst csvRecords, text []byte, values []csvindex.Span) int {
	if c.pointer {
		return 0
	}
	switch c.kind {
	case reflect.String:
		return c.setStrings(dst, text, values, &p.strings)
	case reflect.Bool:
		return setBools(c.column(dst), text, values)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return setIntegers(c.column(dst), text, values, c.bits, true)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return setIntegers(c.column(dst), text, values, c.bits, false)
	case csvTime:
		return setTimes(c.column(dst), text, values, &c.times)
	}
	return 0
}

// set sets the field c of r to a value of any spelling. It returns false if the library has to
// decide.
func (p *csvPlan) set(c *csvColumn, r csvRecord, value []byte) bool {
	ok := true
	if p.decimal != 0 && (c.kind == reflect.Float64 || c.kind == reflect.Float32) {
		value, ok = p.withPoint(value)
	}
	return ok && c.set(r, value)
}

// withPoint returns a number with a decimal point, or false if its point may separate thousands.
// Other separators between thousands remain, so that parsing fails and numbers handles them.
func (p *csvPlan) withPoint(value []byte) ([]byte, bool) {
	point := bytes.IndexByte(value, '.')
	switch p.decimal {
	case unclear:
		return value, point < 0 || point != len(value)-len(".000")
	case ',':
		if i := bytes.IndexByte(value, ','); i >= 0 {
			p.number = append(p.number[:0], value...)
			p.number[i], value = '.', p.number
		}
		return value, point < 0
	}
	return value, true
}
