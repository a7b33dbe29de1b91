package main

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/weirtest"
)

type change = weir.Change[int64, Customer]

// TestJob runs the program without servers and kills a TaskManager. TestSalesReload in
// integration/cluster runs it with PostgreSQL.
func TestJob(t *testing.T) {
	customers := weirtest.NewFeed(t, change{Key: 1, Row: Customer{"DE"}}, change{Key: 2, Row: Customer{"FR"}})
	orders := weirtest.NewFeed(t, Order{1, 1200}, Order{2, 500}, Order{3, 99}, Order{1, 300})
	var rows []Sales
	j := weirtest.Run(t, build, weirtest.Args("--database", "postgres://unused/shop", "--orders", t.TempDir()),
		weirtest.TaskManagers(2), weirtest.Setting("parallelism.default", "1"),
		weirtest.ReplaceSource("customers", customers), weirtest.ReplaceSource("files", orders), weirtest.Capture("totals", &rows))
	j.AwaitCaptured("totals", 3)

	customers.Send(change{Kind: weir.Update, Key: 1, Row: Customer{"FR"}}, change{Kind: weir.Delete, Key: 2})
	j.AwaitCheckpoint(2) // otherwise the next orders could overtake the changes
	j.KillTaskManager(0)
	orders.Send(Order{2, 99}, Order{1, 700})
	j.AwaitCaptured("totals", 4)
	j.Stop()

	if d := cmp.Diff([]Sales{{"DE", 1200}, {"FR", 500}, {"DE", 1500}, {"FR", 1200}}, rows); d != "" {
		t.Error(d)
	}
}

// TestKafka reads the orders from a topic.
func TestKafka(t *testing.T) {
	broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(broker.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte(`{"customer":1,"cents":1200}`)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	var rows []Sales
	j := weirtest.Run(t, build, weirtest.Args("--database", "postgres://unused/shop", "--kafka", broker.ListenAddrs()[0]),
		weirtest.ReplaceSource("customers", weirtest.NewFeed(t, change{Key: 1, Row: Customer{"DE"}})), weirtest.Capture("totals", &rows))
	j.AwaitCaptured("totals", 1)
	j.Stop()
	if d := cmp.Diff([]Sales{{"DE", 1200}}, rows); d != "" {
		t.Error(d)
	}
}
