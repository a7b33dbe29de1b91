package cdc_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/weirtest"
)

var (
	customers = cdc.Of[int64, Customer]("customers")
	orders    = cdc.Of[int64, Order]("orders")
)

// TestPickFromFeed: a test can make the records of the source.
func TestPickFromFeed(t *testing.T) {
	order := weir.Change[int64, Order]{Key: 1, Row: Order{2, 3}}
	feed := weirtest.NewFeed(t, cdc.Record{Table: "customers", Change: &weir.Change[int64, Customer]{}}, cdc.Record{Table: "orders", Change: &order})
	var got []weir.Change[int64, Order]
	j := weirtest.Run(t, func(env *weir.Env) error {
		shop := env.From("shop", feed)
		shop.Pick("customers", customers).Discard("end")
		shop.Pick("orders", orders).Print()
		return nil
	}, weirtest.Capture("orders-print", &got))
	j.AwaitCaptured("orders-print", 1)
	j.Cancel()
	if !slices.Equal(got, []weir.Change[int64, Order]{order}) {
		t.Errorf("picked %v", got)
	}
}

// TestMistakesWithPick: planning refuses what would lose a table or the order of its changes.
func TestMistakesWithPick(t *testing.T) {
	type log = *weir.Stream[cdc.Record]
	for want, use := range map[string]func(log){
		"does not read table customers": func(s log) { s.Pick("a", customers).Print() },
		"it needs a uid":                func(s log) { s.Pick("", orders).Print() },
		"follow its source directly":    func(s log) { s.Union(s).Pick("a", orders).Print() },
		`"a" picks table orders`:        func(s log) { s.Pick("a", orders).Union(s.Pick("b", orders)).Print() },
		"they are rebalanced":           func(s log) { s.Pick("a", orders).Discard("end", weir.Parallelism(3)) },
		"cdc.Record":                    func(s log) { s.FlatMap("a", orders.Pick, weir.Parallelism(3)).Discard("end", weir.Parallelism(3)) },
	} {
		_, _, err := weir.ProgramFor(nil, os.Getenv, func(env *weir.Env) error {
			use(env.From("shop", cdc.Tables(postgres.Database("postgres://127.0.0.1/none"), "shop", orders)))
			return nil
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
