package http

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/weirstream/weir/internal/connector"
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
//
// After an upgrade or a restart, a URL continues from its position if only its credentials have
// changed: user and password, a value of Env.Secret, or a query parameter such as token or api_key.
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
	return connector.Note(c, s, &reader{c: c, config: &s.config, addresses: newAddresses(s.urls), streams: map[string]*position{}}), nil
}

// NewEnumerator implements operator.Source.
func (s *EventSource) NewEnumerator(c *operator.SourceContext) (operator.Enumerator, error) {
	if len(s.urls) == 0 {
		return nil, errors.New("read events: no URL is given")
	}
	all := newAddresses(s.urls)
	for _, a := range all {
		if err := a.check(); err != nil && !isWebSocket(a.url) {
			return nil, fmt.Errorf("read events: %w", err)
		}
	}
	return &enumerator{c: c, addresses: all, given: map[string]position{}}, nil
}

// enumerator assigns each URL to one reader. Its state has the assigned streams, also those that the
// program does not name any more; their positions are in the state of the readers.
type enumerator struct {
	c         *operator.SourceContext
	addresses addresses
	given     map[string]position // by Sum
	notify    func()
}

// Connector names the format of the splits; see operator.SourceInfo.
func (*enumerator) Connector() string { return "http" }

// Start implements operator.Enumerator.
func (e *enumerator) Start(state [][]byte, notify func()) error {
	e.notify = notify
	if len(state) > 0 && e.c.OnCopy {
		err := e.checkCopy(state)
		if err != nil {
			return err
		}
	}
	for _, b := range state {
		old, err := decodePosition(b)
		if err != nil {
			return err
		}
		a, p, moved := e.addresses.restore(old, e.c.OnCopy)
		_, twice := e.given[p.Sum]
		switch {
		case twice && a != nil:
			return operator.Fatal(fmt.Errorf("the snapshot has several streams that differ from %s only in credentials, so it is not clear "+
				"which one to continue; run the program once with all their URLs in http.Events, and then remove those that it shall not read", a.shown))
		case moved:
			e.c.Warn(e.c.UID, fmt.Sprintf("%s continues from the position of the same path on another server; "+
				"events are lost or repeated unless both give them the same ids", p.URL))
		case a == nil && !old.Unused:
			e.c.Warn(e.c.UID, fmt.Sprintf("%s is not read any more, because the program does not name it; its position is kept. "+
				"A new URL is read from its start, even if it has the same events", p.URL))
		case a != nil && old.Sum != p.Sum && a.url != old.URL && sumOf(a.url) != old.Sum:
			e.c.Warn(e.c.UID, fmt.Sprintf("%s has other credentials than in the snapshot; it counts as the same stream, and continues from its position", p.URL))
		}
		e.given[p.Sum] = p
	}
	return nil
}

// Next implements operator.Enumerator.
func (e *enumerator) Next(reader, readers, _ int) (splits [][]byte, none bool, err error) {
	left := 0
	for i, a := range e.addresses {
		switch _, given := e.given[a.sum]; {
		case given:
		case i%readers == reader:
			e.given[a.sum] = a.start()
			splits = append(splits, a.start().encode())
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
	for _, sum := range slices.Sorted(maps.Keys(e.given)) {
		dst = append(dst, e.given[sum].encode())
	}
	return dst, nil
}

// Close implements operator.Enumerator.
func (e *enumerator) Close() error { return nil }
