package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/connectors/internal/pushed"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/operator"
)

const (
	// heartbeat is the interval of heartbeats. A connection without any for twice that time is
	// closed.
	heartbeat = 10 * time.Second
	// connecting is the timeout for connecting and logging in, and again for opening a channel and
	// subscribing. A queue without a leader may never respond.
	connecting = 30 * time.Second
	// closing is how long Close waits for the server's response. During an alarm about memory or
	// disk, a server reads nothing from publishers and does not respond.
	closing = 2 * time.Second
)

// link is a connection that can be closed even if the server does not respond.
type link struct {
	*amqp.Connection
	socket       net.Conn
	stopWatching func() bool // stop function of the context.AfterFunc in dial
}

// dial connects to the server. When ctx is done, pending calls return after the time closing at the
// latest. If room is not nil, the connection is not read while that is full.
func (c *connection) dial(ctx context.Context, room *pushed.Room) (*link, error) {
	l := &link{stopWatching: func() bool { return true }}
	conn, err := amqp.DialConfig(c.url, amqp.Config{
		TLSClientConfig: c.tls.Clone(), Heartbeat: heartbeat, Locale: "en_US",
		Properties: amqp.Table{"product": "Weir"},
		Dial: func(network, address string) (net.Conn, error) {
			d := net.Dialer{Timeout: connecting}
			socket, err := d.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			if room != nil {
				socket = throttle(socket, room)
			}
			l.socket = socket
			l.stopWatching = context.AfterFunc(ctx, func() { l.closeAfter(closing) })
			return socket, socket.SetDeadline(time.Now().Add(connecting)) // the library removes the deadline after the login
		},
	})
	if err != nil {
		l.stopWatching()
		return nil, fmt.Errorf("connect to RabbitMQ: %w", err)
	}
	l.Connection = conn
	return l, nil
}

// closeAfter closes the socket after d, which ends all pending calls.
func (l *link) closeAfter(d time.Duration) *time.Timer {
	return time.AfterFunc(d, func() { l.socket.Close() })
}

// inTime calls f, and closes the socket if that takes longer than connecting.
func (l *link) inTime(f func() error) error {
	late := l.closeAfter(connecting)
	err := f()
	if !late.Stop() {
		return errors.Join(fmt.Errorf("RabbitMQ has not responded in %v", connecting), err)
	}
	return err
}

// end closes the connection.
func (l *link) end() error {
	defer l.stopWatching()
	defer l.closeAfter(closing).Stop()
	if err := l.Close(); err != nil && !errors.Is(err, amqp.ErrClosed) {
		return fmt.Errorf("close the connection to RabbitMQ: %w", err)
	}
	return nil
}

// temporary are texts in refusals that end by themselves: when a node is back, another consumer has
// ended, or there are fewer connections. The server uses the same codes for them as for permanent
// ones.
var temporary = []string{"down or inaccessible", "is down", "stopped by supervisor", "due to timeout", "limit (", "exclusive use", "running replica"}

// refused reports whether the server has refused a request permanently. A lost connection does not
// count, although the library returns the same error for one that is lost during the login.
func refused(err error) bool {
	e, ok := errors.AsType[*amqp.Error](err)
	return ok && slices.Contains([]int{amqp.NotFound, amqp.AccessRefused, amqp.NotAllowed, amqp.PreconditionFailed}, e.Code) &&
		!slices.ContainsFunc(temporary, func(part string) bool { return strings.Contains(e.Reason, part) })
}

// notRabbitMQ reports whether the server is not RabbitMQ, or whether only one side uses TLS.
func notRabbitMQ(err error) bool {
	e, ok := errors.AsType[*amqp.Error](err)
	return network.TLSRefused(err) || ok && slices.ContainsFunc([]*amqp.Error{amqp.ErrFrame, amqp.ErrFrameTooLarge, amqp.ErrSyntax},
		func(garbled *amqp.Error) bool { return strings.Contains(e.Reason, garbled.Reason) })
}

// fatalIfPermanent makes an error fatal if a restart can't solve it: a refusal, or a server that is
// not RabbitMQ, at the job's first contact. accepted means that the server has accepted the job
// before. Then the next attempt may succeed, for example with a new password.
func fatalIfPermanent(rt *operator.Runtime, err error, accepted bool) error {
	switch {
	case accepted || rt.Restored:
	case refused(err):
		return rt.Refused(fmt.Errorf("RabbitMQ refuses: %w", err), false)
	case notRabbitMQ(err):
		return operator.Fatal(fmt.Errorf("the server at that address is not RabbitMQ, or only one side uses TLS: %w", err))
	}
	return err
}
