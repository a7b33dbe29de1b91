package weir

import (
	"fmt"
	"hash/fnv"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/taskmanager/task"
)

// Table is a changing table with at most one row V for each key K. Its methods derive views, which are
// tables too. When all changes are processed, each view equals the same query in SQL:
//
//	orders.Filter("paid", func(_ int64, o Order) bool { return o.Paid }).
//		Join("sales", customers, func(_ int64, o Order) (int64, bool) { return o.Customer, true },
//			func(o Order, c Customer) Sale { return Sale{c.Country, o.Cents} })
//
// The functions must be pure. While changes are on their way, they may get combinations of rows that
// the source never had. docs/tables.md says how to publish only committed states, and how to upgrade a view.
//
// All methods take the options Named, Parallelism and Queryable. The state to query has the name "rows".
type Table[K comparable, V any] struct {
	// changes are in order for each key, and have no Old. Only a key without a row gets an Insert.
	changes *Stream[Change[K, V]]
}

// AsTable returns the table that changes describe. They may be repeated, and need no Old. It keeps the
// rows in the same state as WithOldRows, and deletes those that a reload lacks. Unless it is Queryable,
// an upgrade with a reload may change V in any way.
// Options: Named, Parallelism, Queryable.
func AsTable[K comparable, V any](uid string, changes *Stream[Change[K, V]], opts ...Option) *Table[K, V] {
	e := changes.env
	id := e.identify(uid, "table", changes.from)
	o := e.options(id, opts, optQueryable)
	o.keepsTable = true
	o.view = job.ViewTable
	return tableOf[K, V](e, declareStage(e, id, o, changes.from, keyOfChange[K, V], func(s *Setup) Processor[K, Change[K, V], Change[K, V]] {
		return &rowKeeper[K, V]{table: keepRows[K, V](s, o)}
	}))
}

// tableOf returns the table whose changes are the given output.
func tableOf[K comparable, V any](e *Env, output []upstream) *Table[K, V] {
	return &Table[K, V]{&Stream[Change[K, V]]{e, output}}
}

// Changes returns the changes of t, for a sink or for JoinTable. They have no Old; WithOldRows adds it.
// An Update may repeat a row, and a Delete may find none.
func (t *Table[K, V]) Changes() *Stream[Change[K, V]] { return t.changes }

// Filter returns the rows of t for which keep returns true, like WHERE.
func (t *Table[K, V]) Filter(uid string, keep func(K, V) bool, opts ...Option) *Table[K, V] {
	return project(t, uid, job.ViewFilter, "", keep != nil, opts, func(k K, row V) (V, bool) { return row, keep(k, row) })
}

// Map returns a table with the keys of t and the rows f(key, row), like SELECT.
func (t *Table[K, V]) Map[U any](uid string, f func(K, V) U, opts ...Option) *Table[K, U] {
	columns := columnsOf[U](t.changes.env)
	return project(t, uid, job.ViewMap, columns, f != nil, opts, func(k K, row V) (U, bool) { return f(k, row), true })
}

// view checks the arguments that all methods of Table have. given is false if a function is nil.
func (e *Env) view(uid, view string, from []upstream, given bool, opts []Option) (identity, options) {
	id := e.identify(uid, view, from)
	if id.auto {
		e.fail(fmt.Errorf("the %s of a table needs a uid, by which upgrades know the view", view))
	}
	e.given(id, given)
	o := e.options(id, opts, optQueryable)
	o.view = view
	return id, o
}

// columnsOf returns a digest of the fields of V for metapb.Operator.View, or "" if V has no codec.
// Snapshots store it, so it does not follow the format of values.
func columnsOf[V any](e *Env) string {
	c, err := codec.Format1[V](&e.types)
	if err != nil {
		return ""
	}
	return digestOf(c.Schema())
}

func digestOf(schema codec.Schema) string {
	info, err := schema.Parse()
	if err != nil {
		return ""
	}
	digest := fnv.New64a()
	digest.Write([]byte(info.Description))
	return fmt.Sprintf(" to %x", digest.Sum64())
}

// project declares a Filter or a Map. It runs in the subtasks of its table, and without state, unless
// its options need a keyed operator. columns completes metapb.Operator.View.
func project[K comparable, V, U any](t *Table[K, V], uid, view, columns string, given bool, opts []Option, f func(K, V) (U, bool)) *Table[K, U] {
	e, from := t.changes.env, t.changes.from
	id, o := e.view(uid, view, from, given, opts)
	o.view += columns
	if o.state != nil || o.parallelism != 0 {
		return tableOf[K, U](e, declareStage(e, id, o, from, keyOfChange[K, V], func(s *Setup) Processor[K, Change[K, V], Change[K, U]] {
			p := &projection[K, V, U]{f: f}
			if o.state != nil {
				p.rows = declareRows[U](s, o)
			}
			return p
		}))
	}
	return tableOf[K, U](e, e.declareProjection(id, o, inputsOf[Change[K, V]](from), func(l *task.Linker) error {
		task.In(l, &projection[K, V, U]{f: f, chained: chainedIn(l), out: task.Out[Change[K, U]](l)})
		return nil
	}))
}

// declareProjection declares a Filter or a Map without state.
func (e *Env) declareProjection(id identity, o options, inputs []input, link func(*task.Linker) error) []upstream {
	o.parallelism = e.declared[inputs[0].from].opts.parallelism
	return outputOf(e.declare(declaration{identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, opts: o, inputs: inputs, link: link}))
}

// projection runs a Filter or a Map in a subtask.
type projection[K comparable, V, U any] struct {
	f    func(K, V) (U, bool)
	rows *Value[U] // nil unless it is queryable

	// For Receive, if it is not keyed:
	chained
	out *Collector[Change[K, U]]
}

// Receive implements operator.Receiver.
func (p *projection[K, V, U]) Receive(c Change[K, V]) {
	enter(&p.chained)
	p.apply(&c, p.out)
}

// Process implements Processor.
func (p *projection[K, V, U]) Process(_ *Ctx[K], c Change[K, V], out *Collector[Change[K, U]]) error {
	p.apply(&c, out)
	return nil
}

func (p *projection[K, V, U]) apply(c *Change[K, V], out *Collector[Change[K, U]]) {
	var row U
	var keep bool
	if c.Kind != Delete {
		row, keep = p.f(c.Key, c.Row)
	}
	switch {
	case keep:
		if p.rows != nil {
			p.rows.Set(row)
		}
		out.Emit(Change[K, U]{Kind: c.Kind, Key: c.Key, Row: row})
	case c.Kind != Insert: // the row before may have passed, also under the function of an earlier program
		if p.rows != nil {
			p.rows.Clear()
		}
		out.Emit(Change[K, U]{Kind: Delete, Key: c.Key})
	}
}

// upsert returns the change that sets the row of a key, which has had one or not.
func upsert[K comparable, V any](key K, row V, had bool) Change[K, V] {
	if had {
		return Change[K, V]{Kind: Update, Key: key, Row: row}
	}
	return Change[K, V]{Kind: Insert, Key: key, Row: row}
}

// sameKeys returns a function that compares keys as keyed state does. The operator == tells the zones
// of equal times apart.
//
//go:noinline
func sameKeys[K comparable](e *Env) func(a, b K) bool {
	keys := keyCodec[K](e)
	var first, second []byte
	return func(a, b K) bool {
		first = keys.Append(first[:0], a)
		second = keys.Append(second[:0], b)
		return string(first) == string(second)
	}
}
