package tables

import (
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
)

// link sets state.linked for the states of windows and joins. Two kinds of runtime state are not
// linked: the current versions of a temporal join, which depend on no other state, and the timers
// of an operator without windows or a join, which the user has set.
func link(all []*state) []*state {
	own := func(s *state) bool {
		return s.Keyed() && strings.HasPrefix(s.Name, "weir.") && s.Name != operator.CurrentState
	}
	for _, s := range all {
		s.linked = own(s) && slices.ContainsFunc(all, func(o *state) bool {
			return o.Op.Uid == s.Op.Uid && own(o) && o.Kind != metapb.StateKind_STATE_KIND_TIMER
		})
	}
	return all
}

// checkLinked refuses inputs that contain only some of an operator's linked states. It applies to
// tables that are imported into a snapshot other than the one that they were exported from.
func checkLinked(inputs []input, all []*state) error {
	for _, s := range all {
		i := slices.IndexFunc(inputs, func(in input) bool { return in.linked && in.Op.Uid == s.Op.Uid })
		if s.linked && i >= 0 && !slices.ContainsFunc(inputs, func(in input) bool { return in.Op.Uid == s.Op.Uid && in.Name == s.Name }) {
			return refuse("%v is only a part of its windows or join, and there is no file for %q: "+
				"change the file within its export, or import a folder with all of the operator's files", inputs[i].state, s.Name)
		}
	}
	return nil
}

// identity hashes the parts of an entry that other linked states depend on: its key, its window or
// time, and everything in a list of windows except the accumulators. It returns 0 if t is not
// linked.
func (t *table) identity(e *entry) uint64 {
	if !t.linked {
		return 0
	}
	t.id = append(append(t.id[:0], e[keyPart]...), e[mapKeyPart]...)
	if t.Kind == metapb.StateKind_STATE_KIND_TIMER {
		t.id = append(t.id, e[timePart]...)
	} else if t.Kind == metapb.StateKind_STATE_KIND_LIST && (t.Name == operator.WindowsState || t.Name == operator.SessionsState) {
		l, d := t.columns[len(t.columns)-1].l, decoder{rest: e[valuePart]}
		acc := slices.IndexFunc(l.Elem.Fields, func(f layout.Field) bool { return f.Name == "Acc" })
		for _, window := range d.decode(l).([]any) {
			if acc >= 0 {
				window.([]any)[acc] = nil
			}
			t.id = fmt.Appendln(t.id, window)
		}
	}
	return xxh3.Hash(t.id)
}
