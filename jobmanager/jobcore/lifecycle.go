package jobcore

import (
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// takeoverPhase is the progress in recovering the job from its HA metadata.
//
//	reading ──the checkpoints are read──▶ reporting ──TaskManagers have reported──▶ done
//	   └─────────────── the job was never deployed, or has ended ───────────────────▶┘
type takeoverPhase uint8

const (
	takeoverReading takeoverPhase = iota
	takeoverReporting
	takeoverDone
)

// Loading reports whether the Core waits for Loaded.
func (c *Core) Loading() bool { return c.takeover == takeoverReading }

// TakenOver reports whether it is known which executions of an earlier leader continue.
func (c *Core) TakenOver() bool { return c.takeover == takeoverDone }

// Ending returns the job's terminal state once it is decided, and "" before.
func (c *Core) Ending() string { return c.ending }

// Cancelled reports whether the job must be cancelled. That is the case if a request to cancel it
// is persisted. It is also the case for the new job of a blue/green upgrade that was begun under
// release 0.1 and has not switched yet, because that job's state lags behind the results that the
// old job has published.
func (c *Core) Cancelled() bool {
	return c.state.Intent.GetKind() == metapb.Intent_KIND_CANCEL || !c.record.Standby && c.state.Following()
}

// startOf returns the initial state of the execution graph of a job that wants to run as g.
func startOf(s *ha.JobState, plan *metapb.Plan, g *job.Graph) (start execgraph.Start, err error) {
	start = execgraph.Start{Graph: g, Standby: s.Record.Standby && s.Following()}
	inc := s.Incarnation
	if inc == nil {
		return start, nil
	}
	start.Incarnation, start.Attempt, start.Restarts = job.Incarnation(inc.Number), inc.Attempt, int(inc.Restarts)
	for _, r := range inc.Regions {
		region := execgraph.Region{
			Incarnation: job.Incarnation(r.Number), Attempt: job.Attempt{Epoch: r.LeaderEpoch, N: r.Attempt},
			Attempts: int(r.Attempts),
		}
		if r.DeployedAtMs > 0 {
			region.Since = time.UnixMilli(r.DeployedAtMs).UTC()
		}
		start.Regions = append(start.Regions, region)
	}
	start.Slots = inc.Taskmanagers
	start.Deployed, err = job.NewGraphOf(plan, inc.Vertices)
	return start, err
}

// loaded starts the coordinator and the execution graph. A job that has ended is cleaned up, a job
// that was never deployed is scheduled, and any other job is taken over from the previous leader.
func (c *Core) loaded(e Loaded) {
	if c.cfg.Outdated && c.state.Result == nil {
		c.endOutdated(e)
		return
	}
	c.takeover = takeoverReporting
	if !c.IsStandby() { // the coordinator of a standby starts with its promotion
		c.Graph.Continue(c.startCoordinator(e.Completed))
	}
	c.emit(NeedsChanged{})
	switch n := len(e.Completed); {
	case c.state.Result != nil:
		c.announceResult()
		c.endTakeover()
	case c.state.Incarnation == nil:
		c.Send(execgraph.Schedule{})
		c.endTakeover()
	default:
		c.Send(execgraph.CheckpointsRead{Terminal: n > 0 && e.Completed[n-1].Pointer.Terminal})
	}
}

// startCoordinator initializes the coordinator with the job's checkpoints and c.source. It returns
// the highest incarnation used so far.
func (c *Core) startCoordinator(completed []coordinator.Completed) job.Incarnation {
	t := coordinator.TookOver{
		Reserved: c.state.CheckpointID, Completed: completed, Ended: c.state.Result != nil,
		Incarnation: job.Incarnation(c.state.Incarnation.GetNumber()),
		SubmittedAt: time.UnixMilli(c.record.SubmittedAtMs), Integrity: c.state.Statistics.GetIntegrity(),
	}
	switch r := c.record; {
	case r.RestoreFrom == "" || r.SourceReleased:
	case r.RestoreMode == metapb.RestoreMode_RESTORE_MODE_LEGACY,
		// A job that has claimed files elsewhere writes its state again, so that its folder is whole.
		r.RestoreMode == metapb.RestoreMode_RESTORE_MODE_CLAIM && len(history.Needs(r)) == 0:
		t.Source = coordinator.SourceShared
	default:
		t.Source = coordinator.SourceNoClaim
	}
	for _, o := range c.state.Operations {
		if o.Kind == metapb.Operation_KIND_CANCEL && o.State == metapb.Operation_STATE_IN_PROGRESS {
			t.Last = o.TriggerId
		}
	}
	// Continue the checkpoint ids and incarnation numbers of the snapshot. They must not be
	// reused: the names of state files and sink files contain them, and a subtask ignores
	// barriers with ids that it has already seen. A persisted deployment has both.
	t.Reserved = max(t.Reserved, stream.CheckpointID(c.state.Incarnation.GetRestored().GetCheckpointId()))
	if c.source != nil {
		t.Reserved = max(t.Reserved, stream.CheckpointID(c.source.Metadata.CheckpointId))
		t.Incarnation = max(t.Incarnation, job.Incarnation(c.source.Metadata.Incarnation))
	}
	c.stepCoordinator(t)
	// What the coordinator knows of damage is persisted only with the next checkpoint.
	for _, o := range c.state.Operations {
		if n := len(completed); n > 0 && o.Failure != "" && o.EndedAtMs >= completed[n-1].Pointer.CompletedAtMs {
			c.stepCoordinator(coordinator.ReadFailed{Suspects: o.Suspects})
		}
	}
	return t.Incarnation
}

// endTakeover resumes the work that has waited for the takeover: persisted operations, promotions,
// a skip and a cancellation.
func (c *Core) endTakeover() {
	c.takeover = takeoverDone
	c.Send(operations.Loaded{Pointers: c.state.Pointers, Result: c.state.Result.GetState()})
	c.resumePromotions()
	c.resumeSkip()
	if c.Cancelled() {
		c.Send(execgraph.CancelJob{})
	}
}

// The new job of a blue/green upgrade starts as a standby: it has slots and workers, but no
// subtasks and no checkpoints. Its life is read from its entry alone, in which the flag
// JobRecord.standby stays set:
//
//	standby    restore_from is empty                     IsStandby, Following
//	promoting  restore_from is set, but not persisted    IsStandby
//	promoted   restore_from is persisted

// ErrNoStandby is returned when a job is not a standby, or has already been promoted.
var ErrNoStandby = errors.New("the job is not a standby")

// IsStandby reports whether the job is a standby whose promotion is not persisted.
func (c *Core) IsStandby() bool { return c.state.Record.Standby && c.state.Record.RestoreFrom == "" }

// Following reports whether the job is the new job of a blue/green upgrade that has not taken over
// from the old job yet. Unlike ha.JobState.Following, it returns false as soon as the write of the
// promotion is emitted. That is safe because all later writes are ordered after that one.
func (c *Core) Following() bool {
	return (&ha.JobState{Record: c.record, Pointers: c.state.Pointers, Result: c.state.Result}).Following()
}

// CheckStandby returns an error if the job can no longer be preloaded or promoted.
func (c *Core) CheckStandby() error {
	switch {
	case c.ending != "":
		return c.endedError()
	case c.stopping():
		return fmt.Errorf("%w: job %s is being cancelled, or has failed", operations.ErrEnded, c.state.ID)
	case !c.record.Standby || c.record.RestoreFrom != "":
		return fmt.Errorf("job %s: %w", c.state.ID, ErrNoStandby)
	}
	return nil
}

// stopping reports whether the job is being cancelled or is failing.
func (c *Core) stopping() bool {
	state, _ := c.Graph.State()
	return c.Cancelled() || state == execgraph.Cancelling || state == execgraph.Failing
}

func (c *Core) promote(e Promote) {
	from := c.record.RestoreFrom
	switch err := c.CheckStandby(); {
	case c.takeover != takeoverDone, c.IsStandby() && from != "":
		c.promotions = append(c.promotions, e)
	case c.record.Standby && from != "" && (from == e.Path || e.Err == nil && from == e.Source.Path):
		c.respond(e.Request, nil)
	case err != nil:
		c.respond(e.Request, err)
	case e.Err != nil:
		c.respond(e.Request, fmt.Errorf("read the hand-over checkpoint: %w", e.Err))
	default:
		rec := proto.CloneOf(c.record)
		e.Source.SetAsOrigin(rec)
		rec.RestoreMode, rec.KeptState = e.Decided.RestoreMode, e.Decided.KeptState
		rec.RepeatWarning, rec.Warnings = e.Decided.RepeatWarning, e.Decided.Warnings
		c.record = rec
		c.write(rec, func(err error) { c.promoted(e, rec, err) })
	}
}

// promoted starts the coordinator and deploys the job, if its promotion is persisted.
func (c *Core) promoted(e Promote, rec *metapb.JobRecord, err error) {
	if err != nil {
		c.record = c.state.Record
	} else {
		c.state.Record, c.source = rec, e.Source
		c.emit(Note{api.Event{
			Type: api.EventOperationEnded, Text: "switch from job " + rec.Follows, Checkpoint: e.Source.Metadata.CheckpointId,
		}})
		c.Send(execgraph.Promote{After: c.startCoordinator(nil)})
	}
	c.respond(e.Request, err)
	c.resumePromotions()
}

func (c *Core) resumePromotions() {
	for _, e := range c.promotions {
		c.Send(e)
	}
	c.promotions = nil
}

// Claims reports whether the job with this entry has claimed a snapshot and not released it.
func Claims(rec *metapb.JobRecord) bool {
	return rec.RestoreFrom != "" && !rec.SourceReleased && rec.RestoreMode == metapb.RestoreMode_RESTORE_MODE_CLAIM
}

// releaseSource is called when none of the job's checkpoints lists files of other jobs any more.
func (c *Core) releaseSource() {
	if c.releasing = true; Claims(c.record) {
		c.emit(AwaitCollection{})
		return
	}
	c.persistRelease()
}

// persistRelease persists that the job no longer needs the snapshot that it started from. If the
// write fails, the next leader retries.
func (c *Core) persistRelease() {
	rec := proto.CloneOf(c.record)
	rec.SourceReleased, c.record = true, rec
	c.write(rec, func(err error) {
		if c.releasing = false; err == nil {
			c.state.Record = rec
			c.emit(NeedsChanged{})
		}
	})
}

var terminalStates = map[string]execgraph.JobState{
	api.StateFinished: execgraph.Finished, api.StateFailed: execgraph.Failed, api.StateCanceled: execgraph.Canceled,
}

// finished is called when all sinks have committed the job's final checkpoint.
func (c *Core) finished(f coordinator.Finished) {
	took := c.now.Sub(time.UnixMilli(c.record.SubmittedAtMs))
	c.persistResult(&metapb.JobResult{
		State: api.StateFinished, Results: f.Results, ClosingLine: job.ClosingLine(c.cfg.Plan, f.Results, took),
		Failure: f.Problem,
	})
}

// terminated is called when all regions of a failed or cancelled job have stopped.
func (c *Core) terminated(f execgraph.JobTerminal) {
	if f.State == execgraph.Failed && c.ending == "" { // for the job that continues this one
		c.persistDiagnosis()
	}
	c.persistResult(&metapb.JobResult{
		State: f.State.String(), Failure: history.Cause(f.Failure, true), Committed: c.Coordinator.CommittedBy(),
	})
}

// persistResult persists the job's terminal state. Nothing is cleaned up before that (I6). Only the
// first call has an effect, so a FINISHED job stays FINISHED even if it is cancelled or loses a
// process during the write.
func (c *Core) persistResult(r *metapb.JobResult) {
	if c.ending != "" {
		return
	}
	c.ending = r.State
	c.Send(operations.JobEnding{State: r.State})
	r.EndedAtMs = c.now.UnixMilli()
	r.DurationMs = r.EndedAtMs - c.record.SubmittedAtMs
	r.Restarts, r.Following = uint32(c.Graph.Restarts()), c.Following()
	r.Retain = c.state.Intent.GetRetain() && !r.Following
	if r.State == api.StateCanceled && c.cfg.Settings.DeletesOnCancellation() && !r.Retain && !r.Following {
		if uid := c.waitingSink(r); uid != "" {
			r.Retain = true
			c.emit(Note{api.Event{Type: api.EventWarning, Text: fmt.Sprintf("the newest checkpoint is kept despite DELETE_ON_CANCELLATION, "+
				"because sink %q has not published its results yet, which the next job does; %v", uid, advice.StartAgain(string(c.state.ID)))}})
		}
	}
	announce := func() {
		c.Send(operations.JobEnded{State: r.State})
		c.announceResult()
	}
	if r.State == api.StateFailed {
		// The failure that ends the job may also have caused a skip, which its cause mentions. The
		// write of that skip may be slower than that of the result. A job that is started again in
		// between would then fail at the record once more. Only a failure waits, because a slow store
		// must not delay a cancellation.
		c.whenSkipsWritten(func() { c.writeResult(r, announce) })
		return
	}
	c.writeResult(r, announce)
}

// writeResult writes the job's result, and then calls written.
func (c *Core) writeResult(r *metapb.JobResult, written func()) {
	c.write(r, func(err error) {
		if err != nil { // another process leads
			return
		}
		c.state.Result = r
		c.emit(Note{api.Event{Type: api.EventEnded, State: r.State, Text: r.Failure, DurationMS: r.DurationMs}})
		written()
	})
}

// waitingSink returns the uid of a sink whose results only the newest snapshot has, or "". They wait
// for a later checkpoint, or the job has failed before and has not committed them.
func (c *Core) waitingSink(r *metapb.JobResult) string {
	if newest, _ := c.newestSnapshot(); newest != nil {
		for _, o := range statecheck.DroppedOutput(newest, nil) {
			committed, known := r.Committed[o.UID]
			if o.Checkpoint == 0 || r.Restarts > 0 && known && committed < o.Checkpoint {
				return o.UID
			}
		}
	}
	return ""
}

// announceResult tells the coordinator and the execution graph that the result is persisted.
func (c *Core) announceResult() {
	r := c.state.Result
	c.Send(coordinator.JobEnded{State: r.State, Discard: r.Following, Retain: r.Retain})
	c.Send(execgraph.ResultPersisted{State: terminalStates[r.State]})
}

// maybeCleanUp emits CleanUp once the coordinator has deleted the checkpoints that are not retained,
// all operations have ended, and no release of the job's source is being persisted.
func (c *Core) maybeCleanUp() {
	if c.cleanedUp != nil && !c.Operations.Busy() && !c.releasing {
		c.emit(CleanUp{c.cleanedUp.Folder})
		c.cleanedUp = nil
	}
}
