package restore

import (
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// showAssigned adds job.AssignedSplits to the states of op, if that is the enumerator of a source of
// files. Only that one needs them, to tell a corrected file from a new one, and to know which
// ranges are finished. An empty entry at the end says that no other split is on its way to a reader.
func showAssigned(states []Operator, plan *metapb.Plan, op *metapb.Operator, old map[string]*metapb.OperatorSnapshot) {
	if op.Kind != metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR {
		return
	}
	i := slices.IndexFunc(plan.Operators, func(source *metapb.Operator) bool {
		return source.Connector == "file" && source.Uid+"#splits" == op.Uid && old[source.Uid] != nil
	})
	if i < 0 {
		return
	}
	readers := old[plan.Operators[i].Uid]
	splits := entriesOf(readers, "weir.splits")
	inFlight := func(s *metapb.SubtaskSnapshot) bool { return len(s.ChannelStates) > 0 }
	if !slices.ContainsFunc(readers.Subtasks, inFlight) {
		splits = append(slices.Clip(splits), []byte{})
	}
	if len(splits) > 0 {
		to := &states[0]
		to.States = append(to.States,
			&metapb.OperatorState{Name: job.AssignedSplits, Kind: metapb.StateKind_STATE_KIND_SPLIT_LIST, Entries: splits})
		to.spans = append(to.spans, span{count: len(splits)})
	}
}
