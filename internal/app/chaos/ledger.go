package chaos

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/stream"
)

// work counts the records of a subtask's source and sinks.
type work struct{ read, written int64 }

// segment is the work of an attempt between two checkpoints.
type segment struct {
	work
	source     string
	readAt     time.Time           // of the first record
	checkpoint stream.CheckpointID // that ends the segment
	completed  bool                // a completed checkpoint covers it
}

// attempt follows the work that an attempt of a subtask has not committed.
type attempt struct {
	*instrument.Attempt
	current  segment
	prepared []segment
}

// ledger follows the work of all attempts in a run. It is pure.
type ledger struct {
	attempts []*attempt
	// completed has the segments with input that completed checkpoints cover. Each record of a correct
	// source is in one of them, however often it was read.
	completed []segment
	written   stream.CheckpointID // the highest checkpoint for which a sink has had records
}

// step returns the work of a that is at stake at an event.
func (l *ledger) step(now time.Time, a *attempt, e instrument.Event) work {
	if e.Read > 0 && a.current.read == 0 {
		a.current.source, a.current.readAt = a.Source.UID, now
	}
	a.current.read += e.Read
	a.current.written += e.Written
	w := a.current.work
	switch e.Point {
	case instrument.Linked:
		l.attempts = append(l.attempts, a)
	case instrument.Checkpoint:
		if w.written > 0 {
			l.written = max(l.written, e.Checkpoint)
		}
		a.current.checkpoint = e.Checkpoint
		a.prepared = append(a.prepared, a.current)
		a.current = segment{}
	case instrument.BeforeCommit:
		l.complete(e.Checkpoint)
		w = sum(a.coveredBy(e.Checkpoint))
	case instrument.AfterCommit:
		covered := a.coveredBy(e.Checkpoint)
		a.prepared = a.prepared[len(covered):]
		w = sum(covered)
	}
	return w
}

// complete notes a completed checkpoint, also for attempts that have died before its commit.
func (l *ledger) complete(id stream.CheckpointID) {
	for _, a := range l.attempts {
		covered := a.coveredBy(id)
		for i, s := range covered {
			if !s.completed && s.read > 0 {
				l.completed = append(l.completed, s)
			}
			covered[i].completed = true
		}
	}
}

// coveredBy returns the prepared segments up to a checkpoint, or none if a has not taken part in it.
func (a *attempt) coveredBy(id stream.CheckpointID) []segment {
	last := slices.IndexFunc(a.prepared, func(s segment) bool { return s.checkpoint == id })
	return a.prepared[:last+1]
}

func sum(segments []segment) (w work) {
	for _, s := range segments {
		w.read += s.read
		w.written += s.written
	}
	return w
}
