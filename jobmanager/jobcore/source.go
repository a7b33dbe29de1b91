package jobcore

import (
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/jobmanager/execgraph"
)

// This file keeps a job without checkpoints from being deployed before the snapshot that it was started
// from has been read. Nothing else waits for that snapshot.

const sourceUnreadable = "the snapshot that the job was started from cannot be read: "

// sourceWait is the state of that wait.
type sourceWait struct {
	last     SourceRead
	restores bool // a deployment waits for the next SourceRead
	reported bool // the job's failures say so
}

// NeedsSource reports whether a deployment would restore the snapshot that the job was started from, and
// that has not been read.
func (c *Core) NeedsSource() bool {
	return c.source == nil && c.state.Record.RestoreFrom != "" && len(c.state.Pointers) == 0 &&
		c.ending == "" && !c.Cancelled()
}

func (c *Core) sourceRead(e SourceRead) {
	if !c.NeedsSource() {
		return
	}
	w := &c.sourceWait
	switch {
	case c.Loading():
	case e.Problem == "":
		c.Send(coordinator.SourceFound{})
	case w.last.Problem == "":
		// This is no failure, which would roll back an upgrade to the very snapshot that is missing.
		c.emit(Note{api.Event{Type: api.EventWarning, Text: sourceUnreadable + e.Problem +
			"; the job needs it for a restart until its first checkpoint is complete"}})
	}
	c.source, w.last = e.Source, e
	if w.restores {
		w.restores = false
		c.Send(coordinator.RestoreRequested{Unusable: c.unusable})
	}
}

// awaitsSource reports whether the deployment that f is for must wait for a SourceRead. It waits while the
// snapshot's store is unavailable, as a takeover does for the job's own checkpoints.
func (c *Core) awaitsSource(f coordinator.RestoreFrom) bool {
	w := &c.sourceWait
	w.restores = f.Metadata == nil && f.Problem == "" && c.record.RestoreFrom != "" && c.source == nil && !w.last.Lost
	if w.restores && w.last.Problem != "" && !w.reported {
		w.reported = true
		c.emit(execgraph.RegionFailed{Failure: execgraph.Failure{
			Time: c.now, Cause: "the job has no checkpoint yet, and waits because " + sourceUnreadable + w.last.Problem,
		}})
	}
	return w.restores
}
