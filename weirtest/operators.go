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
	h, keys := newKeyed[K, T, B](t, key, opts)
	h.make = func(s *subtask[T, B], setup *operator.Setup) error {
		p := factory(setup)
		return head(s, setup, keys, p, keys.of, p.Process)
	}
	return h.begin()
}

// newKeyed returns a harness that selects subtasks with key. The caller must set make and
// call begin.
func newKeyed[K comparable, T, B any](t testing.TB, key func(T) K, opts []HarnessOption) (*Harness[T, B], *selector[K, T]) {
	t.Helper()
	keys, err := codec.ForKey[K]()
	if err != nil {
		t.Fatal(err)
	}
	s := &selector[K, T]{keys: keys, of: key}
	if c, err := codec.For[T](); err == nil { // else T may contain a type that the program registers
		s.records = c
	}
	h := newHarness[T, B](t, opts)
	h.info = operator.KeyInfoOf(keys)
	h.route = func(v T) (uint64, bool, error) {
		hash, err := s.hash(v)
		return hash, false, err
	}
	return h, s
}

// head makes p the operator of a subtask. process is called for each record, with the key
// that of returns.
func head[K comparable, T, B, V any](s *subtask[T, B], setup *operator.Setup, keys *selector[K, V], p any,
	of func(T) K, process func(*weir.Ctx[K], T, *weir.Collector[B]) error,
) error {
	if err := weir.CheckOperator[K, B](p, true); err != nil {
		return err
	}
	out := operator.NewCollector[B](s.rt, 0, collect[T, B]{s})
	hook, timed := p.(timerHook[K, B])
	if timed {
		s.timers, s.events = setup.Timers(), setup.EventTimers()
	}
	s.attach(p, out)
	if s.store == nil {
		return nil // planning
	}
	cursor := operator.NewKeyCursor(setup, keys.keys, timed)
	s.receive = func(hash uint64, v T) {
		k := of(v)
		if err := keys.same(hash, k); err != nil {
			s.rt.Fail(err)
		} else if cursor.Set(hash, k) {
			s.rt.Fail(process(cursor.Ctx(), v, out))
		}
	}
	if timed {
		s.timer = func(due table.Timer, d operator.TimeDomain) error {
			if err := cursor.SetTimer(due, d); err != nil {
				return err
			}
			defer cursor.EndTimer()
			return hook.OnTimer(cursor.Ctx(), out)
		}
	}
	if w, ok := p.(keyWalker[K, B]); ok {
		s.end = s.bySteps(func() (bool, error) { return w.WalkAtEnd(cursor, out) })
	}
	return nil
}

// Optional methods of operators that weirtest calls.
type (
	timerHook[K comparable, B any] interface {
		OnTimer(*weir.Ctx[K], *weir.Collector[B]) error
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
	h, keys := newKeyed[K, Either[L, R], B](t, func(v Either[L, R]) K {
		if v.IsRight {
			return right(v.Right)
		}
		return left(v.Left)
	}, opts)
	h.make = func(s *subtask[Either[L, R], B], setup *operator.Setup) error {
		p := factory(setup)
		return head(s, setup, keys, p, keys.of, func(c *weir.Ctx[K], v Either[L, R], out *weir.Collector[B]) error {
			if v.IsRight {
				return p.ProcessRight(c, v.Right, out)
			}
			return p.ProcessLeft(c, v.Left, out)
		})
	}
	return h.begin()
}

// ConnectedBroadcast runs an operator for a keyed stream and a broadcast stream, like
// Keyed.ConnectBroadcast. Records of the second input, see Right, go to every subtask.
// Snapshot fails the test if the broadcast state differs between subtasks.
func ConnectedBroadcast[K comparable, T, R, B any, P weir.BroadcastProcessor[K, T, R, B]](t testing.TB, factory func(*weir.Setup) P, key func(T) K, opts ...HarnessOption) *Harness[Either[T, R], B] {
	t.Helper()
	_, keys := newKeyed[K, T, B](t, key, nil)
	h := newHarness[Either[T, R], B](t, opts)
	h.info = operator.KeyInfoOf(keys.keys)
	h.route = func(v Either[T, R]) (uint64, bool, error) {
		if v.IsRight {
			return 0, true, nil
		}
		hash, err := keys.hash(v.Left)
		return hash, false, err
	}
	h.make = func(s *subtask[Either[T, R], B], setup *operator.Setup) error {
		p := factory(setup)
		err := head(s, setup, keys, p, func(v Either[T, R]) K { return key(v.Left) }, func(c *weir.Ctx[K], v Either[T, R], out *weir.Collector[B]) error {
			return p.Process(c, v.Left, out)
		})
		out := operator.NewCollector[B](s.rt, 0, collect[Either[T, R], B]{s})
		keyed := s.receive
		s.receive = func(hash uint64, v Either[T, R]) {
			if !v.IsRight {
				keyed(hash, v)
				return
			}
			setup.Broadcasting(true)
			s.rt.Fail(p.OnBroadcast(v.Right, out))
			setup.Broadcasting(false)
		}
		return err
	}
	return h.begin()
}

// Stream runs an operator for a stream without a key, like Stream.Process.
func Stream[T, B any, P weir.StreamProcessor[T, B]](t testing.TB, factory func(*weir.Setup) P, opts ...HarnessOption) *Harness[T, B] {
	t.Helper()
	h := newHarness[T, B](t, opts)
	h.make = func(s *subtask[T, B], setup *operator.Setup) error {
		p := factory(setup)
		if err := weir.CheckOperator[string, B](p, false); err != nil {
			return err
		}
		out := operator.NewCollector[B](s.rt, 0, collect[T, B]{s})
		s.attach(p, out)
		s.receive = func(_ uint64, v T) { s.rt.Fail(p.Process(v, out)) }
		return nil
	}
	return h.begin()
}

// Sink runs a writer of sink. It emits nothing.
func Sink[T any](t testing.TB, sink weir.Sink[T], opts ...HarnessOption) *Harness[T, struct{}] {
	t.Helper()
	h := newHarness[T, struct{}](t, opts)
	h.make = func(s *subtask[T, struct{}], setup *operator.Setup) error {
		w, err := sink.NewWriter(setup)
		if err != nil {
			return err
		}
		s.attach(w, operator.NewCollector[struct{}](s.rt, 0, collect[T, struct{}]{s}))
		s.receive = func(_ uint64, v T) { s.rt.Fail(w.Write(v)) }
		return nil
	}
	return h.begin()
}

// collect appends the operator's output to Harness.output.
type collect[T, B any] struct{ s *subtask[T, B] }

// Receive implements operator.Receiver.
func (c collect[T, B]) Receive(v B) {
	c.s.h.fillSlot(c.s.rt)
	c.s.h.emit(c.s.rt, v)
}
