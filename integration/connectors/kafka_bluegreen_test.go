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
	"github.com/weirstream/weir/internal/minicluster"
	"github.com/weirstream/weir/job"
)

// blueGreen counts records by key from topics into another, and is upgraded several times while they come. Meanwhile a topic is
// added, and workers and the leader end. Readers of committed records see the counts of each key once, and in order.
func blueGreen(t *testing.T, k *broker) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	_, err := k.admin.CreateTopics(ctx, 3, 1, nil, "blue-1", "green")
	check(err)
	plan, program, err := weir.Program(func(env *weir.Env) error {
		env.From("in", kafka.Source(format.Text(), kafka.Brokers(k.Address), kafka.Pattern("blue-.*"), kafka.Discover(100*time.Millisecond),
			kafka.ClientOptions(kgo.MetadataMinAge(100*time.Millisecond)))).
			KeyBy(weir.Self[string]).
			Fold("count", 0, func(n int, _ string) int { return n + 1 }, func(key string, n int) string { return fmt.Sprint(key, " ", n) }).
			To("switched", kafka.Sink(format.Text(), kafka.Brokers(k.Address), kafka.Topics("green"), kafka.ExactlyOnce(), kafka.Key(func(v string) []byte { return []byte(v[:5]) })))
		return nil
	})
	check(err)
	c, err := minicluster.Start(minicluster.Options{Slots: 4, Dir: t.TempDir(), NewProgram: program})
	check(err)
	defer func() { check(c.Close()) }()
	id, err := c.Submit(ctx, plan, map[string]string{
		"parallelism.default": "2", "execution.checkpointing.interval": "200 ms", "restart-strategy.exponential-delay.initial-backoff": "100 ms",
	})
	check(err)
	producer, err := kgo.NewClient(kgo.SeedBrokers(k.Address), kgo.TransactionalID("blue"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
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
	await := func(id job.ID, what string, so func(*api.Job) bool) {
		t.Helper()
		until(t, "the job "+what, func() bool {
			send()
			j, err := c.JobManager().API().Job(ctx, id)
			if err == nil && j.State == api.StateFailed {
				t.Fatalf("%+v", j.LastFailure)
			}
			return err == nil && so(j)
		})
	}
	nothing, killWorker := func() {}, func() { c.KillWorker(0) }
	for _, round := range []struct{ beside, stopped func() }{
		{func() { k.topic("blue-2", nil); topics = append(topics, "blue-2") }, nothing},
		{killWorker, killWorker},
		{nothing, func() { check(c.ReplaceJobManager()) }},
	} {
		var next job.ID
		await(id, "is followed", func(*api.Job) bool {
			started, err := c.JobManager().API().StartAgain(ctx, id, api.StartRequest{Follow: true})
			next = job.ID(started.JobID)
			return err == nil
		})
		await(next, "follows", func(j *api.Job) bool { return j.Checkpoints.Completed > 0 })
		round.beside()
		await(next, "still follows", func(j *api.Job) bool { return j.Checkpoints.Completed > 6 })
		_, err = c.JobManager().API().Stop(ctx, id, api.StopRequest{TriggerID: api.UpgradeTrigger(string(next)) + "1", FormatType: api.FormatCheckpoint})
		check(err)
		round.stopped()
		await(next, "has switched", func(j *api.Job) bool { return j.Follows.Switched })
		id = next
	}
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
	k.settled("green")
}
