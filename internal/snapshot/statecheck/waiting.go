package statecheck

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
)

// Output is an entry of a sink's state that stands for results. Results are not state that may be
// dropped, so AllowNonRestored does not cover them.
type Output struct {
	UID string // of the sink
	// Checkpoint is the checkpoint whose commit publishes the results. It is 0 if they wait for a
	// later one, as with file.RollInterval.
	Checkpoint uint64
	// Unfinished and Finished are the names of a file before and after its commit. Only the file
	// sink has them.
	Unfinished, Finished string
}

// DroppedOutput returns the results in m that a job of plan would not restore. plan is nil for a job
// that starts without state.
func DroppedOutput(m *metapb.CheckpointMetadata, plan *metapb.Plan) (all []Output) {
	for _, op := range m.Operators {
		for _, sub := range op.Subtasks {
			for _, st := range sub.OperatorStates {
				if !takes(plan, op.Uid, st) {
					all = append(all, outputIn(op.Uid, sub, st)...)
				}
			}
		}
	}
	return all
}

// DroppedUnmarked returns a warning for each state of a committing sink in m that may hold results,
// for all that is known, and that a job of plan would not restore. plan is as for DroppedOutput.
func DroppedUnmarked(m *metapb.CheckpointMetadata, plan *metapb.Plan) (warnings []string) {
	for _, op := range m.Operators {
		if !op.CommittingSink {
			continue
		}
		for _, sub := range op.Subtasks {
			for _, st := range sub.OperatorStates {
				if len(st.Entries) == 0 || isMarked(st) || takes(plan, op.Uid, st) {
					continue
				}
				if len(outputByName(op.Uid, sub, st)) > 0 || isBookkeepingByName(sub, st) {
					continue
				}
				warnings = appendNew(warnings, fmt.Sprintf("sink %q may lose results that it has not published, "+
					"because its state %q is not empty, is not restored, and has neither MarkResults nor MarkBookkeeping", op.Uid, st.Name))
			}
		}
	}
	return warnings
}

// isMarked reports whether st has a mark that describes its entries. An edit of the snapshot may
// have added or removed entries.
func isMarked(st *metapb.OperatorState) bool {
	return st.Mark == metapb.OperatorState_MARK_BOOKKEEPING ||
		st.Mark == metapb.OperatorState_MARK_RESULTS && len(st.PublishedBy) == len(st.Entries)
}

// outputIn returns the results in st.
func outputIn(uid string, sub *metapb.SubtaskSnapshot, st *metapb.OperatorState) (all []Output) {
	byName := outputByName(uid, sub, st)
	if !isMarked(st) {
		return byName
	}
	for i, checkpoint := range st.PublishedBy {
		var o Output
		if len(byName) == len(st.PublishedBy) {
			o = byName[i] // for the names of the file
		}
		o.UID = uid
		o.Checkpoint = checkpoint
		all = append(all, o)
	}
	return all
}

// isBookkeepingByName recognizes the states that package wal and the Kafka sink keep beside their
// results. It is frozen like outputByName.
func isBookkeepingByName(sub *metapb.SubtaskSnapshot, st *metapb.OperatorState) bool {
	return slices.ContainsFunc(sub.OperatorStates, func(results *metapb.OperatorState) bool {
		if isMarked(results) {
			return false
		}
		return st.Name == "taken" && results.Name == "pending" || st.Name == "partitions" && results.Name == "transactions"
	})
}

// outputByName returns the results in a state of a release that has no marks. It knows the states of
// the file sink ("held", "pending"), of package wal ("pending") and of the Kafka sink ("transactions").
//
// NB: frozen; a new state gets a mark.
func outputByName(uid string, sub *metapb.SubtaskSnapshot, st *metapb.OperatorState) (all []Output) {
	if st.Name == "held" && len(st.Entries) > 0 && len(sub.Owned) > 0 {
		return []Output{{UID: uid}}
	}
	if st.Name != "pending" && st.Name != "transactions" {
		return nil
	}
	type entry struct {
		Unfinished, Finished string
		Checkpoint           uint64
		Growing              bool
	}
	c, _ := codec.For[entry]() // can't fail for this type
	move, err := c.From(st.Schema)
	if err != nil || move == nil {
		return nil
	}
	for _, b := range st.Entries {
		b, _, _ = move(nil, b) // a damaged entry does not decode
		switch e, err := codec.Whole(c, b); {
		case err != nil:
		case e.Growing && e.Unfinished != "":
			all = append(all, Output{UID: uid})
		case e.Checkpoint > 0:
			all = append(all, Output{uid, e.Checkpoint, e.Unfinished, e.Finished})
		}
	}
	return all
}

// takes reports whether the operator uid of plan restores all of st.
func takes(plan *metapb.Plan, uid string, st *metapb.OperatorState) bool {
	return slices.ContainsFunc(plan.GetOperators(), func(op *metapb.Operator) bool {
		return op.Uid == uid && slices.ContainsFunc(op.States, func(s *metapb.State) bool {
			return s.Name == st.Name && len(codec.Dropped(st.Schema, s.ValueSchema)) == 0
		})
	})
}
