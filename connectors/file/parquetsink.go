package file

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"unsafe"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/operator"
)

const (
	// rowGroup is the most rows of a row group.
	rowGroup = 128 << 10
	// rowGroupBytes is how much a subtask keeps in memory for the row groups of all its files. Beyond
	// that the largest one is written.
	rowGroupBytes = 32 << 20
	// minGroupBytes is the size below which a row group does not end because of RollSize.
	minGroupBytes = 1 << 20 // bytes
	// maxGroups limits the footer of a file, which is in memory until its end.
	maxGroups = 8 << 10

	// rowsPerBatch and bytesPerBatch limit the values that are passed to the library together, which
	// is cheaper than one by one.
	rowsPerBatch  = 64
	bytesPerBatch = 64 << 10

	// The library allocates a page for each column of a file immediately. After largePages of the default
	// size, further files of a subtask get pages of smallPage bytes.
	largePages = 64
	smallPage  = 8 << 10
)

// smallChunks holds the encoded pages of files with small pages.
var smallChunks = parquet.NewChunkBufferPool(smallPage / 2)

// ParquetSink returns a sink like Sink that writes rows to Parquet files; T is as for Parquet.
// Without RollInterval a file ends at every checkpoint, because an unfinished one can't be read.
//
// A type that has no column is refused when the job is planned. A value that its column can't hold
// fails the job. Both errors name the field. See also Zone and Microseconds.
//
// Tags choose the columns:
//
//   - A pointer can be null. With parquet:",optional" the zero value of another type is null.
//   - A slice is a LIST with parquet:",list", and within a map, list or pointer. Otherwise it is a
//     repeated column. Set the tag for structs with one field, which DuckDB otherwise reads as a
//     list of that field.
//   - A time.Time has nanoseconds, which end in the year 2262. With
//     parquet:",timestamp(microsecond)" any time fits, and with parquet:",date" the column is a
//     DATE.
//   - A time.Duration is an integer of nanoseconds.
//   - A string must be UTF-8, unless it has parquet:",bytes".
//
// A subtask keeps at most 32 MiB of row groups in memory, and a row group has at most 131,072 rows.
// With a RollSize below 1 MiB, files may reach 1 MiB.
func ParquetSink[T any](dir string, opts ...SinkOption) *SinkOf[T] {
	s := newSink[T](dir, append([]SinkOption{Suffix(".parquet")}, opts...))
	var rows *rowWriter
	switch {
	case s.config.packing != Plain:
		s.err = errors.New("Parquet files are compressed inside: leave Compress out")
	case s.config.header != "":
		s.err = errors.New("a Parquet file can't begin with other text: leave Header out")
	default:
		rows, s.err = newRowWriter(reflect.TypeFor[T](), s.config.values)
	}
	s.writer = func(f *files, in func(T) string) operator.Writer[T] {
		f.parquet, f.replay = true, replayRows
		return &parquetWriter[T]{rowWriter: rows.to(f), folder: in}
	}
	return s
}

// parquetWriter writes the records of one subtask.
type parquetWriter[T any] struct {
	*rowWriter
	folder func(T) string // nil without In
	record T              // a copy on the heap, so that no record escapes to it
}

// Write implements operator.Writer.
func (w *parquetWriter[T]) Write(v T) error {
	if w.folder != nil {
		if _, err := w.in(w.folder(v)); err != nil {
			return err
		}
	}
	w.record = v
	return w.writeRow(unsafe.Pointer(&w.record))
}

// rowWriter is the part of a parquetWriter that does not depend on the type of the records.
type rowWriter struct {
	*tables
	row   *shape
	shred shredder
}

// newRowWriter returns a template for the writers of rows of type t, or an error if they can't be
// written.
func newRowWriter(t reflect.Type, c valueConfig) (*rowWriter, error) {
	row, err := shapeOf(t, c.micros)
	if err != nil {
		return nil, err
	}
	if _, err := shredderOf(row, c.zone); err != nil {
		return nil, fmt.Errorf("%v can't be a row of a Parquet file: %w", t, err)
	}
	return &rowWriter{row: row}, nil
}

// to returns a writer for the files of a subtask. It has its own shredder, which has buffers.
func (w *rowWriter) to(f *files) *rowWriter {
	shred, _ := shredderOf(w.row, f.config.values.zone) // newRowWriter has checked the type
	return &rowWriter{tables: newTables(f), row: w.row, shred: shred}
}

// writeRow writes the record at p to the last output.
func (w *rowWriter) writeRow(p unsafe.Pointer) error {
	t := w.recent
	if t == nil || t.o != w.last {
		t = w.of(w.last, w.row.node.(*parquet.Schema))
	}
	if err := w.shred(&t.batch, p, 0); err != nil {
		t.batch.dropUnfinished()
		return poison.OfRecord(operator.Fatal(err))
	}
	if t.batch.rows++; t.batch.rows < rowsPerBatch && t.batch.bytes < bytesPerBatch {
		return nil
	}
	if err := w.encode(t); err != nil {
		return err
	}
	return w.limit(t)
}

// dropUnfinished removes the values of a row that was refused.
func (b *shredded) dropUnfinished() {
	for i, values := range b.columns {
		rows := 0
		for j, v := range values {
			if v.RepetitionLevel() == 0 {
				if rows++; rows > b.rows {
					b.columns[i] = values[:j]
					break
				}
			}
		}
	}
}

// tables writes Parquet files to the outputs of files, and limits their sizes and their memory.
type tables struct {
	*files
	open   map[*output]*table
	recent *table // the last result of of, unless it has ended
	kept   int64  // sum of table.kept
	pages  int    // sum of table.pages
}

// table is the Parquet file of an output.
type table struct {
	o      *output
	schema *parquet.Schema
	stored []byte   // the schema as it was stored, if the rows come from sections
	batch  shredded // not passed to w yet
	//lint:ignore SA1019 its successor needs a Go type, and held rows have none
	w      *parquet.Writer // nil before the first values
	rows   int64           // in the current row group
	groups int             // before the current one
	gone   int64           // bytes of w that are no longer in memory
	kept   int64           // bytes of w that are
	pages  int             // number of large pages
}

func newTables(f *files) *tables {
	w := &tables{files: f, open: map[*output]*table{}}
	f.ending = w.end
	return w
}

// of returns the table of an output. If it has none, it begins one with schema.
func (w *tables) of(o *output, schema *parquet.Schema) *table {
	if w.recent = w.open[o]; w.recent == nil {
		w.recent = &table{o: o, schema: schema, batch: shredded{columns: make([][]parquet.Value, len(schema.Columns()))}}
		w.open[o] = w.recent
	}
	return w.recent
}

// columnsOf returns the writers for the columns of t.
func (w *tables) columnsOf(t *table) []*parquet.ColumnWriter {
	if t.w == nil {
		// The statistics of a page would repeat its least and greatest value, however long, and readers
		// use the page index instead.
		opts := []parquet.WriterOption{t.schema, parquet.Compression(&parquet.Zstd), parquet.WriteBufferSize(0), parquet.DataPageStatistics(false)}
		if w.pages < largePages {
			t.pages = len(t.schema.Columns())
			w.pages += t.pages
		} else {
			opts = append(opts, parquet.PageBufferSize(smallPage), parquet.ColumnPageBuffers(smallChunks))
		}
		t.w = parquet.NewWriter(tail{w.files, t.o}, opts...)
	}
	return t.w.ColumnWriters()
}

// encode passes the batch of t to the library.
func (w *tables) encode(t *table) error {
	b := &t.batch
	if b.rows == 0 {
		return nil
	}
	for i, c := range w.columnsOf(t) {
		if _, err := c.WriteRowValues(b.columns[i]); err != nil {
			return err
		}
		clear(b.columns[i])
		if b.columns[i] = b.columns[i][:0]; cap(b.columns[i])*valueSize > 2*bytesPerBatch {
			b.columns[i] = nil // it had grown for a huge record
		}
	}
	if b.copies = b.copies[:0]; cap(b.copies) > 2*bytesPerBatch {
		b.copies = nil
	}
	t.rows += int64(b.rows)
	b.rows, b.bytes = 0, 0
	return nil
}

// limit is called after rows were added to t. It ends the files and row groups that are large enough.
func (w *tables) limit(t *table) error {
	roll := w.config.roll
	if w.buffers() {
		roll = min(roll, w.compact.roll) // sections are not divided when they are written to files
	}
	full, err := t.reached(max(roll, minGroupBytes))
	switch w.count(t); {
	case err != nil:
		return err
	case full || t.rows >= rowGroup && t.w.Size() >= roll:
		return w.finish(t.o)
	case t.rows >= rowGroup:
		err = w.endGroup(t)
	}
	for err == nil && w.kept > rowGroupBytes {
		largest := t
		for _, other := range w.open {
			if other.kept > largest.kept {
				largest = other
			}
		}
		if w.buffers() {
			err = w.finish(largest.o)
		} else {
			err = w.endGroup(largest)
		}
	}
	return err
}

// reached reports whether the file of t has about size bytes. The library counts open pages without
// compression, so they are ended before it is believed.
func (t *table) reached(size int64) (bool, error) {
	if t.w.Size() < size {
		return false, nil
	}
	for _, c := range t.w.ColumnWriters() {
		if err := c.Flush(); err != nil {
			return false, err
		}
	}
	return t.w.Size() >= size-size/8, nil
}

// count updates how much memory t has.
func (w *tables) count(t *table) {
	kept := t.w.Size() - t.gone
	w.kept, t.kept = w.kept+kept-t.kept, kept
}

// endGroup writes the current row group of t.
func (w *tables) endGroup(t *table) error {
	if t.groups++; t.groups == maxGroups {
		return w.finish(t.o)
	}
	err := t.w.Flush()
	if t.rows = 0; err == nil && !w.buffers() {
		err = w.flush(t.o)
		t.gone, t.o.buf = t.w.Size(), nil // the next group may be far away
	}
	w.count(t)
	return err
}

// end writes the remaining rows and the footer of an output.
func (w *tables) end(o *output) error {
	t := w.open[o]
	if t == nil {
		return nil
	}
	err := w.encode(t)
	delete(w.open, o)
	w.recent, w.kept, w.pages, t.kept = nil, w.kept-t.kept, w.pages-t.pages, 0
	if err != nil || t.w == nil {
		return err
	}
	if err = t.w.Close(); err == nil && w.folders {
		err = w.flush(o)
		o.buf = nil // the folder may get no more rows
	}
	return err
}

// replayRows returns a function that writes the rows of sections, each of which is a Parquet file.
// They keep the schema that they were written with, whatever the type of the sink's records is now:
// if it differs from that of the rows before, a new file begins.
func replayRows(to *files) func([]byte) error {
	w := newTables(to)
	var values []parquet.Value
	return func(section []byte) error {
		data := bytes.NewReader(section)
		defer data.Reset(nil) // the schema of a table refers to data, but must not keep the section
		f, err := parquet.OpenFile(data, data.Size(), parquet.SkipBloomFilters(true), parquet.SkipPageIndex(true))
		if err != nil {
			return err
		}
		// The root is left out: it only has the name of the Go type.
		stored, err := thrift.Marshal(new(thrift.CompactProtocol), &format.FileMetaData{Schema: f.Metadata().Schema[1:]})
		if err != nil {
			return err
		}
		o := w.last
		if t := w.open[o]; t != nil && !bytes.Equal(t.stored, stored) {
			if err := w.finish(o); err != nil {
				return err
			}
		}
		for _, g := range f.RowGroups() {
			t := w.of(o, f.Schema())
			t.stored, t.rows = stored, t.rows+g.NumRows()
			for i, c := range w.columnsOf(t) {
				if values, err = copyColumn(c, g.ColumnChunks()[i], values); err != nil {
					return err
				}
			}
			if err := w.limit(t); err != nil {
				return err
			}
		}
		return nil
	}
}

// copyColumn writes the values of a column, one page at a time; the sink's pages have whole rows.
// It uses buffer, and returns it for the next call.
func copyColumn(to *parquet.ColumnWriter, from parquet.ColumnChunk, buffer []parquet.Value) ([]parquet.Value, error) {
	pages := from.Pages()
	defer pages.Close()
	for {
		page, err := pages.ReadPage()
		if err == io.EOF {
			return buffer, nil
		}
		if err != nil {
			return buffer, err
		}
		buffer = slices.Grow(buffer[:0], int(page.NumValues()))[:page.NumValues()]
		n, err := page.Values().ReadValues(buffer)
		if n == len(buffer) {
			_, err = to.WriteRowValues(buffer)
		} else if err == nil {
			err = io.ErrUnexpectedEOF
		}
		clear(buffer)
		if parquet.Release(page); err != nil {
			return buffer, err
		}
	}
}

// tail appends bytes to an output.
type tail struct {
	w *files
	o *output
}

// Write implements io.Writer.
func (t tail) Write(b []byte) (int, error) {
	t.o.buf = append(t.o.buf, b...)
	if t.w.buffers() || len(t.o.buf) < bufferSize { // a section must be a whole Parquet file
		return len(b), nil
	}
	return len(b), t.w.flush(t.o)
}
