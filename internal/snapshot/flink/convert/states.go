package convert

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

// reservedPrefix is the beginning of the names of the runtime's states.
const reservedPrefix = "weir."

// counterparts maps the names of the states that Flink declares implicitly to their names in Weir.
var counterparts = map[string]string{
	"_op_state":                           "value",
	"_timer_state/event_user-timers":      "weir.event-timers",
	"_timer_state/processing_user-timers": "weir.timers",
}

// singleValue has the kinds with one value for each key. They differ only in how programs update it.
var singleValue = []metapb.StateKind{
	metapb.StateKind_STATE_KIND_VALUE, metapb.StateKind_STATE_KIND_REDUCING, metapb.StateKind_STATE_KIND_AGGREGATING,
}

var stateKinds = map[checkpoint.Kind]metapb.StateKind{
	checkpoint.Value:       metapb.StateKind_STATE_KIND_VALUE,
	checkpoint.List:        metapb.StateKind_STATE_KIND_LIST,
	checkpoint.Map:         metapb.StateKind_STATE_KIND_MAP,
	checkpoint.Reducing:    metapb.StateKind_STATE_KIND_REDUCING,
	checkpoint.Aggregating: metapb.StateKind_STATE_KIND_AGGREGATING,
	checkpoint.Timers:      metapb.StateKind_STATE_KIND_TIMER,
	checkpoint.SplitList:   metapb.StateKind_STATE_KIND_SPLIT_LIST,
	checkpoint.UnionList:   metapb.StateKind_STATE_KIND_UNION_LIST,
	checkpoint.Broadcast:   metapb.StateKind_STATE_KIND_BROADCAST,
}

// errEnough ends a scan early.
var errEnough = errors.New("no more entries are needed")

// transfer is the conversion of one state. A state without entries is never refused.
type transfer struct {
	from    *checkpoint.State
	to      *metapb.State // nil if the program lacks the state
	problem error         // why the entries can't be converted
	entries int           // how many were read
	closed  bool          // no more entries are needed
}

// target returns the state of the program that gets the entries of s, or nil.
func (c *conversion) target(s *checkpoint.State) *metapb.State {
	if name, ok := c.im.MapStates[c.to.GetUid()+":"+s.Name]; ok {
		return declaredState(c.to, name)
	}
	return cmp.Or(declaredState(c.to, s.Name), declaredState(c.to, counterparts[s.Name]))
}

// mismatch returns an error if the program's declaration of a state does not fit the Flink state s.
func (c *conversion) mismatch(s *checkpoint.State, to *metapb.State) error {
	kind, timers := stateKinds[s.Kind], s.Kind == checkpoint.Timers
	switch ns := s.Namespace; {
	case kind != to.Kind && !(slices.Contains(singleValue, kind) && slices.Contains(singleValue, to.Kind)):
		return fmt.Errorf("it is a %s in Flink and a %s in the program", statecheck.KindOf(kind), statecheck.KindOf(to.Kind))
	case ns != nil && (ns.Kind != serializer.Void || strings.Contains(ns.Class, "GlobalWindow")):
		return fmt.Errorf("it has entries for each namespace (%s) in Flink, and the program has no such namespace", ns)
	case c.to.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE && !c.connector:
		return errors.New("the source would start without splits, and never read")
	case !timers && strings.HasPrefix(to.Name, reservedPrefix), timers && hasRuntimeState(c.to):
		return fmt.Errorf("the runtime uses it for another purpose than Flink's operator did with %q", s.Name)
	case to.Name == "weir.event-timers" && c.to.EventTime != nil && !*c.to.EventTime:
		return errors.New("the operator's input has no event time in the program, so its timers would not fire")
	}
	return nil
}

// hasRuntimeState reports whether op is a window or a join, whose timers are not the user's.
func hasRuntimeState(op *metapb.Operator) bool {
	return op.StateShape != "" || slices.ContainsFunc(op.States, func(s *metapb.State) bool {
		return strings.HasPrefix(s.Name, reservedPrefix) && s.Kind != metapb.StateKind_STATE_KIND_TIMER
	})
}

// convertStates converts the states that the user's functions have declared, and their timers.
func (c *conversion) convertStates() error {
	var all []*transfer
	keyed := map[stateID]*transfer{}
	for _, s := range c.from.States {
		if c.done[idOf(s)] {
			continue
		}
		t := &transfer{from: s, to: c.target(s)}
		if t.to != nil {
			t.problem = c.mismatch(s, t.to)
		}
		if all = append(all, t); s.Kind.Keyed() {
			keyed[idOf(s)] = t
		}
	}
	err := c.convertKeyed(keyed)
	for _, t := range all {
		if err == nil && !t.from.Kind.Keyed() {
			err = c.convertUnkeyed(t)
		}
	}
	if c.to == nil && c.im.AllowNonRestored && errors.Is(err, savepoint.ErrForeign) {
		for _, t := range all {
			c.reportUndeclared(t.from) // it is not known which of them are empty
		}
		return nil
	}
	if err != nil {
		return c.readFailed(err)
	}
	sources := map[*metapb.State]string{}
	for _, t := range all {
		if other := sources[t.to]; t.to != nil && t.entries > 0 && other != "" {
			t.problem = fmt.Errorf("it would get the entries of both %q and %q: change --map-state", other, t.from.Name)
		} else if t.entries > 0 {
			sources[t.to] = t.from.Name
		}
		c.report(t)
	}
	return nil
}

// countEntry counts an entry of t, and reports whether it should be converted.
func (c *conversion) countEntry(t *transfer) bool {
	t.entries++
	t.closed = t.to == nil || t.problem != nil
	if t.problem != nil || t.to == nil && !c.im.AllowNonRestored {
		c.im.table.refused = true
	}
	return !t.closed
}

// convertKeyed converts keyed states, all in one scan.
func (c *conversion) convertKeyed(all map[stateID]*transfer) error {
	open := len(all)
	if open == 0 {
		return nil
	}
	want := func(s *checkpoint.State) bool { t := all[idOf(s)]; return t != nil && !t.closed }
	var w *writer
	err := c.keyed(c.im.ctx, want, func(e *checkpoint.Entry) error {
		t := all[idOf(e.State)]
		if t.closed || isEmptyList(e) {
			return nil
		}
		if c.countEntry(t) {
			if w == nil {
				w = c.writer(c.to)
			}
			if t.problem = c.putKeyed(w, t, e); t.problem != nil {
				t.closed, c.im.table.refused = true, true
			}
		}
		if t.closed {
			if open--; open == 0 {
				return errEnough
			}
		}
		return c.im.fatal
	})
	return c.scanError(err)
}

// scanError returns the error that ended a scan, ignoring errEnough.
func (c *conversion) scanError(err error) error {
	if errors.Is(err, errEnough) {
		err = nil
	}
	return cmp.Or(c.im.fatal, err)
}

// isEmptyList reports whether e is a keyed list without elements, which the heap backend keeps.
func isEmptyList(e *checkpoint.Entry) bool {
	list, ok := e.Value.([]any)
	return ok && len(list) == 0 && e.State.Kind == checkpoint.List
}

func (c *conversion) putKeyed(w *writer, t *transfer, e *checkpoint.Entry) error {
	if e.State.Kind == checkpoint.Timers {
		return w.timer(t.to.Name, e, e.Time)
	}
	return w.put(t.to.Name, e, c.mapKey(e), c.value(e))
}

// report records the result of t in the row of its state.
func (c *conversion) report(t *transfer) {
	switch {
	case t.entries == 0 && (t.to == nil || t.problem != nil):
	case t.to == nil:
		c.reportUndeclared(t.from)
	case t.problem != nil:
		c.record(t.from, t.to.Name, "")
		s := namedRow(c.row(), t.to.Name)
		s.Verdict, s.Detail = statecheck.Incompatible, t.problem.Error()
		c.im.table.refusedFor(t.problem, "")
	default:
		c.writer(c.to) // the snapshot lists empty states, too
		c.record(t.from, t.to.Name, c.expiryNote(t))
		if t.to.Name != t.from.Name && t.from.Kind != checkpoint.Timers {
			note(namedRow(c.row(), t.to.Name), statecheck.Mapped, fmt.Sprintf("from %q", t.from.Name))
		}
	}
}

// expiryNote describes what becomes of the TTL of t. Flink stores the times of entries, but not the
// TTL itself.
func (c *conversion) expiryNote(t *transfer) string {
	switch was, is := hasTTL(t.from), t.to.TtlMs > 0; {
	case t.entries == 0:
	case was && !is:
		c.warn("operator %q, state %q has a TTL in Flink and none in the program: its entries never expire, "+
			"and those that had expired but were not yet removed become visible again", c.name(), t.to.Name)
		return "entries no longer expire"
	case is && !was:
		return "entries had no TTL; their time starts with the import"
	case is:
		return "entries keep their times for the TTL"
	}
	return ""
}

func hasTTL(s *checkpoint.State) bool { return s.Value != nil && s.Value.Kind == serializer.TTL }
