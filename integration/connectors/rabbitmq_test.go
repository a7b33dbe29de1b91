//go:build servers

package connectors

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/rabbitmq"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/weirtest"
)

const messages = 12_000

// TestRabbitMQ runs all RabbitMQ tests against one server, because starting it takes longer than
// most of them.
func TestRabbitMQ(t *testing.T) {
	s := servers.StartRabbitMQ(t)
	as := addUser(s)
	t.Run("fatal errors", func(t *testing.T) { testRabbitFatalErrors(t, s, as) })
	t.Run("new password", func(t *testing.T) { testRabbitPasswordChange(t, s, as) })
	t.Run("exactly once", func(t *testing.T) { testRabbitExactlyOnce(t, s) })
	t.Run("delivery limit", func(t *testing.T) { testDeliveryLimit(t, s) })
	t.Run("near the limit", func(t *testing.T) { testNearDeliveryLimit(t, s) })
	t.Run("redelivery", func(t *testing.T) { testRedeliveries(t, s) })
	t.Run("other consumer", func(t *testing.T) { testOtherConsumer(t, s) })
	t.Run("refilled", func(t *testing.T) { testRefilledStream(t, s) })
	t.Run("stream", func(t *testing.T) { testStream(t, s) })
	t.Run("retention", func(t *testing.T) { testStreamRetention(t, s) })
	t.Run("positions", func(t *testing.T) { testStreamPositions(t, s) })
	t.Run("copies", func(t *testing.T) { testRabbitCopies(t, s) })
	t.Run("other queues", func(t *testing.T) { testOtherQueues(t, s) })
	t.Run("long messages", func(t *testing.T) { testLongMessages(t, s) })
	t.Run("too long", func(t *testing.T) { testMessageTooLarge(t, s) })
	t.Run("in use", func(t *testing.T) { testQueueInUse(t, s) })
	t.Run("alarm", func(t *testing.T) { testResourceAlarm(t, s) })
	t.Run("lost acks", func(t *testing.T) { testLostAcks(t, s) })
}

// testRabbitExactlyOnce counts the messages of two queues by key, into a third queue. Meanwhile
// TaskManagers are killed, and the server is killed and later cut off. No message may be counted
// twice, and every count must arrive.
func testRabbitExactlyOnce(t *testing.T, s *servers.RabbitMQ) {
	publish := openChannel(t, s)
	for _, name := range []string{"in-0", "in-1", "out"} {
		declareQueue(t, publish, name)
	}
	proxy, url := s.Far()
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("in", rabbitmq.Source(format.Text(), rabbitmq.URL(url), rabbitmq.Queues("in-0", "in-1"))).
			KeyBy(weir.Self[string]).
			Fold("count", 0, func(n int, _ string) int { return n + 1 },
				func(key string, n int) string { return key + " " + strconv.Itoa(n) }).
			To("out", rabbitmq.Sink(format.Text(), rabbitmq.URL(url), rabbitmq.ToQueue("out")))
		return nil
	}, weirtest.TaskManagers(2), quickRestart, weirtest.Setting("execution.checkpointing.interval", "200 ms"))

	const parts = 5
	for part := range parts {
		publishKeys(t, publish, part*messages/parts, (part+1)*messages/parts)
		switch part {
		case 0, 2:
			j.KillTaskManager(0)
			j.AddTaskManager()
		case 1:
			fillQueue(t, s, "young", amqp.Table{"x-queue-type": "quorum"}, 0, 1)
			s.Kill()
			s.Start()
			checkYoungQueue(t, s)
			publish = openChannel(t, s)
		case 3:
			proxy.Interrupt(t, outage)
		}
		j.AwaitCheckpoint(2)
	}
	counts := readQueue(t, s)
	if _, r := j.Stop(); r.Restarts < 2 {
		t.Errorf("%d restarts: the faults did not hit the running job", r.Restarts)
	}
	for key := range keys {
		name := fmt.Sprintf("key%02d", key)
		got := slices.Sorted(maps.Keys(counts[name]))
		if len(got) != messages/keys || got[0] != 1 || got[len(got)-1] != messages/keys {
			t.Errorf("%s has the counts %v; want each of 1 to %d", name, got, messages/keys)
		}
	}
}

// checkYoungQueue checks that the server still has the message that it has confirmed just before it
// was killed, in a queue that it had only just created. Otherwise a loss is not the job's fault.
func checkYoungQueue(t *testing.T, s *servers.RabbitMQ) {
	t.Helper()
	fillQueue(t, s, "young", amqp.Table{"x-queue-type": "quorum"}, 1, 2)
	if m, _, err := openChannel(t, s).Get("young", true); err != nil || m.MessageId != "0" {
		t.Fatalf("the server has lost a confirmed message: the first one is %q, %v", m.MessageId, err)
	}
}

// openChannel opens a channel with publisher confirms on a new connection.
func openChannel(t *testing.T, s *servers.RabbitMQ) *amqp.Channel {
	t.Helper()
	conn, err := s.Dial(5 * time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

// publishKeys publishes messages to the queues in-0 and in-1 in turn, and waits for their confirms.
func publishKeys(t *testing.T, ch *amqp.Channel, from, to int) {
	t.Helper()
	var all []*amqp.DeferredConfirmation
	for i := from; i < to; i++ {
		d, err := ch.PublishWithDeferredConfirm("", fmt.Sprint("in-", i%2), true, false, amqp.Publishing{
			MessageId: strconv.Itoa(i), DeliveryMode: amqp.Persistent, Body: fmt.Appendf(nil, "key%02d", i%keys),
		})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, d)
	}
	awaitConfirms(t, all)
}

// awaitConfirms waits until the server has confirmed all messages.
func awaitConfirms(t *testing.T, all []*amqp.DeferredConfirmation) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for i, d := range all {
		if ok, err := d.WaitContext(ctx); !ok || err != nil {
			t.Fatalf("message %d of %d was not confirmed: %v", i, len(all), err)
		}
	}
}

// readQueue reads the queue "out" and returns the set of counts for each key. It stops when all
// expected results have arrived and a second has passed without another, or after two minutes
// without one.
func readQueue(t *testing.T, s *servers.RabbitMQ) map[string]map[int]bool {
	t.Helper()
	all, err := openChannel(t, s).Consume("out", "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	counts, results := map[string]map[int]bool{}, 0
	timeout := 2 * time.Minute
	for {
		select {
		case d := <-all:
			key, text, _ := strings.Cut(string(d.Body), " ")
			n, err := strconv.Atoi(text)
			if err != nil {
				t.Fatalf("result %q", d.Body)
			}
			if counts[key] == nil {
				counts[key] = map[int]bool{}
			}
			if !counts[key][n] {
				counts[key][n] = true
				results++
			}
		case <-time.After(timeout):
			return counts
		}
		if results >= messages {
			timeout = time.Second
		}
	}
}
