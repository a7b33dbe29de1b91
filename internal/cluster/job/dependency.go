package job

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/proto/metapb"
)

// SourceDependency describes an operator that needs all of some inputs before the first record of
// the others. The sources before those others are held: they pass barriers, but emit nothing.
// Blocking the operator's input instead would keep barriers from arriving.
//
// All numbers are indices into Plan.Operators.
type SourceDependency struct {
	Operator int
	Held     []int // sources
	Awaited  []int // sources that must have ended
	// Table is set for the join with a table. It is enough then that an awaited source has loaded.
	Table bool
	// Tables has the join and the operators before it that keep its table. They must have deleted the
	// rows that a Reload has not brought.
	Tables []int
}

// SourceDependencies returns the dependencies of a plan, in the order of their operators.
func SourceDependencies(plan *metapb.Plan) (all []SourceDependency) {
	for i, op := range plan.Operators {
		if !slices.ContainsFunc(op.Inputs, (*metapb.Input).GetHeld) {
			continue
		}
		h := SourceDependency{Operator: i, Held: sourcesBefore(plan, i, true), Awaited: sourcesBefore(plan, i, false), Table: len(op.KeySchema) > 0}
		if op.KeepsTable {
			h.Tables = append(before(plan, i, false, (*metapb.Operator).GetKeepsTable, isSource), i)
		}
		all = append(all, h)
	}
	return all
}

// SourcesOf returns the sources whose records reach an operator that holds none of its inputs.
func SourcesOf(plan *metapb.Plan, operator int) []int { return sourcesBefore(plan, operator, false) }

// sourcesBefore returns the sources whose records reach the inputs of an operator that are held, or
// those that are not.
func sourcesBefore(plan *metapb.Plan, operator int, held bool) []int {
	return before(plan, operator, held, isSource, isSource)
}

func isSource(op *metapb.Operator) bool { return op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE }

// before is sourcesBefore for the operators that match. It does not look beyond those that are last.
func before(plan *metapb.Plan, operator int, held bool, match, last func(*metapb.Operator) bool) (all []int) {
	reaches := make([]bool, operator)
	for _, in := range plan.Operators[operator].Inputs {
		reaches[in.From] = reaches[in.From] || in.Held == held
	}
	for i := operator - 1; i >= 0; i-- {
		if !reaches[i] {
			continue
		}
		op := plan.Operators[i]
		if match(op) {
			all = append(all, i)
		}
		if last(op) {
			continue
		}
		for _, in := range op.Inputs {
			reaches[in.From] = true
		}
	}
	slices.Reverse(all)
	return all
}

// IsTable reports whether e leads to the table of a join, whose event time does not count.
func (g *Graph) IsTable(e Edge) bool {
	op := g.Plan.Operators[e.ToOperator]
	return len(op.KeySchema) > 0 && slices.ContainsFunc(op.Inputs, (*metapb.Input).GetHeld) && !op.Inputs[e.Input].Held
}

// validateSourceDependencies returns an error if a source would be held for ever.
func validateSourceDependencies(plan *metapb.Plan) error {
	uid := func(i int) string { return plan.Operators[i].Uid }
	all := SourceDependencies(plan)
	// heldIn returns a source that h awaits and other holds, or -1.
	heldIn := func(h, other SourceDependency) int {
		if i := slices.IndexFunc(h.Awaited, func(s int) bool { return slices.Contains(other.Held, s) }); i >= 0 {
			return h.Awaited[i]
		}
		return -1
	}
	for _, h := range all {
		if s := heldIn(h, h); s >= 0 {
			return fmt.Errorf("%w: source %q feeds both sides of %q, so the source would wait for itself; "+
				"read each side with a source of its own", ErrInvalidPlan, uid(s), uid(h.Operator))
		}
	}
	for len(all) > 0 {
		free := slices.IndexFunc(all, func(h SourceDependency) bool {
			return !slices.ContainsFunc(all, func(other SourceDependency) bool { return heldIn(h, other) >= 0 })
		})
		if free < 0 {
			other := all[slices.IndexFunc(all, func(other SourceDependency) bool { return heldIn(all[0], other) >= 0 })]
			return fmt.Errorf("%w: operators wait for each other: %q needs source %q, which waits for %q; "+
				"read that input twice, with a source for each", ErrInvalidPlan, uid(all[0].Operator), uid(heldIn(all[0], other)), uid(other.Operator))
		}
		all = slices.Delete(all, free, free+1)
	}
	return nil
}
