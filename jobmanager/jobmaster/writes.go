package jobmaster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
)

// write runs an HA transaction and returns the event that handles its result.
type write = func(ctx context.Context) event

// write queues a transaction after the given delay. Other transactions may overtake it during the
// delay.
func (m *Master) write(after time.Duration, run write) {
	if after > 0 {
		m.loop.After(after, func(m *Master) { m.write(0, run) })
		return
	}
	m.writes = append(m.writes, run)
	m.nextWrite()
}

// nextWrite starts the first queued transaction, unless one is already running.
func (m *Master) nextWrite() {
	if m.writing || len(m.writes) == 0 {
		return
	}
	run := m.writes[0]
	m.writing = m.loop.Go("etcd", func(ctx context.Context) event {
		result := run(ctx)
		return func(m *Master) {
			m.writing = false
			result(m)
			m.nextWrite()
		}
	})
	if m.writing {
		m.writes = m.writes[1:]
	}
}

// outcomeOf converts the error of a transaction to the coordinator's Outcome and an error message.
func outcomeOf(err error) (coordinator.Outcome, string) {
	switch {
	case err == nil:
		return coordinator.OK, ""
	case errors.Is(err, ha.ErrFenced):
		return coordinator.Fenced, err.Error()
	case errors.Is(err, ha.ErrUnknown), errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return coordinator.Unknown, err.Error()
	}
	return coordinator.Failed, err.Error()
}

// persist executes a write of the job's core.
func (m *Master) persist(w jobcore.Write) {
	jobs, id := m.o.Jobs, m.id
	var put func(context.Context) error
	done := func() {}
	switch v := w.Value.(type) {
	case *metapb.JobResult:
		v.LostDeletes = m.lostDeletes
		m.writeResult(w, v, 0)
		return
	case *metapb.Skip:
		m.writeSkip(w, v)
		return
	case *metapb.Incarnation:
		m.addWorkers(v)
		m.createSkippedDir()
		failures := m.history.FailuresToPersist()
		put = func(ctx context.Context) error { return jobs.PutIncarnation(ctx, id, v, failures) }
		if failures != nil {
			done = func() { m.state.Failures = failures }
		}
	case *metapb.Intent:
		put = func(ctx context.Context) error { return jobs.PutIntent(ctx, id, v) }
	case *metapb.JobRecord:
		put = func(ctx context.Context) error { return jobs.PutRecord(ctx, id, v) }
		done = func() { m.logRecord(v) }
	case *metapb.CheckpointPointer:
		put = func(ctx context.Context) error { return jobs.UpdatePointer(ctx, id, v) }
	case *metapb.Diagnosis:
		put = func(ctx context.Context) error { return jobs.PutDiagnosis(ctx, id, v) }
	case *metapb.Operation:
		put = func(ctx context.Context) error { return jobs.PutOperation(ctx, id, v) }
		done = func() { m.logOperation(v) }
	case ha.OperationEnd:
		put = func(ctx context.Context) error { return jobs.EndOperation(ctx, id, v) }
		done = func() { m.logOperationEnd(v.Operation) }
	default:
		panic(fmt.Sprintf("weir: BUG: a job writes %T", v))
	}
	m.write(0, func(ctx context.Context) event {
		// If a write did reach the store, the next leader acts on it, so it must not count as failed.
		err := ha.UntilKnown(ctx, func() error { return put(ctx) })
		return func(m *Master) {
			if err == nil {
				done()
			}
			m.written(w, err)
		}
	})
}

// written passes the result of a write to the core.
func (m *Master) written(w jobcore.Write, err error) {
	// A conflict needs no warning: the job has ended, or the entry was deleted by an earlier write.
	if err != nil && !errors.Is(err, ha.ErrConflict) {
		_, what, _ := strings.Cut(fmt.Sprintf("%T", w.Value), ".")
		m.log.Warn("a change of the job could not be persisted", "change", what, "cause", err)
		m.checkFenced(err)
	}
	m.core.Send(jobcore.Written{Write: w, Err: err})
}

// checkFenced makes this leader step down if err shows that another leader exists.
func (m *Master) checkFenced(err error) {
	if errors.Is(err, ha.ErrFenced) {
		m.o.Leader.Deposed()
	}
}

// logRecord logs a change of the snapshot that the job starts from.
func (m *Master) logRecord(rec *metapb.JobRecord) {
	if !rec.SourceReleased {
		m.log.Info("promoted", "old", rec.Follows, "from", rec.RestoreFrom)
		return
	}
	m.log.Info("the snapshot that the job was started from is not needed any more", "path", rec.RestoreFrom,
		"mode", rec.RestoreMode.String())
}

func (m *Master) logOperation(rec *metapb.Operation) {
	m.logEvent(api.Event{
		Type: api.EventOperation, Text: operations.Name(rec.Kind) + " " + rec.TriggerId + requestedBy(rec.By),
	})
	m.log.Info("operation begins", "kind", operations.Name(rec.Kind), "trigger", rec.TriggerId, "target", rec.Target)
}

func (m *Master) logOperationEnd(rec *metapb.Operation) {
	m.logEvent(api.Event{Type: api.EventOperationEnded, Text: strings.TrimSpace(fmt.Sprintf("%s %s %s%s",
		operations.Name(rec.Kind), rec.TriggerId, rec.Location, rec.Failure)), Checkpoint: rec.CheckpointId})
	m.log.Info("operation ended", "kind", operations.Name(rec.Kind), "trigger", rec.TriggerId,
		"state", rec.State.String(), "location", rec.Location)
}

// writeSkip persists a skip. It bypasses the queue, because it also writes to the checkpoint store,
// which may be slow.
func (m *Master) writeSkip(w jobcore.Write, k *metapb.Skip) {
	m.loop.Go("skip", func(ctx context.Context) event {
		k, added, err := m.o.Skips.Add(ctx, k)
		return func(m *Master) {
			if added {
				m.logEvent(EventOfSkip(k, m.plan))
			}
			m.written(w, err)
		}
	})
}

// resultRetry is the delay before a failed write of the job's result is retried. A retry cannot
// apply twice, because a terminal state is never left (I6).
const resultRetry = 200 * time.Millisecond

// writeResult persists the job's result, and retries unless this process is no longer the leader.
func (m *Master) writeResult(w jobcore.Write, r *metapb.JobResult, after time.Duration) {
	stats := m.history.Statistics(nil)
	if m.core.Committing() {
		stats = nil // the checkpoint that is being committed has newer statistics
	}
	if stats != nil { // a leader that continues the clean-up must know which checkpoints are whole
		stats.Integrity = m.coord.Integrity()
	}
	m.write(after, func(ctx context.Context) event {
		err := m.o.Jobs.PutResult(ctx, m.id, r, stats)
		if errors.Is(err, ha.ErrConflict) {
			if s, getErr := m.o.Jobs.Get(ctx, m.id); getErr == nil && s.Result != nil {
				err = nil // an earlier attempt did succeed
			}
		}
		return func(m *Master) {
			switch {
			case err == nil:
				if stats != nil {
					m.state.Statistics = stats
				}
				m.publishResult(r)
				m.log.Info("job ended", "state", r.State, "duration_ms", r.DurationMs, "closing_line", r.ClosingLine)
			case !errors.Is(err, ha.ErrFenced):
				m.log.Warn("the job's result is not persisted yet", "state", r.State, "cause", err)
				m.writeResult(w, r, resultRetry)
				return
			}
			m.written(w, err)
		}
	})
}
