package operator

import "time"

// Receiver receives the records of one input, one with each call.
type Receiver[T any] interface {
	Receive(v T)
}

// Warmer is implemented by keyed receivers that look keys up in a table. Warm gets the next
// records, at most MaxWarm at a time, with their hashes and event times (nil if they have
// none). It prefetches their panes, so that cache misses overlap, and reads their state on
// disk together. It must not change any state.
type Warmer[T any] interface {
	Warm(hashes []uint64, times []int64, values []T)
}

// MaxWarm is the highest number of records in a call of Warm. 32 slots stay in the
// first-level cache until their records are processed; 128 are no faster.
const MaxWarm = 32

// PaneWarmer is implemented by operators that use panes of the record's time, for which the
// key alone is not enough. WarmPanes prefetches the panes of the next records. An operator
// on two streams has one for each input; see joining.Interval.
type PaneWarmer[T any] interface {
	WarmPanes(hashes []uint64, times []int64, values []T)
}

// Collector emits the records of an operator. It is a struct, not an interface, so that
// Emit can be inlined.
type Collector[T any] struct {
	next Receiver[T]
	rt   *Runtime
	op   int32
}

// NewCollector returns a collector that passes records to next. op is the operator's number
// in its chain.
func NewCollector[T any](rt *Runtime, op int32, next Receiver[T]) *Collector[T] {
	if rt.inHarness() {
		next = &ownerOnly[T]{next, rt, op}
	}
	return &Collector[T]{next: next, rt: rt, op: op}
}

// Time returns the event time that Emit gives to records: that of the current record, timer or
// window. ok is false if there is none. It is Ctx.Time for functions that get no Ctx.
func (c *Collector[T]) Time() (at time.Time, ok bool) {
	return EventTime(c.rt.Time), c.rt.Time != NoTime
}

// FanOut passes each record to several receivers.
type FanOut[T any] []Receiver[T]

// Receive implements Receiver.
func (f FanOut[T]) Receive(v T) {
	for _, r := range f {
		r.Receive(v)
	}
}

// Whole returns one receiver for all of f. If f has only one, that is returned itself.
func (f FanOut[T]) Whole() Receiver[T] {
	switch len(f) {
	case 0:
		return Discard[T]{}
	case 1:
		return f[0]
	}
	return f
}

// Discard drops its records. It is the receiver of an output that no operator consumes.
type Discard[T any] struct{}

// Receive implements Receiver.
func (Discard[T]) Receive(T) {}
