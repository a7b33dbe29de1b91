package weir

import (
	"errors"
	"fmt"
	"reflect"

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
	if err == nil && check != nil {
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
		identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, opts: o, inputs: inputsOf[T](s.from), planned: planned,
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

// declareKeyed declares an operator on a keyed stream. It may have dead letters and the optional methods
// of Processor.
func declareKeyed[K comparable, T, B any](k *Keyed[K, T], id identity, o options,
	factory func(*Setup) Processor[K, T, B],
) *Stream[B] {
	return &Stream[B]{k.env, declareKeyedOn(k.env, id, o, k.from, k.key, factory)}
}

// declareKeyedOn is declareKeyed for records that are not those of a stream.
func declareKeyedOn[K comparable, T, B any](e *Env, id identity, o options, from []upstream, key func(T) K,
	factory func(*Setup) Processor[K, T, B],
) []upstream {
	keys := keyCodec[K](e)
	if keys == nil {
		return e.refuse(id, o, nil)
	}
	tag, hasLetters := deadLetters[T](e, id, o)
	return e.declareWithKeys(id, o, operator.KeyInfoOf(keys), keyedInputs(from, keys, key), keyedCode{
		factory: func(s *Setup) any { return factory(s) },
		check: func(s *Setup, p any) error {
			if hasLetters {
				s.Side(tag)
			}
			return planHooks[K, B](s, p)
		},
		link: func(l *task.Linker, s *Setup) {
			p := factory(s)
			_, timed := p.(timerHook[K, B])
			r := &keyedProcessor[K, T, B]{chained: chainedIn(l), key: key, p: p, out: task.Out[B](l)}
			if hasLetters {
				r.p = &guardedProcessor[K, T, B]{l.Runtime(), p, linkLetters(l, s, tag, true)}
			}
			r.cursor = operator.NewKeyCursor(s, keys, timed)
			r.ctx = r.cursor.Ctx()
			if w, ok := p.(operator.PaneWarmer[T]); ok {
				r.panes = w.WarmPanes
			}
			if f, ok := p.(inPlaceUpdater[K, T, B]); ok && f.updatesInPlace() {
				r.inPlace = f
			}
			task.InSome(l, r)
			linkHooks(l, p, r.cursor, r.out)
		},
	})
}

// keyedCode has the parts of a keyed operator that depend on its types.
type keyedCode struct {
	factory func(*Setup) any
	check   func(s *Setup, p any) error // of the result of factory, when the job is planned; may be nil
	link    func(*task.Linker, *Setup)
}

// declareWithKeys declares a keyed operator of any kind.
func (e *Env) declareWithKeys(id identity, o options, keys operator.KeyInfo, inputs []input, code keyedCode) []upstream {
	planned := planStates(e, id, keys, func(s *Setup) (any, error) { return code.factory(s), nil }, code.check)
	return outputOf(e.declare(declaration{
		identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, opts: o, inputs: inputs, planned: planned, key: keys.Schema,
		link: func(l *task.Linker) error {
			if o.view != "" {
				if err := l.NeedExactlyOnce("a restart could make the views of a table permanently wrong"); err != nil {
					return err
				}
			}
			code.link(l, l.Setup(keys))
			return nil
		},
	}))
}

// planHooks checks the optional methods of a keyed operator, and declares the timers that they need.
func planHooks[K comparable, B any](s *Setup, p any) error {
	if _, ok := p.(timerHook[K, B]); ok {
		s.Timers()
		s.EventTimers()
	}
	return checkHooks[K, B](p, true)
}

// linkHooks registers the optional methods of a keyed operator.
func linkHooks[K comparable, B any](l *task.Linker, p any, cursor *operator.KeyCursor[K], out *Collector[B]) {
	if hook, ok := p.(timerHook[K, B]); ok {
		onTimer(l, cursor, chainedIn(l), hook, out)
	}
	if own, ok := p.(linkExtender[K, B]); ok {
		own.link(l, cursor, out)
	}
	lifecycle(l, p, out)
}

// linkExtender is a keyed operator of this package that registers further work with the linker.
type linkExtender[K comparable, B any] interface {
	link(l *task.Linker, cursor *operator.KeyCursor[K], out *Collector[B])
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
	panes  func(hashes []uint64, times []int64, values []T) // of p if it is an operator.PaneWarmer, or nil
	out    *operator.Collector[B]

	inPlace inPlaceUpdater[K, T, B] // p, if it has a faster way for most records, or nil
}

// inPlaceUpdater is a Processor that can take most records without a call of Process.
type inPlaceUpdater[K comparable, T, B any] interface {
	// updatesInPlace prepares updateInPlace, and reports whether the operator's types allow it.
	updatesInPlace() bool
	// updateInPlace is ReceiveSome, but also stops before a record that needs Process.
	updateInPlace(r *keyedProcessor[K, T, B], b *stream.Batch[T], from, to int) (next int)
}

// Prefetch is called by the exchange; see operator.KeyCursor.Prefetch.
func (r *keyedProcessor[K, T, B]) Prefetch(later, soon []uint64) { r.cursor.Prefetch(later, soon) }

// Warm implements operator.Warmer.
func (r *keyedProcessor[K, T, B]) Warm(hashes []uint64, times []int64, values []T) {
	warm(r.chained, r.cursor, r.key, hashes, values)
	if r.panes != nil {
		r.panes(hashes, times, values)
	}
}

// warm reads the state of the next records from the cold tier, if it is there.
func warm[K comparable, T any](r chained, cursor *operator.KeyCursor[K], key func(T) K, hashes []uint64, values []T) {
	if !cursor.Warm(hashes) {
		return
	}
	enter(&r) // a panic in key is reported with this operator
	for i, v := range values {
		cursor.Ahead(hashes[i], key(v))
	}
	cursor.FetchAhead()
}

// ReceiveSome implements exchange.SomeReceiver.
func (r *keyedProcessor[K, T, B]) ReceiveSome(b *stream.Batch[T], from, to int) int {
	for i := from; i < to; i++ {
		if r.inPlace != nil {
			next := r.inPlace.updateInPlace(r, b, i, to)
			if next == to || next > i && r.rt.Attention.Load() {
				return next
			}
			i = next
		}
		enter(&r.chained)
		if b.Times != nil {
			r.rt.Time = b.Times[i]
		}
		if v := &b.Values[i]; r.cursor.Set(b.Hashes[i], r.key(*v)) {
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

// guardedProcessor is a Processor with the option DeadLetters.
type guardedProcessor[K comparable, T, B any] struct {
	rt   *operator.Runtime
	p    Processor[K, T, B]
	dead *letters[T]
}

// Process implements Processor.
func (g *guardedProcessor[K, T, B]) Process(c *Ctx[K], v T, out *Collector[B]) error {
	g.dead.handle(g.rt, v, g.safely(c, v, out))
	return nil
}

func (g *guardedProcessor[K, T, B]) safely(c *Ctx[K], v T, out *Collector[B]) (err error) {
	defer recoverAs(&err)
	return g.p.Process(c, v, out)
}
