package restore

import (
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// This file lets a reload change the type of a table's rows. The stored keys stay, so that the sweep
// deletes the rows which have vanished. The marks in the schemas are stored by each later snapshot.

// discardUnreadableRows changes m for a reload of the table that op keeps. If op can't read its stored
// rows and needs only their keys, their values are discarded.
func discardUnreadableRows(m *metapb.CheckpointMetadata, plan *metapb.Plan, op *metapb.Operator) {
	old, rows := snapshotOf(m, op.Uid), stateOf(op, job.RowsState)
	at := slices.IndexFunc(m.StateIds, func(id *metapb.StateID) bool { return id.Uid == op.Uid && id.Name == job.RowsState })
	if old == nil || rows == nil || at < 0 {
		return
	}
	id := m.StateIds[at].Id
	if swept(old) { // the next snapshots will tell only of the new sweep
		markValues(old, id, metapb.Schema_VALUES_DISCARDED, metapb.Schema_VALUES_REPLACED)
	}
	unreadable := func(sub *metapb.SubtaskSnapshot) bool { return hasUnreadable(sub, id, rows.ValueSchema) }
	if job.NeedsStoredRows(plan, op) == "" && slices.ContainsFunc(old.Subtasks, unreadable) {
		markValues(old, id, metapb.Schema_VALUES_KEPT, metapb.Schema_VALUES_DISCARDED)
	}
}

// markValues replaces one mark by another in the schemas of a state.
func markValues(op *metapb.OperatorSnapshot, state uint32, from, to metapb.Schema_Values) {
	for _, sub := range op.Subtasks {
		for _, s := range sub.Schemas {
			if s.StateId == state && s.Values == from {
				s.Values = to
			}
		}
	}
}

// hasUnreadable reports whether a state may have values that can't be converted to the schema program.
func hasUnreadable(sub *metapb.SubtaskSnapshot, state uint32, program codec.Schema) bool {
	h, _ := statebackend.HistoryOf(sub.Schemas, state, program) // statecheck reports a damaged history
	return slices.ContainsFunc(h.Schemas, func(s *metapb.Schema) bool {
		verdict, _ := codec.Compatible(h.Writer(s), program)
		return !s.Discarded() && verdict == codec.Incompatible
	})
}

// HasDiscardedRows reports whether op may have rows that a reload has discarded and not replaced yet.
func HasDiscardedRows(op *metapb.OperatorSnapshot) bool {
	discarded := func(s *metapb.Schema) bool { return s.Values == metapb.Schema_VALUES_DISCARDED }
	lists := func(sub *metapb.SubtaskSnapshot) bool { return slices.ContainsFunc(sub.Schemas, discarded) }
	return slices.ContainsFunc(op.Subtasks, lists) && !swept(op)
}

// swept reports whether all subtasks of a table have ended the sweep of their latest reload.
func swept(op *metapb.OperatorSnapshot) bool {
	for _, sub := range op.Subtasks {
		for _, st := range sub.OperatorStates {
			if st.Name == job.ReloadState && !allSwept(st) {
				return false
			}
		}
	}
	return true
}

// allSwept is swept for the state job.ReloadState of one subtask.
func allSwept(st *metapb.OperatorState) bool {
	c, _ := codec.For[struct{ Swept bool }]() // can't fail for this type
	move, err := c.From(st.Schema)
	return !slices.ContainsFunc(st.Entries, func(entry []byte) bool {
		if move != nil {
			entry, _, _ = move(nil, entry) // a damaged entry does not decode
		}
		progress, broken := codec.Whole(c, entry)
		return err != nil || broken != nil || !progress.Swept
	})
}
