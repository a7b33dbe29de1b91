package requests

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Options configures Requests. All fields must be set, except Position, Affinity and one
// of One and Many.
type Options[T, B any] struct {
	operator.Asking
	// One returns the only result of a record, Many any number of them. They run in
	// goroutines of their own.
	One  func(ctx context.Context, v T) (B, error)
	Many func(ctx context.Context, v T) ([]B, error)

	Runtime *operator.Runtime
	Number  int32 // of the operator in its chain
	State   *operator.OperatorList[operator.Request[T]]
	Emit    func(B)
	// Failed gets a record whose request has finally failed, and the result of Position
	// from when the record arrived; "" for a record from a snapshot.
	Failed func(v T, position string, err error)
	// Position returns the position in the source of the current record; nil: it is not
	// needed.
	Position func() string
	// Pass emits an event that Hold has held back. Wake wakes the loop; any goroutine may
	// call it.
	Pass func(stream.Event)
	Wake func()
	// Affinity keeps the order of records through a rescale.
	Affinity Affinity
}

// Affinity ties the records in State to their key or split. See task.Affinity.
type Affinity interface {
	Current() int32
	Emitting(affinity *int32)
	Restored(i int) int32
	Store(all []int32)
}

// Requests is an asynchronous operator in a subtask.
type Requests[T, B any] struct {
	o Options[T, B]

	// The queue, oldest first.
	front, back *item[T, B]
	records     int    // records in the queue
	added       uint64 // records so far
	worked      bool   // a request has succeeded
	running     int
	wait        *item[T, B]   // first record without a request, or nil
	segment     int           // number of events that have left the queue
	segments    int           // number of events that have entered it
	ready       []*item[T, B] // unordered: items with results in the segment at the front
	free        []*item[T, B]

	ctx     context.Context
	cancel  context.CancelFunc
	asking  sync.WaitGroup
	arrived struct {
		sync.Mutex
		items []*item[T, B]
	}
	taken []*item[T, B] // scratch
	// oldest is the number of the record at the front, until its result is taken; else 0.
	oldest atomic.Uint64
}

// item is a record in the queue, or an event of event time.
type item[T, B any] struct {
	prev, next *item[T, B]
	event      stream.Event // Kind 0: the item is a record
	v          T
	time       int64
	position   string
	affinity   int32
	number     uint64 // of the record, in order of arrival
	segment    int
	done       bool
	results    []B
	err        error
}

// New returns the operator.
func New[T, B any](o Options[T, B]) *Requests[T, B] {
	r := &Requests[T, B]{o: o}
	// Lookups of connectors find the Runtime in the context, for Runtime.Refused.
	r.ctx, r.cancel = context.WithCancel(context.WithValue(o.Runtime.Context, (*operator.Runtime)(nil), o.Runtime))
	return r
}

// Open implements operator.Opener. It repeats the requests that were open at the snapshot,
// before any new ones.
func (r *Requests[T, B]) Open() error {
	for i, q := range r.o.State.Get() {
		if r.add(q.Record, q.Time, ""); r.o.Affinity != nil {
			r.back.affinity = r.o.Affinity.Restored(i)
		}
	}
	r.start()
	return nil
}

// Receive implements operator.Receiver.
func (r *Requests[T, B]) Receive(v T) {
	position := ""
	if r.o.Position != nil {
		position = r.o.Position()
	}
	if r.add(v, r.o.Runtime.Time, position); r.o.Affinity != nil {
		r.back.affinity = r.o.Affinity.Current()
	}
	r.start()
	if !r.Room() {
		r.o.Runtime.Attention.Store(true)
	}
}

func (r *Requests[T, B]) add(v T, at int64, position string) {
	var it *item[T, B]
	if n := len(r.free); n > 0 {
		it, r.free = r.free[n-1], r.free[:n-1]
	} else {
		it = &item[T, B]{}
	}
	it.v, it.time, it.position, it.segment = v, at, position, r.segments
	r.added++
	it.number = r.added
	r.push(it)
	r.records++
	if r.wait == nil {
		r.wait = it
	}
}

func (r *Requests[T, B]) push(it *item[T, B]) {
	if it.prev = r.back; r.back == nil {
		r.front = it
	} else {
		r.back.next = it
	}
	r.back = it
}

func (r *Requests[T, B]) remove(it *item[T, B]) {
	if it.prev == nil {
		r.front = it.next
	} else {
		it.prev.next = it.next
	}
	if it.next == nil {
		r.back = it.prev
	} else {
		it.next.prev = it.prev
	}
}

// Worked reports whether a request has succeeded.
func (r *Requests[T, B]) Worked() bool { return r.worked }

// Room implements operator.Asynchronous.
func (r *Requests[T, B]) Room() bool { return r.records < r.o.Capacity }

// Pending implements operator.Asynchronous.
func (r *Requests[T, B]) Pending() bool { return r.front != nil }

// Hold implements operator.Asynchronous.
func (r *Requests[T, B]) Hold(e stream.Event) {
	switch {
	case r.front == nil:
		r.o.Pass(e)
		return
	case e.Kind == stream.WatermarkEvent && r.back.event.Kind == stream.WatermarkEvent:
		r.back.event = e // the newer watermark replaces the older one
		return
	}
	r.push(&item[T, B]{event: e, segment: r.segments})
	r.segments++
}

// start makes requests for waiting records, up to the capacity.
func (r *Requests[T, B]) start() {
	for r.wait != nil && r.running < r.o.Capacity {
		it := r.wait
		r.wait = it.next
		for r.wait != nil && r.wait.event.Kind != 0 {
			r.wait = r.wait.next
		}
		r.running++
		r.asking.Go(func() { r.ask(it) })
	}
	r.publishOldest()
}

func (r *Requests[T, B]) publishOldest() {
	var n uint64
	if r.front != nil && !r.front.done {
		n = r.front.number
	}
	if r.oldest.Load() != n {
		r.oldest.Store(n)
	}
}

// Oldest returns a number that identifies the request at the front of the queue, or 0 if there is
// none or it has returned. Any goroutine may call it.
func (r *Requests[T, B]) Oldest() uint64 {
	r.arrived.Lock()
	defer r.arrived.Unlock()
	n := r.oldest.Load()
	if r.ctx.Err() != nil || slices.ContainsFunc(r.arrived.items, func(it *item[T, B]) bool { return it.number == n }) {
		return 0
	}
	return n
}

// arrive passes an item with a finished request to the loop.
func (r *Requests[T, B]) arrive(it *item[T, B]) {
	r.arrived.Lock()
	r.arrived.items = append(r.arrived.items, it)
	first := len(r.arrived.items) == 1
	r.arrived.Unlock()
	if first {
		r.o.Wake()
	}
}

// Advance implements operator.Asynchronous.
func (r *Requests[T, B]) Advance() (progress bool) {
	r.take()
	rt := r.o.Runtime
	for range stream.MaxBatch {
		it := r.next()
		if it == nil {
			break
		}
		progress = true
		r.remove(it)
		if it.event.Kind != 0 {
			r.passed(it)
			continue
		}
		r.records--
		r.emit(it)
		if rt.Attention.Load() {
			break
		}
	}
	r.start()
	return progress
}

// take takes over the items that have arrived, in the order of their records. So the order of
// results that arrive at the same time does not depend on the scheduler, which tests rely on.
func (r *Requests[T, B]) take() {
	r.arrived.Lock()
	r.taken, r.arrived.items = r.arrived.items, r.taken[:0]
	r.arrived.Unlock()
	slices.SortFunc(r.taken, func(a, b *item[T, B]) int { return cmp.Compare(a.number, b.number) })
	for i, it := range r.taken {
		it.done = true
		r.running--
		if !r.o.Ordered && it.segment == r.segment {
			r.ready = append(r.ready, it)
		}
		r.taken[i] = nil
	}
	r.publishOldest()
}

// next returns an item that may leave the queue now, or nil.
func (r *Requests[T, B]) next() *item[T, B] {
	switch {
	case len(r.ready) > 0:
		it := r.ready[0]
		r.ready = r.ready[1:]
		return it
	case r.front == nil:
		return nil
	case r.front.event.Kind != 0 || r.o.Ordered && r.front.done:
		return r.front
	}
	return nil
}

// passed emits an event. After that, finished records behind it may leave the queue.
func (r *Requests[T, B]) passed(it *item[T, B]) {
	r.segment++
	r.o.Pass(it.event)
	if r.o.Ordered {
		return
	}
	r.ready = r.ready[:0]
	for it = r.front; it != nil && it.event.Kind == 0; it = it.next {
		if it.done {
			r.ready = append(r.ready, it)
		}
	}
}

// emit emits the results of a record.
func (r *Requests[T, B]) emit(it *item[T, B]) {
	rt := r.o.Runtime
	rt.Operator, rt.Time = r.o.Number, it.time // Split stays: it belongs to the batch that the source is emitting
	if a := r.o.Affinity; a != nil {
		a.Emitting(&it.affinity)
		defer a.Emitting(nil)
	}
	if it.err != nil {
		r.o.Failed(it.v, it.position, it.err)
	} else {
		r.worked = true
	}
	for _, b := range it.results {
		r.o.Emit(b)
	}
	clear(it.results)
	*it = item[T, B]{results: it.results[:0]}
	r.free = append(r.free, it)
}

// Snapshot implements operator.Snapshotter.
func (r *Requests[T, B]) Snapshot(stream.CheckpointID) error {
	all := make([]operator.Request[T], 0, r.records)
	affinities := make([]int32, 0, r.records)
	for it := r.front; it != nil; it = it.next {
		if it.event.Kind == 0 {
			all = append(all, operator.Request[T]{Record: it.v, Time: it.time})
			affinities = append(affinities, it.affinity)
		}
	}
	if r.o.State.Set(all); r.o.Affinity != nil {
		r.o.Affinity.Store(affinities)
	}
	return nil
}

// closeTimeout is how long Close waits for calls. One that ignores its context must not keep the
// job from ending or restarting.
const closeTimeout = 5 * time.Second

// Close implements operator.Closer. It cancels the open requests and waits for their goroutines,
// at most for closeTimeout.
func (r *Requests[T, B]) Close() error {
	r.cancel()
	returned := make(chan struct{})
	go func() {
		r.asking.Wait()
		close(returned)
	}()
	select {
	case <-returned:
		return nil
	case <-time.After(closeTimeout):
		return fmt.Errorf("a call still runs %v after it was cancelled; make the function return when its context is done", closeTimeout)
	}
}
