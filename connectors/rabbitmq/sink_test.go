package rabbitmq

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/operator"
)

// TestCloseReason checks that a write to a closed channel fails with the server's reason, whenever
// the library reports it. Without the reason a refusal would look like a lost connection.
func TestCloseReason(t *testing.T) {
	missing := &amqp.Error{Code: amqp.NotFound, Reason: "NOT_FOUND - no exchange 'none'", Server: true}
	tooLong := &amqp.Error{Code: amqp.PreconditionFailed, Server: true}
	for name, c := range map[string]struct {
		call          error
		before, after *amqp.Error // the reason, if it arrives before or after the call fails
		want          error
		fatal         bool
	}{
		"early reason":          {call: amqp.ErrClosed, before: missing, want: missing, fatal: true},
		"late reason":           {call: amqp.ErrClosed, after: missing, want: missing, fatal: true},
		"late, for a message":   {call: amqp.ErrClosed, after: tooLong, want: tooLong, fatal: true},
		"canceled":              {call: amqp.ErrClosed, want: amqp.ErrClosed},
		"nack, closed channel":  {call: errNotTaken, before: missing, want: missing, fatal: true},
		"nack, channel is open": {call: errNotTaken, after: missing, want: errNotTaken},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			w := &writer[string]{
				setup:  operator.NewSetup(operator.SetupOptions{UID: "out", Runtime: &operator.Runtime{Context: ctx}}),
				sink:   Sink(format.Text(), URL("amqp://127.0.0.1"), ToExchange("none", "")),
				closed: make(chan *amqp.Error, 1),
			}
			if c.before != nil {
				w.closed <- c.before
			}
			result := make(chan error)
			go func() { result <- w.failed("write", c.call) }()
			synctest.Wait()
			if c.after != nil {
				w.closed <- c.after
			} else {
				cancel()
			}
			if err := <-result; !errors.Is(err, c.want) || operator.IsFatal(err) != c.fatal {
				t.Errorf("%s: got %v, fatal: %t; want %v, fatal: %t", name, err, operator.IsFatal(err), c.want, c.fatal)
			}
		})
	}
}
