package weir

import (
	"reflect"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator/aggregate"
)

// This file has the grouping of a table. It takes two keyed operators:
//
//  1. groupRouter, by the row's key, remembers the contribution that it has sent to a group. So a
//     group subtracts exactly what it has added, even if an upgrade has changed the function.
//  2. grouper, by the group, aggregates the contributions.
//
// NB: the names of the states and the fields of the structs below are persisted.

// GroupBy returns a table with one row for each group that has rows in t, like GROUP BY. f returns the
// group of a row, and its values for the aggregates. Each field of the struct A has a tag with its aggregate:
//
//	type Revenue struct {
//		Cents int64     `aggregate:"sum"`
//		Sales int64     `aggregate:"count"` // of the group's rows; f need not set it
//		First time.Time `aggregate:"min"`
//		Tip   *int64    `aggregate:"max"`
//	}
//
//	sales.GroupBy("revenue", func(_ int64, s Sale) (string, Revenue) {
//		return s.Country, Revenue{Cents: s.Cents, First: s.At, Tip: s.Tip}
//	})
//
// A field is an int, an int64 or a float64; for min and max also a time.Time, or a string, which is
// compared by its bytes. A nil pointer to one of these is NULL: it is ignored, and is the result if
// there is no other value. Floats are summed exactly, and rounded once. A sum that overflows fails the job.
func (t *Table[K, V]) GroupBy[G comparable, A any](uid string, f func(K, V) (G, A), opts ...Option) *Table[G, A] {
	e, rows := t.changes.env, t.changes.from
	id, o := e.view(uid, job.ViewGroup, rows, f != nil, opts)
	aggregates, err := aggregate.Describe(reflect.TypeFor[A]())
	if err != nil {
		return tableOf[G, A](e, e.refuse(id, o, err))
	}
	e.checkUnused(id.uid)
	o.view += " " + aggregates

	route, routeOptions := stage(id, o, "route")
	updates := declareStage(e, route, routeOptions, rows, keyOfChange[K, V], func(s *Setup) Processor[K, Change[K, V], groupUpdate[G, A]] {
		return &groupRouter[K, G, V, A]{generations: countGenerations(s, aggregates), sent: s.Value[membership[G, A]]("terms"), same: sameKeys[G](e), f: f}
	})

	byGroup := func(u groupUpdate[G, A]) G { return u.Group }
	return tableOf[G, A](e, declareStage(e, id, o, updates, byGroup, func(s *Setup) Processor[G, groupUpdate[G, A], Change[G, A]] {
		g := &grouper[G, A]{generations: countGenerations(s, aggregates), rows: s.Value[A](rowsState, o.state...), sizes: s.Value[groupSize]("sizes")}
		g.aggregator = aggregate.New(s, &g.result, &g.update.Removed.Values, &g.update.Added.Values)
		return g
	}))
}

// generation counts the upgrades that have changed the aggregates. Such an upgrade loads the tables
// again. Each group then begins again, and the contributions of earlier generations only keep it
// from being empty.
type generation struct {
	Number     uint32 // from 1
	Aggregates string
}

// generations keeps the generation in the state of an operator.
type generations struct {
	stored  *OperatorList[generation]
	current generation
}

func countGenerations(s *Setup, aggregates string) generations {
	return generations{s.UnionList[generation]("generation"), generation{1, aggregates}}
}

// Open implements operator.Opener.
func (g *generations) Open() error {
	if all := g.stored.Get(); len(all) > 0 {
		g.current.Number = all[0].Number
		if all[0] != g.current {
			g.current.Number++
		}
	}
	g.stored.Set([]generation{g.current})
	return nil
}

// contribution has the values that a row adds to the aggregates of its group.
type contribution[A any] struct {
	Generation uint32 // 0: there is no contribution
	Values     A
}

type membership[G comparable, A any] struct {
	Group G
	Term  contribution[A]
}

type groupUpdate[G comparable, A any] struct {
	Group          G
	Removed, Added contribution[A]
}

// groupRouter is the first operator of a GroupBy.
type groupRouter[K, G comparable, V, A any] struct {
	generations
	sent *Value[membership[G, A]]
	same func(a, b G) bool
	f    func(K, V) (G, A)
}

// Process implements Processor.
func (r *groupRouter[K, G, V, A]) Process(_ *Ctx[K], c Change[K, V], out *Collector[groupUpdate[G, A]]) error {
	old, had := r.sent.Get()
	if c.Kind != Delete {
		group, values := r.f(c.Key, c.Row)
		added := contribution[A]{r.current.Number, values}
		r.sent.Set(membership[G, A]{group, added})
		if had && r.same(old.Group, group) {
			out.Emit(groupUpdate[G, A]{group, old.Term, added})
			return nil
		}
		out.Emit(groupUpdate[G, A]{Group: group, Added: added})
	} else if had {
		r.sent.Clear()
	}
	if had {
		out.Emit(groupUpdate[G, A]{Group: old.Group, Removed: old.Term})
	}
	return nil
}

type groupSize struct {
	Rows       int64
	Generation uint32 // of the group's result
}

// grouper is the second operator of a GroupBy.
type grouper[G comparable, A any] struct {
	generations
	rows  *Value[A]
	sizes *Value[groupSize]

	aggregator *aggregate.Aggregator // works on the next two fields
	result     A
	update     groupUpdate[G, A]
}

// Process implements Processor.
func (g *grouper[G, A]) Process(c *Ctx[G], u groupUpdate[G, A], out *Collector[Change[G, A]]) error {
	current := g.current.Number
	size, had := g.sizes.Get()
	if had && size.Generation != current {
		g.rows.Clear()
		g.aggregator.Clear()
	}
	if u.Removed.Generation != 0 {
		size.Rows--
	}
	if u.Added.Generation != 0 {
		size.Rows++
	}
	g.result, _ = g.rows.Get()
	g.update = u
	if err := g.aggregator.Update(u.Removed.Generation == current, u.Added.Generation == current, size.Rows); err != nil {
		return err
	}
	if size.Rows <= 0 {
		g.rows.Clear()
		g.sizes.Clear()
		out.Emit(Change[G, A]{Kind: Delete, Key: c.Key()})
		return nil
	}
	g.rows.Set(g.result)
	g.sizes.Set(groupSize{size.Rows, current})
	out.Emit(upsert(c.Key(), g.result, had))
	return nil
}
