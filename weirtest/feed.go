package weirtest

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Feed is a source with the records that the test sends, in that order. One subtask reads
// them all, and the source ends when the test calls End. It keeps all records, so a
// restored job continues from the position in its checkpoint. Use it with ReplaceSource.
type Feed[T any] struct {
	t       testing.TB
	mu      sync.Mutex
	records []T
	ended   bool
	wake    map[*feedReader[T]]func() // notify functions of the running readers
}

var _ operator.Source[int] = (*Feed[int])(nil)

// NewFeed returns a feed that contains records.
func NewFeed[T any](t testing.TB, records ...T) *Feed[T] {
	return &Feed[T]{t: t, records: slices.Clone(records), wake: map[*feedReader[T]]func(){}}
}

// Send adds records. It does not wait until they are read. After End it fails the test.
func (f *Feed[T]) Send(records ...T) {
	f.t.Helper()
	ended := false
	f.change(func() {
		if ended = f.ended; !ended {
			f.records = append(f.records, records...)
		}
	})
	if ended {
		f.t.Fatal("Send on a feed that was ended")
	}
}

// End ends the input: no record will follow.
func (f *Feed[T]) End() { f.change(func() { f.ended = true }) }

func (f *Feed[T]) change(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
	for _, notify := range f.wake {
		notify()
	}
}

// Bounded reports whether End has been called; see operator.SourceInfo.
func (f *Feed[T]) Bounded() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ended
}

// Loads reports that a feed can be the table of a join; see operator.TableSource. It is loaded when the
// records that were sent so far have been read.
func (f *Feed[T]) Loads() bool { return true }

// NewReader implements operator.Source.
func (f *Feed[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	return connector.Note(c, f, &feedReader[T]{feed: f, reads: c.Subtask == 0 && !c.Restored}), nil
}

// NewEnumerator implements operator.Source. There is none, because subtask 0 always reads
// the only split.
func (f *Feed[T]) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) {
	return nil, nil
}

// feedReader reads the whole feed, or nothing. Its split is the number of records read so
// far, as 8 bytes in big endian. That format is only used within a test.
type feedReader[T any] struct {
	feed  *Feed[T]
	reads bool // this reader has the split
	next  int
}

// feedSplit is the length of a feed's split, in bytes.
const feedSplit = 8

// feeds marks a Feed, whatever the type of its records, for an interface check.
func (f *Feed[T]) feeds() {}

// Start implements operator.Reader.
func (r *feedReader[T]) Start(splits [][]byte, notify func()) error {
	if err := r.AddSplits(splits); err != nil {
		return err
	}
	r.feed.mu.Lock()
	defer r.feed.mu.Unlock()
	r.feed.wake[r] = notify
	return nil
}

// AddSplits implements operator.Reader.
func (r *feedReader[T]) AddSplits(splits [][]byte) error {
	for _, s := range splits {
		if len(s) != feedSplit || r.reads {
			return fmt.Errorf("split %x of a feed: it has the wrong length, or the reader already has one", s)
		}
		r.reads, r.next = true, int(binary.BigEndian.Uint64(s))
	}
	return nil
}

// NoMoreSplits implements operator.Reader.
func (r *feedReader[T]) NoMoreSplits() error { return nil }

// Poll implements operator.Reader.
func (r *feedReader[T]) Poll(b *stream.Batch[T]) (operator.Polled, error) {
	if !r.reads {
		return operator.Polled{Status: operator.PollEnd}, nil
	}
	r.feed.mu.Lock()
	defer r.feed.mu.Unlock()
	n := min(cap(b.Values)-len(b.Values), len(r.feed.records)-r.next)
	b.Values = append(b.Values, r.feed.records[r.next:r.next+n]...)
	r.next += n
	switch {
	case r.next < len(r.feed.records):
		return operator.Polled{Status: operator.PollMore}, nil
	case r.feed.ended:
		r.reads = false
		if n > 0 {
			return operator.Polled{Status: operator.PollMore}, nil
		}
		return operator.Polled{Status: operator.PollEnd}, nil
	}
	return operator.Polled{Status: operator.PollWait}, nil
}

// Loaded implements an optional method of a reader; see operator.TableLoader.
func (r *feedReader[T]) Loaded() bool {
	r.feed.mu.Lock()
	defer r.feed.mu.Unlock()
	return !r.reads || r.next == len(r.feed.records)
}

// ActiveSplits implements operator.SplitReader.
func (r *feedReader[T]) ActiveSplits(dst []operator.ActiveSplit) []operator.ActiveSplit {
	r.feed.mu.Lock()
	defer r.feed.mu.Unlock()
	if r.reads && r.next == len(r.feed.records) {
		return append(dst, operator.ActiveSplit{Waiting: true, EmptyAt: time.Now()})
	}
	return append(dst, operator.ActiveSplit{})
}

// Snapshot implements operator.Reader.
func (r *feedReader[T]) Snapshot(dst [][]byte) ([][]byte, error) {
	if !r.reads {
		return dst, nil
	}
	return append(dst, binary.BigEndian.AppendUint64(nil, uint64(r.next))), nil
}

// Position implements operator.Reader.
func (r *feedReader[T]) Position() string { return fmt.Sprintf("before record %d", r.next) }

// Close implements operator.Reader.
func (r *feedReader[T]) Close() error {
	r.feed.mu.Lock()
	defer r.feed.mu.Unlock()
	delete(r.feed.wake, r)
	return nil
}
