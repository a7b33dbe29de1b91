package weir

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream/watermark"
	"github.com/weirstream/weir/taskmanager/task"
)

// This file finds the time with which a split begins, before the split is assigned. Only the program
// knows the time of a record, so the enumerator passes the split's first records through the
// operators between the source and EventTime, and discards the results. It has its own call of build,
// so it shares no closure with a reader. It does share global variables and other systems, so the job
// names the probed functions, and warns if their results show that they remember records.

// probeLink makes an instance of an operator for one probe. It passes its results to next.
type probeLink func(p *probe, next func(any)) func(any)

// probe has the state of each operator that assigns event time, in the probe of one split.
type probe struct {
	keepers []*probedTime
	arrived []any            // the records that they have got in this pass
	rt      operator.Runtime // gets the errors of the operators
}

type probedTime struct {
	earliest int64 // time of its records; watermark.Max if it has had none
	at       int64 // its watermark
}

// linkEventTime tells the enumerator of a source how its readers assign event time.
func (e *Env) linkEventTime(l *task.Linker, source int, en *connector.Enumerator) {
	op := e.plan.Operators[source]
	if probed, timed := e.probedChainOf(source); probed != nil {
		probed.notice = l.Notice
		probed.warn = func(text string) { l.Runtime().Warn(op.Uid, text) }
		probed.countLoss = func() { l.Setup(operator.KeyInfo{}).Counter("weir.unrepeatable-probes").Inc() }
		task.Probes(l, op.Uid, en, probed.newProbe)
	} else if timed {
		task.Probes(l, op.Uid, en, nil)
	}
	for i, d := range e.declared {
		if d.opts.clockDistance != nil && headOf(e.plan, e.plan.Operators[i]) == op {
			en.FollowClock()
		}
	}
}

// probedChain is the part of a source's chain that leads to event time, in one attempt of the
// source's enumerator.
type probedChain struct {
	declared []declaration
	source   int
	next     [][]int // by operator: the chained consumers that lead to event time

	notice, warn func(text string)
	countLoss    func() // counts a record that its reader may drop because it was probed

	announced bool // notice was called
	warned    bool // warn was called for a changed record
	stopped   bool // the functions get no more records in advance
}

// probedChainOf returns the operators that the probes of a source run. timed is false if its readers
// assign no event time. c is also nil if they do, behind an operator that must not see a record twice.
func (e *Env) probedChainOf(source int) (c *probedChain, timed bool) {
	ops := e.plan.Operators
	next := make([][]int, len(ops))
	blocked := make([]bool, len(ops))
	for i, op := range slices.Backward(ops) {
		from, ok := forwardedFrom(op)
		if d := &e.declared[i]; ok && ops[from].Parallelism == op.Parallelism && (d.timed || next[i] != nil) {
			next[from] = append(next[from], i)
			blocked[from] = blocked[from] || blocked[i] || d.probe == nil || d.opts.noProbing || op.Inputs[0].Side != ""
		}
	}
	if next[source] == nil || blocked[source] {
		return nil, next[source] != nil
	}
	return &probedChain{declared: e.declared, source: source, next: next}, true
}

// outputOf makes instances of the operators that follow the one with the given index.
func (c *probedChain) outputOf(p *probe, index int) func(any) {
	var all operator.FanOut[any]
	for _, i := range c.next[index] {
		all = append(all, &receiverFunc[any]{c.declared[i].probe(p, c.outputOf(p, i))})
	}
	return all.Receive
}

// namesAfter lists the operators that follow the one with the given index.
func (c *probedChain) namesAfter(index int) string {
	var names []string
	for _, i := range c.next[index] {
		id := c.declared[i].identity
		if c.declared[i].timed {
			id.verb = "event time"
		}
		names = append(names, id.String())
		if c.next[i] != nil {
			names = append(names, c.namesAfter(i))
		}
	}
	return strings.Join(names, ", ")
}

// newProbe returns the probe for one split.
func (c *probedChain) newProbe() watermark.Probe {
	if !c.announced {
		c.announced = true
		c.notice(fmt.Sprintf("the first records of each file are probed for their event time, so the source's decoder "+
			"and these functions get them several times: %s; if one of them counts or remembers records, "+
			"or has another side effect, give EventTime the option weir.NoProbing", c.namesAfter(c.source)))
	}
	var p *probe
	var emit func(any)
	return func(record any) (floor int64, done bool) {
		if c.stopped {
			return watermark.Min, true
		}
		defer func() {
			if _, err := p.rt.Err(); recover() != nil || err != nil { // the reader will report it, with the record's position
				floor, done = watermark.Min, true
			}
		}()
		if p == nil {
			p = &probe{rt: operator.Runtime{Time: operator.NoTime}}
			emit = c.outputOf(p, c.source)
		}
		p.arrived = p.arrived[:0]
		emit(record)
		floor, done = p.result()
		if done {
			c.repeat(p, emit, record)
		}
		if c.stopped {
			return watermark.Min, true
		}
		return floor, done
	}
}

// repeat passes the record that has ended a probe again. A function that remembers records outside of
// state then gives the result that it will give the reader.
//
// If the record is dropped, probing stops, because each further probe could lose one. If the record
// only differs, probing continues: a function may add the time or a random id, and a backfill that is
// not probed keeps all its windows open.
func (c *probedChain) repeat(p *probe, emit func(any), record any) {
	first := fingerprint(p.arrived)
	p.arrived = p.arrived[:0]
	same := false
	defer func() { // also if a function panics
		if !same && !c.stopped && !c.warned {
			c.warned = true
			c.warn(fmt.Sprintf("the results for the first records of each file may be wrong: these functions gave another "+
				"result when a record was probed a second time: %s; if one of them counts or remembers records, "+
				"give EventTime the option weir.NoProbing", c.namesAfter(c.source)))
		}
	}()
	emit(record)
	same = fingerprint(p.arrived) == first
	if len(p.arrived) == 0 {
		c.stopped = true
		c.countLoss()
		c.warn(fmt.Sprintf("a record may be missing: one of these functions dropped it when it was probed a second time: %s; "+
			"give EventTime the option weir.NoProbing", c.namesAfter(c.source)))
	}
}

// result returns the lowest watermark of the operators that have had a record, and whether all of
// them have a watermark.
func (p *probe) result() (floor int64, done bool) {
	floor, done = watermark.Max, true
	for _, k := range p.keepers {
		if k.earliest < watermark.Max {
			floor = min(floor, k.earliest-1)
		}
		if done = done && k.at > watermark.Min; k.at > watermark.Min {
			floor = min(floor, k.at)
		}
	}
	if floor == watermark.Max {
		return watermark.Min, false
	}
	return floor, done
}

// probeTime returns the probeLink of an operator that assigns event time.
func probeTime(code timeCode, bound int64, o options) probeLink {
	if code.probe == nil {
		return nil
	}
	return func(p *probe, next func(any)) func(any) {
		probed := &probedTime{watermark.Max, watermark.Min}
		p.keepers = append(p.keepers, probed)
		k := newTimeKeeper(chained{rt: &operator.Runtime{Turn: time.Now()}}, bound, o)
		k.Resume(watermark.Min)
		stamp := code.probe(k)
		return func(record any) {
			p.arrived = append(p.arrived, record)
			stamp(record)
			if at := k.rt.Time; at <= k.farthest {
				probed.earliest, probed.at = min(probed.earliest, at), max(probed.at, k.watermarkOf(&k.splits[0]))
			}
			next(record)
		}
	}
}

// probeOperator returns the probeLink of an operator without state.
//
//go:noinline
func probeOperator[T, U any](receiver func(chained, *Collector[U]) operator.Receiver[T]) probeLink {
	return func(p *probe, next func(any)) func(any) {
		r := receiver(chained{rt: &p.rt}, operator.NewCollector[U](&p.rt, 0, &receiverFunc[U]{next}))
		return func(record any) { r.Receive(record.(T)) }
	}
}

// probeLetters is linkLetters for a probe, in which an error only drops the record.
func probeLetters[T any](rt *operator.Runtime, given bool) *letters[T] {
	if !given {
		return nil
	}
	return &letters[T]{
		out:      operator.NewCollector[DeadLetter[T]](rt, 0, operator.Discard[DeadLetter[T]]{}),
		position: func() string { return "" },
	}
}

// receiverFunc adapts a function to operator.Receiver.
type receiverFunc[T any] struct{ f func(any) }

// Receive implements operator.Receiver.
func (r *receiverFunc[T]) Receive(v T) { r.f(v) }

// mayProbe reports whether another instance of the operator p can process a few records and be
// dropped: it has no state, needs no resources, and holds no records back.
func mayProbe[B any](s *Setup, p any) bool {
	switch p.(type) {
	case operator.Opener, operator.Closer, operator.Preparer, operator.Committer, operator.Snapshotter,
		operator.Flusher, operator.Ender, operator.StepEnder, endHook[B]:
		return false
	}
	return len(s.Declared()) == 0
}
