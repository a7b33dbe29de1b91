package rabbitmq

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Option configures a source or a sink.
type Option interface {
	SourceOption
	SinkOption
}

// SourceOption configures a source.
type SourceOption interface{ applySource(*sourceConfig) }

// SinkOption configures a sink.
type SinkOption interface{ applySink(*sinkConfig) }

// connection holds the options that sources and sinks share.
type connection struct {
	url string
	tls *tls.Config
}

type option func(*connection)

func (f option) applySource(c *sourceConfig) { f(&c.connection) }
func (f option) applySink(c *sinkConfig)     { f(&c.connection) }

// URL sets the address of the server: amqp://user:password@host:5672/vhost, or amqps:// with TLS.
func URL(url string) Option { return option(func(c *connection) { c.url = url }) }

// TLS sets certificates and CAs for amqps://. The default is the system's CAs.
func TLS(config *tls.Config) Option { return option(func(c *connection) { c.tls = config }) }

func (c *connection) check() error {
	if c.url == "" {
		return errors.New(`no server is given; add rabbitmq.URL("amqp://user:password@host:5672/")`)
	}
	_, err := amqp.ParseURI(c.url)
	if _, ok := errors.AsType[*url.Error](err); ok { // it quotes the URL with the password
		err = errors.New("it is not valid; check the port, and escape the password with url.UserPassword")
	}
	if err != nil {
		return fmt.Errorf("rabbitmq.URL: %w", err)
	}
	return nil
}

// server returns the address for messages. It has no credentials.
func (c *connection) server() string {
	u, _ := amqp.ParseURI(c.url) // check has done that
	return "RabbitMQ at " + net.JoinHostPort(u.Host, strconv.Itoa(u.Port))
}

// sourceConfig holds the options of a source.
type sourceConfig struct {
	connection
	queues      []string
	prefetch    int
	atLeastOnce bool
}

type sourceOption func(*sourceConfig)

func (f sourceOption) applySource(c *sourceConfig) { f(c) }

// Queues sets the queues to read.
func Queues(names ...string) SourceOption {
	return sourceOption(func(c *sourceConfig) { c.queues = append(c.queues, names...) })
}

// Prefetch sets how many messages of a queue may be read and not yet acknowledged. The default is
// 30,000. Messages are acknowledged when a checkpoint completes, so this is also the largest number
// that can be read between two checkpoints.
func Prefetch(messages int) SourceOption {
	return sourceOption(func(c *sourceConfig) { c.prefetch = messages })
}

// AtLeastOnce reads messages without ids. After a failure some may be read twice, and the job warns.
func AtLeastOnce() SourceOption { return sourceOption(func(c *sourceConfig) { c.atLeastOnce = true }) }

const (
	defaultPrefetch = 30_000
	maxPrefetch     = 1<<16 - 1 // limit of the protocol
)

func newSourceConfig(opts []SourceOption) sourceConfig {
	c := sourceConfig{prefetch: defaultPrefetch}
	for _, o := range opts {
		o.applySource(&c)
	}
	c.queues = slices.Compact(slices.Sorted(slices.Values(c.queues)))
	return c
}

func (c *sourceConfig) check() error {
	switch err := c.connection.check(); {
	case err != nil:
		return err
	case len(c.queues) == 0:
		return errors.New("no queues are given; add rabbitmq.Queues")
	case slices.Contains(c.queues, ""):
		return errors.New("the name of a queue is empty")
	case c.prefetch < 1 || c.prefetch > maxPrefetch:
		return fmt.Errorf("rabbitmq.Prefetch is %d; it must be 1 to %d", c.prefetch, maxPrefetch)
	}
	return nil
}
