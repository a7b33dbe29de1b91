package rabbitmq

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// sinkConfig holds the options of a sink.
type sinkConfig struct {
	connection
	exchange string
	key      string
	route    any // func(T) string
	id       any // func(T) string
}

type sinkOption func(*sinkConfig)

func (f sinkOption) applySink(c *sinkConfig) { f(c) }

// ToQueue writes to a queue.
func ToQueue(name string) SinkOption { return ToExchange("", name) }

// ToExchange writes to an exchange. All records have the given routing key, unless RoutingKey is
// set.
func ToExchange(exchange, routingKey string) SinkOption {
	return sinkOption(func(c *sinkConfig) { c.exchange, c.key = exchange, routingKey })
}

// RoutingKey sets the function that returns the routing key of a record. f must take the type of
// the sink's records.
func RoutingKey[T any](f func(T) string) SinkOption {
	return sinkOption(func(c *sinkConfig) { c.route = f })
}

// MessageID sets the function that returns the message id of a record. Consumers can use it to skip
// a message that was written twice. f must take the type of the sink's records.
func MessageID[T any](f func(T) string) SinkOption {
	return sinkOption(func(c *sinkConfig) { c.id = f })
}

// Sink returns a sink that writes each record at least once, as the body of a persistent message in
// format f. If a message is not routed to any queue, the job fails.
func Sink[T any](f format.Encoder[T], opts ...SinkOption) *SinkOf[T] {
	s := &SinkOf[T]{format: f}
	for _, o := range opts {
		o.applySink(&s.config)
	}
	return s
}

// SinkOf is the type of Sink.
type SinkOf[T any] struct {
	config sinkConfig
	format format.Encoder[T]
}

var _ operator.Sink[int] = (*SinkOf[int])(nil)

func (s *SinkOf[T]) check() error {
	c := &s.config
	_, routes := c.route.(func(T) string)
	_, names := c.id.(func(T) string)
	switch err := c.connection.check(); {
	case err != nil:
		return err
	case s.format == nil:
		return errors.New("the format is nil")
	case c.exchange == "" && c.key == "" && c.route == nil:
		return errors.New("no destination is given; add rabbitmq.ToQueue or rabbitmq.ToExchange")
	case c.route != nil && !routes:
		return fmt.Errorf("rabbitmq.RoutingKey is given a %T, the records are %v", c.route, reflect.TypeFor[T]())
	case c.id != nil && !names:
		return fmt.Errorf("rabbitmq.MessageID is given a %T, the records are %v", c.id, reflect.TypeFor[T]())
	}
	return format.Check(s.format)
}

// NewWriter implements operator.Sink.
func (s *SinkOf[T]) NewWriter(setup *operator.Setup) (operator.Writer[T], error) {
	if err := s.check(); err != nil {
		return nil, fmt.Errorf("write to RabbitMQ: %w", err)
	}
	w := &writer[T]{setup: setup, sink: s}
	w.route, _ = s.config.route.(func(T) string)
	w.id, _ = s.config.id.(func(T) string)
	return connector.NoteWriter(setup, w), nil
}

// writer writes over one connection. If the connection ends, the attempt fails, and the next one
// writes everything since the last checkpoint again.
type writer[T any] struct {
	setup *operator.Setup
	sink  *SinkOf[T]
	route func(T) string
	id    func(T) string

	conn      *link
	channel   *amqp.Channel
	accepted  bool                         // the server has accepted a message of the job, now or before a restore
	open      []*amqp.DeferredConfirmation // unconfirmed messages, oldest first
	openBytes int                          // of the messages since open was empty; the server may return them all
	watching  sync.WaitGroup
	returned  chan amqp.Return // messages without a queue; a return arrives before the confirmation
	closed    chan *amqp.Error // the reason if the server has closed the channel
}

// The writer waits for confirmations when maxOpen messages, or maxOpenBytes, are unconfirmed.
const maxOpen, maxOpenBytes = 4096, 32 << 20

// Open implements operator.Opener.
func (w *writer[T]) Open() error {
	rt, uid, server := w.setup.Runtime(), w.setup.UID(), w.sink.config.server()
	rt.Waiting(uid, server, nil)
	w.accepted = rt.Restored
	conn, err := w.sink.config.dial(rt.Context, nil)
	if err != nil {
		rt.Waiting(uid, server, err)
		return fatalIfPermanent(rt, err, w.accepted)
	}
	w.conn = conn
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 1))
	w.watching.Go(func() {
		for b := range blocked { // until the connection ends
			var err error
			if b.Active {
				err = fmt.Errorf("it blocks publishers: %s; rabbitmq-diagnostics alarms shows on which node", b.Reason)
			}
			rt.Waiting(uid, server, err)
		}
	})
	if err := conn.inTime(func() (err error) {
		if w.channel, err = conn.Channel(); err != nil {
			return err
		}
		return w.channel.Confirm(false)
	}); err != nil {
		return fmt.Errorf("write to RabbitMQ: open a channel: %w", err)
	}
	w.returned = w.channel.NotifyReturn(make(chan amqp.Return, maxOpen)) // never full: it has room for all unconfirmed messages
	w.closed = w.channel.NotifyClose(make(chan *amqp.Error, 1))
	return nil
}

// closeReason returns the server's reason for closing the channel after a call has failed with err,
// or nil if there is none. The library fails calls with ErrClosed before it reports the reason.
func (w *writer[T]) closeReason(err error) *amqp.Error {
	if len(w.closed) == 0 && !errors.Is(err, amqp.ErrClosed) {
		return nil
	}
	select {
	case reason := <-w.closed:
		return reason
	case <-w.setup.Runtime().Context.Done():
		return nil
	}
}

// failed returns the error of a channel, with the server's reason if there is one.
func (w *writer[T]) failed(what string, err error) error {
	if reason := w.closeReason(err); reason != nil {
		err = reason
	}
	err = fmt.Errorf("%s: %w", what, err)
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.PreconditionFailed { // because of the message, for example its length
		return operator.Fatal(fmt.Errorf("RabbitMQ does not accept a message: %w", err))
	}
	w.setup.Runtime().Waiting(w.setup.UID(), w.sink.config.server(), err)
	return fatalIfPermanent(w.setup.Runtime(), err, w.accepted)
}

// Write implements operator.Writer.
func (w *writer[T]) Write(v T) error {
	c := &w.sink.config
	body, err := w.sink.format.Append(nil, v)
	if err != nil {
		return poison.OfRecord(format.Final(err))
	}
	m := amqp.Publishing{Body: body, DeliveryMode: amqp.Persistent}
	key := c.key
	if w.route != nil {
		key = w.route(v)
	}
	if w.id != nil {
		m.MessageId = w.id(v)
	}
	if err := cmp.Or(short("routing key", key), short("message id", m.MessageId)); err != nil {
		return err
	}
	if at := w.setup.Runtime().Time; at != operator.NoTime && at >= 0 {
		m.Timestamp = operator.EventTime(at)
	}
	d, err := w.channel.PublishWithDeferredConfirm(c.exchange, key, true, false, m)
	if err != nil {
		return w.failed(fmt.Sprintf("write %d bytes to RabbitMQ, exchange %q, routing key %q", len(body), c.exchange, userdata.Of(key)), err)
	}
	w.open, w.openBytes = append(w.open, d), w.openBytes+len(body)
	switch {
	case w.openBytes >= maxOpenBytes:
		return w.settle(0)
	case len(w.open) >= maxOpen:
		return w.settle(maxOpen / 2)
	}
	return nil
}

// short returns an error for a text that is too long for the protocol. The library would close the
// connection.
func short(what, text string) error {
	if len(text) > 255 {
		return poison.OfRecord(operator.Fatal(fmt.Errorf("the %s of a record has %d bytes, RabbitMQ has room for 255: %.40s…", what, len(text), userdata.Of(text))))
	}
	return nil
}

var errNotTaken = errors.New("a message was not accepted, or the connection has ended")

// settle waits until the server has confirmed all messages except the newest left ones.
func (w *writer[T]) settle(left int) error {
	n := len(w.open) - left
	for _, d := range w.open[:n] {
		ok, err := d.WaitContext(w.setup.Runtime().Context)
		if err != nil {
			return fmt.Errorf("wait for RabbitMQ to confirm messages: %w", err)
		}
		select {
		case r, ok := <-w.returned:
			if ok {
				return w.unrouted(r)
			}
		default:
		}
		if !ok {
			return w.failed("write to RabbitMQ", errNotTaken)
		}
		w.accepted = true
	}
	if w.open = append(w.open[:0], w.open[n:]...); left == 0 {
		w.openBytes = 0
	}
	return nil
}

// unrouted returns the error for a message without a queue. It is fatal, unless messages with the
// same routing key have arrived before, or the queue exists and only its node is down.
func (w *writer[T]) unrouted(r amqp.Return) error {
	err := fmt.Errorf("no queue gets messages with exchange %q, routing key %q: %s; bind one", r.Exchange, userdata.Of(r.RoutingKey), r.ReplyText)
	if w.accepted && w.route == nil {
		return err
	}
	if r.Exchange == "" {
		ch, asked := w.conn.Channel()
		if asked == nil {
			_, asked = ch.QueueDeclarePassive(r.RoutingKey, false, false, false, false, nil)
		}
		if !refused(asked) {
			return errors.Join(err, asked)
		}
	}
	if w.route == nil {
		return w.setup.Runtime().Refused(err, false)
	}
	return operator.Fatal(err)
}

// Prepare implements operator.Preparer. It waits until the server has confirmed all messages.
func (w *writer[T]) Prepare(stream.CheckpointID) error { return w.settle(0) }

// Close implements operator.Closer.
func (w *writer[T]) Close() error {
	if w.conn == nil {
		return nil
	}
	defer w.watching.Wait()
	return w.conn.end()
}
