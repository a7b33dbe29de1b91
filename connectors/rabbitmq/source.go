package rabbitmq

import (
	"fmt"
	"maps"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/internal/rowtype"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
)

// Message is a message of RabbitMQ with all its fields.
type Message struct {
	Queue      string // the queue that it was read from
	ID         string // message id
	Exchange   string // the exchange that it was sent to
	RoutingKey string
	Time       time.Time // with a resolution of a second; zero if the message has none
	Headers    map[string]any
	Body       []byte
}

// Source returns a source of the bodies of messages, in format f. A record's event time is the
// timestamp of its message, if it has one.
//
// If a body can't be decoded, the job fails and names the queue and the message id. To continue
// without such messages, read Messages and parse them in an operator with weir.DeadLetters.
func Source[T any](f format.Decoder[T], opts ...SourceOption) *SourceOf[T] {
	s := &SourceOf[T]{config: newSourceConfig(opts), decoder: f, mistake: format.Check(f)}
	if f != nil {
		s.read = readWith(f)
	}
	return s
}

// readWith returns the function that passes the body of a message to f.
func readWith[T any](f format.Decoder[T]) func(string, *amqp.Delivery) (T, error) {
	return func(_ string, d *amqp.Delivery) (T, error) { return f.Decode(d.Body) }
}

// Messages returns a source of whole messages.
func Messages(opts ...SourceOption) *SourceOf[Message] {
	return &SourceOf[Message]{config: newSourceConfig(opts), read: func(queue string, d *amqp.Delivery) (Message, error) {
		return Message{queue, d.MessageId, d.Exchange, d.RoutingKey, d.Timestamp.UTC(), d.Headers, d.Body}, nil
	}}
}

// SourceOf is the type of Source and Messages.
type SourceOf[T any] struct {
	config  sourceConfig
	read    func(queue string, d *amqp.Delivery) (T, error)
	decoder format.Decoder[T] // nil for Messages
	mistake error             // error in the definition of the format
}

var _ operator.Source[int] = (*SourceOf[int])(nil)

// NewReader implements operator.Source.
func (s *SourceOf[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	r := &reader[T]{c: c, source: s, record: s.read, queues: map[string]*reading{}}
	if s.decoder != nil {
		r.record = readWith(rowtype.WithWarnings(s.decoder, rowtype.NewWarnings(c)))
	}
	return connector.Note(c, s, r), nil
}

// NewEnumerator implements operator.Source.
func (s *SourceOf[T]) NewEnumerator(c *operator.SourceContext) (operator.Enumerator, error) {
	err := s.config.check()
	switch {
	case s.read == nil:
		return nil, fmt.Errorf("read from RabbitMQ: the format is nil")
	case s.mistake != nil:
		return nil, fmt.Errorf("read from RabbitMQ: %w", s.mistake)
	case err != nil:
		return nil, fmt.Errorf("read from RabbitMQ: %w", err)
	}
	return &enumerator{c: c, names: s.config.queues, given: map[string]bool{}}, nil
}

// enumerator assigns each queue to one reader, by the queue's index in names. Its state has the
// assigned queues.
type enumerator struct {
	c      *operator.SourceContext
	names  []string // sorted
	given  map[string]bool
	notify func()
}

// Connector names the format of the splits; see operator.SourceInfo.
func (*enumerator) Connector() string { return position.RabbitMQ }

// Start implements operator.Enumerator.
func (e *enumerator) Start(state [][]byte, notify func()) error {
	e.notify = notify
	for _, b := range state {
		q, err := decodeQueue(b)
		if err != nil {
			return err
		}
		e.given[q.name] = true
	}
	return e.checkRenamed()
}

// Next implements operator.Enumerator.
func (e *enumerator) Next(reader, readers, _ int) (splits [][]byte, none bool, err error) {
	left := 0
	for i, name := range e.names {
		switch {
		case e.given[name]:
		case i%readers == reader:
			e.given[name] = true
			splits = append(splits, newQueue(name).encode())
		default:
			left++
		}
	}
	if left == 0 && len(splits) > 0 {
		e.notify() // other readers can now learn that there are no more queues
	}
	return splits, left == 0, nil
}

// Snapshot implements operator.Enumerator.
func (e *enumerator) Snapshot(dst [][]byte) ([][]byte, error) {
	for _, name := range slices.Sorted(maps.Keys(e.given)) {
		dst = append(dst, newQueue(name).encode())
	}
	return dst, nil
}

// Close implements operator.Enumerator.
func (e *enumerator) Close() error { return nil }
