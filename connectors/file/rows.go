package file

import (
	"errors"
	"io"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// rows reads the records of a range of a file of rows.
type rows[T any] interface {
	// read sets the first elements of dst, which are zero before. io.EOF means that there are no
	// more records.
	read(dst []T) (int, error)
	// place returns the position after the last record that was read.
	place() int64
	// sum returns the checksum up to place.
	sum() checksum
	close()
}

// errReopen is returned by rows.read to have the file opened again after the last row.
var errReopen = errors.New("the file must be opened again")

// rowReader reads ranges of files of rows, one after the other.
type rowReader[T any] struct {
	reading
	open func(*reading) (rows[T], error) // opens the file of the first range at the range's next place
	rows rows[T]                         // records of the first range; nil if it is not open
}

// rowSource returns a source that reads files of rows with open.
func rowSource[T any](pattern, unit string, opts []Option, open func(*sourceConfig, *reading) (rows[T], error)) *Source[T] {
	kind := optionFunc(func(c *sourceConfig) { c.rows = true })
	return newSource(pattern, append(opts[:len(opts):len(opts)], kind), func(config *sourceConfig, c *operator.SourceContext) rangeReader[T] {
		return &rowReader[T]{reading: reading{c: c, unit: unit}, open: func(r *reading) (rows[T], error) { return open(config, r) }}
	})
}

// SmallBatches is an optional method of operator.Reader.
func (*rowReader[T]) SmallBatches() bool { return true }

// Poll implements operator.Reader.
func (r *rowReader[T]) Poll(b *stream.Batch[T]) (operator.Polled, error) {
	r.begin()
	if len(r.ranges) == 0 {
		return operator.Polled{Status: operator.PollIdle}, nil
	}
	if err := r.step(b); err != nil {
		return operator.Polled{}, r.failed(err, r.rows == nil)
	}
	return operator.Polled{Status: operator.PollMore}, nil
}

// step reads some records of the first range's file.
func (r *rowReader[T]) step(b *stream.Batch[T]) (err error) {
	if r.rows == nil {
		if err = r.openFile(); err == nil {
			r.rows, err = r.open(&r.reading)
		}
		if err != nil {
			return err
		}
		r.begin() // open may have found the first row of the range
	}
	have := len(b.Values)
	n, err := r.rows.read(b.Values[have:cap(b.Values)])
	b.Values = b.Values[:have+n]
	reopen := errors.Is(err, errReopen)
	if reopen {
		defer r.closeFile()
		defer r.closeRows()
		err = nil
	}
	if n > 0 || reopen {
		r.took(r.rows.place())
	} else if r.ranges[0].rows && *r.place() > 0 {
		r.to = r.from // for an error in the first batch of a range
	}
	if n > 0 || reopen || breaks(err) && !isChanged(err) {
		*r.place(), r.ranges[0].sum = r.rows.place(), r.rows.sum()
	}
	// A snapshot can't contain an empty range, so it ends with its last row.
	if cur := &r.ranges[0]; errors.Is(err, io.EOF) || err == nil && cur.rows && cur.next >= cur.end {
		r.closeRows()
		r.drop()
		return nil
	}
	return err
}

func (r *rowReader[T]) closeRows() {
	if r.rows != nil {
		r.rows.close()
		r.rows = nil
	}
}

// close closes the open file.
func (r *rowReader[T]) close() {
	r.closeRows()
	r.closeFile()
}

// Close implements operator.Reader.
func (r *rowReader[T]) Close() error {
	r.close()
	r.ranges = nil
	return nil
}
