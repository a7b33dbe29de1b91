// Command upsert keeps two views of a shop in PostgreSQL: sales joins the lines of orders with their
// orders and customers, and revenue sums the sales by country. Run it on a cluster with
//
//	weir run ./examples/upsert -- --database postgres://weir:secret@localhost/shop
//
// Both tables change in one transaction, and always show a state that the shop has committed.
//
// docs/tables.md has the statements that create the tables and remove the replication slot.
package main

import (
	"flag"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
)

// Customer is a row of the table customers, without its key.
type Customer struct{ Country string }

// Order is a row of the table orders.
type Order struct{ CustomerID int64 }

// Line is a row of the table lines.
type Line struct{ OrderID, Cents int64 }

// Item is a line with the customer of its order.
type Item struct{ CustomerID, Cents int64 }

// Sale is a line with the country of its customer.
type Sale struct {
	Country string
	Cents   int64
}

// Revenue has the aggregates of a country.
type Revenue struct {
	Cents int64 `aggregate:"sum"`
	Lines int64 `aggregate:"count"`
}

func main() { weir.Main(build, weir.Checkpoint(time.Second)) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("upsert", flag.ContinueOnError)
	address := fs.String("database", "", "`address` of the PostgreSQL database")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	db := postgres.Database(*address)

	c := cdc.Of[int64, Customer]("customers")
	o := cdc.Of[int64, Order]("orders")
	l := cdc.Of[int64, Line]("lines")
	shop := env.From("shop", cdc.Tables(db, "shop_views", c, o, l))
	customers := weir.AsTable("customer-rows", shop.Pick("customers", c))
	orders := weir.AsTable("order-rows", shop.Pick("orders", o))
	lines := weir.AsTable("line-rows", shop.Pick("lines", l))

	items := lines.Join("items", orders, func(_ int64, l Line) (int64, bool) { return l.OrderID, true },
		func(l Line, o Order) Item { return Item{o.CustomerID, l.Cents} })
	sales := items.Join("sales", customers, func(_ int64, i Item) (int64, bool) { return i.CustomerID, true },
		func(i Item, c Customer) Sale { return Sale{c.Country, i.Cents} })
	revenue := sales.GroupBy("revenue", func(_ int64, s Sale) (string, Revenue) {
		return s.Country, Revenue{Cents: s.Cents}
	}, weir.Queryable)

	toSales := sqltable.Into[int64, Sale]("sales", "id")
	toRevenue := sqltable.Into[string, Revenue]("revenue", "country")
	sales.Changes().Map("write-sales", toSales.Write).
		Union(revenue.Changes().Map("write-revenue", toRevenue.Write)).
		To("views", sqltable.Transactions(db, toSales, toRevenue))
	return nil
}
