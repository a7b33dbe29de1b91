package statecheck

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// This file checks the views of tables. An operator of a view remembers what it has emitted, so a
// reload corrects its consumers. Nothing corrects a consumer that has rows from an operator which is gone.

// checkViews compares the job.ViewInputs of an operator with those in the snapshot.
func (c *tableCheck) checkViews(at int) {
	op := c.plan.Operators[at]
	old := c.stored[op.Uid]
	now := job.ViewInputs(c.plan, at)
	had := old.GetViewInputs()
	gone, added := unmatched(op, had, now), unmatched(op, now, had)
	// A sink of several tables may lose some of them.
	losesTables := op.View == job.ViewTransactions && len(added) == 0
	switch {
	case !job.KeepsRecords(op) || !c.checkStages(op, now):
	case len(gone) > 0 && !losesTables:
		c.staleRows(op, fmt.Sprintf("%q", job.OwnerOf(gone[0].FromUid)))
	case old != nil && len(had) == 0 && (op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK || hasState(old)):
		c.checkFirstViews(op, now)
	default:
		for _, in := range now {
			c.checkViewInput(op, in, had)
		}
	}
}

// The causes for needsRows.
const (
	viewChanged = "the view that it gets from %q has changed, and it has the rows of the old one"
	viewAdded   = "it would lack the rows that %q has for the changes before the snapshot"
)

// checkViewInput checks one input of an operator that still has its other producers.
func (c *tableCheck) checkViewInput(op *metapb.Operator, in *metapb.ViewInput, had []*metapb.ViewInput) {
	sameTransforms := func(h *metapb.ViewInput) bool { return matches(op, h, in) && slices.Equal(h.Transforms, in.Transforms) }
	switch {
	case slices.ContainsFunc(had, func(h *metapb.ViewInput) bool { return proto.Equal(h, in) }):
	case slices.ContainsFunc(had, sameTransforms):
		c.needsRows(op, in, viewChanged)
	case slices.ContainsFunc(had, func(h *metapb.ViewInput) bool { return matches(op, h, in) }):
		c.needsRows(op, in, viewChanged)
		c.r.warn("operator %q gets the changes of %q through other operators than before; if these drop changes or alter keys, "+
			"even a reload leaves its old rows, and it needs a new uid and an empty target", op.Uid, job.OwnerOf(in.FromUid))
	default:
		c.needsRows(op, in, viewAdded)
	}
}

// checkFirstViews checks an operator for which the snapshot lists no views. An imported snapshot is
// assumed to fit the program. In another one, an AsTable may continue a WithOldRows.
func (c *tableCheck) checkFirstViews(op *metapb.Operator, now []*metapb.ViewInput) {
	for _, in := range now {
		switch {
		case c.imported():
		case c.stored[in.FromUid] == nil:
			c.staleRows(op, "an input")
		case len(in.Projections) > 0:
			c.needsRows(op, in, viewChanged)
		}
	}
}

// imported reports whether a tool has written the snapshot, which then has only operators with state.
func (c *tableCheck) imported() bool { return len(c.m.PlanSha256) == 0 }

// checkStages refuses a view of which the snapshot has only some stages. A group would subtract terms
// that it has never added, or add them twice.
func (c *tableCheck) checkStages(op *metapb.Operator, now []*metapb.ViewInput) (ok bool) {
	view := job.OwnerOf(op.Uid)
	for _, in := range now {
		if job.OwnerOf(in.FromUid) == view && (c.stored[in.FromUid] == nil) != (c.stored[op.Uid] == nil) && !c.imported() {
			c.r.refuse(view, fmt.Sprintf("the snapshot has only one of its stages %q and %q", in.FromUid, op.Uid))
			c.r.hint(renameHint(op))
			return false
		}
	}
	return true
}

// matches reports whether two inputs of op lead from the same producer to the same rows of op. In a sink
// of several tables, the last Map stands for the table.
func matches(op *metapb.Operator, a, b *metapb.ViewInput) bool {
	sameTable := op.View != job.ViewTransactions || cmp.Or(a.Transforms...) == cmp.Or(b.Transforms...)
	return a.FromUid == b.FromUid && a.Port == b.Port && sameTable
}

// unmatched returns the inputs of op that match none of the others.
func unmatched(op *metapb.Operator, inputs, others []*metapb.ViewInput) []*metapb.ViewInput {
	return slices.DeleteFunc(slices.Clone(inputs), func(in *metapb.ViewInput) bool {
		return slices.ContainsFunc(others, func(other *metapb.ViewInput) bool { return matches(op, in, other) })
	})
}

// keepsView reports whether op is known to need all rows of its inputs. Another operator may want only new changes.
func keepsView(op *metapb.Operator) bool { return op.View != "" || op.KeepsTable || op.Commits }

// staleRows reports an operator that has rows of a producer which it no longer has.
func (c *tableCheck) staleRows(op *metapb.Operator, producer string) {
	cause := fmt.Sprintf("it has rows from %s that its present inputs would never delete", producer)
	switch {
	case !keepsView(op):
		c.r.warn("operator %q: %s", op.Uid, cause)
		return
	case op.View == job.ViewTransactions:
		cause += "; remove that table from the sink in one upgrade and add tables in the next, or else it needs a new uid and empty tables"
	case op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK:
		cause += "; it needs a new uid and an empty target"
	default:
		cause += "; it needs a new uid, like the views and sinks after it"
	}
	c.r.refuse(op.Uid, cause)
	c.r.hint(renameHint(op))
}

// needsRows reports an operator unless the producer of an input emits all its rows after the start.
func (c *tableCheck) needsRows(op *metapb.Operator, in *metapb.ViewInput, cause string) {
	if in.FromUid != job.OwnerOf(in.FromUid) { // the earlier stage of the same view is reported
		return
	}
	from := slices.IndexFunc(c.plan.Operators, func(o *metapb.Operator) bool { return o.Uid == in.FromUid })
	origins := []int{from}
	if !job.IsOrigin(c.plan.Operators[from]) {
		origins = job.Origins(c.plan, from)
	}
	origins = slices.DeleteFunc(origins, c.loads)
	cause = fmt.Sprintf(cause, in.FromUid)
	switch {
	case len(origins) == 0:
	case keepsView(op):
		c.needsReload(job.OwnerOf(op.Uid), cause, origins...)
	default:
		c.r.warn("operator %q: %s", op.Uid, cause)
	}
}

// ViewWarning is for a start from m with another program than the one that has written it. No check can
// compare functions, so the finding names the views and one reload for all of them. It has no text if
// the start reloads them all.
func ViewWarning(m *metapb.CheckpointMetadata, plan *metapb.Plan, reload string) Finding {
	reloaded := job.ReloadedSources(reload)
	var views, needed, stuck []string // stuck has the views whose tables can't be loaded again
	var noReload advice.Hint
	for at, op := range plan.Operators {
		stored := slices.ContainsFunc(m.Operators, func(old *metapb.OperatorSnapshot) bool { return old.Uid == op.Uid })
		if !stored || !hasFunction(op) {
			continue
		}
		missing := originsToReload(plan, at, reloaded)
		if len(missing) == 0 {
			continue
		}
		views = append(views, op.Uid)
		if hint := AdviseReload(m, plan, slices.Concat(reloaded, missing)); hint.Command == "" {
			stuck, noReload = append(stuck, op.Uid), hint
		} else {
			needed = appendNew(needed, missing...)
		}
	}
	if len(views) == 0 {
		return Finding{}
	}
	clauses := []string{fmt.Sprintf("if a function of view %s has changed, the view keeps the results of the old one", anyOf(views))}
	switch {
	case len(needed) == 0:
		clauses = append(clauses, noReload.String())
	case len(stuck) > 0:
		clauses = append(clauses, fmt.Sprintf("for view %s, %v", anyOf(stuck), noReload), "the other views need only a reload")
	case len(views) > 1 && len(needed) > 1:
		clauses = append(clauses, "a view needs only the tables that it is made of")
	}
	f := Finding{Text: strings.Join(clauses, "; ")}
	if len(needed) > 0 {
		f.Hints = []advice.Hint{AdviseReload(m, plan, slices.Concat(reloaded, needed))}
	}
	return f
}

// hasFunction reports whether op is the last stage of a view that a function of the program computes.
func hasFunction(op *metapb.Operator) bool {
	return op.View != "" && op.View != job.ViewTable && op.Kind != metapb.OperatorKind_OPERATOR_KIND_SINK && op.Uid == job.OwnerOf(op.Uid)
}

// anyOf returns names, which must not be empty, as `"a", "b" or "c"`.
func anyOf(names []string) string {
	last := len(names) - 1
	if last < 2 {
		return quoted(names, " or ")
	}
	return quoted(names[:last], ", ") + " or " + strconv.Quote(names[last])
}
