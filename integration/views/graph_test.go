package views

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/weirstream/weir"
)

type table = weir.Table[int64, row]

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// randomQuery returns a query that follows the given ones.
func randomQuery(r *rand.Rand, before []query) query {
	n := baseTables + len(before)
	return query{
		Kind: oneOf(r, "filter", "map", "join", "left join", "join on", "group"),
		Left: oneOf(r, n-1, r.IntN(n)), Right: r.IntN(n), N: 2 + r.Int64N(3), Extremes: r.IntN(2) == 0,
		Parallelism: oneOf(r, 0, 0, 0, 1, 2), Slow: r.IntN(4) > 0,
	}
}

func uidOf(table int) string { return fmt.Sprint("v", table) }

// declaration describes a program.
type declaration struct {
	Queries []query
	Storage storage
}

// declare writes all tables of the database and all views to one sink.
func (d declaration) declare(env *weir.Env, g *target) {
	log := env.From("log", g.db)
	var all []*table
	for i := range baseTables {
		changes := log.Pick(picker(i).name(), picker(i))
		if i == 0 && d.Storage.Type != "" {
			all = append(all, d.Storage.declare(env, g.t, changes))
		} else {
			all = append(all, weir.AsTable(uidOf(i), changes))
		}
	}
	parallelism := make([]int, baseTables)
	for _, q := range d.Queries {
		all = append(all, q.declare(uidOf(len(all)), all[q.Left], all[q.Right]))
		if q.Parallelism == 0 && (q.Kind == "filter" || q.Kind == "map") {
			q.Parallelism = parallelism[q.Left]
		}
		parallelism = append(parallelism, q.Parallelism)
	}
	var outputs []*weir.Stream[logged]
	for i, t := range all {
		write := func(c change) logged { return logged{i, c} }
		outputs = append(outputs, t.Changes().Map(uidOf(i)+"-write", write, subtasks(parallelism[i])...))
	}
	outputs[0].Union(outputs[1:]...).To(d.Storage.uid("target"), g.sink(), weir.Parallelism(1))
}

func subtasks(n int) []weir.Option {
	if n == 0 {
		return nil
	}
	return []weir.Option{weir.Parallelism(n)}
}

// work makes some rows slow, so that records queue up, and those on different paths pass each other.
func (q query) work(r row) {
	if q.Slow && r.B%3 == 0 {
		<-time.After(interval / 5)
	}
}

func (q query) declare(uid string, left, right *table) *table {
	opts := subtasks(q.Parallelism)
	on := func(_ int64, r row) (int64, bool) { return r.A, r.A != null }
	joined := func(l, r row) row {
		q.work(r)
		return row{r.A, l.B + q.N*r.B}
	}
	switch q.Kind {
	case "filter":
		return left.Filter(uid, func(_ int64, r row) bool {
			q.work(r)
			return r.B%q.N != 0
		}, opts...)
	case "map":
		return left.Map(uid, func(key int64, r row) row {
			q.work(r)
			return row{r.B % q.N, r.B + key + 1}
		}, opts...)
	case "join":
		return left.Join(uid, right, on, joined, opts...)
	case "join on":
		return q.joinOn(uid, left, right, opts)
	case "left join":
		return left.LeftJoin(uid, right, on, func(l, r row, met bool) row {
			if !met {
				r.A = null
			}
			return joined(l, r)
		}, opts...)
	}
	return q.group(uid, left, opts)
}

// joinOn joins the rows with equal A. A grouping gives the result the type of key that all tables have.
func (q query) joinOn(uid string, left, right *table, opts []weir.Option) *table {
	type totals struct {
		A   int64 `aggregate:"max"`
		Sum int64 `aggregate:"sum"`
	}
	on := func(_ int64, r row) (int64, bool) { return r.A % 3, r.A != null }
	pairs := weir.JoinOn(uid+"-pairs", left, right, on, on, func(l, r row) row {
		q.work(r)
		return row{r.A, 1 + l.B + q.N*r.B}
	}, opts...)
	groups := pairs.GroupBy(uid, func(k weir.Pair[int64, int64], r row) (int64, totals) {
		return keyOfPair(k.Left, k.Right), totals{r.A, r.B}
	}, opts...)
	return groups.Map(uid+"-row", func(_ int64, g totals) row { return row{g.A, g.Sum} })
}

func (q query) group(uid string, t *table, opts []weir.Option) *table {
	if !q.Extremes {
		type totals struct {
			Rows int64 `aggregate:"count"`
			Sum  int64 `aggregate:"sum"`
		}
		groups := t.GroupBy(uid, func(_ int64, r row) (int64, totals) { return r.A % q.N, totals{Sum: r.B * q.N} }, opts...)
		return groups.Map(uid+"-row", func(_ int64, g totals) row {
			q.work(row{g.Rows, g.Sum})
			return row{g.Rows, g.Sum}
		})
	}
	type totals struct {
		Rows int64 `aggregate:"count"`
		Sum  int64 `aggregate:"sum"`
		Min  int64 `aggregate:"min"`
		Max  int64 `aggregate:"max"`
	}
	groups := t.GroupBy(uid, func(_ int64, r row) (int64, totals) {
		q.work(r)
		v := r.B * q.N
		return r.A % q.N, totals{Sum: v, Min: v, Max: v}
	}, opts...)
	return groups.Map(uid+"-row", func(_ int64, g totals) row { return row{g.Rows, g.Sum + 3*g.Min + 7*g.Max} })
}
