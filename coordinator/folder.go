package coordinator

import (
	"time"

	"github.com/weirstream/weir/stream"
)

// A checkpoint folder on a file system disappears if it is unmounted, moved or deleted. The running
// subtasks then have the only copy of the state. Checkpoints fail without the folder, and too many
// failures normally restart the job. If the job restarted now, it would lose the state of those
// subtasks, and would find nothing to restore (I53).
//
// So the coordinator checks the folder after each failure that counts against
// Config.TolerableFailures. It also checks the folder if a rescale has requested a checkpoint and
// that checkpoint has failed, because the rescale restarts the job too. In both cases, the
// coordinator lets the job restart only if the folder exists.

// checkFolder asks whether the checkpoint folder exists, after a checkpoint has failed. An object
// store has no folder that could disappear, so for such a store the check succeeds immediately.
func (c *Coordinator) checkFolder(now time.Time, f CheckFolder, effects []Effect) []Effect {
	f.Newest, f.Incarnation = c.newestID(), c.incarnation
	if c.config.LocalFolder && c.phase < PhaseFinished {
		return append(effects, f)
	}
	return c.folderChecked(now, FolderChecked{CheckFolder: f}, effects)
}

func (c *Coordinator) newestID() stream.CheckpointID {
	return stream.CheckpointID(c.NewestMetadata().GetCheckpointId())
}

func (c *Coordinator) folderChecked(now time.Time, e FolderChecked, effects []Effect) []Effect {
	switch {
	case c.phase >= PhaseFinished, e.Incarnation != c.incarnation, e.Newest != c.newestID():
		// The result is outdated: the job has ended, restarted or completed a checkpoint since the check
		// was requested.
	case c.folderMissing && e.NewestMissing:
		// The folder was missing earlier. Even if it exists again, it lacks the newest checkpoint, so the
		// job must still not restart. When the next checkpoint completes, all files of that checkpoint
		// are verified (folderIsBack), so that missing files are found and written again.
	case e.Missing:
		c.folderMissing = true
		effects = append(effects, Verdict{Kind: FolderMissing})
	case e.Fail != "" && !c.StateAtRisk():
		effects = append(effects, FailJob{e.Fail})
	}
	switch id := e.Restart.TriggerID; {
	case id == "":
	case c.Unrestorable():
		effects = c.checkpointRequested(now, CheckpointRequested{TriggerID: id, Kind: stream.CheckpointBarrier, Restart: true}, effects)
	default:
		effects = append(effects, e.Restart)
	}
	return effects
}

// folderIsBack is called when a checkpoint completes. If the folder was missing before, that
// checkpoint may list older files that are gone, so all its files are verified.
func (c *Coordinator) folderIsBack(now time.Time) {
	if c.folderMissing {
		c.folderMissing = false
		c.suspectAll(now)
	}
}

// FolderMissing reports whether the checkpoint folder was found missing, and no checkpoint has
// completed since.
func (c *Coordinator) FolderMissing() bool { return c.folderMissing }

// Unrestorable reports whether the snapshot that a restart would restore is known or suspected to
// have damaged or missing files. The job must then not be rescaled.
func (c *Coordinator) Unrestorable() bool {
	return c.Damaged() || c.Suspected() || c.folderMissing || c.sourceAtRisk()
}
