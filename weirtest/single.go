package weirtest

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// uid is the uid of the operator, which messages contain.
const uid = "under-test"

// single is the driver of one operator. It feeds the subtasks itself, so records are neither copied
// nor encoded. Their timers are manual: they fire one by one, in watermark and advance only.
type single[T, B any] struct {
	*engine
	h    *Harness[T, B]
	info operator.KeyInfo
	// route returns the subtasks for a record: the one that has the key with that hash, or
	// all. If route is nil, subtasks get records in turn.
	route func(v T) (hash uint64, all bool, err error)
	// build creates the operator, and completes in.
	build func(in *instance[T, B]) error

	// These fields are reset by start. The slices are parallel to engine.subtasks.
	instances []*instance[T, B]
	backends  []*memoryBackend // empty if the operator is not keyed
	turn      int              // number of records so far, without a key
	ended     bool
}

// instance is the operator in one subtask, or in the plan.
type instance[T, B any] struct {
	setup *operator.Setup
	out   *operator.Collector[B]

	receive func(hash uint64, v T) error
	timer   func(table.Timer, operator.TimeDomain) error // nil if there is no OnTimer
	hooks   []any                                        // for Linker.Lifecycle

	// refused is the first error of receive. The task does not know it, so that a test may continue
	// after TryPush until it needs the operator's keyed state, or passes another record.
	refused error
}

// begin plans the operator and starts its first subtask.
func (o *single[T, B]) begin() *Harness[T, B] {
	t := o.h.t
	t.Helper()
	setup := operator.PlanSetup(uid, o.info)
	err := o.build(&instance[T, B]{setup: setup, out: operator.NewCollector[B](setup.Runtime(), 0, operator.Discard[B]{})})
	if err == nil {
		err = setup.Err()
	}
	if err != nil {
		t.Fatalf("plan the operator: %v", err)
	}
	plan := &metapb.Plan{Operators: []*metapb.Operator{
		{Uid: inputUID, Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE, Parallelism: 1},
		{
			Uid: uid, Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, States: setup.Declared(),
			Inputs: []*metapb.Input{{Distribution: metapb.Distribution_DISTRIBUTION_HASH}},
		},
	}}
	program := &task.Program{Plan: plan, Operators: []task.Operator{{}, {Link: o.link}}}
	o.engine = newEngine(t, plan, func() (*task.Program, error) { return program, nil },
		slog.New(slog.NewTextHandler(t.Output(), nil)), task.StepOptions{Fed: true, ManualTimers: !o.h.options.eagerTimers})
	return o.h.begin(o, o.engine)
}

// link creates the operator of a subtask.
func (o *single[T, B]) link(l *task.Linker) error {
	rt := l.Runtime()
	o.watchForeignEmissions(rt)
	in := &instance[T, B]{setup: l.Setup(o.info), out: operator.NewCollector[B](rt, 0, collect[T, B]{o.h, rt})}
	if err := o.build(in); err != nil {
		return err
	}
	if in.timer != nil {
		l.OnTimer(func(due table.Timer, d operator.TimeDomain) error {
			if in.refused != nil {
				return in.refused
			}
			return in.timer(due, d)
		})
	}
	for _, x := range in.hooks {
		l.Lifecycle(x)
	}
	o.instances = append(o.instances, in)
	return nil
}

// start implements driver, like the methods below.
func (o *single[T, B]) start(parallelism int, from *Snapshot) {
	o.t.Helper()
	if from.input != nil {
		o.t.Fatal(otherKind)
	}
	o.instances, o.backends, o.turn, o.ended = nil, nil, 0, from.ended
	o.engine.start(parallelism, from, func(options *task.Options) error {
		options.NewBackend = func(c task.BackendConfig) (task.Backend, error) {
			b := &memoryBackend{store: table.New(c.Table), from: from, cells: cells{}}
			o.backends = append(o.backends, b)
			return b, nil
		}
		return nil
	})
	o.check(o.run())
}

func (o *single[T, B]) run() error { return o.settle() }

func (o *single[T, B]) push(at time.Time, v T) {
	o.t.Helper()
	i, err := o.deliver(at, v)
	o.checkCall("Process", i, err)
}

func (o *single[T, B]) tryPush(at time.Time, v T) error {
	o.t.Helper()
	_, err := o.deliver(at, v)
	return causeOf(err)
}

// causeOf returns the error of the operator without what the task has added.
func causeOf(err error) error {
	if f, ok := errors.AsType[*task.Failure](err); ok {
		return f.Err
	}
	return err
}

// checkCall fails the test if a call for a record or a timer has failed in subtask i.
func (o *single[T, B]) checkCall(method string, i int, err error) {
	o.t.Helper()
	if err == nil {
		return
	}
	if key := o.instances[i].setup.CurrentKey(); key != "" {
		method += " (" + key + ")"
	}
	o.check(fmt.Errorf("%s: %w", method, causeOf(err)))
}

// deliver passes v to the subtasks that must get it, and returns the one that has failed.
func (o *single[T, B]) deliver(at time.Time, v T) (subtask int, err error) {
	o.t.Helper()
	first, n, hash, all := o.turn%o.parallelism, 1, uint64(0), false
	if o.turn++; o.route != nil {
		if hash, all, err = o.route(v); err != nil {
			return 0, err
		}
		if first = stream.SubtaskOf(stream.GroupOf(hash), o.parallelism); all {
			first, n = 0, o.parallelism
		}
	}
	if o.ended {
		o.t.Fatal("a record after the end of input")
	}
	for i := first; i < first+n; i++ {
		in := o.instances[i]
		err := o.subtasks[i].Record(at.UnixMilli(), func() {
			if err := in.receive(hash, v); in.refused == nil {
				in.refused = err
			}
		})
		if err == nil {
			err = in.refused
		}
		if err != nil {
			return i, err
		}
	}
	return 0, nil
}

func (o *single[T, B]) watermark(at int64) {
	o.t.Helper()
	o.advanceEventTime(at, false)
}

func (o *single[T, B]) advanceEventTime(at int64, last bool) {
	o.t.Helper()
	for _, s := range o.subtasks {
		o.check(s.Watermark(at, last))
	}
	o.fireAll(operator.EventTimeDomain)
	for _, s := range o.subtasks {
		o.check(s.PassWatermark())
	}
}

// fireAll fires the timers that are due. Each is a step, after which the subtasks may be new ones.
func (o *single[T, B]) fireAll(d operator.TimeDomain) {
	o.t.Helper()
	for i := 0; i < len(o.subtasks); i++ {
		fired, err := o.subtasks[i].Fire(d)
		if o.checkCall("OnTimer", i, err); fired {
			o.h.stepped()
			i = -1
		}
	}
}

func (o *single[T, B]) advance(until time.Time) {
	o.t.Helper()
	if !o.step.ManualTimers {
		o.engine.advance(until, o.run, o.h.stepped)
		return
	}
	for {
		next, found := until, false
		for _, s := range o.subtasks {
			if at, ok := s.NextTimer(); ok && !at.After(next) {
				next, found = at, true
			}
		}
		if !found {
			o.now = until
			return
		}
		if next.After(o.now) {
			o.now = next
		}
		o.fireAll(operator.ProcessingTime)
	}
}

func (o *single[T, B]) endOfInput() {
	o.t.Helper()
	o.advanceEventTime(math.MaxInt64, true)
	o.h.stepped()
	for _, s := range o.subtasks {
		o.check(s.EndOfInput())
	}
	o.ended = true
}

func (o *single[T, B]) snapshot() *Snapshot {
	o.t.Helper()
	s := o.engine.snapshot()
	s.cells, s.ended = cells{}, o.ended
	for i, b := range o.backends {
		o.check(o.instances[i].refused)
		maps.Copy(s.cells, b.cells)
		s.schemas = b.store.Schemas() // all subtasks list the same
	}
	sameBroadcast(o.t, o.setups(), s.metadata.Operators[0].Subtasks[0])
	return s
}

func (o *single[T, B]) close() {
	o.t.Helper()
	for _, err := range o.engine.close() {
		o.t.Errorf("Close: %v", err)
	}
}
