package weir

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// CoProcessor is an operator on two keyed streams. Records of both streams with the same
// key are processed in one subtask and share the state of that key. It may have the
// optional methods of Processor.
type CoProcessor[K comparable, L, R, B any] interface {
	ProcessLeft(c *Ctx[K], v L, out *Collector[B]) error
	ProcessRight(c *Ctx[K], v R, out *Collector[B]) error
}

// BroadcastProcessor is an operator on a keyed stream and a broadcast stream. Every subtask
// calls OnBroadcast for every broadcast record, in the same order; only OnBroadcast may
// change its BroadcastMaps. It may have the optional methods of Processor.
type BroadcastProcessor[K comparable, T, R, B any] interface {
	Process(c *Ctx[K], v T, out *Collector[B]) error
	OnBroadcast(v R, out *Collector[B]) error
}

// Broadcast is a stream whose every record goes to every subtask of the next operator.
type Broadcast[T any] struct{ s *Stream[T] }

// Broadcast sends every record to every subtask of the operator that it is connected to.
func (s *Stream[T]) Broadcast() *Broadcast[T] {
	return &Broadcast[T]{&Stream[T]{env: s.env, from: distributed(s.from, metapb.Distribution_DISTRIBUTION_BROADCAST)}}
}

// Connect runs an operator of your own on two streams with the same type of key, k and
// other. factory makes one instance for each subtask; it is also called when the job is
// planned.
// Options: Named, Parallelism.
func (k *Keyed[K, T]) Connect[R, B any, P CoProcessor[K, T, R, B]](uid string, other *Keyed[K, R], factory func(*Setup) P, opts ...Option) *Stream[B] {
	e := k.env
	id := e.identify(uid, "connect", k.from)
	o := e.options(id, opts)
	if !e.given(id, factory != nil) || other == nil || other.env != e {
		if other == nil || other.env != e {
			e.fail(fmt.Errorf("%v: %w", id, errOtherProgram))
		}
		return e.streamOf[B](e.declare(declaration{identity: id, opts: o}))
	}
	return declareConnected(k, other, id, o, func(s *Setup) CoProcessor[K, T, R, B] {
		e.noteTime(s, k.from, other.from)
		return factory(s)
	})
}

// declareConnected declares an operator on two streams with the same type of key.
func declareConnected[K comparable, L, R, B any](left *Keyed[K, L], right *Keyed[K, R], id identity, o options,
	factory func(*Setup) CoProcessor[K, L, R, B],
) *Stream[B] {
	return declareTwo(left, id, o, func(keys codec.Key[K]) []input { return atPort(1, keyedInputs(right.from, keys, right.key)) }, factory,
		func(p CoProcessor[K, L, R, B], r *twoInputs[K, B], l *task.Linker) {
			in := &keyedInput[K, L, B]{r, left.key, p.ProcessLeft, nil}
			other := &keyedInput[K, R, B]{r, right.key, p.ProcessRight, nil}
			if w, ok := p.(paneWarmers[L, R]); ok {
				first, second := w.PaneWarmers()
				in.panes, other.panes = first.WarmPanes, second.WarmPanes
			}
			task.InSome(l, in)
			task.InPort(l, 1, other)
		})
}

// ConnectBroadcast runs an operator of your own on k and a broadcast stream. factory makes
// one instance for each subtask; it is also called when the job is planned.
// Options: Named, Parallelism.
func (k *Keyed[K, T]) ConnectBroadcast[R, B any, P BroadcastProcessor[K, T, R, B]](uid string, other *Broadcast[R], factory func(*Setup) P, opts ...Option) *Stream[B] {
	e := k.env
	id := e.identify(uid, "connect", k.from)
	o := e.options(id, opts)
	if !e.given(id, factory != nil) || other == nil || other.s.env != e {
		if other == nil || other.s.env != e {
			e.fail(fmt.Errorf("%v: %w", id, errOtherProgram))
		}
		return e.streamOf[B](e.declare(declaration{identity: id, opts: o}))
	}
	return declareTwo(k, id, o, func(codec.Key[K]) []input { return atPort(1, inputsOf[R](other.s.from)) },
		func(s *Setup) BroadcastProcessor[K, T, R, B] {
			e.noteTime(s, k.from, other.s.from)
			return factory(s)
		},
		func(p BroadcastProcessor[K, T, R, B], r *twoInputs[K, B], l *task.Linker) {
			task.InSome(l, &keyedInput[K, T, B]{r, k.key, p.Process, nil})
			task.InPort(l, 1, operator.Receiver[R](&fromBroadcast[R, B]{chained: r.chained, setup: r.setup, out: r.out, on: p.OnBroadcast}))
		})
}

// Connect runs an operator of your own on two streams without a key, s and other. Each stream is
// distributed as for Process, and the records of the two arrive in no particular order. The
// operator has the state and the optional methods of a StreamProcessor. factory makes one instance
// for each subtask; it is also called when the job is planned.
// Options: Named, Parallelism.
func (s *Stream[T]) Connect[R, B any, P interface {
	ProcessLeft(v T, out *Collector[B]) error
	ProcessRight(v R, out *Collector[B]) error
}](uid string, other *Stream[R], factory func(*Setup) P, opts ...Option) *Stream[B] {
	return declareUnkeyedTwo(s, other, uid, factory, opts, func(p P, l *task.Linker, _ *Setup, out *Collector[B]) {
		task.In(l, &plainInput[T, B]{chainedIn(l), p.ProcessLeft, out})
		task.InPort(l, 1, operator.Receiver[R](&plainInput[R, B]{chainedIn(l), p.ProcessRight, out}))
	})
}

// ConnectBroadcast runs an operator of your own on s and a broadcast stream. It is a
// StreamProcessor with the method OnBroadcast of a BroadcastProcessor, which alone may change its
// BroadcastMaps. factory makes one instance for each subtask; it is also called when the job is
// planned.
// Options: Named, Parallelism.
func (s *Stream[T]) ConnectBroadcast[R, B any, P interface {
	Process(v T, out *Collector[B]) error
	OnBroadcast(v R, out *Collector[B]) error
}](uid string, other *Broadcast[R], factory func(*Setup) P, opts ...Option) *Stream[B] {
	var second *Stream[R]
	if other != nil {
		second = other.s
	}
	return declareUnkeyedTwo(s, second, uid, factory, opts, func(p P, l *task.Linker, setup *Setup, out *Collector[B]) {
		task.In(l, &plainInput[T, B]{chainedIn(l), p.Process, out})
		task.InPort(l, 1, operator.Receiver[R](&fromBroadcast[R, B]{chained: chainedIn(l), setup: setup, out: out, on: p.OnBroadcast}))
	})
}

// declareUnkeyedTwo declares an operator on two streams without a key.
func declareUnkeyedTwo[L, R, B, P any](left *Stream[L], right *Stream[R], uid string, factory func(*Setup) P, opts []Option,
	connect func(p P, l *task.Linker, setup *Setup, out *Collector[B]),
) *Stream[B] {
	e := left.env
	id := e.identify(uid, "connect", left.from)
	o := e.options(id, opts)
	foreign := right == nil || right.env != e
	if foreign {
		e.fail(wrapMistake(id, errOtherProgram))
	}
	if !e.given(id, factory != nil) || foreign {
		return e.streamOf[B](e.declare(declaration{identity: id, opts: o}))
	}
	planned := planStates(e, id, operator.KeyInfo{},
		func(s *Setup) (P, error) { return factory(s), nil },
		func(_ *Setup, p P) error { return checkHooks[string, B](p, false) })
	return e.streamOf[B](e.declare(declaration{
		identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, opts: o,
		inputs: append(inputsOf[L](left.from), atPort(1, inputsOf[R](right.from))...), planned: planned,
		link: func(l *task.Linker) error {
			setup := l.Setup(operator.KeyInfo{})
			p, out := factory(setup), task.Out[B](l)
			connect(p, l, setup, out)
			lifecycle(l, p, out)
			return nil
		},
	}))
}

var errOtherProgram = errors.New("the stream it is connected to is nil or comes from another call of build")

// atPort sets the port of inputs. Port 0 is the first stream's.
func atPort(port uint32, inputs []input) []input {
	for i := range inputs {
		inputs[i].port = port
	}
	return inputs
}

// declareTwo declares an operator on a keyed stream and a second stream.
func declareTwo[K comparable, T, B, P any](k *Keyed[K, T], id identity, o options, second func(codec.Key[K]) []input,
	factory func(*Setup) P, connect func(p P, r *twoInputs[K, B], l *task.Linker),
) *Stream[B] {
	e := k.env
	keys := keyCodec[K](e)
	if keys == nil {
		return &Stream[B]{e, e.refuse(id, o, nil)}
	}
	first := keyedInputs(k.from, keys, k.key)
	if o.keepsTable { // the sources of the first stream wait for the table of the second
		first = markHeld(first)
	}
	return &Stream[B]{e, e.declareWithKeys(id, o, operator.KeyInfoOf(keys), append(first, second(keys)...), keyedCode{
		factory: func(s *Setup) any { return factory(s) },
		check:   planHooks[K, B],
		link: func(l *task.Linker, setup *Setup) {
			p := factory(setup)
			_, timed := any(p).(timerHook[K, B])
			r := &twoInputs[K, B]{chained: chainedIn(l), setup: setup, cursor: operator.NewKeyCursor(setup, keys, timed), out: task.Out[B](l)}
			connect(p, r, l)
			if o.joins {
				l.Joins()
			}
			linkHooks(l, p, r.cursor, r.out)
		},
	})}
}

// onTimer registers hook to be called for each timer that is due.
func onTimer[K comparable, B any](l *task.Linker, cursor *operator.KeyCursor[K], r chained, hook timerHook[K, B], out *operator.Collector[B]) {
	l.OnTimer(func(t table.Timer, d operator.TimeDomain) error {
		if err := cursor.SetTimer(t, d); err != nil {
			return err
		}
		enter(&r)
		defer cursor.EndTimer()
		return hook.OnTimer(cursor.Ctx(), out)
	})
}

// twoInputs is the state that both receivers of a connected operator share.
type twoInputs[K comparable, B any] struct {
	chained
	setup  *Setup
	cursor *operator.KeyCursor[K]
	out    *operator.Collector[B]
}

// keyedInput is one keyed input of a connected operator.
type keyedInput[K comparable, T, B any] struct {
	*twoInputs[K, B]
	key     func(T) K
	process func(*Ctx[K], T, *operator.Collector[B]) error
	panes   func(hashes []uint64, times []int64, values []T) // see operator.PaneWarmer; may be nil
}

// paneWarmers is a CoProcessor that can prefetch the state of windows for its two inputs.
type paneWarmers[L, R any] interface {
	PaneWarmers() (operator.PaneWarmer[L], operator.PaneWarmer[R])
}

// Prefetch is called by the exchange; see operator.KeyCursor.Prefetch.
func (s *keyedInput[K, T, B]) Prefetch(later, soon []uint64) { s.cursor.Prefetch(later, soon) }

// Warm implements operator.Warmer.
func (s *keyedInput[K, T, B]) Warm(hashes []uint64, times []int64, values []T) {
	warm(s.chained, s.cursor, s.key, hashes, values)
	if s.panes != nil {
		s.panes(hashes, times, values)
	}
}

// ReceiveSome implements exchange.SomeReceiver.
func (s *keyedInput[K, T, B]) ReceiveSome(b *stream.Batch[T], from, to int) int {
	rt, ctx := s.rt, s.cursor.Ctx()
	for i := from; i < to; i++ {
		enter(&s.chained)
		if b.Times != nil {
			rt.Time = b.Times[i]
		}
		if v := &b.Values[i]; s.cursor.Set(b.Hashes[i], s.key(*v)) {
			if err := s.process(ctx, *v, s.out); err != nil {
				rt.Fail(err)
			}
		}
		if rt.Attention.Load() {
			return i + 1
		}
	}
	return to
}

// plainInput is an input without a key of a connected operator.
type plainInput[T, B any] struct {
	chained
	process func(T, *operator.Collector[B]) error
	out     *operator.Collector[B]
}

// Receive implements operator.Receiver.
func (in *plainInput[T, B]) Receive(v T) {
	enter(&in.chained)
	if err := in.process(v, in.out); err != nil {
		in.rt.Fail(err)
	}
}

// fromBroadcast is the broadcast input of a connected operator.
type fromBroadcast[R, B any] struct {
	chained
	setup *Setup
	out   *operator.Collector[B]
	on    func(R, *operator.Collector[B]) error
}

// Receive implements operator.Receiver.
func (b *fromBroadcast[R, B]) Receive(v R) {
	enter(&b.chained)
	b.setup.Broadcasting(true)
	if err := b.on(v, b.out); err != nil {
		b.rt.Fail(err)
	}
	b.setup.Broadcasting(false)
}
