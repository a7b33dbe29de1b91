package sqltable

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/operator"
)

const (
	// maxRows limits the rows of a statement. More rows make it hardly cheaper.
	maxRows = 1000
	// maxParameters is the limit of both protocols for one statement.
	maxParameters = 65535
	// maxBytes ends a statement early. A longer row gets its own statement; its length is limited
	// by the server (max_allowed_packet).
	maxBytes = 1 << 20
	// maxDropped ends a statement early whose dropped rows have too few bytes for maxBytes.
	maxDropped = 1 << 16
)

// insertion is an INSERT statement without its rows, or a DELETE statement without its keys.
type insertion struct {
	database   Database
	table      string   // quoted
	names      []string // quoted names of the columns
	head, tail string
	columns    int
	by         []string // key columns of an upsert
	keys       []int    // their indexes in a row
	rows       int      // maximum number of rows in a statement
	whole      string   // text of a statement with that number of rows
	rowByRow   bool     // see rowApplier
	deletes    bool     // see removalOf; with a tail, the keys are a list of VALUES
	described  []column
	dated      bool // the rows have got their dates when they entered the log
}

// newInsertion returns the statement for a table, whose name is quoted.
func newInsertion(d Database, table string, columns, keys []string) *insertion {
	quoted := names(d, columns)
	s := &insertion{
		database: d, table: table, names: quoted, columns: len(columns), by: keys, rows: max(1, min(maxRows, maxParameters/max(1, len(columns)))),
		head: fmt.Sprintf("INSERT INTO %s (%s) ", table, strings.Join(quoted, ", ")),
	}
	for _, c := range columns {
		s.described = append(s.described, column{name: c})
	}
	if r, ok := d.(rowApplier); ok {
		s.rowByRow = r.RowByRow()
	}
	if len(keys) > 0 {
		var rest []string
		for i, c := range columns {
			if slices.Contains(keys, c) {
				s.keys = append(s.keys, i)
			} else {
				rest = append(rest, quoted[i])
			}
		}
		s.tail = " " + d.OnConflict(names(d, keys), rest)
	}
	return s
}

// nothing returns a statement that inserts no rows. It fails as a real one would if a column, a
// permission or the key of an upsert is missing.
func (s *insertion) nothing() string {
	if s.deletes {
		return s.head + "1 = 0 AND " + strings.Join(s.names, " IS NULL AND ") + " IS NULL"
	}
	return s.head + "SELECT " + strings.Repeat("NULL, ", s.columns-1) + "NULL LIMIT 0" + s.tail
}

// text returns the statement for n rows.
func (s *insertion) text(n int) string {
	if n == s.rows && s.whole != "" {
		return s.whole
	}
	if s.deletes && s.tail == "" {
		return s.head + s.condition(n)
	}
	var b strings.Builder
	b.WriteString(s.head)
	b.WriteString("VALUES ")
	for i := range n * s.columns {
		switch {
		case i == 0:
			b.WriteString("(")
		case i%s.columns == 0:
			b.WriteString("), (")
		default:
			b.WriteString(", ")
		}
		b.WriteString(s.database.Parameter(i + 1))
	}
	b.WriteString(")")
	b.WriteString(s.tail)
	if n == s.rows {
		s.whole = b.String()
	}
	return b.String()
}

// chunk collects the rows of one statement. If an upsert has several rows with the same keys, the
// earlier ones are dropped: the last one would replace them anyway, and PostgreSQL does not allow
// this within a statement. The remaining rows keep their order, because the server may consider
// keys equal that differ in Go, and then the last record must win.
//
// If the server applies rows one by one, the first row of each key is kept too, because the rows
// after it may refer to it by a foreign key.
type chunk struct {
	*insertion
	values  []any          // values of all rows, one after the other
	last    map[string]int // for each key, the index in values of the row to drop next; -1: none
	dropped []int          // indexes in values of the dropped rows
	key     []byte
	bytes   int
}

// next returns the slice to which the values of another row are appended, for add.
func (c *chunk) next() []any { return c.values }

// add adds the row that was appended to the slice of next.
func (c *chunk) add(values []any) error {
	before := len(c.values)
	row := values[min(before, len(values)):]
	if len(row) != c.columns {
		return errValues(len(row), c.columns)
	}
	if err := c.convert(row); err != nil {
		return err
	}
	for _, v := range row {
		c.bytes += size(v)
	}
	c.values = values
	c.supersede(row, before)
	return nil
}

// errValues returns the error for a function of RowSink that returns a wrong number of values.
func errValues(values, columns int) error {
	return operator.Fatal(fmt.Errorf("the function returned %d values for %d columns; it must append one value for each column to dst", values, columns))
}

// convert converts the values of a row for the driver.
func (s *insertion) convert(row []any) error {
	for i, v := range row {
		c := &s.described[i]
		v, err := c.given(s.database, forColumn(c, v, s.dated))
		if err == nil && s.deletes {
			v, err = forComparison(c, v)
		}
		if err != nil {
			return operator.Fatal(&valueError{c.name, err})
		}
		row[i] = v
	}
	return nil
}

// supersede drops the previous row with the keys of row, whose index in c.values is at.
func (c *chunk) supersede(row []any, at int) {
	var keyed bool
	if c.key, keyed = c.appendKeys(c.key[:0], row); !keyed {
		return
	}
	switch previous, seen := c.last[string(c.key)]; {
	case seen && previous >= 0:
		c.dropped = append(c.dropped, previous)
	case !seen && c.rowByRow:
		at = -1
	}
	if c.last == nil {
		c.last = map[string]int{}
	}
	c.last[string(c.key)] = at
}

// appendKeys appends an encoding of the keys of row. keyed is false if there are none, or if one is NULL,
// which differs from everything.
func (s *insertion) appendKeys(dst []byte, row []any) (_ []byte, keyed bool) {
	for _, k := range s.keys {
		var null bool
		if dst, null = appendKey(dst, row[k]); null {
			return dst, false
		}
	}
	return dst, len(s.keys) > 0
}

// appendKey appends an encoding of v that differs for different values.
func appendKey(dst []byte, v any) (key []byte, null bool) {
	plain, err := driver.DefaultParameterConverter.ConvertValue(v)
	if err != nil {
		plain = fmt.Sprintf("%#v", v) // a type that only the driver knows, such as an array
	}
	var text string
	switch p := plain.(type) {
	case nil:
		return dst, true
	case string:
		text = p
	case []byte:
		if p == nil {
			return dst, true
		}
		text = string(p)
	case time.Time:
		text = p.UTC().Format(time.RFC3339Nano) // servers with a lower resolution round or truncate it
	default:
		text = fmt.Sprint(p)
	}
	dst = binary.AppendUvarint(dst, uint64(len(text)))
	return append(dst, text...), false
}

func (c *chunk) full() bool {
	return len(c.values)/c.columns-len(c.dropped) >= c.rows || c.bytes >= maxBytes || len(c.dropped) >= maxDropped
}

// compact removes the dropped rows from c.values. No rows may be added until the chunk is cleared.
func (c *chunk) compact() {
	slices.Sort(c.dropped)
	kept, from := c.values[:0], 0
	for _, at := range c.dropped {
		kept, from = append(kept, c.values[from:at]...), at+c.columns
	}
	kept = append(kept, c.values[from:]...)
	clear(c.values[len(kept):])
	c.values, c.dropped = kept, c.dropped[:0]
}

// write inserts the collected rows, if there are any, and clears the chunk.
func (c *chunk) write(ctx context.Context, tx *sql.Tx) error {
	if len(c.values) == 0 {
		return nil
	}
	c.compact()
	n := len(c.values) / c.columns
	if _, err := tx.ExecContext(ctx, c.text(n), c.values...); err != nil {
		return fmt.Errorf("%d rows of %d bytes: %w", n, c.bytes, c.explain(err))
	}
	clear(c.values)
	clear(c.last)
	c.values, c.bytes = c.values[:0], 0
	return nil
}

// explain adds the likely cause to an error of the statement.
func (s *insertion) explain(err error) error {
	if s.database.Fault(err) == Taken {
		return fmt.Errorf("sqltable.Upsert does not name the key by which a row exists already: that row has other values in %s, and the same in another unique key of the table: %w",
			strings.Join(s.by, ", "), err)
	}
	return err
}
