package statecheck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
)

// Names of the runtime's states (package operator) and parts of shapes (package window). Snapshots
// and plans store them, so they never change.
const (
	runtimePrefix    = "weir."
	timersState      = "weir.timers"
	eventTimersState = "weir.event-timers"
	windowsState     = "weir.windows"
	panesState       = "weir.panes"
	rightPanesState  = "weir.right-panes"
	versionsState    = "weir.versions"
	requestsState    = "weir.requests"

	processingTimeShape = " of processing time"
	globalShape         = "one window for all time"
	unslicedShape       = ", each by itself"

	partialsPart = "#partials" // in the uid of an operator that aggregates slices before the shuffle
)

// states maps the names of an operator's states to the schemas of their values.
type states map[string]codec.Schema

func programStates(op *metapb.Operator) states {
	all := states{}
	for _, s := range op.States {
		all[s.Name] = s.ValueSchema
	}
	return all
}

func (s states) has(name string) bool { _, ok := s[name]; return ok }

// shapeOf returns the shape that an operator has declared. A temporal join declares none, so it is
// recognized by its states.
func shapeOf(recorded string, s states) string {
	if recorded == "" && s.has(versionsState) {
		return "a temporal join"
	}
	return recorded
}

// contentsOf describes the contents of unsliced windows, which their shape does not include. The
// contents must be the same, because converting one form to another field by field would leave the
// open windows empty.
func contentsOf(s states) string {
	info, _ := s[panesState].Parse() // an error leaves it empty
	switch {
	case s.has(rightPanesState):
		return "the records of two streams"
	case strings.HasPrefix(info.TypeName, "[]window.Element["):
		return "all their records"
	case s.has(panesState):
		return "an accumulator of variable size or more than 64 bytes"
	}
	return "an accumulator of a fixed size up to 64 bytes"
}

// shape returns the reason why keyed state can't be used although its types may fit, such as
// windows of another size. It returns "" if it can.
func (c *checker) shape(stored map[string]*storedState) string {
	if !hasKeyedState(c.old) && !hasPartials(c.old) {
		return ""
	}
	old, now := states{}, programStates(c.now)
	ofRuntime := false // the snapshot has state of windows or of a join
	for name, s := range stored {
		old[name] = s.schema
		ofRuntime = ofRuntime || strings.HasPrefix(name, runtimePrefix) && name != timersState &&
			name != eventTimersState && name != requestsState
	}
	was, is := shapeOf(c.old.StateShape, old), shapeOf(c.now.StateShape, now)
	switch {
	case was == "" && is != "" && ofRuntime:
		c.r.warn("the snapshot does not record the windows or intervals of operator %q: "+
			"its state is only right if it was written for %s", c.now.Uid, is)
	case was == "" && c.m.SelfContained && len(c.m.PlanSha256) == 0 && !old.has(timersState) &&
		!old.has(eventTimersState):
		return "" // savepoint.Writer wrote the snapshot; its user states fit any operator that declares them
	case was != is:
		return c.otherShape("its state is of %s, and the program's is of %s", cmp.Or(was, "another kind"),
			cmp.Or(is, "another kind"))
	}
	if strings.Contains(is, unslicedShape) && old.has(windowsState) && contentsOf(old) != contentsOf(now) {
		return c.otherShape("its windows store %s, and the program's store %s", contentsOf(old), contentsOf(now))
	}
	return ""
}

func (c *checker) otherShape(format, was, is string) string {
	c.hint(renameHint(c.now))
	return fmt.Sprintf(format, was, is) +
		": it can't be converted; under another uid the operator starts without state, and -n drops the old one"
}

// hasPartials reports whether accumulators of slices are in flight to op.
func hasPartials(op *metapb.OperatorSnapshot) bool {
	return slices.ContainsFunc(op.Subtasks, func(s *metapb.SubtaskSnapshot) bool {
		return slices.ContainsFunc(s.ChannelStates, func(ch *metapb.ChannelState) bool {
			return strings.Contains(ch.FromUid, partialsPart)
		})
	})
}
