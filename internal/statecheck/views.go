package statecheck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/job"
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
	gone, added := withoutProducers(had, now), withoutProducers(now, had)
	isSink := op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK
	switch {
	case len(gone) > 0 && (len(added) > 0 || len(now) == 0 || !isSink): // a sink of several tables may lose one
		c.staleRows(op, fmt.Sprintf("%q", job.OwnerOf(gone[0].FromUid)))
		return
	case old != nil && len(had) == 0 && (isSink || hasState(old)): // the snapshot was imported, or the operator got no view
		if slices.ContainsFunc(now, func(in *metapb.ViewInput) bool { return c.stored[in.FromUid] == nil }) {
			c.staleRows(op, "an input")
		}
		return
	}
	for _, in := range now {
		if slices.ContainsFunc(had, func(h *metapb.ViewInput) bool { return sameProducer(h, in) && h.Definition == in.Definition }) {
			continue
		}
		cause := "the view that it gets from %q has changed, and it has the rows of the old one"
		if slices.Contains(added, in) {
			cause = "it would lack the rows that %q has for the changes before the snapshot"
		}
		c.needsRows(op, in, fmt.Sprintf(cause, job.OwnerOf(in.FromUid)))
	}
}

func sameProducer(a, b *metapb.ViewInput) bool { return a.FromUid == b.FromUid && a.Port == b.Port }

// withoutProducers returns the inputs whose producers others lacks.
func withoutProducers(inputs, others []*metapb.ViewInput) []*metapb.ViewInput {
	return slices.DeleteFunc(slices.Clone(inputs), func(in *metapb.ViewInput) bool {
		return slices.ContainsFunc(others, func(other *metapb.ViewInput) bool { return sameProducer(in, other) })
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
	switch {
	case len(origins) == 0:
	case keepsView(op):
		c.needsReload(job.OwnerOf(op.Uid), cause, origins...)
	default:
		c.r.warn("operator %q: %s", op.Uid, cause)
	}
}

// ViewWarnings is for a start from m with another program than the one that has written it. No check can
// compare functions, so the warnings say for each view what a changed function requires.
func ViewWarnings(m *metapb.CheckpointMetadata, plan *metapb.Plan, reload string) (warnings []string) {
	reloaded := job.ReloadedSources(reload)
	var remedies []string
	views := map[string][]string{} // by remedy
	for at, op := range plan.Operators {
		stored := slices.ContainsFunc(m.Operators, func(old *metapb.OperatorSnapshot) bool { return old.Uid == op.Uid })
		if !stored || op.View == "" || op.View == job.ViewTable || op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK || op.Uid != job.OwnerOf(op.Uid) {
			continue
		}
		var needed []string
		for _, i := range job.Origins(plan, at) {
			uid := plan.Operators[i].Uid
			if !slices.Contains(reloaded, uid) && !slices.Contains(reloaded, plan.Operators[job.SourceOf(plan, i)].Uid) {
				needed = append(needed, uid)
			}
		}
		if len(needed) == 0 {
			continue
		}
		remedy := adviseReload(m, plan, append(needed, reloaded...))
		remedies = appendNew(remedies, remedy)
		views[remedy] = append(views[remedy], fmt.Sprintf("%q", op.Uid))
	}
	for _, remedy := range remedies {
		warnings = append(warnings, fmt.Sprintf("if a function of view %s has changed, the view keeps the results of the old one; %s",
			strings.Join(views[remedy], " or "), remedy))
	}
	return warnings
}
