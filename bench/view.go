package main

import (
	"strconv"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// This file has the workload view. View.java has the same changes and the same query.

// The tables of the shop.
const (
	customersTable = iota
	ordersTable
	linesTable
)

// The sizes of the shop after its load.
const (
	countries         = 200
	ordersPerCustomer = 10
	linesPerCustomer  = 40
)

// shopChange is an upsert or a delete in one of the tables.
type shopChange struct {
	Table   int
	Deleted bool
	Key     int64
	Parent  int64 // the country of a customer, the customer of an order, or the order of a line
	Cents   int64 // of a line
}

// changeOfShop returns change i. The first changes load the tables, and the others have random keys.
func changeOfShop(i, customers uint64) shopChange {
	orders := ordersPerCustomer * customers
	rows := [...]uint64{customers, orders, linesPerCustomer * customers}
	parents := [...]uint64{countries, customers, orders}
	random := mix(i)
	c := shopChange{Cents: int64(random >> 40 % 10_000)}
	key := i
	for c.Table < len(rows) && key >= rows[c.Table] {
		key -= rows[c.Table]
		c.Table++
	}
	moved := false
	if c.Table == len(rows) {
		switch percent := random % 100; {
		case percent < 1:
			c.Table = customersTable
		case percent < 10:
			c.Table = ordersTable
		default:
			c.Table = linesTable
		}
		key = mix(random) % (rows[c.Table] * 5 / 4) // a fifth of the keys was not loaded
		c.Deleted = random>>8%10 == 0
		moved = c.Table != linesTable || random>>16%10 == 0 // only a line has another column to change
	}
	c.Key = int64(key)
	c.Parent = int64(mix(^key) % parents[c.Table])
	if moved {
		c.Parent = int64(mix(^random) % (parents[c.Table] * 5 / 4))
	}
	return c
}

type (
	shopCustomer struct{ Country string }
	shopOrder    struct{ Customer int64 }
	shopLine     struct{ Order, Cents int64 }
	shopItem     struct{ Customer, Cents int64 }
	shopSale     struct {
		Country string
		Cents   int64
	}
	shopRevenue struct {
		Cents int64 `aggregate:"sum"`
		Lines int64 `aggregate:"count"`
	}
)

func declareView(env *weir.Env, p params) {
	source := generator.Range(int64(p.n), func(i uint64) shopChange { return changeOfShop(i, p.keys) }, p.source...)
	log := env.From("shop", source, weir.Parallelism(1)) // like the log of a database
	customers := shopTable("customers", log, customersTable, func(c shopChange) shopCustomer {
		return shopCustomer{"c" + strconv.FormatInt(c.Parent, 10)}
	})
	orders := shopTable("orders", log, ordersTable, func(c shopChange) shopOrder { return shopOrder{c.Parent} })
	lines := shopTable("lines", log, linesTable, func(c shopChange) shopLine { return shopLine{c.Parent, c.Cents} })
	lines.
		Join("items", orders, func(_ int64, l shopLine) (int64, bool) { return l.Order, true },
			func(l shopLine, o shopOrder) shopItem { return shopItem{o.Customer, l.Cents} }).
		Join("sales", customers, func(_ int64, i shopItem) (int64, bool) { return i.Customer, true },
			func(i shopItem, c shopCustomer) shopSale { return shopSale{c.Country, i.Cents} }).
		GroupBy("revenue", func(_ int64, s shopSale) (string, shopRevenue) { return s.Country, shopRevenue{Cents: s.Cents} }).
		Changes().
		To("sums", lastRows{})
}

// shopTable picks one table from the log.
func shopTable[V any](uid string, log *weir.Stream[shopChange], table int, row func(shopChange) V) *weir.Table[int64, V] {
	changes := log.FlatMap(uid+"-changes", func(c shopChange, out *weir.Collector[weir.Change[int64, V]]) error {
		switch {
		case c.Table != table:
		case c.Deleted:
			out.Emit(weir.Change[int64, V]{Kind: weir.Delete, Key: c.Key})
		default:
			out.Emit(weir.Change[int64, V]{Kind: weir.Update, Key: c.Key, Row: row(c)})
		}
		return nil
	}, weir.Parallelism(1))
	return weir.AsTable(uid, changes)
}

// lastRows is a sink like sums that counts only the last row of each country. The rows before it
// depend on timing.
type lastRows struct{}

// NewWriter implements weir.Sink.
func (lastRows) NewWriter(s *weir.Setup) (weir.Writer[weir.Change[string, shopRevenue]], error) {
	return &lastRowWriter{results: s.Sum("results"), checksum: s.Sum("checksum"), stored: s.UnionList[lastRow]("rows")}, nil
}

// lastRow is what a country has added to the sums. Version counts its changes.
type lastRow struct{ Country, Version, Results, Checksum uint64 }

type lastRowWriter struct {
	results, checksum *weir.Sum
	stored            *operator.OperatorList[lastRow]
	rows              [countries * 5 / 4]lastRow
}

// Open implements operator.Opener. Each subtask takes all countries, since a rescale moves them.
func (w *lastRowWriter) Open() error {
	for _, row := range w.stored.Get() {
		if row.Version > w.rows[row.Country].Version {
			w.rows[row.Country] = row
		}
	}
	return nil
}

// Write implements weir.Writer.
func (w *lastRowWriter) Write(c weir.Change[string, shopRevenue]) error {
	country := wordNumber(c.Key)
	old := w.rows[country]
	row := lastRow{Country: country, Version: old.Version + 1}
	if c.Kind != weir.Delete {
		row.Results = 1
		row.Checksum = countWord(countWord(country, uint64(c.Row.Cents)), uint64(c.Row.Lines))
	}
	w.results.Add(row.Results - old.Results)
	w.checksum.Add(row.Checksum - old.Checksum)
	w.rows[country] = row
	return nil
}

// Snapshot implements operator.Snapshotter.
func (w *lastRowWriter) Snapshot(stream.CheckpointID) error {
	rows := w.rows
	w.stored.Set(rows[:])
	return nil
}

// Commit implements operator.Committer. The results are in the writer's state, so there is nothing to publish.
func (*lastRowWriter) Commit(stream.CheckpointID) error { return nil }
