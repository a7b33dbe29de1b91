package weir

import (
	"fmt"
	"hash/fnv"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// FromSlice starts a stream with records, and ends it after the last one. One subtask emits them in
// their order, each exactly once. They are not copied, and are not part of snapshots: build must
// pass the same records each time. A job fails if it is restored in the middle of other records. If
// no codec can encode T, only their number is compared.
// Options: Named.
func (e *Env) FromSlice[T any](uid string, records []T, opts ...Option) *Stream[T] {
	id := e.identify(uid, "source", nil)
	o, err := collect(opts, id.String(), optNamed)
	e.fail(err)
	o.parallelism = 1
	return declareSource(e, id, sliceSource[T]{records, &e.types}, o)
}

// sliceSource is the source of Env.FromSlice.
type sliceSource[T any] struct {
	records []T
	types   *codec.Types
}

// Bounded reports that the source ends; see operator.SourceInfo.
func (sliceSource[T]) Bounded() bool { return true }

// Connector names the format of the split; see operator.SourceInfo.
func (sliceSource[T]) Connector() string { return position.FromSlice }

// NewReader implements operator.Source.
func (s sliceSource[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	return &sliceReader[T]{sliceSource: s, c: c, reads: c.Subtask == 0 && !c.Restored}, nil
}

// NewEnumerator implements operator.Source. There is none, because there is only one split.
func (sliceSource[T]) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) {
	return nil, nil
}

// checksum returns the FNV-1a hash of the encoded records, or 0 if T has no codec. Their format
// has no zones, so hosts with different local zones get the same.
func (s sliceSource[T]) checksum() uint64 {
	c, err := codec.Format1[T](s.types)
	if err != nil {
		return 0
	}
	h := fnv.New64a()
	var buf []byte
	for _, v := range s.records {
		buf = c.Append(buf[:0], v)
		h.Write(buf)
	}
	return h.Sum64()
}

// sliceReader reads the whole slice, or nothing. An operator may be rescaled by its uid, so there
// can be readers without the split.
type sliceReader[T any] struct {
	sliceSource[T]
	c     *operator.SourceContext
	reads bool // this reader has the split
	next  int
	sum   uint64 // checksum of the records
}

// Start implements operator.Reader.
func (r *sliceReader[T]) Start(splits [][]byte, _ func()) error {
	if r.reads || len(splits) > 0 {
		r.sum = r.checksum()
	}
	return r.AddSplits(splits)
}

// AddSplits implements operator.Reader.
func (r *sliceReader[T]) AddSplits(splits [][]byte) error {
	const advice = "give the source another uid to read the slice from its beginning"
	for _, b := range splits {
		s, ok := position.DecodeSlice(b)
		if r.reads || !ok {
			return operator.Fatal(fmt.Errorf("the snapshot has the position of another kind of source than a slice; %s", advice))
		}
		if s.All != uint64(len(r.records)) || s.Checksum != r.sum && s.Checksum != 0 || s.Next > s.All {
			return operator.Fatal(fmt.Errorf("the snapshot was taken after %d of %d records of another slice than this one of %d; "+
				"pass the same records in each call of build, or %s", s.Next, s.All, len(r.records), advice))
		}
		r.reads, r.next = true, int(s.Next)
	}
	return nil
}

// NoMoreSplits implements operator.Reader.
func (r *sliceReader[T]) NoMoreSplits() error { return nil }

// SmallBatches is an optional method of operator.Reader.
func (*sliceReader[T]) SmallBatches() bool { return true }

// Poll implements operator.Reader.
func (r *sliceReader[T]) Poll(b *stream.Batch[T]) (operator.Polled, error) {
	if !r.reads || r.next == len(r.records) {
		return operator.Polled{Status: operator.PollEnd}, nil
	}
	n := min(cap(b.Values)-len(b.Values), len(r.records)-r.next)
	if r.c.Screen == nil || !r.c.Screen.Wants("slice", int64(r.next), int64(r.next+n-1)) {
		b.Values = append(b.Values, r.records[r.next:r.next+n]...)
	} else {
		for i := r.next; i < r.next+n; i++ {
			if !r.c.Screen.Skip(operator.Position{Split: "slice", Unit: "index", Offset: int64(i)}, nil) {
				b.Values = append(b.Values, r.records[i])
			}
		}
	}
	r.next += n
	return operator.Polled{Status: operator.PollMore}, nil
}

// Snapshot implements operator.Reader.
func (r *sliceReader[T]) Snapshot(dst [][]byte) ([][]byte, error) {
	if !r.reads || r.next == len(r.records) {
		return dst, nil
	}
	return append(dst, position.Slice{Next: uint64(r.next), All: uint64(len(r.records)), Checksum: r.sum}.Encode()), nil
}

// Position implements operator.Reader.
func (r *sliceReader[T]) Position() string { return fmt.Sprintf("before record %d", r.next) }

// Close implements operator.Reader.
func (r *sliceReader[T]) Close() error { return nil }
