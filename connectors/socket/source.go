package socket

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
)

// Option configures Lines.
type Option func(*config)

type config struct{ reconnect bool }

// Reconnect connects again after a server has closed the connection or can't be reached. The input
// then never ends.
func Reconnect() Option { return func(c *config) { c.reconnect = true } }

// Lines returns a source of the lines that the servers at these addresses (HOST:PORT) send, without
// the line end \n or \r\n. The last line needs no line end, unless the connection broke.
func Lines(addresses []string, opts ...Option) *Source {
	s := &Source{addresses: slices.Compact(slices.Sorted(slices.Values(addresses)))}
	for _, o := range opts {
		o(&s.config)
	}
	return s
}

// Source is the type of Lines.
type Source struct {
	config    config
	addresses []string // sorted
}

var _ operator.Source[string] = (*Source)(nil)

// NewReader implements operator.Source.
func (s *Source) NewReader(c *operator.SourceContext) (operator.Reader[string], error) {
	return connector.Note(c, s, &reader{c: c, config: s.config, addresses: s.addresses}), nil
}

// NewEnumerator implements operator.Source.
func (s *Source) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) {
	if len(s.addresses) == 0 {
		return nil, errors.New("read lines of sockets: no address is given")
	}
	for _, a := range s.addresses {
		if _, port, err := net.SplitHostPort(a); err != nil || port == "" {
			return nil, fmt.Errorf("read lines of a socket: address %q is not HOST:PORT", a)
		}
	}
	return &enumerator{addresses: s.addresses, given: map[string]bool{}}, nil
}

// enumerator assigns each address to one reader. NB: persisted: its state and the splits are the
// addresses as they were given.
type enumerator struct {
	addresses []string
	given     map[string]bool
	notify    func()
}

// Connector names the format of the splits; see operator.SourceInfo.
func (*enumerator) Connector() string { return position.Socket }

// Start implements operator.Enumerator.
func (e *enumerator) Start(state [][]byte, notify func()) error {
	e.notify = notify
	for _, a := range state {
		if slices.Contains(e.addresses, string(a)) { // the readers drop the others
			e.given[string(a)] = true
		}
	}
	return nil
}

// Next implements operator.Enumerator.
func (e *enumerator) Next(reader, readers, _ int) (splits [][]byte, none bool, err error) {
	none = true
	for i, a := range e.addresses {
		if e.given[a] {
			continue
		}
		if i%readers != reader {
			none = false
			continue
		}
		e.given[a] = true
		splits = append(splits, []byte(a))
	}
	if none && len(splits) > 0 {
		e.notify() // the other readers can now learn that there are no more addresses
	}
	return splits, none, nil
}

// Snapshot implements operator.Enumerator.
func (e *enumerator) Snapshot(dst [][]byte) ([][]byte, error) {
	for _, a := range slices.Sorted(maps.Keys(e.given)) {
		dst = append(dst, []byte(a))
	}
	return dst, nil
}

// Close implements operator.Enumerator.
func (e *enumerator) Close() error { return nil }
