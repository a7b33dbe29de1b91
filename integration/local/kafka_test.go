package local

import (
	"context"
	"encoding/json"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/kafka"
)

// TestKafka is TestBubble from a topic to a topic. Besides the cluster's faults, no connection to a
// broker lasts for more than a minute: requests are lost, and answers.
func TestKafka(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+(*seeds+3)/4; seed++ {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) { playKafka(t, dir, seed) })
	}
}

//lint:bubble
func playKafka(t *testing.T, dir string, seed uint64) {
	b := startBrokers(t)
	defer b.close()
	l := &ledger{}
	play(t, dir, seed, map[string]int{}, b.build, writing, func(*run) { l.txns = []txn{{b.results(t), true}} })
	l.hold(t)
}

const (
	partitions = 4
	writing    = 4 * time.Minute
)

// brokers are brokers in the bubble, with the topics "in" and "out".
type brokers struct {
	network kfake.VirtualNetwork
	fake    *kfake.Cluster
	client  *kgo.Client
}

func startBrokers(t *testing.T) *brokers {
	b := &brokers{}
	var err error
	if b.fake, err = kfake.NewCluster(kfake.ListenFn(b.network.Listen), kfake.Ports(1, 2), kfake.SeedTopics(partitions, "in", "out")); err != nil {
		t.Fatal(err)
	}
	b.client, err = kgo.NewClient(kgo.SeedBrokers(b.fake.ListenAddrs()...), kgo.Dialer(b.network.DialContext), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ConsumeTopics("out"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		t.Fatal(err)
	}
	go b.send(t)
	return b
}

// send writes what the job reads, some of it every few seconds.
func (b *brokers) send(t *testing.T) {
	const together = 200
	for i := range uint64(records) {
		text, err := json.Marshal(i)
		if err != nil {
			t.Error(err)
		}
		b.client.Produce(t.Context(), &kgo.Record{Topic: "in", Partition: int32(i % partitions), Value: text}, func(_ *kgo.Record, err error) {
			if err != nil {
				t.Error(err)
			}
		})
		if i%together == 0 {
			<-time.After(writing * together / records)
		}
	}
}

func (b *brokers) close() {
	b.client.Close()
	b.fake.Close()
}

// dial connects for a minute.
func (b *brokers) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := b.network.DialContext(ctx, network, address)
	if err == nil {
		time.AfterFunc(time.Minute, func() { c.Close() })
	}
	return c, err
}

func (b *brokers) build(env *weir.Env) error {
	at, dial := kafka.Brokers(b.fake.ListenAddrs()...), kafka.ClientOptions(kgo.Dialer(b.dial))
	env.From("in", kafka.Source(format.JSON[uint64](), at, dial, kafka.Topics("in"))).
		KeyBy(func(v uint64) uint64 { return v % ledgerKeys }).
		Process("count", newLedgerCounter).
		To("out", kafka.Sink(format.JSON[row](), at, dial, kafka.Topics("out"), kafka.ExactlyOnce()))
	return nil
}

// results are what readers of committed records see in "out": all of them, and what follows within a
// minute.
func (b *brokers) results(t *testing.T) (all []row) {
	for patience := 15 * time.Minute; ; {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		some := b.client.PollRecords(ctx, records)
		cancel()
		if some.Empty() {
			return all
		}
		some.EachRecord(func(r *kgo.Record) {
			var v row
			if err := json.Unmarshal(r.Value, &v); err != nil {
				t.Error(err)
			}
			all = append(all, v)
		})
		if len(all) >= records {
			patience = time.Minute
		}
	}
}
