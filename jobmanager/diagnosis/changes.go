package diagnosis

import (
	"slices"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// SkipWarning returns api.PoisonRecord.Warning for a record of a job with this plan. Both may be nil.
// Only a user may skip a record that has a warning.
func SkipWarning(plan *metapb.Plan, r *metapb.SourceRecord) string {
	if r == nil || !emitsChanges(plan, r.Source) {
		return ""
	}
	return "the record is a change of a table, so after a skip " + advice.StaleRow
}

// emitsChanges reports whether the records of an operator may stem from a replication slot. Those of a
// join with a table stem from its stream, which is the held input.
func emitsChanges(plan *metapb.Plan, uid string) bool {
	emits := make([]bool, len(plan.GetOperators()))
	for i, op := range plan.GetOperators() { // a plan lists an operator after its inputs
		joins := op.KeepsTable && slices.ContainsFunc(op.Inputs, (*metapb.Input).GetHeld)
		passesOn := func(in *metapb.Input) bool { return emits[in.From] && (in.Held || !joins) }
		emits[i] = statecheck.ReadsSlot(op) || slices.ContainsFunc(op.Inputs, passesOn)
		if op.Uid == uid {
			return emits[i]
		}
	}
	return false
}
