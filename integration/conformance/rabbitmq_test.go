package conformance

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/rabbitmq"
	"github.com/weirstream/weir/integration/servers"
)

func rabbitAdapters(owner *testing.T) []adapter {
	start := shared(owner, servers.StartRabbitMQ)
	source := func(kind string, opts ...rabbitmq.SourceOption) func(*testing.T, string) *system {
		return func(t *testing.T, id string) *system {
			r := openRabbit(t, start(t), id, kind)
			r.add = r.publish
			r.read = func(b build) *weir.Stream[record] {
				all := append([]rabbitmq.SourceOption{r.login(b), rabbitmq.Queues(queuesOf(b.target)...)}, opts...)
				return b.fromEither(rabbitmq.Source(format.JSON[record](), all...), rabbitmq.Source(format.JSON[reordered](), all...))
			}
			return &r.system
		}
	}
	sink := func(t *testing.T, id string) *system {
		r := openRabbit(t, start(t), id, "classic")
		r.published = r.take
		r.write = func(b build, in *weir.Stream[record]) {
			to := rabbitmq.ToQueue(queuesOf(b.target)[0])
			b.toEither(in, rabbitmq.Sink(format.JSON[record](), r.login(b), to), rabbitmq.Sink(format.JSON[renamed](), r.login(b), to))
		}
		return &r.system
	}
	covers := []string{"rabbitmq"}
	return []adapter{
		{name: "rabbitmq-queue", covers: covers, consumes: true, exclusive: true, without: withoutReplay, open: source("quorum")},
		{
			name: "rabbitmq-queue-at-least-once", covers: covers, guarantee: atLeastOnce, consumes: true, exclusive: true,
			without: withoutReplay, open: source("classic", rabbitmq.AtLeastOnce()),
		},
		{name: "rabbitmq-stream", covers: covers, open: source("stream")},
		{name: "rabbitmq-sink", covers: covers, guarantee: atLeastOnce, without: withoutCheck, open: sink},
	}
}

// queuesOf returns the queues that share the records of a target. A sink writes to the first.
func queuesOf(target string) []string { return []string{target + "a", target + "b"} }

// rabbitSystem is a server with a user for one run.
type rabbitSystem struct {
	system
	t       *testing.T
	user    string
	channel *amqp.Channel
	taken   map[string][]record
}

func openRabbit(t *testing.T, server *servers.RabbitMQ, user, kind string) *rabbitSystem {
	conn, err := server.Dial(time.Hour)
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	r := &rabbitSystem{t: t, user: user, taken: map[string][]record{}}
	r.channel, err = conn.Channel()
	check(t, err)
	check(t, r.channel.Confirm(false))
	address, err := url.Parse(server.URL)
	check(t, err)
	r.proxy = servers.NewProxy(t, address.Host)
	r.create = func(target string) {
		for _, q := range queuesOf(target) {
			_, err := r.channel.QueueDeclare(q, true, false, false, false, amqp.Table{"x-queue-type": kind})
			check(t, err)
		}
	}
	r.setPassword = func(password string) {
		server.Eval(fmt.Sprintf(`M = rabbit_auth_backend_internal, U = <<%q>>, P = <<%q>>, All = <<".*">>, By = <<"test">>,
			catch M:add_user(U, P, By), ok = M:change_password(U, P, By), ok = M:set_permissions(U, <<"/">>, All, All, All, By).`,
			user, password))
	}
	return r
}

func (r *rabbitSystem) login(b build) rabbitmq.Option {
	return rabbitmq.URL(fmt.Sprintf("amqp://%s:%s@%s/", r.user, b.password, r.proxy.Address()))
}

func (r *rabbitSystem) publish(target string, records []record) {
	var confirmations []*amqp.DeferredConfirmation
	for _, rec := range records {
		c, err := r.channel.PublishWithDeferredConfirm("", queuesOf(target)[rec.ID%2], false, false,
			amqp.Publishing{MessageId: fmt.Sprint(rec.ID), Body: rec.json()})
		check(r.t, err)
		confirmations = append(confirmations, c)
	}
	for _, c := range confirmations {
		if !c.Wait() {
			r.t.Fatalf("RabbitMQ has not accepted a message for %s", target)
		}
	}
}

// take empties the sink's queue, and returns all that it has had.
func (r *rabbitSystem) take(target string) ([]record, error) {
	for {
		d, ok, err := r.channel.Get(queuesOf(target)[0], true)
		if !ok {
			return r.taken[target], err
		}
		r.taken[target] = append(r.taken[target], parse(d.Body))
	}
}
