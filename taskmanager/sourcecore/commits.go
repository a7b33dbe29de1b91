package sourcecore

import "github.com/weirstream/weir/stream"

// This file has the reader's part in whole transactions (stream.Barrier.AtCommit).
//
// A barrier never waits for a commit, because a transaction may take longer than a checkpoint. But a
// sink publishes nothing at a barrier inside a transaction, and under load each barrier may be inside
// one. So after such a barrier the reader pauses at its next commit, and asks for another.
//
// A barrier does not wait for the backlog of a join either, and under load a join may always have one.
// So after such a barrier the reader pauses too, until a checkpoint of the pause has closed a phase.

// AtCommit reports whether the emitted records amount to a committed state of the source.
func (r *Reader) AtCommit() bool { return r.atCommit && r.pastLoad() }

// inTransaction reports whether the reader must continue to a commit before a drain ends it.
func (r *Reader) inTransaction() bool { return r.o.Commits && r.pastLoad() && !r.atCommit }

func (r *Reader) pastLoad() bool { return r.status.Loaded || r.o.Load == NoLoad }

// Paused reports whether the reader waits for a checkpoint, so that its splits are not idle.
func (r *Reader) Paused() bool { return r.status.Finished }

// awaitBarrier begins or ends the pause.
func (r *Reader) awaitBarrier(dst []Effect) []Effect {
	mayPause := (r.AtCommit() || !r.o.Commits) && !r.drained && r.state != Ended
	waits := (r.missedCommit || r.awaitsJoin) && mayPause
	if waits == r.status.Finished {
		return dst
	}
	r.status.Finished = waits
	r.pausedAfter = r.lastBarrier
	return append(dst, Effect{Kind: ReportStatus})
}

// joinsCaughtUp handles a checkpoint that has closed a phase, and so has passed no backlog.
func (r *Reader) joinsCaughtUp(id stream.CheckpointID, dst []Effect) []Effect {
	if !r.awaitsJoin || !r.status.Finished || id <= r.pausedAfter {
		return dst
	}
	r.awaitsJoin = false
	return r.awaitBarrier(dst)
}
