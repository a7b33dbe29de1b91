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
// The state becomes SourceNone, and SourceReleased is emitted, when the job needs no file of the
// snapshot any more. That requires that no subtask still reads such a file, and that no retained
// checkpoint lists one, either as keyed state or as a file that an operator manages itself
// (metapb.OwnedFile).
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
// The subtasks are asked to write their state from memory, because building the checkpoint by
// merging existing runs would read those files. Savepoints and stops wait until that checkpoint has
// completed, since their own checkpoints are incremental.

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

// releaseSource emits SourceReleased once no retained checkpoint refers to the snapshot that the
// job was started from. It also waits until the pointers of subsumed checkpoints are deleted,
// because a new leader could still fall back to a subsumed checkpoint, which may list files of the
// snapshot.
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

// ownsForeign reports whether an operator in m still needs files that it manages itself
// (metapb.OwnedFile) and that lie in the folder of another job, such as a sink's uncommitted
// results. Even a full checkpoint does not remove this dependency.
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
