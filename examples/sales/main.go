// Command sales joins orders with a table of customers that changes in PostgreSQL, and keeps
// the total of each country in another table. Run it on a cluster with
//
//	weir run ./examples/sales -- --database postgres://weir:secret@localhost/shop --orders /tmp/orders
//
// Orders are lines of JSON in the files that are moved into the folder --orders, or with --kafka the
// records of the topic "orders". With both, the files are a backfill, which the topic continues at
// --since. An order counts for the country that its customer has when the order is read; orders of
// unknown customers are dropped.
//
// With --debezium the customers come from that topic instead, and the table is the job's copy of it.
//
// The server needs wal_level = logical and these tables:
//
//	CREATE TABLE customers (id bigint PRIMARY KEY, country text NOT NULL);
//	ALTER TABLE customers REPLICA IDENTITY FULL;
//	CREATE TABLE totals (country text PRIMARY KEY, cents bigint NOT NULL);
//
// When the job has ended, drop its replication slot, which would otherwise fill the server's disk:
//
//	SELECT pg_drop_replication_slot('sales_customers');
//	DROP PUBLICATION sales_customers;
package main

import (
	"flag"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/kafka"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
)

// Order is a purchase of a customer.
type Order struct {
	Customer int64 `json:"customer"`
	Cents    int64 `json:"cents"`
}

// Customer has the columns of the table customers that the job needs.
type Customer struct {
	Country string
}

// Sales is an amount in a country: that of one order, or a row of the table totals.
type Sales struct {
	Country string
	Cents   int64
}

func main() { weir.Main(build, weir.Checkpoint(time.Second)) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("sales", flag.ContinueOnError)
	database := fs.String("database", "", "`address` of the PostgreSQL database")
	folder := fs.String("orders", "", "absolute path of the `folder` with orders")
	addresses := fs.String("kafka", "", "read the topic orders from these `brokers`, separated by commas")
	debezium := fs.String("debezium", "", "read the customers from this `topic` of Debezium")
	var since time.Time
	fs.TextVar(&since, "since", time.Unix(0, 0).UTC(), "`time` at which the topic orders continues the files")
	switch err := env.ParseFlags(fs); {
	case err != nil:
		return err
	case *database == "" || *folder == "" && *addresses == "" || *debezium != "" && *addresses == "":
		return fmt.Errorf("%w: give --database, and --orders or --kafka; --debezium needs --kafka", weir.ErrUsage)
	case *folder != "" && !filepath.IsAbs(*folder):
		return fmt.Errorf("%w: --orders must be an absolute path, because workers run in another folder", weir.ErrUsage)
	}
	shop, brokers := postgres.Database(*database), kafka.Brokers(strings.Split(*addresses, ",")...)

	var orders *weir.Stream[Order]
	if *addresses == "" {
		orders = env.From("files", file.Records(format.JSON[Order](), *folder, file.Watch(time.Second)))
	} else {
		orders = env.From("topic", kafka.Source(format.JSON[Order](), brokers, kafka.Topics("orders"), kafka.FromTime(since)))
		if *folder != "" {
			orders = env.From("backfill", file.Records(format.JSON[Order](), *folder)).Then("orders", orders)
		}
	}
	var customers *weir.Stream[weir.Change[int64, Customer]]
	if *debezium == "" {
		customers = env.From("customers", cdc.Table[int64, Customer](shop, "customers", "sales_customers"))
	} else {
		changes := env.From("debezium", kafka.Source(format.Debezium[int64, Customer](), brokers, kafka.Topics(*debezium)))
		customers = weir.WithOldRows("customers-rows", changes)
		customers.To("copy", sqltable.ChangeSink[int64, Customer](shop, "customers", sqltable.Upsert("id")))
	}

	orders.KeyBy(func(o Order) int64 { return o.Customer }).
		JoinTable(customers).
		Apply("sales", func(o Order, c Customer) Sales { return Sales{c.Country, o.Cents} }).
		KeyBy(func(s Sales) string { return s.Country }).
		Fold("sums", int64(0), func(sum int64, s Sales) int64 { return sum + s.Cents },
			func(country string, sum int64) Sales { return Sales{country, sum} }).
		To("totals", sqltable.Sink[Sales](shop, "totals", sqltable.Upsert("country")))
	return nil
}
