package sourcecore

// This file has the reader's part in whole transactions (stream.Barrier.AtCommit).
//
// A barrier never waits for a commit, because a transaction may take longer than a checkpoint. But a
// sink publishes nothing at a barrier inside a transaction, and under load each barrier may be inside
// one. So after such a barrier the reader pauses at its next commit, and asks for another.

// AtCommit reports whether the emitted records amount to a committed state of the source.
func (r *Reader) AtCommit() bool { return r.atCommit && r.pastLoad() }

// inTransaction reports whether the reader must continue to a commit before a drain ends it.
func (r *Reader) inTransaction() bool { return r.o.Commits && r.pastLoad() && !r.atCommit }

func (r *Reader) pastLoad() bool { return r.status.Loaded || r.o.Load == NoLoad }

// awaitBarrier begins or ends the pause at a commit.
func (r *Reader) awaitBarrier(dst []Effect) []Effect {
	waits := r.missedCommit && r.AtCommit() && !r.drained && r.state != Ended
	if waits == r.status.Finished {
		return dst
	}
	r.status.Finished = waits
	return append(dst, Effect{Kind: ReportStatus})
}
