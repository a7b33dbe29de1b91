package statecheck

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
)

// A drill starts from a snapshot of a job that may still run, and the results in that snapshot are that
// job's to publish. This file has what the runtime does about the sinks that do not see to that themselves.

// WithholdResults returns m without the results of the operators of plan that do not handle drills.
// It does not change m.
func WithholdResults(m *metapb.CheckpointMetadata, plan *metapb.Plan) *metapb.CheckpointMetadata {
	m = proto.CloneOf(m)
	for _, op := range plan.Operators {
		if op.HandlesDrills {
			continue
		}
		for _, sub := range subtasksOf(m, op.Uid) {
			for _, st := range sub.OperatorStates {
				// The name of an unmarked state means nothing in an operator that publishes nothing.
				if (op.Commits || st.Mark != metapb.OperatorState_MARK_UNSPECIFIED) && hasResults(op.Uid, sub, st) {
					st.Entries, st.Affinities, st.PublishedBy = nil, nil, nil
				}
			}
		}
	}
	return m
}

// DrillWarnings returns a warning for each sink of plan that does not handle drills. m is the original
// job's snapshot that the drill starts from, or nil.
func DrillWarnings(m *metapb.CheckpointMetadata, plan *metapb.Plan) (warnings []string) {
	for _, op := range plan.GetOperators() {
		if op.HandlesDrills || op.Hidden || op.Kind != metapb.OperatorKind_OPERATOR_KIND_SINK && !op.Commits {
			continue
		}
		text := fmt.Sprintf("sink %q does not declare that it handles drills, so it writes to production unless the drill's "+
			"arguments give it another target", op.Uid)
		if names := unmarkedStates(m, op.Uid); op.Commits && len(names) > 0 {
			text += fmt.Sprintf("; it may also commit production's transactions, because its state %s has neither MarkResults nor MarkBookkeeping",
				quoted(names, " and "))
		}
		warnings = append(warnings, text)
	}
	return warnings
}

// unmarkedStates returns the names of the operator's states in m that may hold results, for all that is known.
func unmarkedStates(m *metapb.CheckpointMetadata, uid string) (names []string) {
	for _, sub := range subtasksOf(m, uid) {
		for _, st := range sub.OperatorStates {
			bookkeeping := st.Mark == metapb.OperatorState_MARK_BOOKKEEPING || isBookkeepingByName(sub, st)
			if len(st.Entries) > 0 && !bookkeeping && !hasResults(uid, sub, st) {
				names = appendNew(names, st.Name)
			}
		}
	}
	return names
}

// hasResults reports whether the entries of st are known to stand for results.
func hasResults(uid string, sub *metapb.SubtaskSnapshot, st *metapb.OperatorState) bool {
	if st.Mark == metapb.OperatorState_MARK_UNSPECIFIED {
		return len(outputByName(uid, sub, st)) > 0
	}
	return st.Mark == metapb.OperatorState_MARK_RESULTS
}

// subtasksOf returns the snapshots of an operator's subtasks. m may be nil.
func subtasksOf(m *metapb.CheckpointMetadata, uid string) []*metapb.SubtaskSnapshot {
	at := slices.IndexFunc(m.GetOperators(), func(op *metapb.OperatorSnapshot) bool { return op.Uid == uid })
	if at < 0 {
		return nil
	}
	return m.Operators[at].Subtasks
}
