package job

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/proto/metapb"
)

// Reload says how the tables of some sources are loaded again. The sources start without state, and the
// first operator that keeps their rows marks each row that arrives. When the sources have loaded, it
// deletes the rows without the mark. Joins hold their streams again until that is done.
//
// One table of a source of several is named by the uid of its Pick. That source keeps its state.
//
// All numbers are indices into Plan.Operators.
type Reload struct {
	// Reset has the sources with their enumerators, or the Picks, and the operators between these and Tables.
	Reset []int
	// Tables has the operators that delete the rows which the load lacks.
	Tables []int
}

// ReloadedSources returns the uids in a value of the setting execution.state-recovery.reload.
// advice.JoinUIDs makes such a value. A uid may be repeated there, and is returned once.
func ReloadedSources(setting string) (uids []string) {
	for _, uid := range advice.SplitUIDs(setting) {
		if !slices.Contains(uids, uid) {
			uids = append(uids, uid)
		}
	}
	return uids
}

// noSource returns the error for a uid that the plan lacks. If it may be a part of a uid that was not
// escaped, the error says how to write that one.
func noSource(plan *metapb.Plan, uid string) error {
	for _, op := range plan.Operators {
		escaped := advice.JoinUIDs(op.Uid)
		if IsOrigin(op) && escaped != op.Uid && slices.Contains(ReloadedSources(op.Uid), uid) {
			return fmt.Errorf("the program has no source %q; write the uid %q as %s, in single quotes for a shell", uid, op.Uid, escaped)
		}
	}
	return fmt.Errorf("the program has no source %q", uid)
}

// ReloadOf returns the reload of the sources and Picks with these uids. It returns an error if a row
// that was deleted meanwhile could remain in an operator or a sink.
func ReloadOf(plan *metapb.Plan, uids []string) (r Reload, err error) {
	from := make([]string, len(plan.Operators)) // the uid of a source whose load the operator passes on
	for _, uid := range uids {
		i := slices.IndexFunc(plan.Operators, func(op *metapb.Operator) bool {
			return op.Uid == uid && IsOrigin(op)
		})
		switch {
		case i < 0:
			return r, noSource(plan, uid)
		case !plan.Operators[SourceOf(plan, i)].Reloads:
			return r, fmt.Errorf("source %q does not begin with a load of its whole table, or it ends", uid)
		}
		from[i], r.Reset = uid, append(r.Reset, i)
		if plan.Operators[i].PickedTable != "" {
			if err := checkOnlyPicked(plan, SourceOf(plan, i)); err != nil {
				return r, err
			}
			continue
		}
		for _, enumerator := range plan.Operators[i].Inputs {
			r.Reset = append(r.Reset, int(enumerator.From))
		}
	}
	for i, op := range plan.Operators {
		at := slices.IndexFunc(op.Inputs, func(in *metapb.Input) bool { return from[in.From] != "" })
		if at < 0 {
			continue
		}
		source := from[op.Inputs[at].From]
		if op.Inputs[at].Held || !op.KeepsTable && KeepsRecords(op) {
			return r, fmt.Errorf("%q gets the changes of source %q without weir.WithOldRows before it, "+
				"so nothing would tell it which rows were deleted meanwhile", op.Uid, source)
		}
		for _, s := range Origins(plan, i) {
			if other := plan.Operators[s].Uid; from[s] == "" {
				return r, fmt.Errorf("%q gets the changes of both %q and %q, so these can only be loaded again together", op.Uid, source, other)
			}
		}
		if op.KeepsTable {
			r.Tables = append(r.Tables, i)
		} else {
			from[i], r.Reset = source, append(r.Reset, i)
		}
	}
	return r, nil
}

// checkOnlyPicked returns an error if the plan does not show which tables of a source an operator gets.
func checkOnlyPicked(plan *metapb.Plan, source int) error {
	for _, op := range plan.Operators {
		reads := slices.ContainsFunc(op.Inputs, func(in *metapb.Input) bool { return int(in.From) == source })
		if reads && op.PickedTable == "" {
			return fmt.Errorf("%q gets all tables of source %q, because it is no Pick, so they can only be loaded again together",
				op.Uid, plan.Operators[source].Uid)
		}
	}
	return nil
}

// SourceOf returns the source of a Pick. For any other operator it returns that operator.
func SourceOf(plan *metapb.Plan, operator int) int {
	if op := plan.Operators[operator]; op.PickedTable != "" && len(op.Inputs) > 0 {
		return int(op.Inputs[0].From)
	}
	return operator
}

// Picks returns the Picks of the source with this uid.
func Picks(plan *metapb.Plan, source string) (picks []*metapb.Operator) {
	for i, op := range plan.Operators {
		if op.PickedTable != "" && plan.Operators[SourceOf(plan, i)].Uid == source {
			picks = append(picks, op)
		}
	}
	return picks
}

// Origins returns the nearest Pick or source on each path to the inputs of an operator that are not held.
func Origins(plan *metapb.Plan, operator int) []int {
	return before(plan, operator, false, IsOrigin, IsOrigin)
}

// IsOrigin reports whether op is a source or a Pick.
func IsOrigin(op *metapb.Operator) bool { return isSource(op) || op.PickedTable != "" }

// TableInputs returns the nearest Pick or WithOldRows on each path to the inputs of an operator that are
// not held. Paths through other stateful operators do not count, because those emit no rows of the table.
func TableInputs(plan *metapb.Plan, operator int) []int {
	return before(plan, operator, false, emitsTable, KeepsRecords)
}

// emitsTable reports whether op is a Pick or a WithOldRows.
func emitsTable(op *metapb.Operator) bool {
	return op.PickedTable != "" || op.KeepsTable && !slices.ContainsFunc(op.Inputs, (*metapb.Input).GetHeld)
}

// PickedTables returns the table of a Pick. For an operator that keeps a table, it returns the sorted
// tables of its TableInputs. For a sink it returns those whose changes reach it directly or through
// WithOldRows. ViewInputs has the paths from views.
func PickedTables(plan *metapb.Plan, operator int) (tables []string) {
	origins := []int{operator}
	switch op := plan.Operators[operator]; {
	case op.KeepsTable:
		endsPath := func(op *metapb.Operator) bool { return KeepsRecords(op) && !emitsTable(op) }
		origins = before(plan, operator, false, emitsTable, endsPath)
	case op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK:
		passes := func(op *metapb.Operator) bool { return emitsTable(op) && op.View == "" }
		isPick := func(op *metapb.Operator) bool { return op.PickedTable != "" }
		endsPath := func(op *metapb.Operator) bool { return isPick(op) || KeepsRecords(op) && !passes(op) }
		origins = before(plan, operator, false, isPick, endsPath)
	}
	for _, i := range origins {
		if table := plan.Operators[i].PickedTable; table != "" {
			tables = append(tables, table)
		}
	}
	slices.Sort(tables)
	return slices.Compact(tables)
}

// KeepsRecords reports whether op may remember records that it has processed. The states of an unkeyed
// operator whose names begin with "weir." have only records that it has not emitted yet.
func KeepsRecords(op *metapb.Operator) bool {
	if projects(op) { // it is keyed if it has a parallelism of its own
		return len(op.States) > 0
	}
	return op.Kind != metapb.OperatorKind_OPERATOR_KIND_TRANSFORM || op.Commits || len(op.KeySchema) > 0 ||
		slices.ContainsFunc(op.States, func(s *metapb.State) bool { return !strings.HasPrefix(s.Name, "weir.") })
}

// TableSources returns the sources of the table that an operator keeps, or nil if it keeps none.
func TableSources(plan *metapb.Plan, operator int) []int {
	if !plan.Operators[operator].KeepsTable {
		return nil
	}
	return sourcesBefore(plan, operator, false)
}

// ReloadedWith returns the given uids of sources or Picks, and those of the others that fill the same
// tables, in the order of the plan.
func ReloadedWith(plan *metapb.Plan, given ...string) (uids []string) {
	in := map[string]bool{}
	for _, uid := range given {
		in[uid] = true
	}
	reloaded := func(i int) bool { return in[plan.Operators[i].Uid] || in[plan.Operators[SourceOf(plan, i)].Uid] }
	for known := 0; known < len(in); {
		known = len(in)
		for i, op := range plan.Operators {
			if !op.KeepsTable {
				continue
			}
			origins := Origins(plan, i)
			if slices.ContainsFunc(origins, reloaded) {
				for _, other := range slices.DeleteFunc(origins, reloaded) {
					in[plan.Operators[other].Uid] = true
				}
			}
		}
	}
	for _, op := range plan.Operators {
		if in[op.Uid] {
			uids = append(uids, op.Uid)
		}
	}
	return uids
}
