package jobmaster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/backoff"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/internal/statecheck"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// This file ends a job: it persists the result, and then deletes the files that are not retained.

// finished is called when all sinks have committed the job's final checkpoint. It persists the
// result FINISHED.
func (m *Master) finished(f coordinator.Finished) {
	if f.Problem != "" {
		m.log.Error("results of the job cannot be merged", "cause", f.Problem)
	}
	took := m.loop.Now().Sub(time.UnixMilli(m.record.SubmittedAtMs))
	m.persistResult(&metapb.JobResult{
		State: execgraph.Finished.String(), Results: f.Results, ClosingLine: job.ClosingLine(m.plan, f.Results, took),
		Failure: f.Problem,
	})
}

// resultRetry is the delay before a failed write of the job's result is retried. A retry cannot
// apply twice, because a terminal state is never left (I6).
const resultRetry = 200 * time.Millisecond

// persistResult persists the job's terminal state. Nothing is cleaned up before that. Only the
// first call has an effect, so a FINISHED job stays FINISHED even if it is cancelled or loses a
// process during the write.
func (m *Master) persistResult(r *metapb.JobResult) {
	if m.ending != "" {
		return
	}
	if r.State == api.StateFailed { // for the job that continues this one
		m.persistDiagnosis()
	}
	m.ending = r.State
	m.queueOperationEvent(operations.JobEnding{State: r.State})
	now := m.loop.Now()
	r.EndedAtMs = now.UnixMilli()
	r.DurationMs = r.EndedAtMs - m.record.SubmittedAtMs
	r.Restarts = uint32(m.graph.Restarts())
	r.Following = m.following()
	if r.State != api.StateFinished {
		r.Committed = m.coord.CommittedBy()
	}
	r.Retain = m.state.Intent.GetRetain() && !r.Following
	if r.State == api.StateCanceled && m.settings.DeletesOnCancellation() && !r.Retain && !r.Following {
		if uid := m.waitingSink(); uid != "" {
			r.Retain = true
			m.logEvent(api.Event{Type: api.EventWarning, Text: fmt.Sprintf("the newest checkpoint is kept despite DELETE_ON_CANCELLATION, "+
				"because sink %q has not published its results yet; weir start %s publishes them", uid, m.id)})
		}
	}
	m.writeResult(r, 0)
}

// waitingSink returns the uid of a sink whose results wait in the job's newest snapshot for a later
// checkpoint, or "".
func (m *Master) waitingSink() string {
	newest := m.coord.NewestMetadata()
	if newest == nil && m.source != nil {
		newest = m.source.Metadata
	}
	if newest == nil {
		return ""
	}
	for _, o := range statecheck.DroppedOutput(newest, nil) {
		if o.Checkpoint == 0 {
			return o.UID
		}
	}
	return ""
}

func (m *Master) writeResult(r *metapb.JobResult, after time.Duration) {
	stats := m.history.Statistics(nil)
	if m.committing != nil && !slices.Contains(m.state.Pointers, m.committing) {
		stats = nil // the checkpoint that is being committed has newer statistics
	}
	if stats != nil { // a leader that continues the clean-up must know which checkpoints are whole
		stats.Integrity = m.coord.Integrity()
	}
	m.write(after, func(ctx context.Context) event {
		err := m.o.Jobs.PutResult(ctx, m.id, r, stats)
		if errors.Is(err, ha.ErrConflict) { // an earlier attempt did succeed
			s, gerr := m.o.Jobs.Get(ctx, m.id)
			if gerr == nil && s.Result != nil {
				r, err = s.Result, nil
			}
		}
		return func(m *Master) { m.resultWritten(r, stats, err) }
	})
}

// resultWritten handles the outcome of writing the job's result. On success it notifies the job's
// state machines. On failure it retries the write, unless this process is no longer the leader.
func (m *Master) resultWritten(r *metapb.JobResult, stats *metapb.CheckpointStatistics, err error) {
	switch {
	case errors.Is(err, ha.ErrFenced):
		m.checkFenced(err)
	case err != nil:
		m.log.Warn("the job's result is not persisted yet", "state", r.State, "cause", err)
		m.writeResult(r, resultRetry)
	default:
		m.state.Result, m.ending = r, r.State
		m.publishResult(r)
		if stats != nil {
			m.state.Statistics = stats
		}
		m.queueOperationEvent(operations.JobEnded{State: r.State})
		m.logEvent(api.Event{Type: api.EventEnded, State: r.State, Text: r.Failure, DurationMS: r.DurationMs})
		m.log.Info("job ended", "state", r.State, "duration_ms", r.DurationMs, "closing_line", r.ClosingLine)
		m.queueCoordEvent(coordinator.JobEnded{State: r.State, Discard: r.Following, Retain: r.Retain})
		m.queueGraphEvent(execgraph.ResultPersisted{State: terminalStates[r.State]})
	}
}

var terminalStates = map[string]execgraph.JobState{
	"FINISHED": execgraph.Finished, "FAILED": execgraph.Failed, "CANCELED": execgraph.Canceled,
}

// maybeCleaned starts the final clean-up if three conditions hold: the coordinator has deleted the
// checkpoints that are not retained, all operations have ended, and the job is not in the middle of
// releasing the snapshot that it started from.
func (m *Master) maybeCleaned() {
	if m.cleanedUp == nil || m.ops.Busy() || m.releasing {
		return
	}
	folder := m.cleanedUp.Folder
	m.cleanedUp = nil
	m.cleanUp(&leftovers{folder: folder, retry: backoff.Backoff{Initial: cleanUpRetry, Max: cleanUpRetryMax}})
}

// cleanUpRetry is the initial delay before a failed clean-up is retried. It doubles with each
// retry, up to cleanUpRetryMax.
const (
	cleanUpRetry    = time.Second
	cleanUpRetryMax = 10 * time.Minute
)

// leftovers is the progress of deleting the remaining files of an ended job.
type leftovers struct {
	folder  bool            // nothing in the checkpoint folder is to be kept
	deleted bool            // the files are gone, but that is not persisted yet
	retry   backoff.Backoff // delays between attempts
}

// cleanUp deletes the job's remaining files, and then marks the job as cleaned up in the HA store.
// It retries until both steps succeed. The files must go first: no leader starts a JobMaster for a
// job that is marked as cleaned up, so nothing would delete them later.
func (m *Master) cleanUp(l *leftovers) {
	r, rec := proto.CloneOf(m.state.Result), m.record
	r.Cleaned = true
	m.loop.Go("clean up", func(ctx context.Context) event {
		if !l.deleted {
			if err := m.deleteFiles(ctx, l.folder, rec); err != nil {
				return func(m *Master) { m.cleaned(l, r, err) }
			}
			l.deleted = true
		}
		err := ha.UntilKnown(ctx, func() error { return m.o.Jobs.UpdateResult(ctx, m.id, r) })
		return func(m *Master) { m.cleaned(l, r, err) }
	})
}

// deleteFiles cleans up the job's checkpoint folder. If the parameter folder is true, it deletes
// everything that the job wrote there. Otherwise the retained checkpoints stay. No other job needs
// the deleted files, because the coordinator has waited until other jobs released their pins on
// this job's checkpoints.
func (m *Master) deleteFiles(ctx context.Context, folder bool, rec *metapb.JobRecord) error {
	if folder {
		names, err := m.listFolder(ctx) // killed attempts leave objects that no checkpoint lists
		if err == nil {
			err = m.store.Delete(ctx, names...)
		}
		if err != nil {
			return err
		}
		m.awaitClaimed(ctx, rec)
	}
	return objstore.RemoveFolder(m.store)
}

// listFolder returns the objects in the job's checkpoint folder that the job has written.
func (m *Master) listFolder(ctx context.Context) (names []string, err error) {
	for o, err := range m.store.List(ctx, "") {
		if err != nil {
			return nil, fmt.Errorf("list checkpoint folder of job %s: %w", m.id, err)
		}
		if retention.WrittenByJob(o.Name) {
			names = append(names, o.Name)
		}
	}
	return names, nil
}

// cleaned handles the outcome of cleanUp: it stops the JobMaster, or schedules a retry if cleanUp
// failed. If err is nil, r is the job's result as it is now persisted.
func (m *Master) cleaned(l *leftovers, r *metapb.JobResult, err error) {
	switch {
	case err == nil:
	case errors.Is(err, ha.ErrConflict): // the job's metadata was deleted
		m.log.Warn("the ended job is cleaned up, but its HA metadata has been deleted", "cause", err)
	default:
		pause := l.retry.Next()
		m.log.Warn("the ended job is not cleaned up yet; trying again", "in", pause, "cause", err)
		m.checkFenced(err)
		m.loop.After(pause, func(m *Master) { m.cleanUp(l) })
		return
	}
	m.state.Result = r
	m.o.Leader.Ended(m, m.state, m.view())
	m.loop.Close()
}
