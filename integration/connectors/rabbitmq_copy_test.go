//go:build servers

package connectors

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/rabbitmq"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
)

// expect takes the warnings so far. They must contain want, or be none if want is empty.
func (w rabbitWarnings) expect(t *testing.T, want string) {
	t.Helper()
	got := ""
	for len(w) > 0 {
		got += <-w
	}
	if !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("the warnings are %q, want %q", got, want)
	}
}

// testRabbitCopies takes another virtual host for the second site.
func testRabbitCopies(t *testing.T, s *servers.RabbitMQ) {
	s.Eval(`rabbit_vhost:add(<<"second">>, <<"test">>),
		rabbit_auth_backend_internal:set_permissions(<<"guest">>, <<"second">>, <<".*">>, <<".*">>, <<".*">>, <<"test">>).`)
	second := *s
	second.URL += "second"
	t.Run("queue", func(t *testing.T) { testCopiedQueue(t, s, &second) })
	t.Run("stream", func(t *testing.T) { testCopiedStream(t, s, &second) })
}

func textsOfQueue(url, queue string) operator.Source[string] {
	return rabbitmq.Source(format.Text(), rabbitmq.URL(url), rabbitmq.Queues(queue))
}

func testCopiedQueue(t *testing.T, first, second *servers.RabbitMQ) {
	warnings := make(rabbitWarnings, 16)
	d := &sourceDriver[string]{t: t, source: textsOfQueue(first.URL, "payments"), monitor: warnings, stopping: true}
	fillQueue(t, first, "payments", nil, 0, 2)
	fillQueue(t, second, "payments", nil, 0, 3)
	d.start(nil)
	d.expect("0")
	running := d.snapshot()
	d.must(d.open[0].(operator.Preparer).Prepare(1))
	stopped := d.snapshot()

	d.onCopy = true
	d.start(stopped)
	d.expect("1")
	warnings.expect(t, "")
	d.start(running)
	d.expect("1")
	warnings.expect(t, "acknowledged messages of queue payments after the snapshot")
	_, alias := first.Far()
	for _, url := range []string{alias, second.URL} {
		d.source = textsOfQueue(url, "payments")
		d.start(stopped)
		d.expect("1")
		warnings.expect(t, "on another broker")
	}

	d.drill = true
	fillQueue(t, second, "rehearsal", nil, 5, 7)
	d.source = textsOfQueue(second.URL, "rehearsal")
	d.start(running)
	d.expect("5")
	d.onCopy = false
	own := d.snapshot()
	d.start(own)
	d.expect("6")

	for _, url := range []string{first.URL, alias, second.URL} {
		d.source = textsOfQueue(url, "payments")
		d.onCopy = true
		d.start(running)
		sqlErrorHas(t, d.failure(), "a drill must not read queue payments")
		d.onCopy = false
		d.start(own)
		sqlErrorHas(t, d.failure(), "a drill must not read queue payments")
	}
}

func testCopiedStream(t *testing.T, first, second *servers.RabbitMQ) {
	args := amqp.Table{"x-queue-type": "stream"}
	warnings := make(rabbitWarnings, 16)
	d := &sourceDriver[string]{t: t, source: textsOfQueue(first.URL, "ledger"), monitor: warnings}
	fillQueue(t, first, "ledger", args, 0, 4)
	d.start(nil)
	d.expect("0", "1", "2")
	from := d.snapshot()
	d.onCopy = true
	d.drill = true
	d.start(from)
	d.expect("3")

	d.drill = false
	d.source = textsOfQueue(second.URL, "ledger")
	fillQueue(t, second, "ledger", args, 0, 1)
	d.start(from)
	early := d.snapshot() // before the source has checked the copy
	sqlErrorHas(t, d.failure(), "ends before offset 2", "--offset 1")
	fillQueue(t, second, "ledger", args, 1, 4)
	d.start(from)
	d.expect("3")

	d.close()
	_, err := openChannel(t, second).QueueDelete("ledger", false, false, false)
	d.must(err)
	fillQueue(t, second, "ledger", args, 1, 6)
	d.onCopy = false
	d.start(early)
	sqlErrorHas(t, d.failure(), "another message at offset 2")
	d.move(early, position.Target{Split: "ledger", Offset: 2})
	d.expect("3")
	warnings.expect(t, "")
}
