package coordinator

import (
	"time"

	"github.com/weirstream/weir/stream"
)

// A checkpoint folder on a file system disappears if it is unmounted, moved or deleted. Checkpoints then
// fail, and a restart would discard the only state (I53). So the folder is checked after each
// failure, and the job is failed or rescaled only if it could be restored.

// checkFolder emits f after a checkpoint has failed, or acts on it immediately if the store has no folders.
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
		// The job has ended, restarted or completed a checkpoint since the failure.
	case c.folderMissing && e.NewestMissing:
		// The folder may be back, but empty. The next checkpoint that completes begins the repair.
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

// folderIsBack is called when a checkpoint completes. If the folder was missing, the checkpoint may
// list files that are gone.
func (c *Coordinator) folderIsBack(now time.Time) {
	if c.folderMissing {
		c.folderMissing = false
		c.suspectAll(now)
	}
}

// FolderMissing reports whether the checkpoint folder was found missing, and no checkpoint has
// completed since.
func (c *Coordinator) FolderMissing() bool { return c.folderMissing }

// Unrestorable reports whether the snapshot that a restart would restore is known or suspected to lack
// files, so that the job must not be rescaled.
func (c *Coordinator) Unrestorable() bool {
	return c.Damaged() || c.Suspected() || c.folderMissing || c.sourceAtRisk()
}
