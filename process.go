package weir

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// planStates runs a factory with a Setup that only records declarations, checks the
// operator that it returns, and returns what was declared.
func planStates[P any](e *Env, id identity, k operator.KeyInfo, factory func(*Setup) (P, error), check func(*Setup, P) error) planned {
	setup := operator.PlanSetupIn(id.uid, k, &e.types)
	p, err := factory(setup)
	if err == nil {
		err = notNil(p)
	}
	if err == nil {
		err = check(setup, p)
	}
	return e.plannedBy(id, setup, p, err)
}

// plannedBy returns what the operator p has declared in setup. err is that of making and checking p.
func (e *Env) plannedBy(id identity, setup *Setup, p any, err error) planned {
	if err == nil {
		err = setup.Err()
	}
	if err != nil {
		e.fail(fmt.Errorf("%v: %w", id, err))
	}
	var hooks connector.Hooks
	if err == nil {
		hooks = connector.ResolveHooks(p)
	}
	return planned{
		states: setup.Declared(), commits: hooks.Committer != nil, sides: setup.Sides(), shape: setup.Shape(),
		transactions: hooks.Marker != nil, handlesDrills: hooks.HandlesDrills,
	}
}

// planned holds the declarations of an operator that are known when the job is planned.
type planned struct {
	states  []*metapb.State
	commits bool // it has a Commit method, called after checkpoints
	sides   []operator.Side
	shape   string // layout of keyed state that its types don't tell: see Setup.Shape

	transactions  bool // it is a sink of whole transactions
	handlesDrills bool // see connector.DrillHandler
}

func notNil(p any) error {
	if v := reflect.ValueOf(p); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
		return errors.New("it is nil")
	}
	return nil
}

// declareProcess declares a user's operator on a stream without a key.
func declareProcess[T, B any](s *Stream[T], id identity, o options, factory func(*Setup) StreamProcessor[T, B]) *Stream[B] {
	e := s.env
	tag, hasLetters := deadLetters[T](e, id, o)
	probe := probeOperator(func(c chained, out *Collector[B]) operator.Receiver[T] {
		return &processor[T, B]{chained: c, p: factory(operator.PlanSetupIn(id.uid, operator.KeyInfo{}, &e.types)), out: out, dead: probeLetters[T](c.rt, hasLetters)}
	})
	planned := planStates(e, id, operator.KeyInfo{},
		func(s *Setup) (StreamProcessor[T, B], error) { return factory(s), nil },
		func(s *Setup, p StreamProcessor[T, B]) error {
			if hasLetters {
				s.Side(tag)
			}
			if !mayProbe[B](s, p) {
				probe = nil
			}
			return checkHooks[string, B](p, false)
		})
	return e.streamOf[B](e.declare(declaration{
		identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, opts: o, inputs: s.inputs(), planned: planned,
		probe: probe,
		link: func(l *task.Linker) error {
			setup := l.Setup(operator.KeyInfo{})
			p := factory(setup)
			out := task.Out[B](l)
			task.In(l, &processor[T, B]{chained: chainedIn(l), p: p, out: out, dead: linkLetters(l, setup, tag, hasLetters)})
			lifecycle(l, p, out)
			return nil
		},
	}))
}

// declareKeyed declares an operator on a keyed stream.
func declareKeyed[K comparable, T, B any](k *Keyed[K, T], id identity, o options,
	factory func(*Setup) Processor[K, T, B],
) *Stream[B] {
	return declareKeyedOn(k.env, id, o, k.key, k.inputs, factory)
}

// declareKeyedOn declares a keyed operator on inputs that carry the hash of their key.
func declareKeyedOn[K comparable, T, B any](e *Env, id identity, o options, key func(T) K, inputs func(codec.Key[K]) []input,
	factory func(*Setup) Processor[K, T, B],
) *Stream[B] {
	keys := keyCodec[K](e)
	if keys == nil { // a mistake, noted by keyCodec; build runs on
		return e.streamOf[B](e.declare(declaration{identity: id, opts: o}))
	}
	info := operator.KeyInfoOf(keys)
	tag, hasLetters := deadLetters[T](e, id, o)
	planned := planStates(e, id, info,
		func(s *Setup) (Processor[K, T, B], error) { return factory(s), nil },
		func(s *Setup, p Processor[K, T, B]) error {
			if hasLetters {
				s.Side(tag)
			}
			if _, ok := p.(timerHook[K, B]); ok {
				s.Timers()
				s.EventTimers()
			}
			return checkHooks[K, B](p, true)
		})
	return e.streamOf[B](e.declare(declaration{
		identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, opts: o,
		inputs: inputs(keys), planned: planned, key: keys.Schema(),
		link: func(l *task.Linker) error {
			if o.view != "" {
				if err := l.NeedExactlyOnce("a restart could make the views of a table permanently wrong"); err != nil {
					return err
				}
			}
			setup := l.Setup(info)
			p := factory(setup)
			out := task.Out[B](l)
			dead := linkLetters(l, setup, tag, hasLetters)
			linkKeyed(l, setup, keys, &keyedProcessor[K, T, B]{chained: chainedIn(l), key: key, p: p, out: out, dead: dead})
			return nil
		},
	}))
}

// linkKeyed connects r with its state, its timers and the linker.
func linkKeyed[K comparable, T, B any](l *task.Linker, setup *Setup, keys codec.Key[K], r *keyedProcessor[K, T, B]) {
	hook, timed := r.p.(timerHook[K, B])
	r.cursor = operator.NewKeyCursor(setup, keys, timed)
	r.ctx = r.cursor.Ctx()
	r.panes, _ = r.p.(operator.PaneWarmer[T])
	task.InSome(l, r)
	if timed {
		onTimer(l, r.cursor, r.chained, hook, r.out)
	}
	if w, ok := r.p.(keyWalker[K, B]); ok {
		w.walkOf().skips = l.AtEnd(func() (bool, error) { return w.WalkAtEnd(r.cursor, r.out) })
	}
	linkTable(l, r.p, r.cursor, r.out)
	lifecycle(l, r.p, r.out)
}

// lifecycle registers the optional methods of p. EndOfInput gets the output as its
// argument.
func lifecycle[B any](l *task.Linker, p any, out *operator.Collector[B]) {
	l.Lifecycle(p)
	if h, ok := p.(endHook[B]); ok {
		l.Lifecycle(endOfInput(func() error { return h.EndOfInput(out) }))
	}
	if in, ok := p.(interface{ inner() any }); ok { // windows and joins wrap the user's operator
		lifecycle(l, in.inner(), out)
	}
}

// endOfInput adapts a function to operator.Ender.
type endOfInput func() error

// EndOfInput implements operator.Ender.
func (f endOfInput) EndOfInput() error { return f() }

// keyedProcessor runs a Processor in a subtask.
type keyedProcessor[K comparable, T, B any] struct {
	chained
	key    func(T) K
	cursor *operator.KeyCursor[K]
	ctx    *operator.Ctx[K]
	p      Processor[K, T, B]
	panes  operator.PaneWarmer[T] // p if it implements PaneWarmer, or nil
	out    *operator.Collector[B]
	dead   *letters[T]
}

// Prefetch is called by the exchange; see operator.KeyCursor.Prefetch.
func (r *keyedProcessor[K, T, B]) Prefetch(later, soon []uint64) { r.cursor.Prefetch(later, soon) }

// Warm implements operator.Warmer.
func (r *keyedProcessor[K, T, B]) Warm(hashes []uint64, times []int64, values []T) {
	warm(r.chained, r.cursor, r.key, hashes, values)
	if r.panes != nil {
		r.panes.WarmPanes(hashes, times, values)
	}
}

// warm reads the state of the next records from the cold tier, if it is there.
func warm[K comparable, T any](r chained, cursor *operator.KeyCursor[K], key func(T) K, hashes []uint64, values []T) {
	if !cursor.Warm(hashes) {
		return
	}
	r.enter() // a panic in key is reported with this operator
	for i, v := range values {
		cursor.Ahead(hashes[i], key(v))
	}
	cursor.FetchAhead()
}

// ReceiveSome implements exchange.SomeReceiver.
func (r *keyedProcessor[K, T, B]) ReceiveSome(b *stream.Batch[T], from, to int) int {
	for i := from; i < to; i++ {
		if r.enter(); b.Times != nil {
			r.rt.Time = b.Times[i]
		}
		switch v := &b.Values[i]; {
		case !r.cursor.Set(b.Hashes[i], r.key(*v)):
		case r.dead != nil:
			r.dead.handle(r.rt, *v, r.safely(*v))
		default:
			if err := r.p.Process(r.ctx, *v, r.out); err != nil {
				r.rt.Fail(err)
			}
		}
		if r.rt.Attention.Load() {
			return i + 1
		}
	}
	return to
}

func (r *keyedProcessor[K, T, B]) safely(v T) (err error) {
	defer recoverAs(&err)
	return r.p.Process(r.ctx, v, r.out)
}
