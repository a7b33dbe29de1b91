package restore

import (
	"slices"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// splitsState is the name of the state in which a source keeps its splits.
const splitsState = "weir.splits"

// followAffinities divides the states whose entries have affinities again, so that each entry is in
// the subtask of its key group or split. divided is the result of redistribute for snapshot. head
// is the first operator of the chain, and ofHead its snapshot, or nil.
func followAffinities(divided []Operator, snapshot *metapb.OperatorSnapshot, head *metapb.Operator, ofHead *metapb.OperatorSnapshot) {
	n := len(divided)
	for k, state := range divided[0].States {
		if !hasAffinities(snapshot, state.Name) {
			continue
		}
		if n == len(snapshot.Subtasks) {
			for i, s := range snapshot.Subtasks {
				divided[i].States[k].Affinities = stateIn(s, state.Name).GetAffinities()
			}
			continue
		}
		for i := range divided {
			divided[i].States[k].Entries, divided[i].spans[k] = nil, span{}
		}
		splitsBefore := 0
		for old, s := range snapshot.Subtasks {
			from := stateIn(s, state.Name)
			for e, a := range from.GetAffinities() {
				i := old % n
				switch {
				case a < 0:
				case isKeyed(head):
					i = stream.SubtaskOf(stream.KeyGroup(a), n)
				case head.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE: // share deals out the splits in turn
					i, a = (splitsBefore+int(a))%n, int32((splitsBefore+int(a))/n)
				}
				to := divided[i].States[k]
				to.Entries, to.Affinities = append(to.Entries, from.Entries[e]), append(to.Affinities, a)
				divided[i].spans[k].count++
			}
			if old < len(ofHead.GetSubtasks()) {
				splitsBefore += len(entriesIn(ofHead.Subtasks[old], splitsState))
			}
		}
	}
}

// hasAffinities reports whether each entry of a split list has an affinity.
func hasAffinities(snapshot *metapb.OperatorSnapshot, name string) bool {
	return !slices.ContainsFunc(snapshot.Subtasks, func(s *metapb.SubtaskSnapshot) bool {
		state := stateIn(s, name)
		return state.GetKind() != metapb.StateKind_STATE_KIND_SPLIT_LIST || len(state.Affinities) != len(state.Entries)
	})
}
