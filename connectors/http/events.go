package http

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/weirstream/weir/connectors/internal/pushed"
	"github.com/weirstream/weir/operator"
)

// Event is an event of a stream.
type Event struct {
	ID   string
	Type string // "message" if the server sends no type
	Data string
}

// Option configures Events and Webhook.
type Option func(*config)

type config struct {
	client    *http.Client
	header    http.Header
	batch     int
	subscribe string
}

// Header adds a header to each request, such as Authorization.
func Header(name, value string) Option { return func(c *config) { c.header.Add(name, value) } }

// Client sets the HTTP client, for example for certificates and proxies. The default is
// http.DefaultClient.
func Client(client *http.Client) Option { return func(c *config) { c.client = client } }

func newConfig(opts []Option) config {
	c := config{client: http.DefaultClient, header: http.Header{}, batch: defaultBatch}
	for _, o := range opts {
		o(&c)
	}
	return c
}

// Events returns a source of the events of one or several streams. A URL with ws:// or wss:// is a
// WebSocket; each of its messages is an event without an id.
func Events(urls []string, opts ...Option) *EventSource {
	return &EventSource{config: newConfig(opts), urls: slices.Compact(slices.Sorted(slices.Values(urls)))}
}

// EventSource is the type of Events.
type EventSource struct {
	config config
	urls   []string
}

var _ operator.Source[Event] = (*EventSource)(nil)

// NewReader implements operator.Source.
func (s *EventSource) NewReader(c *operator.SourceContext) (operator.Reader[Event], error) {
	return &reader{c: c, config: &s.config, streams: map[string]*position{}, Splits: pushed.Splits{}}, nil
}

// NewEnumerator implements operator.Source.
func (s *EventSource) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) {
	if len(s.urls) == 0 {
		return nil, errors.New("read events: no URL is given")
	}
	for _, u := range s.urls {
		if err := checkURL(u); err != nil && !isWebSocket(u) {
			return nil, fmt.Errorf("read events: %w", err)
		}
	}
	return &enumerator{urls: s.urls, given: map[string]bool{}}, nil
}

func checkURL(text string) error {
	u, err := url.Parse(text)
	if err == nil && (u.Scheme != "http" && u.Scheme != "https" || u.Host == "") {
		err = errors.New("it must begin with http:// or https://")
	}
	if err != nil {
		return fmt.Errorf("URL %q: %w", text, err)
	}
	return nil
}

// enumerator assigns each URL to one reader. Its state has the assigned URLs; their positions are
// in the state of the readers.
type enumerator struct {
	urls   []string // sorted
	given  map[string]bool
	notify func()
}

// Start implements operator.Enumerator.
func (e *enumerator) Start(state [][]byte, notify func()) error {
	e.notify = notify
	for _, b := range state {
		p, err := decodePosition(b)
		if err != nil {
			return err
		}
		e.given[p.URL] = true
	}
	return nil
}

// Next implements operator.Enumerator.
func (e *enumerator) Next(reader, readers, _ int) (splits [][]byte, none bool, err error) {
	left := 0
	for i, u := range e.urls {
		switch {
		case e.given[u]:
		case i%readers == reader:
			e.given[u] = true
			splits = append(splits, position{URL: u}.encode())
		default:
			left++
		}
	}
	if left == 0 && len(splits) > 0 {
		e.notify() // the others may be told that there are no more
	}
	return splits, left == 0, nil
}

// Snapshot implements operator.Enumerator.
func (e *enumerator) Snapshot(dst [][]byte) ([][]byte, error) {
	for _, u := range slices.Sorted(maps.Keys(e.given)) {
		dst = append(dst, position{URL: u}.encode())
	}
	return dst, nil
}

// Close implements operator.Enumerator.
func (e *enumerator) Close() error { return nil }
