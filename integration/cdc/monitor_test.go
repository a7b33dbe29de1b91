//go:build servers

package cdc

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/operator"
)

// monitor keeps what the readers of a source pass to the runtime for weir describe.
type monitor struct {
	mu       sync.Mutex
	warnings []string
	wait     string // "" if the source does not wait
}

// monitored is a source whose readers report to a monitor.
type monitored[T any] struct {
	weir.Source[T]
	m *monitor
}

func withMonitor[T any](source weir.Source[T]) (weir.Source[T], *monitor) {
	m := &monitor{}
	return monitored[T]{source, m}, m
}

func (s monitored[T]) UnwrapConnector() any { return s.Source }

func (s monitored[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	c.Monitor = s.m
	return s.Source.NewReader(c)
}

func (m *monitor) Warn(_, text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.warnings = append(m.warnings, text)
}

func (m *monitor) Waiting(_, _ string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.wait = ""
	if err != nil {
		m.wait = err.Error()
	}
}

// warned returns the warnings that contain a text.
func (m *monitor) warned(text string) []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(m.warnings), func(w string) bool { return !strings.Contains(w, text) })
}

// awaitWarning returns the first warning that contains a text.
func (m *monitor) awaitWarning(t *testing.T, text string) string {
	t.Helper()
	until(t, "the warning "+text, func() bool { return len(m.warned(text)) > 0 })
	return m.warned(text)[0]
}

// awaitWait returns what the source waits for when that contains a text. For "" it waits until the source does not.
func (m *monitor) awaitWait(t *testing.T, text string) (wait string) {
	t.Helper()
	until(t, "the wait "+text, func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		wait = m.wait
		return strings.Contains(wait, text) && (wait == "") == (text == "")
	})
	return wait
}
