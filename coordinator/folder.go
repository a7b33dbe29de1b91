package coordinator

import (
	"time"

	"github.com/weirstream/weir/stream"
)

// This file keeps failed checkpoints and rescales from restarting the job while its checkpoint
// folder is missing (I53). A folder on a file system disappears if it is unmounted, moved or
// deleted. The running subtasks then have the only copy of the state. Checkpoints fail without the
// folder, and too many failures normally restart the job. Such a restart would lose the state of
// those subtasks, and would find nothing to restore.
//
// So the coordinator checks the folder after each failure that counts against
// Config.TolerableFailures. It also checks the folder when a checkpoint that a rescale has
// requested fails, because a rescale restarts the job too. In both cases, the coordinator lets the
// job restart only if the folder exists.

// checkFolder asks the JobMaster to check whether the checkpoint folder still exists. It is called
// after a checkpoint has failed, and when a rescale asks for a checkpoint after the terminal one.
// If the checkpoint storage is an object store, there is no folder that could disappear, so the
// check succeeds immediately.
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
		// The job must not restart, so e.Fail is ignored. An earlier check has found the folder missing.
		// The folder may exist again, but the newest checkpoint is not in it. When a later checkpoint
		// completes, folderIsBack has all its files verified, so that the missing ones are found and
		// written again.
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

// folderIsBack starts a verification of all files of the newest checkpoint if the checkpoint folder
// had been found missing. It is called whenever a checkpoint completes. The completion shows that
// the folder exists again, but the checkpoint may list older files that were lost with the folder.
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
