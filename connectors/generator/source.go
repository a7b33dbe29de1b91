package generator

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Option configures a source.
type Option interface{ apply(*config) }

type config struct {
	rate        float64 // records per second of the whole job; 0 = no limit
	interleaved bool
}

type optionFunc func(*config)

func (f optionFunc) apply(c *config) { f(c) }

// Rate limits the records per second of all subtasks together. With 0 or less there is no limit.
func Rate(perSecond float64) Option {
	return optionFunc(func(c *config) { c.rate = max(0, perSecond) })
}

// Range returns a source of the records f(0) … f(n−1). With n < 0 it never ends: the records are
// f(0) … f(2^63−1), and subtask i of p starts at i·2^63/p.
//
// f is called concurrently by several goroutines, each with ascending numbers. It must be a pure
// function, because some records are generated again after a failure.
func Range[T any](n int64, f func(i uint64) T, opts ...Option) *Source[T] {
	s := &Source[T]{n: uint64(n), f: f}
	if n < 0 {
		s.n = math.MaxInt64
	}
	for _, o := range opts {
		o.apply(&s.config)
	}
	return s
}

// Source is the type of Range.
type Source[T any] struct {
	n      uint64
	f      func(uint64) T
	config config
}

var _ operator.Source[int] = (*Source[int])(nil)

// Bounded reports whether the source ends and has no rate; see operator.SourceInfo.
func (s *Source[T]) Bounded() bool { return s.n < math.MaxInt64 && s.config.rate == 0 }

// Connector names the format of the splits; see operator.SourceInfo.
func (s *Source[T]) Connector() string {
	if s.config.interleaved {
		return position.Interleaved
	}
	return position.Generator
}

// NewReader implements operator.Source.
func (s *Source[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	if s.config.interleaved {
		return connector.Note(c, s, &striped[T]{source: s, c: c, now: c.Now}), nil
	}
	return connector.Note(c, s, &reader[T]{source: s, c: c, now: c.Now}), nil
}

// NewEnumerator implements operator.Source. It returns none, because each reader computes its own
// split.
func (s *Source[T]) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) {
	if s.f == nil {
		return nil, errors.New("generate records: the function that makes them is nil")
	}
	return nil, nil
}

type reader[T any] struct {
	source *Source[T]
	c      *operator.SourceContext
	now    func() time.Time

	// disjoint, in ascending order; a finished split stays until the next Poll, because its last
	// records are still being processed
	splits []split
	paused []int32 // ids of paused splits
	share  float64 // share of the job's rate: the sum of the splits' shares when reading began
	pace   pace
}

// Start implements operator.Reader.
func (r *reader[T]) Start(splits [][]byte, _ func()) error {
	if !r.c.Restored {
		first, next := part(r.source.n, r.c.Subtask, r.c.Parallelism)
		if first < next {
			share := float64(next-first) / float64(r.source.n)
			r.splits = []split{{next: first, end: next, share: share}}
		}
	}
	return r.AddSplits(splits)
}

// AddSplits implements operator.Reader.
func (r *reader[T]) AddSplits(splits [][]byte) error {
	for _, b := range splits {
		s, err := decodeSplit(b)
		if err != nil {
			return err
		}
		r.splits = append(r.splits, s)
	}
	joined, err := join(r.splits)
	if err != nil {
		return err
	}
	r.splits = joined
	r.share = 0
	for i, s := range r.splits {
		r.share += s.share
		r.splits[i].id = int32(i)
	}
	r.pace = pace{perSecond: r.source.config.rate * r.share}
	return nil
}

// NoMoreSplits implements operator.Reader.
func (r *reader[T]) NoMoreSplits() error { return nil }

// read appends records from number next on to b: at most left, and as many as b has room for and
// the pace allows. If the pace allows none, due is false and wait is the time until the next one.
func (s *Source[T]) read(c *operator.SourceContext, b *stream.Batch[T], p *pace, now func() time.Time, next, left uint64) (n uint64, wait time.Duration, due bool) {
	n = min(uint64(cap(b.Values)-len(b.Values)), left)
	if p.perSecond > 0 {
		if n, wait = p.due(now(), n); n == 0 {
			return 0, wait, false
		}
	}
	if c.Screen != nil && c.Screen.Wants("generator", int64(next), int64(next+n-1)) {
		for i := next; i < next+n; i++ {
			if !c.Screen.Skip(operator.Position{Split: "generator", Unit: "record", Offset: int64(i)}, nil) {
				b.Values = append(b.Values, s.f(i))
			}
		}
		return n, 0, true
	}
	old := len(b.Values)
	b.Values = b.Values[:old+int(n)]
	f := s.f
	for i := range b.Values[old:] {
		b.Values[old+i] = f(next)
		next++
	}
	return n, 0, true
}

// SmallBatches is an optional method of operator.Reader.
func (*reader[T]) SmallBatches() bool { return true }

// Ends is an optional method of operator.Reader.
func (r *reader[T]) Ends() bool { return r.source.n < math.MaxInt64 }

// Poll implements operator.Reader. It reads the first split that is not paused.
func (r *reader[T]) Poll(b *stream.Batch[T]) (operator.Polled, error) {
	r.splits = slices.DeleteFunc(r.splits, func(s split) bool { return s.next == s.end })
	if len(r.splits) == 0 {
		return operator.Polled{Status: operator.PollEnd}, nil
	}
	i := slices.IndexFunc(r.splits, func(s split) bool { return !slices.Contains(r.paused, s.id) })
	if i < 0 {
		return operator.Polled{Status: operator.PollWait}, nil
	}
	s := &r.splits[i]
	n, wait, due := r.source.read(r.c, b, &r.pace, r.now, s.next, s.end-s.next)
	if !due {
		return operator.Polled{Status: operator.PollWait, Wake: wait}, nil
	}
	s.next += n
	return operator.Polled{Status: operator.PollMore, Split: s.id}, nil
}

// PauseSplits implements operator.SplitPauser.
func (r *reader[T]) PauseSplits(paused []int32) { r.paused = append(r.paused[:0], paused...) }

// SplitName implements operator.SplitNamer.
func (r *reader[T]) SplitName(id int32) string {
	for _, s := range r.splits {
		if s.id == id {
			return fmt.Sprintf("before record %d, up to %d", s.next, s.end)
		}
	}
	return "of no records"
}

// ActiveSplits implements operator.SplitReader. It returns all unfinished splits, also those that
// were not begun. They never wait, because their next record is always available.
func (r *reader[T]) ActiveSplits(dst []operator.ActiveSplit) []operator.ActiveSplit {
	for _, s := range r.splits {
		dst = append(dst, operator.ActiveSplit{ID: s.id})
	}
	return dst
}

// Snapshot implements operator.Reader.
func (r *reader[T]) Snapshot(dst [][]byte) ([][]byte, error) {
	return divide(dst, r.splits, r.share), nil
}

// Position implements operator.Reader.
func (r *reader[T]) Position() string {
	i := slices.IndexFunc(r.splits, func(s split) bool { return s.next < s.end })
	if i < 0 {
		return "after the last record"
	}
	return fmt.Sprintf("before record %d", r.splits[i].next)
}

// Close implements operator.Reader.
func (r *reader[T]) Close() error { return nil }
