package weir

import (
	"fmt"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// Change is an insert, an update or a delete of the row of a table with the key Key. Row is the new
// row, and Old the one before, or nil if that is not known. See [stream.Change].
type Change[K comparable, V any] = stream.Change[K, V]

// The values of Change.Kind.
const (
	Insert = stream.Insert
	Update = stream.Update
	Delete = stream.Delete
)

// TableJoin joins each record of a stream with the newest row of its key in a table:
//
//	orders.KeyBy(func(o Order) int64 { return o.Customer }).JoinTable(customers).
//		Apply("enriched", func(o Order, c Customer) Sale { … })
//
// The sources of the stream are held until the table is loaded. Which of the later changes a record
// sees depends on which arrives first; TemporalJoin decides that by event time. A result has the event
// time of its record, and that of the table does not count.
type TableJoin[K comparable, L, R any] struct {
	left  *Keyed[K, L]
	table *Stream[Change[K, R]]
}

// JoinTable joins each record of k with the row that the changes in table have left for its key. Each
// source of the table must end, or be able to tell when it has loaded the table.
func (k *Keyed[K, T]) JoinTable[R any](table *Stream[Change[K, R]]) *TableJoin[K, T, R] {
	return &TableJoin[K, T, R]{k, table}
}

// Apply emits f(record, row) for each record that has a row. The counter weir.records-without-version
// has the others.
// Options: Named, Parallelism, Queryable (the table is the state "rows").
func (j *TableJoin[K, L, R]) Apply[U any](uid string, f func(L, R) U, opts ...Option) *Stream[U] {
	return joinTable(j, uid, false, always(f), opts)
}

// ApplyLeft is Apply that also emits records without a row, with met false.
func (j *TableJoin[K, L, R]) ApplyLeft[U any](uid string, f func(left L, row R, met bool) U, opts ...Option) *Stream[U] {
	return joinTable(j, uid, true, f, opts)
}

func joinTable[K comparable, L, R, U any](j *TableJoin[K, L, R], uid string, outer bool, f func(L, R, bool) U, opts []Option) *Stream[U] {
	e := j.left.env
	id := e.identify(uid, "join", j.left.from)
	o := e.options(id, opts, optQueryable)
	var rows *Keyed[K, Change[K, R]]
	if j.table != nil {
		rows = j.table.KeyBy(keyOfChange[K, R])
	}
	if !joinable(id, j.left, rows, f != nil, nil) {
		return e.streamOf[U](e.declare(declaration{identity: id, opts: o}))
	}
	o.keepsTable = true
	return declareConnected(j.left, rows, id, o, func(s *Setup) CoProcessor[K, L, Change[K, R], U] {
		p := &tableJoiner[K, L, R, U]{table: keepRows[K, R](s, o), f: f}
		if !outer {
			p.dropped = s.Counter(joining.NoVersionCounter)
		}
		return p
	})
}

func keyOfChange[K comparable, V any](c Change[K, V]) K { return c.Key }

// tableJoiner runs a TableJoin in a subtask.
type tableJoiner[K comparable, L, R, U any] struct {
	table   *keptRows[K, R]
	f       func(L, R, bool) U
	dropped *Counter // nil for a left join
}

// ProcessLeft implements CoProcessor.
func (j *tableJoiner[K, L, R, U]) ProcessLeft(_ *Ctx[K], v L, out *Collector[U]) error {
	if row, met := j.table.rows.Get(); met || j.dropped == nil {
		out.Emit(j.f(v, row, met))
	} else {
		j.dropped.Add(1)
	}
	return nil
}

// ProcessRight implements CoProcessor.
func (j *tableJoiner[K, L, R, U]) ProcessRight(_ *Ctx[K], c Change[K, R], _ *Collector[U]) error {
	if c.Kind == Delete {
		j.table.remove()
	} else {
		j.table.put(c.Row)
	}
	return nil
}

// link implements linkExtender.
func (j *tableJoiner[K, L, R, U]) link(l *task.Linker, cursor *operator.KeyCursor[K], _ *Collector[U]) {
	j.table.link(l, cursor, func(K) {})
}

// WithOldRows keeps the table of changes in keyed state, and emits each change with the row that it
// replaces: an Insert has none, and an Update or a Delete always has one. It drops a Delete without a
// row. To filter, join or sum a table, use AsTable instead.
// When the table is loaded again, it emits a Delete for each row that has vanished.
// Options: Named, Parallelism, Queryable (the state has the name "rows").
func WithOldRows[K comparable, V any](uid string, changes *Stream[Change[K, V]], opts ...Option) *Stream[Change[K, V]] {
	k := changes.KeyBy(keyOfChange[K, V])
	id := k.env.identify(uid, "process", k.from)
	o := k.env.options(id, opts, optQueryable)
	o.keepsTable = true
	return declareKeyed(k, id, o, func(s *Setup) Processor[K, Change[K, V], Change[K, V]] {
		k.env.noteTime(s, k.from)
		return &rowKeeper[K, V]{table: keepRows[K, V](s, o), addsOld: true}
	})
}

// rowKeeper runs AsTable or WithOldRows in a subtask. It also passes unchanged rows on, because a
// reload must bring them to the views that are new or have changed.
//
// NB: without addsOld it must use only the keys of its rows, because a reload may discard their
// values; see job.NeedsStoredRows.
type rowKeeper[K comparable, V any] struct {
	table   *keptRows[K, V]
	addsOld bool
}

// link implements linkExtender.
func (p *rowKeeper[K, V]) link(l *task.Linker, cursor *operator.KeyCursor[K], out *Collector[Change[K, V]]) {
	p.table.link(l, cursor, func(key K) {
		old, _ := p.old()
		out.Emit(Change[K, V]{Kind: Delete, Key: key, Old: old})
	})
}

// old returns Change.Old for the current key, and whether that has a row.
func (p *rowKeeper[K, V]) old() (*V, bool) {
	row, had := p.table.rows.Get()
	if had && p.addsOld {
		return new(row), true
	}
	return nil, had
}

// Process implements Processor.
func (p *rowKeeper[K, V]) Process(ctx *Ctx[K], c Change[K, V], out *Collector[Change[K, V]]) error {
	var had bool
	c.Key = ctx.Key() // with its times in UTC, as in the deletes of a sweep
	c.Old, had = p.old()
	switch {
	case c.Kind == Delete && !had:
		return nil
	case c.Kind == Delete:
		p.table.remove()
	case had:
		c.Kind = Update
		p.table.put(c.Row)
	default:
		c.Kind = Insert
		p.table.put(c.Row)
	}
	out.Emit(c)
	return nil
}

// Then emits all records of s, and then those of next. The sources of s must end. Those of next are
// held until the job has processed all of s, so a backfill from files can continue with a topic. Event
// time advances with s, and then with next. Assign it to each of the two, directly after its source.
// Options: Named, Parallelism.
func (s *Stream[T]) Then(uid string, next *Stream[T], opts ...Option) *Stream[T] {
	var second []upstream
	if next != nil && next.env == s.env {
		second = next.from
	}
	return &Stream[T]{s.env, s.env.then(uid, s.from, second, opts, filtering(func(T) bool { return true }))}
}

// then declares the operator of Then. pass is the code of a filter that keeps all records. second is nil
// if that stream is nil or belongs to another program.
func (e *Env) then(uid string, first, second []upstream, opts []Option, pass statelessCode) []upstream {
	id := e.identify(uid, "then", first)
	o := e.options(id, opts)
	if second == nil {
		return e.refuse(id, o, errOtherProgram)
	}
	return outputOf(e.declare(declaration{
		identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, opts: o,
		inputs: append(pass.inputs(first), markHeld(pass.inputs(second))...), link: pass.link,
	}))
}

// markHeld marks inputs whose sources wait for those of the operator's other inputs.
func markHeld(inputs []input) []input {
	for i := range inputs {
		inputs[i].held = true
	}
	return inputs
}

// checkAwaited refuses a program in which sources would wait for one that never says that it is read.
func (e *Env) checkAwaited() error {
	for _, h := range job.SourceDependencies(e.plan) {
		for _, i := range h.Awaited {
			switch source, by := &e.declared[i], &e.declared[h.Operator]; {
			case source.ends, source.loads && h.Table:
			case h.Table:
				return fmt.Errorf("%v: source %q neither ends nor tells when it has loaded its table, so the stream would wait for ever; "+
					"use a source that does, or Connect; a wrapper of such a source needs a method UnwrapConnector() any (%s)", by.identity, source.uid, e.places[h.Operator])
			default:
				return fmt.Errorf("%v: source %q does not end, so the next stream would never begin; "+
					"give it an end, or use Union; a wrapper of a source that ends needs a method UnwrapConnector() any (%s)", by.identity, source.uid, e.places[h.Operator])
			}
		}
	}
	return nil
}
