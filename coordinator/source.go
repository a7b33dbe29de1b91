package coordinator

import (
	"slices"

	"github.com/weirstream/weir/proto/metapb"
)

// SourceState tracks whether the job still needs its source snapshot, which is the savepoint or the
// other job's checkpoint that it was started from.
//
//	none      the job was started without state, or no longer refers to the snapshot
//	no-claim  the job must not depend on the snapshot; checkpoints are full until one does not
//	shared    checkpoints may refer to the snapshot
//
// In the state no-claim, the job takes full checkpoints until a checkpoint lists no state file of
// the snapshot.
//
// The state becomes SourceNone, and SourceReleased is emitted, when the job needs no file of the
// snapshot any more. A file is needed while a subtask still reads it, or while a retained
// checkpoint lists it. A checkpoint may list the file as keyed state, or as a file that an operator
// manages itself (metapb.OwnedFile).
type SourceState uint8

// The states of the source snapshot.
const (
	SourceNone SourceState = iota
	SourceNoClaim
	SourceShared
)

// A new leader may adopt subtasks before the job has completed its first checkpoint. That leader
// does not know whether the source snapshot still exists, so the running subtasks may have the only
// copy of the state.
//
// The coordinator therefore takes a checkpoint without delay, even if the job has no periodic ones.
// That checkpoint is full, because an incremental one would list the files of the source snapshot.
// A subtask can build a full checkpoint by merging its existing runs, but it would then read the
// files of the source snapshot. The coordinator therefore asks the subtasks to write their state
// from memory (a Repair without runs).
//
// Savepoints and stops wait until the full checkpoint has completed. Their checkpoints are
// incremental, so they too would list the files of the source snapshot.

// adoptedWithoutCheckpoint reports whether the job has no checkpoint, and has subtasks that an
// earlier leader has started from the source snapshot.
func (c *Coordinator) adoptedWithoutCheckpoint() bool {
	return c.inherited && c.source != SourceNone && len(c.completed) == 0
}

// sourceAtRisk reports whether a restart would need the source snapshot, and this leader has not
// yet confirmed that the snapshot exists (I53).
func (c *Coordinator) sourceAtRisk() bool { return c.adoptedWithoutCheckpoint() && !c.sourceFound }

// firstCheckpointScheduled reports whether a checkpoint will be triggered at c.triggerAt because a
// new leader has adopted the job before its first checkpoint.
func (c *Coordinator) firstCheckpointScheduled() bool {
	return c.adoptedWithoutCheckpoint() && len(c.open) == 0 && c.canTrigger()
}

// releaseSource emits SourceReleased when no retained checkpoint refers to the source snapshot any
// more. It does nothing while the pointer of a subsumed checkpoint has yet to be deleted. That
// checkpoint may list files of the source snapshot, and a new leader could still fall back to it.
func (c *Coordinator) releaseSource(effects []Effect) []Effect {
	if c.source == SourceNone || len(c.completed) == 0 || len(c.subsumed) > 0 {
		return effects
	}
	for _, d := range c.completed {
		if d.Metadata == nil || refersToForeign(d.Metadata) {
			return effects
		}
	}
	c.source = SourceNone
	return append(effects, SourceReleased{})
}

// refersToForeign reports whether m lists or reads an object outside of the job's
// checkpoint folder.
func refersToForeign(m *metapb.CheckpointMetadata) bool {
	return slices.ContainsFunc(m.StillReads, foreign) || listsForeign(m) || ownsForeign(m)
}

// ownsForeign reports whether an operator in m still needs a file of its own that lies in the
// folder of another job. Such a file is not keyed state; the operator manages it itself
// (metapb.OwnedFile). An example is a file with a sink's uncommitted results. Even a full
// checkpoint does not remove the dependency on such a file.
func ownsForeign(m *metapb.CheckpointMetadata) bool {
	return anySubtask(m, func(s *metapb.SubtaskSnapshot) bool {
		return slices.ContainsFunc(s.Owned, func(f *metapb.OwnedFile) bool { return f.BasePath != "" })
	})
}

// listsForeign reports whether m lists keyed state in the files of another job.
func listsForeign(m *metapb.CheckpointMetadata) bool {
	return anySubtask(m, func(s *metapb.SubtaskSnapshot) bool {
		return slices.ContainsFunc(s.Runs, func(r *metapb.Run) bool { return r.BasePath != "" })
	})
}

func anySubtask(m *metapb.CheckpointMetadata, is func(*metapb.SubtaskSnapshot) bool) bool {
	return slices.ContainsFunc(m.Operators, func(op *metapb.OperatorSnapshot) bool {
		return slices.ContainsFunc(op.Subtasks, is)
	})
}
