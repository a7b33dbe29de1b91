package eventtime

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/kafka"
	"github.com/weirstream/weir/window"
)

// TestKafkaFollowsClock checks that the last record of a topic gets its result, also if it is written
// while the broker serves no fetches, or to a new partition. One reader has no partition.
func TestKafkaFollowsClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network kfake.VirtualNetwork
		broker, err := kfake.NewCluster(kfake.ListenFn(network.Listen), kfake.Ports(1), kfake.SeedTopics(2, "in"))
		check(t, err)
		t.Cleanup(broker.Close)
		dial := kgo.Dialer(network.DialContext)
		client, err := kgo.NewClient(kgo.SeedBrokers(broker.ListenAddrs()...), dial, kgo.RecordPartitioner(kgo.ManualPartitioner()))
		check(t, err)
		t.Cleanup(client.Close)
		put := func(partition int32) {
			text, _ := json.Marshal(rec{At: time.Now().UnixMilli()})
			check(t, client.ProduceSync(context.Background(), &kgo.Record{Topic: "in", Partition: partition, Value: text}).FirstErr())
		}
		put(0)
		x := start(t, 3, func(env *weir.Env, sink weir.Sink[rec]) {
			s := env.From("in", kafka.Source(format.JSON[rec](), kafka.Brokers(broker.ListenAddrs()...), kafka.ClientOptions(dial), kafka.Topics("in"))).
				EventTime(func(v rec) time.Time { return time.UnixMilli(v.At) }, 0, weir.FollowClock(10*time.Millisecond))
			count("window", byKey(s).Window(window.Tumbling(time.Millisecond))).To("out", sink)
		})
		x.await("the first record is in a result", func() bool { return sum(x.output("out")) == 1 })
		end := time.Now().Add(90 * time.Second)
		broker.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
			broker.KeepControl()
			return nil, kerr.NetworkException, time.Now().Before(end)
		})
		<-time.After(time.Second)
		put(0)
		x.await("the second record is in a result", func() bool { return sum(x.output("out")) == 2 })
		_, err = kadm.NewClient(client).CreatePartitions(t.Context(), 1, "in")
		check(t, err)
		client.ForceMetadataRefresh()
		<-time.After(10 * time.Second)
		put(2)
		x.await("the third record is in a result", func() bool { return sum(x.output("out")) == 3 })
	})
}
