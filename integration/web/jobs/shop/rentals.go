package main

import (
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
)

// row is a row of any table of the video store. With a single type, the job compiles quickly.
type row struct {
	Parent int64 // the foreign key
	Cents  int64
}

type revenue struct {
	Cents int64 `aggregate:"sum"`
}

type table = weir.Table[int64, row]

// buildRentals declares two views of the eight tables of a video store, and one sink for both. If slow
// is set, the join with the stores limits the job.
func buildRentals(env *weir.Env, perSecond float64, slow bool) {
	log := env.From("database", generator.Range(-1, func(i uint64) int64 { return int64(i) }, generator.Rate(perSecond)), weir.Parallelism(1))
	// One in every records of the log changes a row of the table.
	tableOf := func(name string, every, rows, parents int64) *table {
		changes := log.FlatMap("pick-"+name, func(i int64, out *weir.Collector[weir.Change[int64, row]]) error {
			if n := i / every; i%every == 0 {
				out.Emit(weir.Change[int64, row]{Kind: weir.Update, Key: n % rows, Row: row{n % parents, 99 + n%400}})
			}
			return nil
		}, weir.Parallelism(1))
		return weir.AsTable(name, changes)
	}
	payments := tableOf("payments", 1, 100_000, 16_000)
	rentals := tableOf("rentals", 2, 16_000, 4000)
	inventory := tableOf("inventory", 5, 4000, 1000)
	films := tableOf("films", 20, 1000, 16)
	categories := tableOf("categories", 10_000, 16, 1)
	staff := tableOf("staff", 5, 16_000, 500)
	stores := tableOf("stores", 20, 500, 100)
	cities := tableOf("cities", 1000, 100, 1)

	parent := func(_ int64, r row) (int64, bool) { return r.Parent, true }
	join := func(left, right row) row { return row{right.Parent, left.Cents} }
	byParent := func(_ int64, r row) (int64, revenue) { return r.Parent, revenue{r.Cents} }
	write := func(c weir.Change[int64, revenue]) total { return total{uint64(c.Key), uint64(c.Row.Cents)} }

	byCategory := payments.Join("paid-rentals", rentals, parent, join).
		Filter("not-free", func(_ int64, r row) bool { return r.Cents > 0 }).
		Join("paid-copies", inventory, parent, join).
		Join("paid-films", films, parent, join).
		Join("film-sales", categories, parent, func(left, _ row) row { return left }).
		GroupBy("by-category", byParent)
	managed := staff.LeftJoin("managers", staff, parent, func(left, _ row, _ bool) row { return left })
	byCity := payments.Join("staff-sales", managed, parent, join, weir.Named("till #1")).
		Join("store-sales", stores, parent, func(left, right row) row {
			if slow {
				time.Sleep(10 * time.Millisecond)
			}
			return join(left, right)
		}).
		Join("city-sales", cities, parent, func(left, _ row) row { return left }).
		GroupBy("by-city", byParent)
	byCategory.Changes().Map("write-category", write).
		Union(byCity.Changes().Map("write-city", write)).
		To("reports", store{}, weir.Parallelism(1), weir.Named("by-city#route"))
}
