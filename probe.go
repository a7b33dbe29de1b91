package weir

import (
	"slices"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream/watermark"
	"github.com/weirstream/weir/taskmanager/task"
)

// This file finds the time with which a split begins, before the split is assigned. Only the program
// knows the time of a record, so the enumerator passes the split's first records through the
// operators between the source and EventTime, and discards the results. It has its own call of build,
// so it shares no closure with a reader.

// probeLink makes an instance of an operator for one probe. It passes its results to next.
type probeLink func(p *probe, next func(any)) func(any)

// probe has the state of each operator that assigns event time, in the probe of one split.
type probe struct {
	keepers []*probedTime
	arrived int              // number of records that they have got
	rt      operator.Runtime // gets the errors of the operators
}

type probedTime struct {
	earliest int64 // time of its records; watermark.Max if it has had none
	at       int64 // its watermark
}

// linkEventTime tells the enumerator of a source how its readers assign event time.
func (e *Env) linkEventTime(l *task.Linker, source int, en operator.Enumerator) {
	op := e.plan.Operators[source]
	unrepeatable := func() { l.Setup(operator.KeyInfo{}).Counter("weir.unrepeatable-probes").Inc() }
	if newProbe, timed := e.probesOf(source, unrepeatable); timed {
		task.Probes(l, op.Uid, en, newProbe)
	}
	if f, ok := en.(interface{ FollowClock() }); ok {
		for i, d := range e.declared {
			if d.opts.clockDistance != nil && headOf(e.plan, e.plan.Operators[i]) == op {
				f.FollowClock()
			}
		}
	}
}

// probesOf returns the probes for the splits of a source. timed is false if its readers assign no
// event time. newProbe is nil if they do, behind an operator that must not see a record twice.
//
// A function that remembers records outside of state, to drop duplicates, may drop a probed record in
// the reader. So the record that ends a probe is passed again. If it does not arrive this time,
// unrepeatable is called, and the functions get no more records in advance.
func (e *Env) probesOf(source int, unrepeatable func()) (newProbe func() watermark.Probe, timed bool) {
	ops := e.plan.Operators
	next := make([][]int, len(ops)) // the chained consumers that lead to event time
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
	var outputOf func(p *probe, index int) func(any)
	outputOf = func(p *probe, index int) func(any) {
		var all operator.FanOut[any]
		for _, i := range next[index] {
			all = append(all, receiverFunc[any](e.declared[i].probe(p, outputOf(p, i))))
		}
		return all.Receive
	}
	stopped := false
	return func() watermark.Probe {
		var p *probe
		var emit func(any)
		return func(record any) (floor int64, done bool) {
			if stopped {
				return watermark.Min, true
			}
			defer func() {
				if _, err := p.rt.Err(); recover() != nil || err != nil { // the reader will report it, with the record's position
					floor, done = watermark.Min, true
				}
			}()
			if p == nil {
				p = &probe{rt: operator.Runtime{Time: operator.NoTime}}
				emit = outputOf(p, source)
			}
			emit(record)
			if floor, done = p.result(); done {
				before := p.arrived
				if emit(record); p.arrived == before {
					stopped, floor = true, watermark.Min
					unrepeatable()
				}
			}
			return floor, done
		}
	}, true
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
func probeTime[T any](of timeOf[T], w Watermarks[T], maxAhead time.Duration) probeLink {
	if of.instant == nil && of.millis == nil {
		return nil
	}
	return func(p *probe, next func(any)) func(any) {
		k, g := &probedTime{watermark.Max, watermark.Min}, w.NewGenerator()
		p.keepers = append(p.keepers, k)
		farthest := farthestTime(time.Now(), maxAhead)
		return func(record any) {
			p.arrived++
			v := record.(T)
			var at int64
			if of.instant != nil {
				at = operator.EventMillis(of.instant(v))
			} else {
				at = max(of.millis(v), operator.NoTime+1)
			}
			if at <= farthest {
				g.OnRecord(v, at)
				k.earliest, k.at = min(k.earliest, at), max(k.at, g.Watermark())
			}
			next(record)
		}
	}
}

// probeOperator returns the probeLink of an operator without state. With dead letters, an error
// only drops the record.
func probeOperator[T, U any](hasLetters bool, receiver func(chained, *Collector[U], *letters[T]) operator.Receiver[T]) probeLink {
	return func(p *probe, next func(any)) func(any) {
		rt := &p.rt
		var dead *letters[T]
		if hasLetters {
			dead = &letters[T]{
				out:      operator.NewCollector[DeadLetter[T]](rt, 0, operator.Discard[DeadLetter[T]]{}),
				position: func() string { return "" },
			}
		}
		r := receiver(chained{rt: rt}, operator.NewCollector[U](rt, 0, receiverFunc[U](next)), dead)
		return func(record any) { r.Receive(record.(T)) }
	}
}

// receiverFunc adapts a function to operator.Receiver.
type receiverFunc[T any] func(any)

// Receive implements operator.Receiver.
func (f receiverFunc[T]) Receive(v T) { f(v) }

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
