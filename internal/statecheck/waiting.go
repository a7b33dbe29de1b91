package statecheck

import (
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
)

// Unpublished returns the uids of the sinks in m with waiting results that a job of plan would never
// publish. Results wait if the commit of m does not publish them, as with file.RollInterval. They are
// output, so AllowNonRestored does not cover them. plan is nil for a job that starts without state.
func Unpublished(m *metapb.CheckpointMetadata, plan *metapb.Plan) (uids []string) {
	for _, op := range m.Operators {
		dropped := func(sub *metapb.SubtaskSnapshot) bool {
			return slices.ContainsFunc(sub.OperatorStates, func(st *metapb.OperatorState) bool {
				return waits(sub, st) && !takes(plan, op.Uid, st)
			})
		}
		if slices.ContainsFunc(op.Subtasks, dropped) {
			uids = append(uids, op.Uid)
		}
	}
	return uids
}

// waits reports whether st is a state of the file sink with waiting results: batches in task-owned
// files, or a file that still grows. Both states are the same in all releases.
func waits(sub *metapb.SubtaskSnapshot, st *metapb.OperatorState) bool {
	if st.Name != "pending" {
		return st.Name == "held" && len(st.Entries) > 0 && len(sub.Owned) > 0
	}
	type file struct {
		Unfinished string
		Growing    bool
	}
	c, _ := codec.For[file]() // can't fail for this type
	move, err := c.From(st.Schema)
	return err == nil && move != nil && slices.ContainsFunc(st.Entries, func(b []byte) bool {
		b, _, _ = move(nil, b) // a damaged entry does not decode
		f, err := codec.Whole(c, b)
		return err == nil && f.Growing && f.Unfinished != ""
	})
}

// takes reports whether the operator uid of plan restores all of st.
func takes(plan *metapb.Plan, uid string, st *metapb.OperatorState) bool {
	return slices.ContainsFunc(plan.GetOperators(), func(op *metapb.Operator) bool {
		return op.Uid == uid && slices.ContainsFunc(op.States, func(s *metapb.State) bool {
			return s.Name == st.Name && len(codec.Dropped(st.Schema, s.ValueSchema)) == 0
		})
	})
}
