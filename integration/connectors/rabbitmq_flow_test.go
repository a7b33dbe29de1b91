//go:build servers

package connectors

import (
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/rabbitmq"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
)

// testOtherQueues upgrades a job to programs with fewer and more queues and streams. Each reads those
// that it names, from where the last one has left them.
func testOtherQueues(t *testing.T, s *servers.RabbitMQ) {
	queues := map[string]amqp.Table{"kept": nil, "queue": nil, "stream": {"x-queue-type": "stream"}, "added": nil}
	var from []weirtest.Option
	for i, c := range []struct{ names, want string }{
		{"kept queue stream", "kept0 queue0 stream0"},
		{"kept", "kept1"},
		{"added kept queue stream", "added0 added1 added2 kept2 queue1 queue2 stream1 stream2"},
	} {
		for name, args := range queues {
			fillQueue(t, s, name, args, i, i+1)
		}
		var got []string
		j := weirtest.Run(t, func(env *weir.Env) error {
			env.From("in", rabbitmq.Messages(rabbitmq.URL(s.URL), rabbitmq.Queues(strings.Fields(c.names)...)), weir.Parallelism(2)).
				Map("name", func(m rabbitmq.Message) string { return m.Queue + m.ID }, weir.Parallelism(2)).To("out", discardSink[string]{})
			return nil
		}, append(from, frequentCheckpoints, weirtest.Capture("out", &got))...)
		j.AwaitCaptured("out", len(strings.Fields(c.want)))
		j.AwaitCheckpoint(2)
		stopped, _ := j.Stop()
		from = []weirtest.Option{weirtest.From(stopped)}
		if slices.Sort(got); strings.Join(got, " ") != c.want {
			t.Fatalf("%s: read %q, want %s", c.names, got, c.want)
		}
	}
}

// testLongMessages reads more bytes than a small worker may buffer, although Prefetch allows them all.
// The source must not run ahead of its subtask, and must acknowledge messages meanwhile.
func testLongMessages(t *testing.T, s *servers.RabbitMQ) {
	const n, size = 100, 1 << 20
	fillQueue(t, s, "heavy", nil, 0, 0)
	ch := openChannel(t, s)
	var all []*amqp.DeferredConfirmation
	for i := range n {
		d, err := ch.PublishWithDeferredConfirm("", "heavy", true, false, amqp.Publishing{MessageId: strconv.Itoa(i), Body: make([]byte, size)})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, d)
	}
	awaitConfirms(t, all)
	var received atomic.Int64
	d := &sourceDriver[[]byte]{t: t, source: smallWorker[[]byte]{rabbitmq.Source(format.Bytes(),
		rabbitmq.URL(countingProxy(t, s.URL, &received)), rabbitmq.Queues("heavy"))}}
	d.start(nil)
	r := d.open[0]
	splits, _, err := d.enumerator.Next(0, 1, 1)
	d.must(err)
	d.must(r.AddSplits(splits))
	d.must(r.NoMoreSplits())
	for read := 0; read < n; {
		b := stream.Batch[[]byte]{Values: make([][]byte, 0, stream.MaxBatch)}
		polled, err := r.Poll(&b)
		if d.must(err); polled.Status == operator.PollWait {
			<-d.wake
			continue
		}
		read += len(b.Values)
		_, err = ch.QueueDeclarePassive("heavy", true, false, false, false, nil) // gives the server time to run ahead
		d.must(err)
		// The buffer has 8 MiB, and those of the sockets may have some more.
		if ahead := int(received.Load()/size) - read; len(b.Values) > 1 || ahead > 40 {
			t.Fatalf("%d messages in a batch, and %d more were received", len(b.Values), ahead)
		}
		d.must(r.(operator.Preparer).Prepare(stream.CheckpointID(read)))
		d.must(r.(operator.Committer).Commit(stream.CheckpointID(read)))
	}
}

// smallWorker is a source whose readers are told that the worker has 64 MiB.
type smallWorker[T any] struct{ operator.Source[T] }

func (s smallWorker[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	c.Memory = 64 << 20
	return s.Source.NewReader(c)
}

// countingProxy returns a URL for one connection to server, whose bytes from the server are added to n.
func countingProxy(t *testing.T, server string, n *atomic.Int64) string {
	u, err := url.Parse(server)
	if err != nil {
		t.Fatal(err)
	}
	to, err := net.Dial("tcp", u.Host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { to.Close() })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		from, err := l.Accept()
		if err != nil {
			return
		}
		defer from.Close()
		_ = from.(*net.TCPConn).SetWriteBuffer(64 << 10) // the test allows for the default
		go func() { _, _ = io.Copy(to, from) }()
		for err == nil {
			var copied int64
			copied, err = io.CopyN(from, to, 64<<10)
			n.Add(copied)
		}
	}()
	u.Host = l.Addr().String()
	return u.String()
}

// rabbitWaits is an operator.Monitor that passes the calls of Waiting on as texts.
type rabbitWaits chan string

func (rabbitWaits) Warn(_, _ string) {}

func (w rabbitWaits) Waiting(_, server string, err error) { w <- fmt.Sprint(server, ": ", err) }
