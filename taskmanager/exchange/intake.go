package exchange

import (
	"fmt"
	"unsafe"

	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Consumer passes the batches of one input to the first operator of a chain.
type Consumer interface {
	// Run passes the records of batch, a *stream.Batch, to the receiver, beginning at index from. It stops after
	// the record during which Runtime.Attention was raised. next is the index of the next record; the batch is
	// used up if it equals Len(batch).
	Run(batch any, from int) (next int)
	// Warm passes the records of batch to the receiver's operator.Warmer, if it has one.
	Warm(batch any)
	// Len returns the number of records of batch.
	Len(batch any) int
	// Origin returns the range of source positions that the records of batch come from.
	Origin(batch any) string
	// Pick returns a batch for Run that has only record i of batch, and is valid until the next call.
	// value is that record, and trace its trace; "" if it has none.
	Pick(batch any, i int) (one, value any, trace string)
}

// NewConsumer returns a Consumer that passes the records of e to receiver: a SomeReceiver[T]
// (e must be a hash edge), or an operator.Receiver[T].
func NewConsumer(e AnyEdge, rt *operator.Runtime, receiver any) (Consumer, error) {
	core := e.core()
	r := e.newRunner(rt, receiver)
	if r == nil {
		return nil, fmt.Errorf("connect edge of %v: %T receives no %[1]v", core.recordType, receiver)
	}
	if _, keyed := r.(warmer); keyed && !core.keyed {
		return nil, fmt.Errorf("connect edge of %v: the receiver is keyed, the edge is not", core.recordType)
	}
	return &batchConsumer{runner: r, one: core.newBatch(0)}, nil
}

// runner is the part of a Consumer that depends on the record type.
type runner interface {
	Run(batch any, from int) (next int)
}

// warmer is the runner of a keyed receiver.
type warmer interface {
	warm(batch any, from, to int)
}

// batchConsumer implements Consumer.
type batchConsumer struct {
	runner
	one any // the batch that Pick returns
}

func (*batchConsumer) Len(batch any) int       { return viewOf(batch).Len() }
func (*batchConsumer) Origin(batch any) string { return viewOf(batch).Origin }

func (c *batchConsumer) Warm(batch any) {
	w, ok := c.runner.(warmer)
	for at, n := 0, c.Len(batch); ok && at < n; at += operator.MaxWarm {
		w.warm(batch, at, min(at+operator.MaxWarm, n))
	}
}

func (e *Edge[T]) newRunner(rt *operator.Runtime, receiver any) runner {
	switch r := receiver.(type) {
	case SomeReceiver[T]:
		w, _ := receiver.(operator.Warmer[T])
		p, _ := receiver.(prefetcher)
		return &keyedConsumer[T]{rt: rt, receiver: r, warmer: w, prefetcher: p}
	case operator.Receiver[T]:
		return &plainConsumer[T]{rt: rt, receiver: r}
	}
	return nil
}

type plainConsumer[T any] struct {
	rt       *operator.Runtime
	receiver operator.Receiver[T]
}

func (c *plainConsumer[T]) Run(batch any, from int) int {
	b := batch.(*stream.Batch[T])
	rt := c.rt
	if b.Times != nil {
		return c.runTimed(b, from)
	}
	rt.Time = operator.NoTime
	for i, v := range b.Values[from:] {
		c.receiver.Receive(v)
		if rt.Attention.Load() {
			return from + i + 1
		}
	}
	return len(b.Values)
}

func (c *plainConsumer[T]) runTimed(b *stream.Batch[T], from int) int {
	for i := from; i < len(b.Values); i++ {
		c.rt.Time = b.Times[i]
		c.receiver.Receive(b.Values[i])
		if c.rt.Attention.Load() {
			return i + 1
		}
	}
	return len(b.Values)
}

type keyedConsumer[T any] struct {
	rt         *operator.Runtime
	receiver   SomeReceiver[T]
	lines      [64]uintptr        // for host.Prefetch
	warmer     operator.Warmer[T] // receiver, if it implements Warmer
	prefetcher prefetcher         // receiver, if it implements prefetcher
}

// SomeReceiver receives the records of a keyed input in a loop of its own, which saves two calls for each record.
type SomeReceiver[T any] interface {
	// ReceiveSome receives the records of b from index from on and before to. It sets Runtime.Time if they
	// have times, and stops as Consumer.Run does.
	ReceiveSome(b *stream.Batch[T], from, to int) (next int)
}

// prefetcher is a keyed receiver with state; see operator.KeyCursor.Prefetch.
type prefetcher interface{ Prefetch(later, soon []uint64) }

// prefetchStep is the number of records between two calls of Prefetch; it divides operator.MaxWarm. Slots are
// prefetched two steps ahead, and values one. With 32, more loads begin concurrently than a core can have in flight, and
// it waits.
const prefetchStep = 8

func (c *keyedConsumer[T]) Run(batch any, from int) int {
	b := batch.(*stream.Batch[T])
	rt, receiver, n := c.rt, c.receiver, len(b.Values)
	rt.Time = operator.NoTime
	slots, values := from, from // records before these have been prefetched
	for at := from; at < n; at += prefetchStep {
		if c.prefetcher != nil {
			later, soon := min(at+3*prefetchStep, n), min(at+2*prefetchStep, n)
			c.prefetcher.Prefetch(b.Hashes[slots:later], b.Hashes[values:soon])
			slots, values = later, soon
		}
		if c.warmer != nil && (at-from)%operator.MaxWarm == 0 {
			c.warm(batch, at, min(at+operator.MaxWarm, n))
		}
		if ahead := at + 4*prefetchStep; ahead < n {
			prefetchRecords(&c.lines, &b.Hashes[ahead], unsafe.Pointer(&b.Values[ahead]), unsafe.Sizeof(b.Values[0]))
		}
		if next := receiver.ReceiveSome(b, at, min(at+prefetchStep, n)); rt.Attention.Load() {
			return next
		}
	}
	return n
}

// prefetchRecords prefetches a step of records of that size, and their hashes. Another core has written them, or this one long ago:
// without it, waiting for them takes 6 % of the time of count.
func prefetchRecords(lines *[64]uintptr, hashes *uint64, records unsafe.Pointer, size uintptr) {
	const line = 64
	lines[0] = uintptr(unsafe.Pointer(hashes)) + line
	n, first := 1, uintptr(records)
	for p := first; p < first+prefetchStep*size && n < len(lines); p += line {
		lines[n] = p
		n++
	}
	host.Prefetch(lines, n)
}

func (c *keyedConsumer[T]) warm(batch any, from, to int) {
	if c.warmer == nil {
		return
	}
	b := batch.(*stream.Batch[T])
	var times []int64
	if b.Times != nil {
		times = b.Times[from:to]
	}
	c.warmer.Warm(b.Hashes[from:to], times, b.Values[from:to])
}
