// Command tableload joins orders with a table of customers, and counts the customers and the revenue
// of each country. The orders wait for the load of the table, and the recent orders wait for the
// backfill. Like everystate, it writes output only at the end of its input.
//
// The program is built both with a release and with the current code. Its behavior must not change,
// because snapshots of it are stored as test data (see package released).
package main

import (
	"flag"
	"fmt"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
)

func main() { weir.Main(build) }

// Customer is a row of the table.
type Customer struct{ Country uint64 }

// Order is a record of the stream.
type Order struct {
	Customer uint64
	Cents    int64
}

// Amount is a contribution to the total with the given name.
type Amount struct {
	Name  string
	Value int64
}

type change = weir.Change[uint64, Customer]

// changeOf returns change i of 600. The first half inserts 300 customers. The second half deletes
// every tenth customer, and moves the others to another country.
func changeOf(i uint64) change {
	id := i % 300
	switch {
	case i == id:
		return change{Kind: weir.Insert, Key: id, Row: Customer{id % 3}}
	case id%10 == 0:
		return change{Kind: weir.Delete, Key: id}
	}
	return change{Kind: weir.Update, Key: id, Row: Customer{id % 4}}
}

func orderOf(i uint64) Order { return Order{i % 300, int64(i) + 1} }

// bounded is a generator that says that it ends, so that other sources can wait for it.
type bounded[T any] struct{ *generator.Source[T] }

// Bounded reports that the source ends; see operator.Source.
func (bounded[T]) Bounded() bool { return true }

func build(env *weir.Env) error {
	flags := flag.NewFlagSet("tableload", flag.ContinueOnError)
	changeRate := flags.Float64("changes", 1000, "changes of the table a `second`")
	orderRate := flags.Float64("orders", 10_000, "recent orders a `second`")
	out := flags.String("out", "", "`folder` that results are written to")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	changes := env.From("customers", bounded[change]{generator.Range(600, changeOf, generator.Rate(*changeRate))}, weir.Parallelism(1))
	table := weir.WithOldRows("rows", changes)
	backfill := env.From("backfill", bounded[Order]{generator.Range(400, orderOf)})
	recent := env.From("recent", generator.Range(600, func(i uint64) Order { return orderOf(400 + i) }, generator.Rate(*orderRate)))
	revenue := backfill.Then("orders", recent).
		KeyBy(func(o Order) uint64 { return o.Customer }).
		JoinTable(table).
		Apply("revenue", func(o Order, c Customer) Amount { return Amount{fmt.Sprint("cents in ", c.Country), o.Cents} })
	revenue.Union(table.FlatMap("moves", countCustomers)).
		KeyBy(func(a Amount) string { return a.Name }).
		Fold("totals", int64(0), func(sum int64, a Amount) int64 { return sum + a.Value },
			func(name string, sum int64) string { return fmt.Sprintf("%s: %d", name, sum) }, weir.AtEnd).
		To("out", file.LineSink(*out))
	return nil
}

func countCustomers(c change, out *weir.Collector[Amount]) error {
	if c.Old != nil {
		out.Emit(Amount{fmt.Sprint("customers in ", c.Old.Country), -1})
	}
	if c.Kind != weir.Delete {
		out.Emit(Amount{fmt.Sprint("customers in ", c.Row.Country), 1})
	}
	return nil
}
