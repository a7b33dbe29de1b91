// Command bank copies the tables accounts, deposits and history of PostgreSQL to the schema target in
// whole transactions, together with a view of the deposits by branch.
package main

import (
	"flag"
	"os"
	"path/filepath"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
)

type (
	account struct{ Branch, Cents int64 }
	deposit struct{ Account, Cents int64 }
	entry   struct{ Note string }
	holding struct{ Branch, Cents int64 }
	branch  struct {
		Cents    int64 `aggregate:"sum"`
		Deposits int64 `aggregate:"count"`
		Largest  int64 `aggregate:"max"`
	}
)

func main() { weir.Main(build) }

func build(env *weir.Env) error {
	flags := flag.NewFlagSet("bank", flag.ContinueOnError)
	from := flags.String("from", "", "`address` of the source")
	to := flags.String("to", "", "`address` of the target")
	delays := flags.String("delays", "", "`folder` in which the files slow-source and slow-view delay these operators")
	flags.Int("release", 0, "`number` that makes an upgrade differ")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	a := cdc.Of[int64, account]("accounts", cdc.ChunkRows(20))
	d := cdc.Of[int64, deposit]("deposits", cdc.ChunkRows(100))
	h := cdc.Of[int64, entry]("history")
	log := env.From("bank", cdc.Tables(postgres.Database(*from), "bank", a, d, h))

	accounts := weir.AsTable("account-rows", log.Pick("accounts", a))
	deposits := weir.AsTable("deposit-rows", log.Pick("deposits", d))
	entries := log.Pick("history", h).Map("slow-source", func(c weir.Change[int64, entry]) weir.Change[int64, entry] {
		delay(c.Row, filepath.Join(*delays, "slow-source"))
		return c
	})
	history := weir.AsTable("history-rows", entries).Map("slow-view", func(_ int64, e entry) entry {
		delay(e, filepath.Join(*delays, "slow-view"))
		return e
	})
	branches := deposits.
		Join("holdings", accounts, func(_ int64, d deposit) (int64, bool) { return d.Account, true },
			func(d deposit, a account) holding { return holding{a.Branch, d.Cents} }).
		GroupBy("branches", func(_ int64, h holding) (int64, branch) { return h.Branch, branch{Cents: h.Cents, Largest: h.Cents} })

	toAccounts := sqltable.Into[int64, account]("target.accounts", "id")
	toDeposits := sqltable.Into[int64, deposit]("target.deposits", "id")
	toHistory := sqltable.Into[int64, entry]("target.history", "id")
	toBranches := sqltable.Into[int64, branch]("target.branches", "id")
	accounts.Changes().Map("write-accounts", toAccounts.Write).
		Union(deposits.Changes().Map("write-deposits", toDeposits.Write)).
		Union(history.Changes().Map("write-history", toHistory.Write)).
		Union(branches.Changes().Map("write-branches", toBranches.Write)).
		To("target", sqltable.Transactions(postgres.Database(*to), toAccounts, toDeposits, toHistory, toBranches))
	return nil
}

// delay takes a millisecond for an entry with a note, if the file exists. The file's size counts the delays.
func delay(e entry, path string) {
	if e.Note == "" {
		return
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return
	}
	defer f.Close()
	if _, err := f.WriteString("."); err == nil {
		time.Sleep(time.Millisecond)
	}
}
