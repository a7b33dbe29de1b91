package exchange

import (
	"fmt"

	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// The receivers are the code of an output that runs for each record. They do not embed their sender,
// because jobs would compile each promoted method for each record type.

func (e *Edge[T]) newReceiver(d metapb.Distribution) (any, *sender) {
	if d == metapb.Distribution_DISTRIBUTION_HASH {
		r := &hashReceiver[T]{hash: e.Hash}
		return r, &r.sender
	}
	r := &plainReceiver[T]{edge: e, distribution: d}
	return r, &r.sender
}

// hashReceiver adds a record to the lane of the subtask that owns its key group.
type hashReceiver[T any] struct {
	sender sender
	hash   func(T) uint64 // Edge.Hash, copied to save a load for each record
}

// Receive implements operator.Receiver.
func (r *hashReceiver[T]) Receive(v T) {
	s := &r.sender
	hash := r.hash(v)
	l := &s.lanes[stream.SubtaskOf(stream.GroupOf(hash), len(s.lanes))]
	b := batchOf[T](l.view)
	b.Values = append(b.Values, v)
	b.Hashes = append(b.Hashes, hash)
	if s.edge.timed {
		b.Times = append(b.Times, s.rt.Time)
	}
	if s.weights != nil && isHeavy(s, l, b) || len(b.Values) >= l.checkAt {
		s.checkLane(l)
	}
}

// AllReceiver takes many records with one call.
type AllReceiver[T any] interface{ ReceiveAll(values []T) (taken int) }

// AsAllReceiver returns r as an AllReceiver, or nil if it takes only single records.
func AsAllReceiver[T any](r operator.Receiver[T]) AllReceiver[T] {
	if hashing, ok := r.(*hashReceiver[T]); ok {
		return (*allHashReceiver[T])(hashing)
	}
	all, _ := r.(AllReceiver[T])
	return all
}

// allHashReceiver is a type of its own, so that jobs compile ReceiveAll only for the records of sources.
type allHashReceiver[T any] hashReceiver[T]

// ReceiveAll is Receive for the records of a source that has no other receiver. It stops when a hand-over
// raises Attention, and returns the number of records taken.
func (r *allHashReceiver[T]) ReceiveAll(values []T) int {
	s := &r.sender
	for i := range values {
		hash := r.hash(values[i])
		l := &s.lanes[stream.SubtaskOf(stream.GroupOf(hash), len(s.lanes))]
		b := batchOf[T](l.view)
		b.Values = append(b.Values, values[i])
		b.Hashes = append(b.Hashes, hash)
		if s.edge.timed {
			b.Times = append(b.Times, s.rt.Time)
		}
		if s.weights != nil && isHeavy(s, l, b) || len(b.Values) >= l.checkAt {
			if s.checkLane(l); s.rt.Attention.Load() {
				return i + 1
			}
		}
	}
	return len(values)
}

// plainReceiver is the receiver of all other distributions.
type plainReceiver[T any] struct {
	sender       sender
	edge         *Edge[T]
	distribution metapb.Distribution
}

// Receive implements operator.Receiver.
func (r *plainReceiver[T]) Receive(v T) {
	s := &r.sender
	switch r.distribution {
	case metapb.Distribution_DISTRIBUTION_REBALANCE:
		if len(s.lanes[s.turn].view.Values) == 0 {
			s.choose()
		}
	case metapb.Distribution_DISTRIBUTION_DIRECT:
		to := r.edge.Target(v, len(s.lanes))
		if to < 0 || to >= len(s.lanes) {
			s.refuseTarget(to)
			return
		}
		s.turn = to
	}
	l := &s.lanes[s.turn]
	b := batchOf[T](l.view)
	b.Values = append(b.Values, v)
	if r.edge.Hash != nil {
		b.Hashes = append(b.Hashes, r.edge.Hash(v))
	}
	if r.edge.HasTimes {
		b.Times = append(b.Times, s.rt.Time)
	}
	if s.weights != nil && isHeavy(s, l, b) || len(b.Values) >= l.size {
		if r.distribution == metapb.Distribution_DISTRIBUTION_DIRECT {
			s.handOver(l)
		} else {
			s.output.Flush() // no other lane has records
		}
	}
}

// isHeavy adds the strings and slices of the last record of b to the size of its lane, and reports
// whether they fill a frame.
func isHeavy[T any](s *sender, l *lane, b *stream.Batch[T]) bool {
	l.bytes += host.Weigh(s.weights, &b.Values[len(b.Values)-1])
	return l.bytes >= frameBytes
}

// refuseTarget fails the job because Edge.Target has chosen a subtask that does not exist.
func (s *sender) refuseTarget(to int) {
	s.rt.Fail(operator.Fatal(fmt.Errorf("a record of %v is sent to subtask %d of %d: the function of Partition must return 0 to %d",
		s.edge.recordType, to, len(s.lanes), len(s.lanes)-1)))
}
