package file

import (
	"io"
	"reflect"
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go"

	"github.com/weirstream/weir/connectors/internal/rawrecord"
	"github.com/weirstream/weir/operator"
)

// rawRows reads the rows of a row group as they are stored, with all columns, and describes them as
// JSON. If it can read a row, the file is not damaged there.
type rawRows struct {
	rows  parquet.Rows
	names []string // of the columns
	next  int64    // the row of the file that rows returns next
	end   int64    // of the row group
	row   [1]parquet.Row
	text  []byte
}

// read returns row n of the file, which is in g. The result is valid until the next call.
func (r *rawRows) read(g groupAt, n int64) ([]byte, error) {
	if r.rows == nil || r.next != n || r.end != g.end {
		r.close()
		r.rows, r.names, r.end = g.Rows(), nil, g.end
		for _, path := range g.Schema().Columns() {
			r.names = append(r.names, strings.Join(path, "."))
		}
		if err := r.rows.SeekToRow(n - g.first); err != nil {
			return nil, err
		}
	}
	if got, err := r.rows.ReadRows(r.row[:]); got == 0 {
		if err == nil || err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	r.next, r.text = n+1, append(r.text[:0], '{')
	for column, values := range r.row[0].Range {
		r.text = rawrecord.Name(r.text, r.names[column])
		if len(values) == 1 {
			r.text = appendStored(r.text, values[0])
			continue
		}
		r.text = append(r.text, '[')
		for _, v := range values {
			r.text = append(appendStored(r.text, v), ',')
		}
		r.text[len(r.text)-1] = ']'
	}
	r.text = append(r.text, '}')
	return r.text, nil
}

// appendStored appends a value as JSON, by its physical type.
func appendStored(dst []byte, v parquet.Value) []byte {
	if v.IsNull() {
		return append(dst, "null"...)
	}
	switch v.Kind() {
	case parquet.Boolean:
		return strconv.AppendBool(dst, v.Boolean())
	case parquet.Int32:
		return strconv.AppendInt(dst, int64(v.Int32()), 10)
	case parquet.Int64:
		return strconv.AppendInt(dst, v.Int64(), 10)
	case parquet.Float:
		return rawrecord.Value(dst, v.Float())
	case parquet.Double:
		return rawrecord.Value(dst, v.Double())
	}
	if b := v.Bytes(); len(b) > 0 {
		return rawrecord.Bytes(dst, b)
	}
	return append(dst, `""`...)
}

func (r *rawRows) close() {
	if r.rows != nil {
		_ = r.rows.Close() // the file was only read
		r.rows = nil
	}
}

func (p *parquetRows[T]) read(dst []T) (int, error) {
	if s := p.file.c.Screen; s != nil {
		// A row that the skip filter wants is read twice, so the rows before that row are read
		// without the filter.
		split := positionIn(&p.file.ranges[0], unitRow, 0).Split
		for ; len(dst) > 0 && s.Wants(split, p.next, p.next+int64(len(dst))-1); dst = dst[:len(dst)/2] {
			if len(dst) == 1 {
				return p.readFiltered(dst, s.Skip)
			}
		}
	}
	first, groups := p.next, p.groups
	n, err := p.readGroup(dst)
	if !operator.IsFatal(err) {
		return n, err
	}
	rewind := func() {
		p.records.close()
		p.next, p.groups = first, groups
	}
	rewind() // to find out whether one row is to blame
	_, again := p.readFiltered(make([]T, len(dst)), func(operator.Position, []byte) bool { return false })
	if bad, ok := again.(*operator.DecodeError); ok {
		bad.Err, p.next = err, first+int64(n)
		return n, bad
	}
	rewind() // to find the first row that can't be read, whatever the size of the batch
	clear(dst)
	for n, err = 0, nil; n < len(dst) && err == nil; {
		var got int
		got, err = p.readGroup(dst[n : n+1])
		n += got
	}
	return n, err
}

// readFiltered reads rows one by one, and leaves out those that skip selects.
func (p *parquetRows[T]) readFiltered(dst []T, skip func(operator.Position, []byte) bool) (n int, err error) {
	defer panicked(reflect.TypeFor[T](), &err)
	at := positionIn(&p.file.ranges[0], unitRow, 0)
	for n < len(dst) {
		if len(p.groups) == 0 {
			return n, io.EOF
		}
		at.Offset = p.next
		raw, err := p.raw.read(p.groups[0], p.next)
		if err != nil {
			return n, fatalUnlessTransient(err, true)
		}
		if skip(at, raw) {
			p.records.close() // they are opened again at the next row
			if p.next++; p.next == p.groups[0].end {
				p.groups = p.groups[1:]
			}
			continue
		}
		got, err := p.readGroup(dst[n : n+1])
		if n += got; got == 0 && operator.IsFatal(err) {
			return n, &operator.DecodeError{Position: at, Raw: raw, Err: err}
		}
		if err != nil {
			return n, err
		}
	}
	return n, nil
}
