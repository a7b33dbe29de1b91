package convert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

// conversion converts the state of one operator of Flink.
type conversion struct {
	pair
	im    *importer
	hooks map[string]*hook // by the name of a state in Flink
	// keyHooks convert the keys of maps, by the name of a state in Flink, and those of the operator,
	// under the name "".
	keyHooks   map[string]*hook
	done       map[stateID]bool    // states that were passed to converted
	undeclared []*checkpoint.State // states that have entries, and that the program lacks
	own        ownClasses

	connector bool // convertConnector has recognized the operator
	refused   bool // the whole operator is refused
}

// stateID identifies a state of an operator of Flink. States of different kinds may share a name.
type stateID struct {
	name string
	kind checkpoint.Kind
}

func idOf(s *checkpoint.State) stateID { return stateID{s.Name, s.Kind} }

// newConversion returns the conversion of a Flink operator to its counterpart in the program, which
// is nil if there is none.
func (im *importer) newConversion(from *checkpoint.Operator, to *metapb.Operator) *conversion {
	c := &conversion{im: im, hooks: map[string]*hook{}, keyHooks: map[string]*hook{}, done: map[stateID]bool{}}
	c.pair = pair{
		c: im.c, from: from, to: to, plan: im.plan, assumeStopped: im.AssumeStopped, warn: im.table.warn,
		output: func(to *metapb.Operator) output { return c.writer(to) },
		keyed:  from.Keyed, value: c.valueOf, converted: c.record, declared: c.target,
		rehearsal: im.Check && im.AssumeStopped && im.c.Ending == checkpoint.Continued,
		hint:      func(h advice.Hint) { im.table.hint(h.String()) },
	}
	return c
}

// row returns the operator's row in the report.
func (c *conversion) row() *statecheck.Operator { return c.im.table.rowFor(c.from, c.to) }

// name returns the name of the operator for messages.
func (c *conversion) name() string { return cmp.Or(c.to.GetUid(), c.from.String()) }

// valueOf implements pair.value.
func (c *conversion) valueOf(e *checkpoint.Entry) any {
	e = c.decodeOwn(e)
	if h := c.hooks[e.State.Name]; h != nil {
		return orRaw(h.convert(e))
	}
	return e.Value
}

// record implements pair.converted.
func (c *conversion) record(from *checkpoint.State, state, detail string) {
	c.done[idOf(from)] = true
	if state == "" {
		if detail != "" {
			note(stateRow(c.row(), from), statecheck.Mapped, detail)
		}
		return
	}
	s := namedRow(c.row(), state)
	note(s, statecheck.Mapped, detail)
	if s.Stored == "" && from.Value != nil {
		s.Stored = from.Value.String()
	}
	if h := c.hooks[from.Name]; h != nil {
		note(s, statecheck.Migrated, "by Convert")
		c.im.table.noteFields(c.name(), s, "", h.old)
	}
	if h := c.keyHooks[from.Name]; h != nil && from.MapKey != nil {
		note(s, statecheck.Migrated, "the keys of the map by ConvertKeys")
		c.im.table.noteFields(c.name(), s, mapKeyPath, h.old)
	}
}

// begin checks the operator as a whole, and converts it if it is a source or a sink.
func (c *conversion) begin() error {
	if err := c.checkReadable(); err != nil {
		return c.refuse(err)
	}
	if c.from.Finished > 0 {
		if err := c.checkFinished(); err != nil {
			return c.refuse(err)
		}
	}
	if c.to != nil && (len(c.from.States) > 0 || c.from.HasCoordinator) {
		c.row()
	}
	outputs := len(c.im.outputs)
	err := convertConnector(c.im.ctx, &c.pair)
	c.connector = c.connector || len(c.done) > 0 || len(c.im.outputs) > outputs
	return c.refuse(err)
}

// checkReadable returns an error if a part of the operator's state can't be read. The one exception
// is state with an unknown serializer, which may be dropped together with its operator. Records in
// flight may never be dropped, because they are the input of other operators.
func (c *conversion) checkReadable() error {
	err := c.from.Unreadable
	if !slices.ContainsFunc(c.from.States, func(s *checkpoint.State) bool { return s.Hidden != nil && errors.Is(err, s.Hidden) }) {
		return err
	}
	if c.to == nil && c.im.AllowNonRestored {
		return nil
	}
	return fmt.Errorf("%w; it hides the operator's states: rewrite them in Flink with its own serializers, "+
		"or drop them with -n, and another uid in the program", err)
}

// checkFinished returns an error if the program might repeat the work of finished subtasks. Flink
// keeps no state for them, only the mark that they must not run again.
func (c *conversion) checkFinished() error {
	from, all := c.from, c.from.Finished >= c.from.Parallelism
	what := fmt.Sprintf("%d of its %d subtasks had finished", from.Finished, from.Parallelism)
	if all {
		what = "it had finished"
	}
	switch {
	case c.to == nil && all && c.im.AllowNonRestored:
		c.warn("operator %q: %s; if the program has it under another uid, it runs again", c.name(), what)
	case c.to == nil && all:
		return fmt.Errorf("%s, and would run again if the program has it under another uid; if it does not, use -n", what)
	case c.to == nil:
	case !all && from.HasCoordinator && c.flinkState(readerState) != nil:
		// A reader finishes only when it has no splits, so all remaining splits are in the
		// coordinator or in the other readers.
	case all && c.canStayFinished():
		return c.keepFinished()
	case all && c.to.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE:
		c.hint(advice.RunFinishedAgain())
		return fmt.Errorf("%s, and would run again in the program: to keep it finished, declare it with Env.FromSlice and no records", what)
	case all || from.Key != nil || c.to.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE:
		c.hint(advice.RunFinishedAgain())
		return fmt.Errorf("%s, and would run again in the program", what)
	}
	return nil
}

// finish converts the states that begin has not handled.
func (c *conversion) finish() error {
	if c.to != nil {
		if err := convertWindows(c.im.ctx, &c.pair); err != nil {
			return c.refuse(err)
		}
	}
	if err := c.convertStates(); err != nil {
		return err
	}
	if c.from.HasCoordinator && !c.connector {
		state, err := c.from.Coordinator(c.im.ctx)
		if err != nil {
			return c.readFailed(err)
		}
		if len(state) > 0 {
			c.reportUndeclared(&checkpoint.State{Name: "(coordinator)"})
		}
	}
	if c.im.trial {
		return nil // keys that become equal say nothing about types
	}
	for _, w := range c.im.outputs {
		if err := w.checkKeys(); err != nil {
			return c.refuse(err)
		}
	}
	return nil
}

// refuse marks the operator as incompatible because of err, and returns nil. If err is nil, it does
// nothing. Errors that end the whole import, such as damage or an I/O error, are returned instead.
func (c *conversion) refuse(err error) error {
	if err == nil {
		return nil
	}
	if fatal := cmp.Or(context.Cause(c.im.ctx), c.im.fatal); fatal != nil {
		return fatal
	}
	if errors.Is(err, savepoint.ErrDamaged) {
		return err
	}
	row := c.row()
	row.Verdict, row.Detail = statecheck.Incompatible, err.Error()
	c.refused = true
	c.im.table.refusedFor(err, "")
	for _, w := range c.im.outputs {
		c.im.recordFatal(w.origins.Close())
	}
	return c.im.fatal
}

// readFailed handles an error of package checkpoint: it refuses the operator if a feature is
// unsupported, and returns any other error.
func (c *conversion) readFailed(err error) error {
	if errors.Is(err, savepoint.ErrForeign) {
		return c.refuse(err)
	}
	return err
}

// reportUndeclared reports a non-empty state that the program does not declare.
func (c *conversion) reportUndeclared(s *checkpoint.State) {
	verdict := statecheck.Dropped
	if !c.im.AllowNonRestored {
		verdict, c.im.table.refused = statecheck.Unmapped, true
	}
	c.undeclared = append(c.undeclared, s)
	note(stateRow(c.row(), s), verdict, "")
}
