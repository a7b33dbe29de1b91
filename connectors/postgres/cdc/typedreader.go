package cdc

import (
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// typedReader gives the records of a reader their type.
type typedReader[T any] struct {
	readerMethods // of reader, whose other methods jobs need not compile for each type
	reader        *reader
	convert       func(Record) T
}

// readerMethods are those of operator.Reader except Poll, and the optional ones that the runtime looks for.
type readerMethods interface {
	connector.UntypedReader
	connector.BatchSizer
	operator.PhasedReader
	operator.TableLoader
	operator.ChangeReader
	operator.Preparer
	operator.Committer
}

// Poll implements operator.Reader.
func (t *typedReader[T]) Poll(b *stream.Batch[T]) (operator.Polled, error) {
	r := t.reader
	p, status := r.currentPage()
	if p == nil {
		return operator.Polled{Status: status}, nil
	}
	if p.err != nil {
		return operator.Polled{}, p.err
	}
	r.loadsLate = r.follower != nil && p.piece != nil
	for ; r.next < len(p.records) && len(b.Values) < cap(b.Values); r.next++ {
		if p.piece == nil {
			e := &p.entries[r.next]
			if r.c.Screen != nil && r.skips(e) {
				continue
			}
			if e.err != nil {
				return operator.Polled{}, r.undecodable(e)
			}
		}
		b.Values = append(b.Values, t.convert(p.records[r.next]))
	}
	if r.next == len(p.records) {
		r.page = nil
		r.emitted(p)
	}
	return operator.Polled{Status: operator.PollMore}, nil
}
