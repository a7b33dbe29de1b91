package generator

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Interleaved lets the subtasks take the records in turn, in blocks of 512, instead of in
// contiguous ranges. So all subtasks are at about the same position of the input, like the readers
// of a partitioned log. Use it for records whose event time grows with their number: with
// contiguous ranges, event time would not advance before the first range has ended.
func Interleaved() Option { return optionFunc(func(c *config) { c.interleaved = true }) }

// blockSize is the number of consecutive records in a stripe. It is the size of a full batch.
const blockSize = stream.MaxBatch

// stripe is the unread part of a stripe. Stripe k of s contains the blocks k, k+s, k+2s, … of the
// records 0 … end−1.
type stripe struct {
	next, end          uint64
	k, stripes, length uint32
	id                 int32 // ActiveSplit.ID; not persisted
}

func (s *stripe) ended() bool { return s.next >= s.end }

// inBlock returns how many unread records the block with next has.
func (s *stripe) inBlock() uint64 {
	length := uint64(s.length)
	return min(length-s.next%length, s.end-s.next)
}

// advance marks n records as read. They must belong to one block.
func (s *stripe) advance(n uint64) {
	s.next += n
	if length := uint64(s.length); s.next%length == 0 && n > 0 {
		s.next += length * uint64(s.stripes-1)
	}
}

func (s *stripe) encode() []byte {
	return position.Stripe{Next: s.next, End: s.end, K: s.k, Stripes: s.stripes, Length: s.length}.Encode()
}

func decodeStripe(b []byte) (stripe, error) {
	s, err := position.DecodeStripe(b)
	return stripe{next: s.Next, end: s.End, k: s.K, stripes: s.Stripes, length: s.Length}, err
}

// striped is the reader of an interleaved source.
type striped[T any] struct {
	source  *Source[T]
	c       *operator.SourceContext
	now     func() time.Time
	stripes []stripe // a finished stripe stays until the next Poll, because its last records are still being processed
	paused  []int32  // ids of paused stripes
	pace    pace
}

// Start implements operator.Reader. A new source has `pieces` stripes for each subtask, so that
// every subtask gets some even if the parallelism later grows by that factor.
func (r *striped[T]) Start(splits [][]byte, _ func()) error {
	if !r.c.Restored {
		all := uint32(pieces * r.c.Parallelism)
		for k := uint32(r.c.Subtask); k < all; k += uint32(r.c.Parallelism) {
			if s := (stripe{next: uint64(k) * blockSize, end: r.source.n, k: k, stripes: all, length: blockSize}); !s.ended() {
				r.stripes = append(r.stripes, s)
			}
		}
	}
	return r.AddSplits(splits)
}

// AddSplits implements operator.Reader.
func (r *striped[T]) AddSplits(splits [][]byte) error {
	for _, b := range splits {
		s, err := decodeStripe(b)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(r.stripes, func(o stripe) bool { return o.k == s.k }) {
			return fmt.Errorf("generator stripe %d of %d is there twice", s.k, s.stripes)
		}
		r.stripes = append(r.stripes, s)
	}
	share := 0.0
	for i := range r.stripes {
		share += 1 / float64(r.stripes[i].stripes)
		r.stripes[i].id = int32(i)
	}
	r.pace = pace{perSecond: r.source.config.rate * share}
	return nil
}

// NoMoreSplits implements operator.Reader.
func (r *striped[T]) NoMoreSplits() error { return nil }

// SmallBatches is an optional method of operator.Reader.
func (*striped[T]) SmallBatches() bool { return true }

// Ends is an optional method of operator.Reader.
func (r *striped[T]) Ends() bool { return r.source.n < math.MaxInt64 }

// Poll implements operator.Reader. It reads the stripe that is furthest behind, except for paused
// ones.
func (r *striped[T]) Poll(b *stream.Batch[T]) (operator.Polled, error) {
	var s *stripe
	gone, paused := false, false
	for i := range r.stripes {
		switch o := &r.stripes[i]; {
		case o.ended():
			gone = true
		case slices.Contains(r.paused, o.id):
			paused = true
		case s == nil || o.next < s.next:
			s = o
		}
	}
	switch {
	case s == nil && paused: // remove finished stripes, because they would hold back event time
		r.stripes = slices.DeleteFunc(r.stripes, func(o stripe) bool { return o.ended() })
		return operator.Polled{Status: operator.PollWait}, nil
	case s == nil:
		r.stripes = nil
		return operator.Polled{Status: operator.PollEnd}, nil
	}
	n, wait, due := r.source.read(r.c, b, &r.pace, r.now, s.next, s.inBlock())
	if !due {
		return operator.Polled{Status: operator.PollWait, Wake: wait}, nil
	}
	s.advance(n)
	id := s.id
	if gone {
		r.stripes = slices.DeleteFunc(r.stripes, func(o stripe) bool { return o.id != id && o.ended() })
	}
	return operator.Polled{Status: operator.PollMore, Split: id}, nil
}

// ActiveSplits implements operator.SplitReader. Stripes never wait, because their next record is
// always available.
func (r *striped[T]) ActiveSplits(dst []operator.ActiveSplit) []operator.ActiveSplit {
	for _, s := range r.stripes {
		dst = append(dst, operator.ActiveSplit{ID: s.id})
	}
	return dst
}

// PauseSplits implements operator.SplitPauser.
func (r *striped[T]) PauseSplits(paused []int32) { r.paused = append(r.paused[:0], paused...) }

// SplitName implements operator.SplitNamer.
func (r *striped[T]) SplitName(id int32) string {
	for i := range r.stripes {
		if s := &r.stripes[i]; s.id == id {
			return fmt.Sprintf("%d of %d, before record %d", s.k+1, s.stripes, s.next)
		}
	}
	return "of no records"
}

// Snapshot implements operator.Reader.
func (r *striped[T]) Snapshot(dst [][]byte) ([][]byte, error) {
	for i := range r.stripes {
		if s := &r.stripes[i]; !s.ended() {
			dst = append(dst, s.encode())
		}
	}
	return dst, nil
}

// Position implements operator.Reader.
func (r *striped[T]) Position() string {
	first := uint64(0)
	found := false
	for i := range r.stripes {
		if s := &r.stripes[i]; !s.ended() && (!found || s.next < first) {
			first, found = s.next, true
		}
	}
	if !found {
		return "after the last record"
	}
	return fmt.Sprintf("before record %d", first)
}

// Close implements operator.Reader.
func (r *striped[T]) Close() error { return nil }
