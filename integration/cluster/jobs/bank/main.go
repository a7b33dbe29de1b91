// Command bank copies the tables accounts, deposits, history and owners of PostgreSQL to the schema target
// in whole transactions, together with views of the deposits by branch and, through the link table owners, by region.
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
	owner   struct{ Account, Customer int64 }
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
	o := cdc.Of[owner, struct{}]("owners")
	log := env.From("bank", cdc.Tables(postgres.Database(*from), "bank", a, d, h, o))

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
	owners := weir.AsTable("owner-rows", log.Pick("owners", o))
	regions := weir.JoinOn("owned", deposits, owners,
		func(_ int64, d deposit) (int64, bool) { return d.Account, true },
		func(o owner, _ struct{}) (int64, bool) { return o.Account, true },
		func(d deposit, _ struct{}) int64 { return d.Cents }).
		GroupBy("regions", func(k weir.Pair[int64, owner], cents int64) (int64, branch) {
			return k.Right.Customer % 10, branch{Cents: cents, Largest: cents}
		})

	toAccounts := sqltable.Into[int64, account]("target.accounts", "id")
	toDeposits := sqltable.Into[int64, deposit]("target.deposits", "id")
	toHistory := sqltable.Into[int64, entry]("target.history", "id")
	toBranches := sqltable.Into[int64, branch]("target.branches", "id")
	toOwners := sqltable.Into[owner, struct{}]("target.owners", "account", "customer")
	toRegions := sqltable.Into[int64, branch]("target.regions", "id")
	accounts.Changes().Map("write-accounts", toAccounts.Write).
		Union(deposits.Changes().Map("write-deposits", toDeposits.Write)).
		Union(history.Changes().Map("write-history", toHistory.Write)).
		Union(branches.Changes().Map("write-branches", toBranches.Write)).
		Union(owners.Changes().Map("write-owners", toOwners.Write)).
		Union(regions.Changes().Map("write-regions", toRegions.Write)).
		To("target", sqltable.Transactions(postgres.Database(*to), toAccounts, toDeposits, toHistory, toBranches, toOwners, toRegions))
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
