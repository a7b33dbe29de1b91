package cdc_test

import (
	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
)

type Customer struct{ Country string }

type Order struct{ Customer, Cents int64 }

func copyShop(env *weir.Env, from, to sqltable.Database) {
	customers := cdc.Of[int64, Customer]("customers")
	orders := cdc.Of[int64, Order]("orders")
	shop := env.From("shop", cdc.Tables(from, "copy_shop", customers, orders))

	weir.WithOldRows("customer-rows", shop.Pick("customers", customers)).
		To("customer-copy", sqltable.ChangeSink[int64, Customer](to, "customers", sqltable.Upsert("id")))
	weir.WithOldRows("order-rows", shop.Pick("orders", orders)).
		To("order-copy", sqltable.ChangeSink[int64, Order](to, "orders", sqltable.Upsert("id")))
}

func ExampleTables() {
	weir.Main(func(env *weir.Env) error {
		copyShop(env, postgres.Database(env.Args()[0]), postgres.Database(env.Args()[1]))
		return nil
	})
}
