package convert

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/operator/windowing"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

// suggest adds hints for Flink state that has no counterpart in the program. A target fits if a
// trial conversion of a sample finds no problem that follows from kinds and types. Problems of single
// values, such as nulls, don't count: the right target may have them, too.
func (im *importer) suggest(all []*conversion) error {
	var orphans []*conversion
	for _, c := range all {
		switch {
		case c.refused:
		case c.to != nil:
			if err := c.suggestStates(); err != nil {
				return err
			}
		case len(c.unmapped()) > 0 || c.hasPosition() && im.AllowNonRestored:
			orphans = append(orphans, c)
		}
	}
	free := slices.DeleteFunc(slices.Clone(im.plan.Operators), func(op *metapb.Operator) bool {
		return op.Hidden || slices.ContainsFunc(all, func(c *conversion) bool { return c.to == op && len(c.from.States) > 0 })
	})
	return im.suggestOperators(orphans, free)
}

// suggestOperators adds the hints that give orphans to the free operators of the program.
func (im *importer) suggestOperators(orphans []*conversion, free []*metapb.Operator) error {
	t, found := im.table, make([]statecheck.Orphan, len(orphans))
	misfits, fitted := map[string]string{}, map[string]bool{} // by the uid in the program
	for i, c := range orphans {
		found[i].Name = c.name()
		similar := slices.DeleteFunc(slices.Clone(free), func(op *metapb.Operator) bool { return !c.resembles(op) })
		if len(similar) == 0 {
			continue
		}
		s, err := c.takeSample(c.unmapped())
		if err != nil {
			return err
		}
		var fits candidates
		reasons := map[string]string{}
		for _, op := range similar {
			trial := c.trial(op, s, nil)
			if err := errors.Join(trial.im.convertAll(trial), trial.im.close()); err != nil {
				return err
			}
			if reasons[op.Uid] = trial.misfit(); reasons[op.Uid] == "" {
				fits.add(op.Uid, trial)
				found[i].About, fitted[op.Uid] = trial.about(s), true
			}
		}
		found[i].Fits = fits.best()
		for uid, why := range reasons {
			if len(found[i].Fits) == 0 && misfits[uid] == "" {
				misfits[uid] = fmt.Sprintf("operator %q gets no state, and that of %q does not fit it: %s", uid, c.name(), why)
			}
		}
		if im.AllowNonRestored {
			t.warn("-n drops the position of Flink's source %q, and the program's source %q has none, so records that are in the imported "+
				"state may be processed again, or others skipped", c.name(), cmp.Or(append(slices.Clone(found[i].Fits), similar[0].Uid)...))
		}
	}
	hints, certain := statecheck.Suggest("", found)
	ambiguous := false
	for i, c := range orphans {
		if row := t.absent[c.from]; row != nil {
			row.Closest = certain[c.name()]
		}
		ambiguous = ambiguous || len(found[i].Fits) > 0 && certain[c.name()] == ""
	}
	if im.AllowNonRestored { // the orphans are sources, and nothing is refused because of them
		for _, h := range hints {
			t.warn("%s", h)
		}
		return nil
	}
	t.hint(advice.Lines(hints...)...)
	if ambiguous {
		t.hint(advice.ShowOperator(im.c.Folder).String())
	}
	for _, op := range free {
		if misfits[op.Uid] != "" && !fitted[op.Uid] {
			t.hint(misfits[op.Uid])
		}
	}
	return nil
}

// suggestStates adds the hints that give the unmapped states of an operator to its new ones.
func (c *conversion) suggestStates() error {
	unmapped := c.unmapped()
	if len(unmapped) == 0 {
		return nil
	}
	var free []string
	for _, s := range c.row().States {
		if s.Verdict == statecheck.New && !strings.HasPrefix(s.Name, reservedPrefix) {
			free = append(free, s.Name)
		}
	}
	if len(free) == 0 {
		return nil
	}
	s, err := c.takeSample(unmapped)
	if err != nil {
		return err
	}
	var found []statecheck.Orphan
	for _, from := range unmapped {
		var fits candidates
		for _, name := range free {
			trial := c.trial(c.to, s, map[string]string{c.to.Uid + ":" + from.Name: name})
			for _, other := range c.from.States {
				trial.done[idOf(other)] = other != from
			}
			if err := errors.Join(trial.convertStates(), trial.im.close()); err != nil {
				return err
			}
			if trial.misfit() == "" {
				fits.add(name, trial)
			}
		}
		found = append(found, statecheck.Orphan{Name: from.Name, About: s.describe(from), Fits: fits.best()})
	}
	hints, _ := statecheck.Suggest(c.to.Uid, found)
	c.im.table.hint(advice.Lines(hints...)...)
	return nil
}

// candidates are the targets whose trials have found no misfit.
type candidates struct {
	decoded []string
	unknown []string // for which some values could not be decoded, so that their type is not known
}

func (all *candidates) add(target string, trial *conversion) {
	for _, w := range trial.im.outputs {
		for _, s := range w.written() {
			if slices.ContainsFunc(s.problems, func(p dynamic.Problem) bool { return p.Cause == dynamic.Undecodable }) {
				all.unknown = append(all.unknown, target)
				return
			}
		}
	}
	all.decoded = append(all.decoded, target)
}

// best prefers the targets with whose types a class in Kryo can be read.
func (all *candidates) best() []string {
	if len(all.decoded) > 0 {
		return all.decoded
	}
	return all.unknown
}

// unmapped returns the states that have entries, and prevent the import because the program lacks
// them.
func (c *conversion) unmapped() []*checkpoint.State {
	if c.im.AllowNonRestored {
		return nil
	}
	return c.undeclared
}

// resembles reports whether op is worth a trial. Sources, windows and joins resemble their own kind,
// because the names of their states differ from Flink's. Others must share the name of a state.
func (c *conversion) resembles(op *metapb.Operator) (same bool) {
	switch {
	case c.hasPosition():
		return op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE
	case c.flinkState(windowContents) != nil:
		_, same, _ = windowing.ParseShape(op.StateShape) // convertWindows reports the error
		return same
	case c.flinkState(joinLeft) != nil:
		_, same = joining.ParseShape(op.StateShape)
		return same
	}
	onlyTimers := !slices.ContainsFunc(c.undeclared, func(s *checkpoint.State) bool { return s.Kind != checkpoint.Timers })
	return slices.ContainsFunc(c.undeclared, func(s *checkpoint.State) bool {
		return (s.Kind != checkpoint.Timers || onlyTimers) && cmp.Or(declaredState(op, s.Name), declaredState(op, counterparts[s.Name])) != nil
	})
}

// trial returns a conversion of a sample of c that has a report of its own, and writes nothing.
func (c *conversion) trial(to *metapb.Operator, s sample, mapStates map[string]string) *conversion {
	im := &importer{Options: c.im.Options, ctx: c.im.ctx, plan: c.plan, c: c.c, now: c.im.now, table: newTable(c.c, c.plan)}
	im.MapStates, im.trial = mapStates, true
	t := im.newConversion(c.from, to)
	t.keyed, t.hooks, t.keyHooks, t.own.hooks = s.replay, c.hooks, c.keyHooks, c.own.hooks
	return t
}

// misfit returns the first reason why the kinds and types of a trial don't fit, or "".
func (c *conversion) misfit() string {
	row := c.row()
	if row.Detail != "" {
		return row.Detail
	}
	for _, s := range row.States {
		switch s.Verdict {
		case statecheck.Unmapped:
			return fmt.Sprintf("the program lacks its state %q", s.Name)
		case statecheck.Incompatible:
			return fmt.Sprintf("state %q: %s", s.Name, s.Detail)
		}
	}
	for _, w := range c.im.outputs {
		if err := w.keyProblems.OfType(); err != nil {
			return err.Error()
		}
		for _, s := range w.written() {
			if err := cmp.Or(s.keyProblems.OfType(), s.problems.OfType()); err != nil {
				return fmt.Sprintf("state %q: %v", s.Name, err)
			}
		}
	}
	return ""
}

// about describes the operator of a trial that fits, so that the user can tell it from others.
func (c *conversion) about(s sample) string {
	var parts []string
	if c.from.Name != "" {
		parts = append(parts, fmt.Sprintf("%.60s", c.from.Name))
	}
	parts = append(parts, counted(int(c.from.Bytes), "byte"))
	if c.hasPosition() {
		for _, state := range c.row().States {
			if state.Detail != "" {
				parts = append(parts, state.Detail)
			}
		}
	}
	const most = 3
	for _, state := range c.from.States {
		if text := s.describe(state); text != "" && len(parts) < 2+most && !c.hasPosition() {
			parts = append(parts, state.Name+": "+text)
		}
	}
	return strings.Join(parts, "; ")
}

// sample has some entries of an operator, in the order in which they were read.
type sample []checkpoint.Entry

// sampleSize is the number of keys of which a sample has all entries, and the number of entries that
// it has of other states.
const sampleSize = 16

// takeSample reads a sample of these states.
func (c *conversion) takeSample(states []*checkpoint.State) (s sample, err error) {
	counts := map[*checkpoint.State]int{}
	add := func(e *checkpoint.Entry) {
		kept := *e
		kept.RawKey, kept.RawValue, kept.RawElements = bytes.Clone(e.RawKey), bytes.Clone(e.RawValue), nil
		for _, raw := range e.RawElements {
			kept.RawElements = append(kept.RawElements, bytes.Clone(raw))
		}
		s = append(s, kept)
		counts[e.State]++
	}
	// Windows and joins can only be converted with all entries of a key.
	whole := c.flinkState(windowContents) != nil || c.flinkState(joinLeft) != nil
	keys, group := map[string]bool{}, 0
	lacking := func(state *checkpoint.State) bool { return state.Kind.Keyed() && counts[state] == 0 }
	err = c.from.Keyed(c.im.ctx, func(state *checkpoint.State) bool { return slices.Contains(states, state) }, func(e *checkpoint.Entry) error {
		if e.KeyGroup != group && len(keys) == sampleSize && (whole || !slices.ContainsFunc(states, lacking)) {
			return errEnough
		}
		if group = e.KeyGroup; len(keys) < sampleSize {
			keys[string(e.RawKey)] = true
		}
		if whole && keys[string(e.RawKey)] || !whole && counts[e.State] < sampleSize && !isEmptyList(e) {
			add(e)
		}
		return nil
	})
	for _, state := range states {
		if err = c.scanError(err); err == nil && !state.Kind.Keyed() {
			err = c.from.Entries(c.im.ctx, state, func(e *checkpoint.Entry) error { add(e); return errEnough })
		}
	}
	if err = c.scanError(err); errors.Is(err, savepoint.ErrForeign) {
		err = nil // the import refuses the operator when it gets that far
	}
	return s, err
}

// replay implements pair.keyed.
func (s sample) replay(_ context.Context, want func(*checkpoint.State) bool, f func(*checkpoint.Entry) error) error {
	for _, e := range s {
		if !e.State.Kind.Keyed() || !want(e.State) {
			continue
		}
		if err := f(&e); err != nil {
			return err
		}
	}
	return nil
}

// describe shows the first entries of a state. It returns "" for timers.
func (s sample) describe(state *checkpoint.State) string {
	const most = 2
	var texts []string
	for _, e := range s {
		if e.State != state || state.Kind == checkpoint.Timers || len(texts) == most {
			continue
		}
		if x, ok := e.Value.(dynamic.Expiring); ok {
			e.Value = x.Value
		}
		text := dynamic.Quote(e.Value)
		if state.MapKey != nil {
			text = dynamic.Quote(e.MapKey) + " = " + text
		}
		if state.Kind.Keyed() {
			text = "key " + dynamic.Quote(e.Key) + " has " + text
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ", ")
}
