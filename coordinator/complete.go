package coordinator

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Progress reports how far the checkpoint for the request with this trigger id has got. The first
// result is the number of subtasks that have acked the checkpoint, and the second is the number
// that must ack it. inProgress is false if the request has no checkpoint in progress.
func (c *Coordinator) Progress(trigger string) (n, of int, inProgress bool) {
	for _, p := range c.open {
		if slices.ContainsFunc(p.requests, func(r request) bool { return r.trigger == trigger }) {
			return len(p.parts) - p.missing, len(p.parts), true
		}
	}
	return 0, 0, false
}

// Parts returns each subtask's contribution to checkpoint id so far, or nil if that checkpoint is
// not in progress.
func (c *Coordinator) Parts(id stream.CheckpointID) []PartInfo {
	if p := c.find(id); p != nil {
		return p.partInfos()
	}
	return nil
}

// CheckpointOf returns the checkpoint in progress for the request with this trigger id, or 0.
func (c *Coordinator) CheckpointOf(trigger string) stream.CheckpointID {
	if _, p := c.findRequest(trigger); p != nil {
		return p.id
	}
	return 0
}

// Oldest returns the oldest checkpoint in progress and when it was triggered, or zeros.
func (c *Coordinator) Oldest() (stream.CheckpointID, time.Time) {
	if len(c.open) == 0 {
		return 0, time.Time{}
	}
	return c.open[0].id, c.open[0].triggeredAt
}

// Acks returns the number of subtasks that have acked checkpoint id, and whether that checkpoint is
// in progress.
func (c *Coordinator) Acks(id stream.CheckpointID) (n int, inProgress bool) {
	p := c.find(id)
	if p == nil {
		return 0, false
	}
	return len(p.parts) - p.missing, true
}

// find returns the checkpoint in progress with the given id, or nil.
func (c *Coordinator) find(id stream.CheckpointID) *checkpoint {
	for _, p := range c.open {
		if p.id == id {
			return p
		}
	}
	return nil
}

// pendingPart returns execution e's part of checkpoint id if the checkpoint is still waiting for
// e's ack. It returns nil if an ack or decline from e would be late, duplicate or unknown (I10).
func (c *Coordinator) pendingPart(id stream.CheckpointID, e job.Execution) *part {
	p := c.find(id)
	if p == nil || p.state != Pending {
		return nil
	}
	t := p.part(e.Subtask)
	if t == nil || t.acked || t.execution != e {
		return nil
	}
	return t
}

// ImplausibleAck checks an ack of checkpoint id from execution e. If no correct subtask could have
// sent that ack, ImplausibleAck returns the reason. Otherwise it returns "". A late ack is
// plausible, although it has no effect.
func (c *Coordinator) ImplausibleAck(id stream.CheckpointID, e job.Execution) string {
	switch p := c.find(id); {
	case c.phase == PhaseNew: // before TookOver, the coordinator knows no checkpoints
		return ""
	case id >= c.next:
		return "there was no such checkpoint"
	case p == nil && c.isCompleted(id):
		return "the checkpoint is complete with the ack of every subtask"
	case p == nil:
		return ""
	default:
		if t := p.part(e.Subtask); t != nil && t.acked && t.execution == e {
			return "the subtask has acked it before"
		}
		return ""
	}
}

// acked applies a subtask's ack to its checkpoint. An invalid ack aborts the checkpoint. The last
// ack does not complete the checkpoint: it only allows Coordinator.store to write the _metadata.
func (c *Coordinator) acked(now time.Time, e Acked, effects []Effect) []Effect {
	attempt := e.Execution.Attempt.String()
	t := c.pendingPart(e.ID, e.Execution)
	if t == nil {
		// The ack is late or a duplicate, and does not count. Its subtask has uploaded files all the
		// same. They are added to the registry, because they would otherwise never be deleted (I13). The
		// exception is an attempt that is neither current nor known to be dead. A leader may still adopt
		// such an attempt, so its files are left alone.
		dead := c.dead(attempt)
		if dead || c.attempts[attempt] {
			c.registry.addUnreferenced(e.ID, e.Operators, e.StillReads, attempt)
		}
		// Search for deletable objects only if the attempt is dead. The objects of a live attempt can't
		// be deleted yet, because the attempt may list them again. Searching after every late ack would
		// also be costly, because an aborted checkpoint can cause thousands of them.
		if dead {
			effects = c.collect(effects)
		}
		return effects
	}
	p := c.find(e.ID)
	if problem := c.checkAck(e); problem != "" {
		return c.abort(now, p, SubtaskRefused, problem, effects)
	}
	// Abort the checkpoint if the ack lists a file that is being deleted. The job would be unable to
	// restore such a checkpoint (I12).
	if gone := c.registry.addReferences(e.ID, e.Operators, e.StillReads, attempt); gone != "" {
		return c.abort(now, p, SubtaskRefused,
			fmt.Sprintf("%s lists %s, which it had dropped", c.name(e.Execution), gone), effects)
	}
	t.operators, t.acked, t.stillReads = e.Operators, true, e.StillReads
	t.ackedAt, t.timings = now, e.Timings
	// All operator state counts as new bytes, because each checkpoint writes it in full.
	t.newBytes = e.NewBytes + metapb.OperatorStateBytes(e.Operators...)
	p.newBytes += t.newBytes
	p.unverified = p.unverified || e.Unverified
	p.unrepaired = cmp.Or(p.unrepaired, e.Unrepaired)
	p.passed = cmp.Or(e.Passed, p.passed)
	if head := c.graph.Vertices[e.Execution.Subtask.Vertex].Operators[0]; e.Backlog && !slices.Contains(p.backlogs, head) {
		p.backlogs = append(p.backlogs, head)
	}
	p.updateMaxTimings(e.Timings)
	if p.missing--; p.missing == 0 {
		p.ackedAt = now
	}
	return effects
}

// store starts writing the _metadata of the oldest fully acked checkpoint. That checkpoint makes
// all checkpoints in progress with lower ids unnecessary, so store aborts them.
//
// Checkpoints are stored one at a time, so that they complete in the order of their ids. The order
// matters because a restart restores the most recently completed checkpoint, which is the last
// element of c.completed. If checkpoint 7 completed after checkpoint 8, a restart would restore 7,
// although sinks had committed up to 8.
func (c *Coordinator) store(now time.Time, effects []Effect) []Effect {
	if len(c.open) > 0 && c.open[0].state != Pending {
		return effects
	}
	at := slices.IndexFunc(c.open, func(p *checkpoint) bool { return p.missing == 0 })
	if at < 0 {
		return effects
	}
	p := c.open[at]
	for _, older := range slices.Clone(c.open[:at]) {
		effects = c.abort(now, older, Superseded,
			fmt.Sprintf("%v has all acks, %s of this one is missing", p.id, c.firstMissing(older)), effects)
	}
	p.enter(Storing)
	p.metadata = c.metadataOf(p)
	c.writing[p.id] = true
	return append(effects, WriteMetadata{ID: p.id, Object: metadataObject(p.id), Metadata: p.metadata})
}

// checkAck describes the problem if an ack is malformed, and returns "" otherwise.
func (c *Coordinator) checkAck(e Acked) string {
	uids := c.uids(e.Execution.Subtask.Vertex)
	seen := map[string]bool{}
	for _, op := range e.Operators {
		switch {
		case !slices.Contains(uids, op.Uid):
			return fmt.Sprintf("%s acks operator %q, which is not in its chain", c.name(e.Execution), op.Uid)
		case seen[op.Uid]:
			return fmt.Sprintf("%s acks operator %q twice", c.name(e.Execution), op.Uid)
		case len(op.Subtasks) != 1 || int(op.Subtasks[0].Index) != e.Execution.Subtask.Index:
			return fmt.Sprintf("%s acks operator %q for %d subtasks, not for itself",
				c.name(e.Execution), op.Uid, len(op.Subtasks))
		}
		seen[op.Uid] = true
		mine := stream.RangeOf(e.Execution.Subtask.Index, c.graph.Vertices[e.Execution.Subtask.Vertex].Parallelism)
		for _, run := range op.Subtasks[0].Runs {
			if run.FirstGroup > uint32(mine.Last) || run.LastGroup < uint32(mine.First) {
				return fmt.Sprintf("%s acks run %q of operator %q with the key groups [%d,%d], its own are %v",
					c.name(e.Execution), run.Id, op.Uid, run.FirstGroup, run.LastGroup, mine)
			}
		}
	}
	return ""
}

func (c *Coordinator) uids(v job.VertexID) []string {
	var uids []string
	for _, o := range c.graph.Vertices[v].Operators {
		uids = append(uids, c.graph.Plan.Operators[o].Uid)
	}
	return uids
}

// metadataWritten handles the result of writing _metadata. If the file is durable, it commits the
// checkpoint's pointer to the HA store. The pointer must not be written earlier: after a crash it
// could name a file that is missing or incomplete (I3).
//
// If the write has failed, or its result is unknown, the checkpoint is aborted. That is safe even
// if the file exists, because no pointer names it.
func (c *Coordinator) metadataWritten(now time.Time, e MetadataWritten, effects []Effect) []Effect {
	if e.Outcome == Fenced {
		return c.fenced(effects)
	}
	delete(c.writing, e.ID)
	p := c.find(e.ID)
	if p == nil {
		// The checkpoint was aborted during the write, so the HA store will never refer to this
		// _metadata.
		if e.Outcome != Failed && !c.isCompleted(e.ID) {
			c.registry.markDeleting(metadataObject(e.ID))
			effects = append(effects, DeleteObjects{[]string{metadataObject(e.ID)}})
		}
		return effects
	}
	if p.state != Storing {
		return effects
	}
	if e.Outcome != OK {
		if e.Outcome == Unknown {
			c.registry.markDeleting(metadataObject(p.id))
			effects = append(effects, DeleteObjects{[]string{metadataObject(p.id)}})
		}
		return c.abort(now, p, MetadataLost, e.Problem, effects)
	}
	p.enter(Committing)
	p.pointer = &metapb.CheckpointPointer{
		CheckpointId: uint64(p.id), Size: e.Size, Digest: e.Digest,
		Terminal: p.final(), Incarnation: uint64(c.incarnation), Kind: uint32(p.kind),
		StateBytes: stateBytes(p.metadata), NewBytes: p.newBytes, Subtasks: uint32(len(p.parts)),
		CompletedAtMs: now.UnixMilli(), DurationMs: now.Sub(p.triggeredAt).Milliseconds(),
	}
	// The pins are persisted together with the pointer. A new leader could otherwise subsume the
	// checkpoint while it is still being copied to a savepoint.
	for _, w := range p.requests {
		if w.pins() {
			p.pointer.Pins = append(p.pointer.Pins, w.trigger)
			p.pointer.Savepoint = true
		}
	}
	p.deletes = c.takeDeferred()
	return append(effects, CommitPointer{p.id, p.pointer, p.deletes})
}

// pointerCommitted handles the result of the transaction that writes a checkpoint's pointer to the
// HA store. The checkpoint is aborted only if the first try has definitely failed.
//
// After an unknown result the transaction may still be applied, so the pointer is read back (I4).
// If the coordinator aborted the checkpoint instead, it would delete the files, and the next leader
// could find a pointer to a checkpoint that can't be restored. For the same reason a repeated
// transaction that fails decides nothing: the first one may still be applied.
func (c *Coordinator) pointerCommitted(now time.Time, e PointerCommitted, effects []Effect) []Effect {
	if e.Outcome == Fenced {
		return c.fenced(effects)
	}
	p := c.find(e.ID)
	if p == nil || p.state != Committing && p.state != Recommitting {
		return effects
	}
	effects = c.pointersDeleted(PointersDeleted{p.deletes, e.Outcome}, effects)
	p.deletes = nil
	switch {
	case e.Outcome == OK:
		return c.complete(now, p, effects)
	case e.Outcome == Failed && p.state == Committing:
		c.registry.markDeleting(metadataObject(p.id))
		effects = append(effects, DeleteObjects{[]string{metadataObject(p.id)}})
		return c.abort(now, p, PointerRefused, e.Problem, effects)
	}
	p.enter(ReadingBack)
	return append(effects, ReadPointer{ID: p.id, After: unknownOutcomeDelay})
}

// pointerRead handles the result of reading a pointer back, after the transaction that writes it
// has had an unknown result. It completes the checkpoint if the pointer was found in the HA store,
// and commits the pointer again if it was not. A missing pointer does not prove that the earlier
// transaction has failed, because the store may still apply it. Repeating the transaction is
// harmless, since it writes the same entry.
func (c *Coordinator) pointerRead(now time.Time, e PointerRead, effects []Effect) []Effect {
	if e.Outcome == Fenced {
		return c.fenced(effects)
	}
	p := c.find(e.ID)
	if p == nil || p.state != ReadingBack {
		return effects
	}
	switch {
	case e.Outcome != OK:
		return append(effects, ReadPointer{ID: p.id, After: unknownOutcomeDelay})
	case e.Found:
		return c.complete(now, p, effects)
	}
	p.enter(Recommitting)
	return append(effects, CommitPointer{ID: p.id, Pointer: p.pointer})
}

// close removes p from the checkpoints in progress.
func (c *Coordinator) close(p *checkpoint) {
	c.open = slices.DeleteFunc(c.open, func(o *checkpoint) bool { return o == p })
}

// complete marks checkpoint p as complete, after its pointer has been persisted in the HA store.
// From now on every leader restores p or a newer checkpoint, unless those are damaged
// (recovery.go). So the job will not process the records that precede p's barrier a second time.
// Sinks may therefore commit the results of those records (I24), and older checkpoints may be
// deleted. The method also responds to the requests that p satisfies.
func (c *Coordinator) complete(now time.Time, p *checkpoint, effects []Effect) []Effect {
	p.enter(Complete)
	c.close(p)
	if p.closes {
		c.closeAt = now.Add(closingPause)
	}
	// If a join still had results to emit when the barrier passed it, the records of the source's
	// phase have not all been processed, so p does not close that phase.
	if p.closes && len(p.backlogs) == 0 {
		c.closed = cmp.Or(c.closed, p)
	}
	c.toPause = c.sourcesToPause(p)
	if p.kind == stream.CheckpointBarrier && !p.closes {
		c.usual = now.Sub(p.triggeredAt)
	}
	c.failures = 0
	c.unverified = p.unverified && !p.pointer.Terminal
	c.completed = append(c.completed, Completed{Pointer: p.pointer, Metadata: p.metadata})
	attempts := map[string]bool{}
	for i := range p.parts {
		attempts[p.parts[i].execution.Attempt.String()] = true
	}
	c.registry.complete(p.id, attempts)
	switch c.phase {
	case PhaseStarting, PhaseRunning, PhaseDraining:
		c.triggerAt = later(c.triggerAt, now.Add(c.config.MinPause))
	}
	effects = append(effects, Report{CheckpointCompletedInfo{
		ID: p.id, Kind: p.kind, TriggeredAt: p.triggeredAt,
		Duration: now.Sub(p.triggeredAt), Acked: p.ackedAt.Sub(p.triggeredAt),
		Subtasks: len(p.parts), NewBytes: p.newBytes, StateBytes: p.pointer.StateBytes, MetadataBytes: p.pointer.Size,
		StartDelay: time.Duration(p.maxTimings.StartDelay), Alignment: time.Duration(p.maxTimings.Alignment),
		Sync: time.Duration(p.maxTimings.Sync), Async: time.Duration(p.maxTimings.Async),
		LongestStall: time.Duration(p.maxTimings.LongestStall),
		Parts:        p.partInfos(), Passed: p.passed,
	}})
	if p.pointer.Terminal && c.phase != PhaseCleaning {
		c.enter(PhaseCommitting)
		c.notifyAt = now.Add(repeatInterval)
	}
	effects = c.notify(p.executions(), effects)
	effects = c.checkRepair(now, p, effects)
	c.folderIsBack(now)
	effects = c.satisfyRequests(now, p, effects)
	if p.final() {
		effects = c.rejectAll("the job has taken its last checkpoint", effects)
	}
	effects = c.releaseSource(effects)
	effects = c.subsume(effects)
	return c.collect(effects)
}

// abort fails checkpoint p. The transaction that would complete p must not have been sent, or must
// have definitely failed. If too many checkpoints have failed in a row, abort also fails the job,
// unless a restart could lose state (I53).
func (c *Coordinator) abort(now time.Time, p *checkpoint, cause Cause, reason string, effects []Effect) []Effect {
	p.enter(Aborted)
	c.close(p)
	c.abortedAt = now
	// The failure of a requested checkpoint does not count against Config.TolerableFailures, because a
	// failed savepoint must not restart the job.
	if cause.counts() && len(p.requests) == 0 {
		c.failures++
	}
	effects = append(effects, Report{CheckpointFailedInfo{
		ID: p.id, Kind: p.kind, TriggeredAt: p.triggeredAt, Duration: now.Sub(p.triggeredAt), Cause: cause,
		Reason: reason, Acks: len(p.parts) - p.missing, Of: len(p.parts), Consecutive: c.failures, Parts: p.partInfos(),
	}})
	var to []job.Execution
	for i := range p.parts {
		if m := c.member(p.parts[i].execution); m != nil && m.status >= running {
			to = append(to, m.execution)
		}
	}
	if len(to) > 0 {
		effects = append(effects, Abort{First: p.id, Last: p.id, To: to, Reason: reason})
	}
	c.registry.drop(p.id)
	effects = c.collect(effects)
	pause := c.config.MinPause
	if p.kind == stream.TerminalBarrier {
		pause = max(pause, time.Second) // an immediate retry would only fail again
	}
	c.triggerAt = later(c.triggerAt, now.Add(pause))
	if retry := now.Add(max(pause, repeatInterval)); c.adoptedWithoutCheckpoint() && (c.config.Interval == 0 || retry.Before(c.triggerAt)) {
		c.triggerAt = retry
	}
	effects = c.retryOrReject(now, p, cause, reason, effects)
	// If c.yield is set, all requests wait until a periodic checkpoint has started. The periodic
	// checkpoint is therefore triggered early, without waiting for the end of the interval.
	if c.yield {
		c.triggerAt = now.Add(pause)
	}
	effects = c.verification.repairFailed(p, cause, reason, effects)
	// Too many failed checkpoints cause a failover, unless the job's state is at risk (I53). A
	// failover restores the newest checkpoint, or the source snapshot if the job has no checkpoint. If
	// the snapshot to be restored may be damaged or missing, the running subtasks may have the only
	// intact state. In that case the job keeps running, no matter how many checkpoints fail.
	if cause.counts() && c.failures > c.config.TolerableFailures && !c.StateAtRisk() {
		c.failures = 0
		return c.checkFolder(now, CheckFolder{Fail: fmt.Sprintf("%d checkpoints failed one after the other, %d are tolerated; the last: %v: %s",
			c.config.TolerableFailures+1, c.config.TolerableFailures, cause, reason)}, effects)
	}
	if c.failures > 0 {
		effects = c.checkFolder(now, CheckFolder{}, effects)
	}
	return effects
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (c *Coordinator) isCompleted(id stream.CheckpointID) bool {
	return slices.ContainsFunc(c.completed, func(d Completed) bool { return d.Pointer.CheckpointId == uint64(id) })
}

// notify sends NotifyCompleted for the newest completed checkpoint to the given executions. It
// skips those that have been replaced or lost.
func (c *Coordinator) notify(executions []job.Execution, effects []Effect) []Effect {
	newest := c.completed[len(c.completed)-1].Pointer
	n := NotifyCompleted{ID: stream.CheckpointID(newest.CheckpointId), Terminal: newest.Terminal, Paused: c.toPause}
	// n.Oldest is the oldest checkpoint that the job may still be restored from, so sources must
	// remain able to replay their input from that checkpoint on. A subsumed checkpoint counts as
	// restorable until its pointer is deleted, because a new leader would still find the pointer.
	n.Oldest = slices.Min(append(slices.Clone(c.subsumed), stream.CheckpointID(c.completed[0].Pointer.CheckpointId)))
	if c.deferredDelete != nil {
		n.Oldest = min(n.Oldest, stream.CheckpointID(c.deferredDelete.Pointer.CheckpointId))
	}
	return c.notifyOf(n, executions, effects)
}

// notifyOf sends the notification n to the given executions. It skips executions that have been
// replaced or lost.
func (c *Coordinator) notifyOf(n NotifyCompleted, executions []job.Execution, effects []Effect) []Effect {
	for _, e := range executions {
		if m := c.member(e); m != nil && m.status != lost {
			n.To = append(n.To, e)
		}
	}
	if len(n.To) == 0 {
		return effects
	}
	return append(effects, n)
}
