package http

import (
	"maps"
	"slices"
	"strconv"

	"github.com/weirstream/weir/operator"
)

type Event struct{ ID, Data string }

// reader embeds the interface for the methods that the page does not show.
type reader struct {
	operator.Reader[Event]
	Splits  map[string]struct{ Name string }
	c       *operator.SourceContext
	streams map[string]*position
	unused  [][]byte
}

var _ operator.Reader[Event] = (*reader)(nil)

// Snapshot implements operator.Reader.
func (r *reader) Snapshot(dst [][]byte) ([][]byte, error) {
	for _, sum := range slices.Sorted(maps.Keys(r.streams)) {
		dst = append(dst, r.streams[sum].encode())
	}
	return append(dst, r.unused...), nil
}

// skips reports whether the event after p is to be dropped. Only an event with an id of its own has
// a position.
func (r *reader) skips(p *position, e Event) bool {
	if r.c.Screen == nil || e.ID == "" || e.ID == p.Last {
		return false
	}
	at := operator.Position{Split: r.Splits[p.Sum].Name + ", event " + strconv.Quote(e.ID)}
	return r.c.Screen.Wants(at.Split, 0, 0) && r.c.Screen.Skip(at, []byte(e.Data))
}
