//go:build servers

package connectors

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/kafka"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/minicluster"
)

// testBlueGreen runs a job that counts records by key, and upgrades it blue/green to other
// parallelisms while records arrive. During the upgrades a topic is added, workers are killed and
// the leader is replaced, which may roll an upgrade back. A read_committed consumer must see the
// counts of each key exactly once and in order.
func testBlueGreen(t *testing.T, k *broker) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	_, err := k.admin.CreateTopics(ctx, 3, 1, nil, "blue-1", "green")
	check(err)
	k.awaitTopics("blue-1", "green")
	plan, program, err := weir.Program(func(env *weir.Env) error {
		env.From("in", kafka.Source(format.Text(), kafka.Brokers(k.Address), kafka.Pattern("blue-.*"),
			kafka.Discover(100*time.Millisecond),
			kafka.ClientOptions(kgo.MetadataMinAge(100*time.Millisecond)))).
			KeyBy(weir.Self[string]).
			Fold("count", 0, func(n int, _ string) int { return n + 1 },
				func(key string, n int) string { return fmt.Sprint(key, " ", n) }).
			To("switched", kafka.Sink(format.Text(), kafka.Brokers(k.Address), kafka.Topics("green"),
				kafka.ExactlyOnce(), kafka.Key(func(v string) []byte { return []byte(v[:5]) })))
		return nil
	})
	check(err)
	c, err := minicluster.Start(minicluster.Options{Slots: 6, Dir: t.TempDir(), NewProgram: program})
	check(err)
	defer func() { check(c.Close()) }()
	id, err := c.Submit(ctx, plan, map[string]string{
		"parallelism.default": "2", "execution.checkpointing.interval": "200 ms",
		"restart-strategy.exponential-delay.initial-backoff": "100 ms",
	})
	check(err)
	producer, err := kgo.NewClient(kgo.SeedBrokers(k.Address), kgo.TransactionalID("blue"),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	check(err)
	defer producer.Close()
	topics, each := []string{"blue-1"}, 0
	send := func() { // aborted transactions leave offsets without records
		for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
			var all []*kgo.Record
			for key := range keys {
				all = append(all, &kgo.Record{Topic: topics[key%len(topics)], Value: fmt.Appendf(nil, "key%02d", key)})
			}
			check(producer.BeginTransaction())
			check(producer.ProduceSync(ctx, all...).FirstErr())
			check(producer.EndTransaction(ctx, end))
		}
		each++
	}
	await := func(id job.ID, what string, done func(*api.Job) bool) {
		t.Helper()
		until(t, "the job "+what, func() bool {
			send()
			j, err := c.JobManager().API().Job(ctx, id)
			if err == nil && j.State == api.StateFailed {
				t.Fatalf("%+v", j.LastFailure)
			}
			return err == nil && done(j)
		})
	}
	// upgrade runs an upgrade, calls fault once it has left the given phases, and returns its final
	// status.
	upgrade := func(parallelism string, fault func(), after ...string) *api.Upgrade {
		await(id, "has a checkpoint", func(j *api.Job) bool { return j.LastCheckpoint != nil })
		var u *api.Upgrade
		r := api.UpgradeRequest{TriggerID: fmt.Sprint("round-", each), BlueGreen: true,
			Settings: map[string]string{"parallelism.default": parallelism}}
		await(id, "is being upgraded", func(*api.Job) bool {
			u, err = c.JobManager().API().Upgrade(ctx, id, r)
			return err == nil
		})
		status := func() *api.Upgrade {
			if now, err := c.JobManager().API().UpgradeStatus(ctx, u.ID); err == nil {
				u = now
			}
			return u
		}
		await(id, fmt.Sprint("is past ", after), func(*api.Job) bool { return !slices.Contains(after, status().Phase) })
		fault()
		await(id, "has ended its upgrade", func(*api.Job) bool { return status().Ended() })
		t.Logf("upgrade to parallelism %s: %s %v", parallelism, u.Phase, u.Error)
		id = job.ID(u.Job)
		return u
	}
	killWorker := func() { c.KillWorker(0) }
	addTopic := func() {
		k.createTopic("blue-2", nil)
		topics = append(topics, "blue-2")
	}
	if u := upgrade("3", addTopic, api.UpgradeCheck); u.Phase != api.UpgradeCompleted {
		t.Errorf("an upgrade without a fault is %s: %v; notes: %q", u.Phase, u.Error, u.Notes)
	}
	upgrade("2", killWorker, api.UpgradeCheck)
	upgrade("1", killWorker, api.UpgradeCheck, api.UpgradeStandby, api.UpgradeStop)
	upgrade("2", func() { check(c.ReplaceJobManager()) }, api.UpgradeCheck, api.UpgradeStandby)
	send()
	counts := make([]int, keys)
	for _, v := range readTopic(t, k.Address, "green", each*keys) {
		var key, n int
		_, err := fmt.Sscanf(v, "key%d %d", &key, &n)
		check(err)
		if counts[key]++; n != counts[key] {
			t.Fatalf("result %d of its key is %q", counts[key], v)
		}
	}
	if slices.Min(counts) != each || slices.Max(counts) != each {
		t.Errorf("keys have %d to %d results, want %d", slices.Min(counts), slices.Max(counts), each)
	}
	k.awaitSettled("green")
}
