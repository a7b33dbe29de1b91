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
// In the state no-claim, the job must stop depending on the source snapshot. The job therefore
// takes full checkpoints until it has a checkpoint that lists no state file of that snapshot.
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

// The following functions handle a new leader that adopts a job before the job's first checkpoint
// has completed. If the job was started from a source snapshot, that leader does not know whether
// the snapshot still exists. The running subtasks may have the only copy of the state.
//
// The coordinator therefore takes a checkpoint without delay, even if the job has no periodic ones.
// That checkpoint must not depend on the source snapshot. It is a full checkpoint, because an
// incremental one would list the snapshot's files. The coordinator also asks the subtasks to write
// their state from memory (a Repair without runs). Otherwise a subtask might build the full
// checkpoint by merging its existing runs, and that merge would read the snapshot's files.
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

// firstCheckpointScheduled reports whether the first checkpoint of an adopted job will be triggered
// at c.triggerAt. If a new leader adopts a job that has only its source snapshot, the leader does
// not know whether that snapshot still exists. The coordinator therefore takes a checkpoint even if
// the job has no periodic ones.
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

// refersToForeign reports whether the checkpoint with metadata m depends on an object outside of
// the job's checkpoint folder. That may be an object that m lists, or one that a subtask was still
// reading when it acked (Acked.StillReads).
func refersToForeign(m *metapb.CheckpointMetadata) bool {
	return slices.ContainsFunc(m.StillReads, foreign) || listsForeign(m) || ownsForeign(m)
}

// ownsForeign reports whether m lists an operator-managed file (metapb.OwnedFile) that is in the
// folder of another job. An example is a file with a sink's uncommitted results. Such a file is not
// keyed state, so even a full checkpoint does not remove the dependency on it.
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
