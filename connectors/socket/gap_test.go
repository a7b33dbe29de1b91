package socket

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/weirstream/weir/connectors/internal/pushed"
	"github.com/weirstream/weir/operator"
)

// warnings is an operator.Monitor that queues the warnings.
type warnings chan string

func (w warnings) Warn(_, text string)         { w <- text }
func (warnings) Waiting(string, string, error) {}

// TestGaps: each attempt warns once if one of its connections follows another one.
func TestGaps(t *testing.T) {
	for name, c := range map[string]struct {
		incarnation          uint64
		hasState, knowsSplit bool
		connections, want    int
	}{
		"the first connection":         {incarnation: 1, connections: 1},
		"new connections":              {incarnation: 1, connections: 3, want: 1},
		"a restart":                    {incarnation: 2, hasState: true, knowsSplit: true, connections: 3, want: 1},
		"an upgrade":                   {incarnation: 1, hasState: true, knowsSplit: true, connections: 1, want: 1},
		"a restart without checkpoint": {incarnation: 2, connections: 1, want: 1},
		"a new address in an upgrade":  {incarnation: 1, hasState: true, connections: 1},
	} {
		got := make(warnings, c.connections)
		rt := &operator.Runtime{Context: t.Context(), Log: slog.New(slog.DiscardHandler), Monitor: got, Incarnation: c.incarnation, Restored: c.hasState}
		r := &reader{c: &operator.SourceContext{Runtime: rt}}
		r.Init(t.Context(), func() {}, ahead)
		gaps := pushed.NewGaps(r.c, c.knowsSplit)
		for range c.connections {
			address := sends(t, "line\n")
			if _, err := r.read(r.Add(address, address), &gaps); err != nil {
				t.Fatal(err)
			}
		}
		if len(got) != c.want || c.want > 0 && !strings.Contains(<-got, "127.0.0.1:") {
			t.Errorf("%s: %d warnings, want %d", name, len(got), c.want)
		}
	}
}
