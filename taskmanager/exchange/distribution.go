package exchange

import (
	"fmt"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// hashOutput sends a record to the subtask that owns the key group of its key.
type hashOutput[T any] struct {
	sender[T]
	hash func(T) uint64 // Edge.Hash, copied to save a load for each record
	pace pace
}

// Receive implements operator.Receiver.
func (o *hashOutput[T]) Receive(v T) {
	hash := o.hash(v)
	l := &o.lanes[stream.SubtaskOf(stream.GroupOf(hash), len(o.lanes))]
	b := l.batch
	b.Values = append(b.Values, v)
	b.Hashes = append(b.Hashes, hash)
	if o.edge.HasTimes {
		b.Times = append(b.Times, o.rt.Time)
	}
	if len(b.Values) >= l.size || o.weights != nil && o.isFull(l) {
		o.handOver(l)
	}
}

// ReceiveAll is Receive for the records of a source that has no other receiver. It stops when a hand-over
// raises Attention, and returns the number of records taken.
func (o *hashOutput[T]) ReceiveAll(values []T) int {
	for i := range values {
		hash := o.hash(values[i])
		l := &o.lanes[stream.SubtaskOf(stream.GroupOf(hash), len(o.lanes))]
		b := l.batch
		b.Values = append(b.Values, values[i])
		b.Hashes = append(b.Hashes, hash)
		if o.edge.HasTimes {
			b.Times = append(b.Times, o.rt.Time)
		}
		if len(b.Values) >= l.size || o.weights != nil && o.isFull(l) {
			if o.handOver(l); o.rt.Attention.Load() {
				return i + 1
			}
		}
	}
	return len(values)
}

// forwardOutput sends all records to its only consumer.
type forwardOutput[T any] struct{ sender[T] }

// Receive implements operator.Receiver.
func (o *forwardOutput[T]) Receive(v T) { o.put(&o.lanes[0], v) }

// rebalanceOutput sends batches to the consumers in turn, and skips consumers without room.
type rebalanceOutput[T any] struct {
	sender[T]
	turn int // the lane that is being filled
}

// Receive implements operator.Receiver.
func (o *rebalanceOutput[T]) Receive(v T) {
	if len(o.lanes[o.turn].batch.Values) == 0 {
		o.choose()
	}
	o.put(&o.lanes[o.turn], v)
	o.moveOn()
}

// choose moves turn to the next lane with room, if its lane has none.
func (o *rebalanceOutput[T]) choose() {
	for range o.lanes {
		if o.lanes[o.turn].hasRoom() {
			return
		}
		o.next()
	}
}

// moveOn moves turn to the next lane if the batch was handed over.
func (o *rebalanceOutput[T]) moveOn() {
	if len(o.lanes[o.turn].batch.Values) == 0 {
		o.next()
	}
}

func (o *rebalanceOutput[T]) next() {
	if o.turn++; o.turn == len(o.lanes) {
		o.turn = 0
	}
}

// Flush implements Output.
func (o *rebalanceOutput[T]) Flush() {
	if l := &o.lanes[o.turn]; len(l.batch.Values) > 0 {
		o.handOver(l)
		o.next()
	}
}

// FlushDue implements Output.
func (o *rebalanceOutput[T]) FlushDue(now time.Time) time.Duration {
	if len(o.lanes[o.turn].batch.Values) == 0 {
		return 0
	}
	next := o.sender.FlushDue(now)
	o.moveOn()
	return next
}

// Broadcast implements Output.
func (o *rebalanceOutput[T]) Broadcast(e stream.Event) {
	o.Flush()
	o.sendEvent(e)
}

// directOutput sends a record to the subtask that Edge.Target returns.
type directOutput[T any] struct{ sender[T] }

// Receive implements operator.Receiver.
func (o *directOutput[T]) Receive(v T) {
	to := o.edge.Target(v, len(o.lanes))
	if to < 0 || to >= len(o.lanes) {
		o.rt.Fail(operator.Fatal(fmt.Errorf("a record of %v is sent to subtask %d of %d: the function of Partition must return 0 to %d",
			o.edge.recordType(), to, len(o.lanes), len(o.lanes)-1)))
		return
	}
	o.put(&o.lanes[to], v)
}

// broadcastOutput sends every record to every consumer. Records are collected in the first lane's batch, and copied
// to the other lanes when it is handed over.
type broadcastOutput[T any] struct{ sender[T] }

// Receive implements operator.Receiver.
func (o *broadcastOutput[T]) Receive(v T) {
	l := &o.lanes[0]
	if o.add(l, v); o.isFull(l) {
		o.Flush()
	}
}

// Flush implements Output.
func (o *broadcastOutput[T]) Flush() {
	first := o.lanes[0].batch
	if len(first.Values) == 0 {
		return
	}
	o.stamp(&o.lanes[0])
	for i := range o.lanes[1:] {
		l := &o.lanes[1+i]
		l.batch.Values = append(l.batch.Values, first.Values...)
		l.batch.Hashes = append(l.batch.Hashes, first.Hashes...)
		l.batch.Times = append(l.batch.Times, first.Times...)
		l.batch.Traces = append(l.batch.Traces, first.Traces...)
		o.handOver(l)
	}
	o.handOver(&o.lanes[0])
}

// FlushDue implements Output.
func (o *broadcastOutput[T]) FlushDue(now time.Time) time.Duration {
	l := &o.lanes[0]
	if len(l.batch.Values) == 0 {
		return 0
	}
	if l.since.IsZero() {
		l.since = now
	}
	if due := l.since.Add(o.interval).Sub(now); due > 0 {
		return due
	}
	o.Flush()
	return 0
}

// Broadcast implements Output.
func (o *broadcastOutput[T]) Broadcast(e stream.Event) {
	o.Flush()
	o.sendEvent(e)
}

var _ operator.Receiver[int] = (*hashOutput[int])(nil)
