package restore

import (
	"math"
	"slices"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// finalWatermark is the watermark of an operator whose inputs have all ended.
const finalWatermark int64 = math.MaxInt64

// Drained reports whether m was taken after its job's sources were drained. Drained sources resume
// reading when a job starts from m. A job that finishes by itself also takes a terminal checkpoint,
// but that one has no splits left and is not a savepoint.
func Drained(m *metapb.CheckpointMetadata, plan *metapb.Plan) bool {
	if stream.BarrierKind(m.Kind) != stream.TerminalBarrier {
		return false
	}
	return m.SelfContained || slices.ContainsFunc(plan.Operators, func(op *metapb.Operator) bool {
		return op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE && hasEntries(snapshotOf(m, op.Uid))
	})
}

// Reopened finds the operators of plan whose input had ended in m, but that will get records again
// in a job started from m. The result maps the uid of each such operator to the uid of a source
// that will send it records. That source is new, was drained, or used to feed other operators. A
// drained source maps to itself.
//
// The function Plan restores these operators as if their input had not ended. Otherwise they would
// forward no watermarks and skip their end-of-input hooks, and a sink needs that hook to publish
// its last records. Package statecheck refuses to start the job if such an operator has already
// fired windows or timers at the final watermark.
func Reopened(m *metapb.CheckpointMetadata, plan *metapb.Plan) map[string]string {
	reopened := map[string]string{}
	if !slices.ContainsFunc(m.Operators, func(op *metapb.OperatorSnapshot) bool { return endedOf(op) != EndedNone }) {
		return reopened
	}
	drained := Drained(m, plan)
	// For operator i, all[i] is the uid of an upstream source whose subtasks will all read again.
	// some[i] is the uid of one in which only some subtasks will.
	all, some := make([]string, len(plan.Operators)), make([]string, len(plan.Operators))
	for i, op := range plan.Operators { // the plan lists producers before their consumers
		old := snapshotOf(m, op.Uid)
		ended := endedOf(old)
		for _, in := range op.Inputs {
			if all[i] == "" {
				all[i] = all[in.From]
			}
			if some[i] == "" {
				some[i] = some[in.From]
			}
		}
		if op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE {
			// If a source has an input, that is its split enumerator. The enumerator's state does
			// not show whether splits are left.
			enumerated := len(op.Inputs) > 0
			newEnumerator := enumerated && snapshotOf(m, plan.Operators[op.Inputs[0].From].Uid) == nil
			if ended == EndedNone || newEnumerator || drained && (hasEntries(old) || enumerated) {
				all[i] = op.Uid
			} else if ended == EndedMixed {
				some[i] = op.Uid
			}
		}
		switch {
		case ended == EndedNone && !AtFinalWatermark(old):
		case all[i] != "":
			reopened[op.Uid] = all[i]
		// If only some subtasks of an unkeyed operator have ended, it is not reopened: they may be
		// just those whose source subtasks have ended.
		case some[i] != "" && (ended == EndedAll || len(op.KeySchema) > 0):
			reopened[op.Uid] = some[i]
		}
	}
	return reopened
}

// AtFinalWatermark reports whether event time has ended in a subtask of op, which may be nil.
func AtFinalWatermark(op *metapb.OperatorSnapshot) bool {
	return slices.ContainsFunc(op.GetSubtasks(), func(s *metapb.SubtaskSnapshot) bool {
		final := func(p *metapb.GroupProgress) bool { return p.Watermark == finalWatermark }
		return s.Watermark == finalWatermark || slices.ContainsFunc(s.Progress, final)
	})
}

// endedOf tells in how many subtasks of op, which may be nil, the end-of-input hook has run.
func endedOf(op *metapb.OperatorSnapshot) Ended {
	switch subtasks := op.GetSubtasks(); {
	case !slices.ContainsFunc(subtasks, partlyEnded):
		return EndedNone
	case slices.ContainsFunc(subtasks, func(s *metapb.SubtaskSnapshot) bool { return !s.Ended }):
		return EndedMixed
	}
	return EndedAll
}

// partlyEnded reports whether the end-of-input hook has run for s, or for some of its key groups.
func partlyEnded(s *metapb.SubtaskSnapshot) bool {
	return s.Ended || slices.ContainsFunc(s.Progress, (*metapb.GroupProgress).GetEnded)
}

// snapshotOf returns the operator of m with that uid, or nil.
func snapshotOf(m *metapb.CheckpointMetadata, uid string) *metapb.OperatorSnapshot {
	if i := slices.IndexFunc(m.GetOperators(), func(op *metapb.OperatorSnapshot) bool { return op.Uid == uid }); i >= 0 {
		return m.Operators[i]
	}
	return nil
}

// hasEntries reports whether op, which may be nil, has operator state.
func hasEntries(op *metapb.OperatorSnapshot) bool {
	return slices.ContainsFunc(op.GetSubtasks(), subtaskHasEntries)
}

func subtaskHasEntries(s *metapb.SubtaskSnapshot) bool {
	return slices.ContainsFunc(s.OperatorStates, func(st *metapb.OperatorState) bool { return len(st.Entries) > 0 })
}
