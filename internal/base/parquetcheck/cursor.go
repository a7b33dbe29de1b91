package parquetcheck

import (
	"errors"
	"io"
	"slices"
	"sort"

	"github.com/parquet-go/parquet-go"
)

// valuesPerRead is how many values a Cursor takes from a page at a time. They need 6 KiB.
const valuesPerRead = 256

// Cursor reads the values of a column one by one. It belongs to one goroutine.
type Cursor struct {
	Column int // index among the columns of a row group
	Bytes  int // about the size of the values that Take has returned; the caller may reset it

	pages  parquet.Pages
	page   parquet.Page
	reader parquet.ValueReader // of page; nil after its last value
	buffer []parquet.Value
	next   int // index in buffer
}

// Open begins to read a row group at one of its rows. The cursor must be new or closed, and needs
// Close even after an error.
func (c *Cursor) Open(g parquet.RowGroup, row int64) (err error) {
	c.pages, row, err = pagesAt(g.ColumnChunks()[c.Column], row)
	if err != nil || row == 0 {
		return err
	}
	for {
		v, err := c.Peek()
		if err != nil {
			return err
		}
		if v.RepetitionLevel() == 0 {
			if row == 0 {
				return nil
			}
			row--
		}
		c.Skip()
	}
}

// Peek returns the next value, or io.EOF. The value is valid until a later one is requested.
func (c *Cursor) Peek() (*parquet.Value, error) {
	if c.next == len(c.buffer) {
		return c.fill()
	}
	return &c.buffer[c.next], nil
}

// fill is Peek for a buffer that is used up.
func (c *Cursor) fill() (*parquet.Value, error) {
	c.buffer = slices.Grow(c.buffer[:0], valuesPerRead)
	c.next = 0
	for len(c.buffer) == 0 {
		if c.reader == nil {
			if err := nextPage(c.pages, &c.page); err != nil {
				return nil, err
			}
			c.reader = c.page.Values()
		}
		n, err := c.reader.ReadValues(c.buffer[:valuesPerRead])
		if err != nil && err != io.EOF {
			return nil, err
		}
		if err != nil || n == 0 {
			c.reader = nil
		}
		c.buffer = c.buffer[:n]
	}
	return &c.buffer[0], nil
}

// Skip moves past the value that Peek has returned.
func (c *Cursor) Skip() { c.next++ }

// Take is like Peek, and moves past the value.
func (c *Cursor) Take() (*parquet.Value, error) {
	if c.next == len(c.buffer) {
		if _, err := c.fill(); err != nil {
			return nil, err
		}
	}
	v := &c.buffer[c.next]
	c.next++
	c.Bytes += 8
	if v.Kind() == parquet.ByteArray || v.Kind() == parquet.FixedLenByteArray {
		c.Bytes += len(v.ByteArray())
	}
	return v, nil
}

// Close releases the pages of the row group, if one is open.
func (c *Cursor) Close() {
	if c.pages != nil {
		parquet.Release(c.page)
		_ = c.pages.Close() // the file was only read
		*c = Cursor{Column: c.Column, buffer: c.buffer[:0]}
	}
}

// pagesAt returns the pages of a column from that of a row on, or from an earlier one, and how many
// rows they have before that row. It seeks to the beginning of a page only, because a page of
// booleans that the library has cut does not show where its bits begin.
func pagesAt(chunk parquet.ColumnChunk, row int64) (pages parquet.Pages, skip int64, err error) {
	pages = chunk.Pages()
	firstRow, _, err := findPage(chunk, row)
	if firstRow == 0 {
		return pages, row, err
	}
	return pages, row - firstRow, pages.SeekToRow(firstRow)
}

// findPage returns the first row of the page that has row, and the page's offset in the file. It
// returns zeros if the chunk must be read from its beginning, and after an error.
func findPage(chunk parquet.ColumnChunk, row int64) (firstRow, offset int64, err error) {
	if row == 0 {
		return 0, 0, nil
	}
	index, err := chunk.OffsetIndex()
	if errors.Is(err, parquet.ErrMissingOffsetIndex) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, err
	}
	page := sort.Search(index.NumPages(), func(i int) bool { return index.FirstRowIndex(i) > row }) - 1
	if page <= 0 {
		return 0, 0, nil
	}
	return index.FirstRowIndex(page), index.Offset(page), nil
}

// nextPage releases a page and replaces it with the next one. The page is nil if the library panics,
// so that it is not released twice.
func nextPage(pages parquet.Pages, page *parquet.Page) (err error) {
	parquet.Release(*page)
	*page = nil
	*page, err = pages.ReadPage()
	return err
}
