// Command tablecopy copies the table customers of PostgreSQL to the table copies. It panics at a
// customer without a country.
package main

import (
	"flag"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
)

func main() { weir.Main(build) }

type customer struct{ Country string }

func build(env *weir.Env) error {
	flags := flag.NewFlagSet("tablecopy", flag.ContinueOnError)
	database := flags.String("database", "", "`address` of the database")
	slot := flags.String("slot", "", "`name` of the replication slot")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	db := postgres.Database(*database)
	changes := env.From("customers", cdc.Table[int64, customer](db, "customers", *slot)).
		Filter("checked", func(c weir.Change[int64, customer]) bool { return c.Kind == weir.Delete || c.Row.Country[0] != '?' })
	weir.WithOldRows("rows", changes).To("copy", sqltable.ChangeSink[int64, customer](db, "copies", sqltable.Upsert("id")))
	return nil
}
