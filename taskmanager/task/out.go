package task

import (
	"fmt"
	"reflect"

	"github.com/weirstream/weir/operator"
)

// This file has the part of linking that depends on the type of an operator's results.

// Out returns the Collector for the operator's results. It leads to chained operators and to other subtasks. Out must
// be called once.
//
//go:noinline
func Out[T any](l *Linker) *operator.Collector[T] {
	out := new(operator.Collector[T])
	l.connect("", func(receivers []any, uids []string) {
		*out = *collectorFor(l, receiversOf[T](l, receivers, uids))
	})
	return out
}

// Next is Out for an operator that also calls other methods of its receivers. It passes the Collector and
// these receivers to set, now and again at the end of a careful replay.
//
//go:noinline
func Next[T any](l *Linker, set func(*operator.Collector[T], []operator.Receiver[T])) {
	l.connect("", func(receivers []any, uids []string) {
		next := receiversOf[T](l, receivers, uids)
		set(collectorFor(l, next), next)
	})
}

// receiversOf gives the receivers of the operator's results their type.
func receiversOf[T any](l *Linker, receivers []any, uids []string) []operator.Receiver[T] {
	next := make([]operator.Receiver[T], len(receivers))
	for i, r := range receivers {
		switch r := r.(type) {
		case func(any):
			next[i] = &watching[T]{r}
		case operator.Receiver[T]:
			next[i] = r
		default:
			l.refuseReceiver(reflect.TypeFor[T](), uids[i], r)
			return nil
		}
	}
	return next
}

// refuseReceiver fails the linking because r, the receiver of the operator uid, takes no records of the type emitted.
func (l *Linker) refuseReceiver(emitted reflect.Type, uid string, r any) {
	l.t.linkFailed(operator.Fatal(fmt.Errorf("operator %q emits %v, but %q receives %T", l.UID(), emitted, uid, r)))
}

//go:noinline
func collectorFor[T any](l *Linker, next []operator.Receiver[T]) *operator.Collector[T] {
	var all operator.Receiver[T]
	if len(next) == 1 {
		all = next[0]
	} else {
		all = &fanOut[T]{next}
	}
	return operator.NewCollector(l.t.rt, l.in.number, all)
}

// fanOut passes each record to any number of receivers. A job compiles one function for it, and six for
// operator.FanOut and operator.Discard.
type fanOut[T any] struct{ next []operator.Receiver[T] }

// Receive implements operator.Receiver.
func (f *fanOut[T]) Receive(v T) {
	for _, r := range f.next {
		r.Receive(v)
	}
}

// watching passes records to the function of Program.WatchShared, or to a hook of a careful replay.
type watching[T any] struct{ watch func(any) }

// Receive implements operator.Receiver.
func (w *watching[T]) Receive(v T) { w.watch(v) }
