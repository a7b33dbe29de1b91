// Command codes copies the tables items and parts of PostgreSQL into the schema copy. Its flags
// stand for the changes that a user makes to the program.
package main

import (
	"flag"
	"fmt"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
)

func main() { weir.Main(build) }

type row[T any] struct{ Code T }

type options struct {
	database, suffix              string
	text, up, oldRows, changeSink bool
}

func build(env *weir.Env) error {
	var o options
	flags := flag.NewFlagSet("codes", flag.ContinueOnError)
	flags.StringVar(&o.database, "database", "", "`address` of the database")
	flags.StringVar(&o.suffix, "suffix", "", "`text` after the uids of the table items and of the sink")
	flags.BoolVar(&o.text, "text", false, "the code of an item is a text")
	flags.BoolVar(&o.up, "up", false, "convert numbers to texts with codec.Up")
	flags.BoolVar(&o.oldRows, "old-rows", false, "keep the items with WithOldRows")
	flags.BoolVar(&o.changeSink, "change-sink", false, "copy each table on its own")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	if o.up {
		env.Use(codec.Struct[row[string]]("item", 1, codec.Up(0, func(old row[int64]) row[string] { return row[string]{fmt.Sprint(old.Code)} })))
	}
	if o.text {
		copyTables[string](env, o)
	} else {
		copyTables[int64](env, o)
	}
	return nil
}

func copyTables[T any](env *weir.Env, o options) {
	db := postgres.Database(o.database)
	items, parts := cdc.Of[int64, row[T]]("items"), cdc.Of[int64, row[int32]]("parts")
	shop := env.From("shop", cdc.Tables(db, "shop", items, parts))
	changes := shop.Pick("items", items)
	if o.oldRows {
		changes = weir.WithOldRows("item-rows"+o.suffix, changes)
	} else {
		changes = weir.AsTable("item-rows"+o.suffix, changes).Changes()
	}
	partChanges := weir.AsTable("part-rows", shop.Pick("parts", parts)).Changes()
	if o.changeSink {
		changes.To("item-copy", sqltable.ChangeSink[int64, row[T]](db, "copy.items", sqltable.Upsert("id")))
		partChanges.To("part-copy", sqltable.ChangeSink[int64, row[int32]](db, "copy.parts", sqltable.Upsert("id")))
		return
	}
	toItems, toParts := sqltable.Into[int64, row[T]]("copy.items", "id"), sqltable.Into[int64, row[int32]]("copy.parts", "id")
	changes.Map("write-items", toItems.Write).Union(partChanges.Map("write-parts", toParts.Write)).
		To("copy"+o.suffix, sqltable.Transactions(db, toItems, toParts))
}
