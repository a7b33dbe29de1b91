package main

import (
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
)

func change[V any](kind stream.ChangeKind, table string, key int64, row V) cdc.Record {
	return cdc.Record{Table: table, Change: &weir.Change[int64, V]{Kind: kind, Key: key, Row: row}}
}

// TestJob runs the program without servers and kills a TaskManager. TestTablesTutorial in
// integration/cluster runs it with PostgreSQL.
func TestJob(t *testing.T) {
	shop := weirtest.NewFeed(t,
		change(weir.Insert, "customers", 1, Customer{"DE"}),
		change(weir.Insert, "customers", 2, Customer{"FR"}),
		change(weir.Insert, "orders", 10, Order{1}),
		change(weir.Insert, "orders", 20, Order{2}),
		change(weir.Insert, "lines", 1, Line{10, 1200}),
		change(weir.Insert, "lines", 2, Line{10, 300}),
		change(weir.Insert, "lines", 3, Line{20, 500}))
	var written []sqltable.Row
	j := weirtest.Run(t, build, weirtest.Args("--database", "postgres://unused/shop"), weirtest.TaskManagers(2),
		weirtest.ReplaceSource("shop", shop), weirtest.Capture("views", &written))
	check := func(country, want string) {
		t.Helper()
		j.AwaitCheckpoint(3)
		if got := j.Query("revenue", "rows", country); got != want {
			t.Errorf("%s has the revenue %s, want %s", country, got, want)
		}
	}
	check("DE", `{"Cents":1500,"Lines":2}`)

	j.KillTaskManager(0)
	shop.Send(change(weir.Update, "customers", 1, Customer{"FR"}), change(weir.Delete, "lines", 2, Line{}))
	check("FR", `{"Cents":1700,"Lines":2}`)
	j.Stop()
}
