// Command changefeed writes a line with the key and the balance for each row and each change of the
// table accounts in PostgreSQL. It is built both with a release and with the current code (see package
// released).
package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
)

func main() { weir.Main(build) }

// Account is a row of the table.
type Account struct{ Balance int64 }

func build(env *weir.Env) error {
	flags := flag.NewFlagSet("changefeed", flag.ContinueOnError)
	database := flags.String("database", "", "`address` of the database")
	slot := flags.String("slot", "", "`name` of the replication slot")
	pause := flags.Duration("pause", 0, "`time` that each row takes")
	out := flags.String("out", "", "`folder` that results are written to")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	env.From("accounts", cdc.Table[int64, Account](postgres.Database(*database), "accounts", *slot, cdc.ChunkRows(20))).
		Map("lines", func(c weir.Change[int64, Account]) string {
			time.Sleep(*pause)
			return fmt.Sprint(c.Key, c.Row.Balance)
		}).
		To("out", file.LineSink(*out))
	return nil
}
