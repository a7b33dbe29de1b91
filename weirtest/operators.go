package weirtest

import (
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
)

// Keyed runs an operator for a keyed stream, like Keyed.Process.
func Keyed[K comparable, T, B any, P weir.Processor[K, T, B]](t testing.TB, factory func(*weir.Setup) P, key func(T) K, opts ...HarnessOption) *Harness[T, B] {
	t.Helper()
	keys := newSelector(t, key)
	return keyedBy[B](t, keys, opts, func(in *instance[T, B]) error {
		p := factory(in.setup)
		return head(in, keys, p, key, p.Process)
	})
}

// newSelector returns the checks for a key selector.
func newSelector[K comparable, T any](t testing.TB, key func(T) K) *selector[K, T] {
	t.Helper()
	keys, err := codec.ForKey[K]()
	if err != nil {
		t.Fatal(err)
	}
	s := &selector[K, T]{keys: keys, of: key, canonical: codec.Canonical[K]()}
	if c, err := codec.For[T](); err == nil { // else T may contain a type that the program registers
		s.records = c
	}
	return s
}

// keyedBy starts a harness that selects the subtask for each record with keys.
func keyedBy[B any, K comparable, T any](t testing.TB, keys *selector[K, T], opts []HarnessOption, build func(*instance[T, B]) error) *Harness[T, B] {
	t.Helper()
	o := &single[T, B]{h: newHarness[T, B](t, opts), info: operator.KeyInfoOf(keys.keys), build: build}
	o.route = func(v T) (uint64, bool, error) {
		hash, err := keys.hash(v)
		return hash, false, err
	}
	return o.begin()
}

// head makes p the keyed operator of an instance. process is called for each record, with the key
// that the function of returns.
func head[K comparable, T, B, V any](in *instance[T, B], keys *selector[K, V], p any,
	of func(T) K, process func(*weir.Ctx[K], T, *weir.Collector[B]) error,
) error {
	if err := weir.CheckOperator[K, B](p, true); err != nil {
		return err
	}
	hook, timed := p.(timerHook[K, B])
	cursor := operator.NewKeyCursor(in.setup, keys.keys, timed)
	in.receive = func(hash uint64, v T) error {
		k := of(v)
		if keys.canonical != nil {
			k = keys.canonical(k)
		}
		if err := keys.same(hash, k); err != nil || !cursor.Set(hash, k) {
			return err
		}
		return process(cursor.Ctx(), v, in.out)
	}
	if timed {
		in.timer = func(due table.Timer, d operator.TimeDomain) error {
			if err := cursor.SetTimer(due, d); err != nil {
				return err
			}
			defer cursor.EndTimer()
			return hook.OnTimer(cursor.Ctx(), in.out)
		}
	}
	if w, ok := p.(keyWalker[K, B]); ok {
		in.hooks = append(in.hooks, endStep(func() (bool, error) { return w.WalkAtEnd(cursor, in.out) }))
	}
	in.attach(p)
	return nil
}

// attach registers the optional methods of p.
func (in *instance[T, B]) attach(p any) {
	in.hooks = append(in.hooks, p)
	if e, ok := p.(endHook[B]); ok {
		in.hooks = append(in.hooks, endStep(func() (bool, error) { return true, e.EndOfInput(in.out) }))
	}
}

// endStep adapts a function to operator.StepEnder.
type endStep func() (done bool, err error)

// EndOfInputStep implements operator.StepEnder.
func (f endStep) EndOfInputStep() (bool, error) { return f() }

// Optional methods of operators that weirtest calls.
type (
	timerHook[K comparable, B any] interface {
		OnTimer(*weir.Ctx[K], *weir.Collector[B]) error
	}
	endHook[B any] interface {
		EndOfInput(*weir.Collector[B]) error
	}
	// keyWalker is implemented by Reduce and Fold.
	keyWalker[K comparable, B any] interface {
		WalkAtEnd(*operator.KeyCursor[K], *weir.Collector[B]) (done bool, err error)
	}
)

// Either is a record of one of the two inputs of a connected operator.
type Either[L, R any] = weir.Either[L, R]

// Left returns a record of the first input.
func Left[R, L any](v L) Either[L, R] { return Either[L, R]{Left: v} }

// Right returns a record of the second input.
func Right[L, R any](v R) Either[L, R] { return Either[L, R]{Right: v, IsRight: true} }

// Connected runs an operator for two keyed streams, like Keyed.Connect.
func Connected[K comparable, L, R, B any, P weir.CoProcessor[K, L, R, B]](t testing.TB, factory func(*weir.Setup) P, left func(L) K, right func(R) K, opts ...HarnessOption) *Harness[Either[L, R], B] {
	t.Helper()
	keys := newSelector(t, func(v Either[L, R]) K {
		if v.IsRight {
			return right(v.Right)
		}
		return left(v.Left)
	})
	return keyedBy[B](t, keys, opts, func(in *instance[Either[L, R], B]) error {
		p := factory(in.setup)
		return head(in, keys, p, keys.of, func(c *weir.Ctx[K], v Either[L, R], out *weir.Collector[B]) error {
			if v.IsRight {
				return p.ProcessRight(c, v.Right, out)
			}
			return p.ProcessLeft(c, v.Left, out)
		})
	})
}

// ConnectedBroadcast runs an operator for a keyed stream and a broadcast stream, like
// Keyed.ConnectBroadcast. Records of the second input, see Right, go to every subtask.
// Snapshot fails the test if the broadcast state differs between subtasks.
func ConnectedBroadcast[K comparable, T, R, B any, P weir.BroadcastProcessor[K, T, R, B]](t testing.TB, factory func(*weir.Setup) P, key func(T) K, opts ...HarnessOption) *Harness[Either[T, R], B] {
	t.Helper()
	keys := newSelector(t, key)
	o := &single[Either[T, R], B]{h: newHarness[Either[T, R], B](t, opts), info: operator.KeyInfoOf(keys.keys)}
	o.route = func(v Either[T, R]) (uint64, bool, error) {
		if v.IsRight {
			return 0, true, nil
		}
		hash, err := keys.hash(v.Left)
		return hash, false, err
	}
	o.build = func(in *instance[Either[T, R], B]) error {
		p := factory(in.setup)
		err := head(in, keys, p, func(v Either[T, R]) K { return key(v.Left) }, func(c *weir.Ctx[K], v Either[T, R], out *weir.Collector[B]) error {
			return p.Process(c, v.Left, out)
		})
		keyed := in.receive
		in.receive = func(hash uint64, v Either[T, R]) error {
			if !v.IsRight {
				return keyed(hash, v)
			}
			in.setup.Broadcasting(true)
			defer in.setup.Broadcasting(false)
			return p.OnBroadcast(v.Right, in.out)
		}
		return err
	}
	return o.begin()
}

// Stream runs an operator for a stream without a key, like Stream.Process.
func Stream[T, B any, P weir.StreamProcessor[T, B]](t testing.TB, factory func(*weir.Setup) P, opts ...HarnessOption) *Harness[T, B] {
	t.Helper()
	o := &single[T, B]{h: newHarness[T, B](t, opts)}
	o.build = func(in *instance[T, B]) error {
		p := factory(in.setup)
		in.receive = func(_ uint64, v T) error { return p.Process(v, in.out) }
		in.attach(p)
		return weir.CheckOperator[string, B](p, false)
	}
	return o.begin()
}

// Sink runs a writer of sink. It emits nothing.
func Sink[T any](t testing.TB, sink weir.Sink[T], opts ...HarnessOption) *Harness[T, struct{}] {
	t.Helper()
	o := &single[T, struct{}]{h: newHarness[T, struct{}](t, opts)}
	o.build = func(in *instance[T, struct{}]) error {
		w, err := sink.NewWriter(in.setup)
		in.receive = func(_ uint64, v T) error { return w.Write(v) }
		in.attach(w)
		return err
	}
	return o.begin()
}

// collect appends the output of the subtask with the runtime rt to that of its Harness.
type collect[T, B any] struct {
	h  *Harness[T, B]
	rt *operator.Runtime
}

// Receive implements operator.Receiver.
func (c collect[T, B]) Receive(v B) { c.h.emit(c.rt, v) }
