package coordinator

import (
	"cmp"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// subsume deletes the completed checkpoints that are no longer needed. It normally keeps the newest
// Config.Retained checkpoints. It also keeps pinned checkpoints, which a savepoint or another job
// needs, and does not count them toward that number. subsume deletes only the pointers in the HA
// store, and pointersDeleted later deletes the files.
//
// After a restore, subsume keeps additional checkpoints as a fallback. New checkpoints list the
// restored state files, although the subtasks may not have read those files yet. If such a file
// were damaged, every checkpoint since the restore would be damaged too. So while the newest
// checkpoint lists unread files (c.unverified), subsume also keeps up to Config.Retained-1 of the
// oldest checkpoints. Those checkpoints are normally older than the restored one.
func (c *Coordinator) subsume(effects []Effect) []Effect {
	oldest := 0
	for spared := 0; c.unverified && spared < c.config.Retained-1 && oldest < len(c.completed); oldest++ {
		if !c.needed(c.completed[oldest].Pointer) {
			spared++
		}
	}
	return c.deletePointers(oldest, c.config.Retained, effects)
}

// needed reports whether the checkpoint with pointer p must not be deleted. That is the case if the
// checkpoint is pinned, or if workers are downloading its files ahead of a restore (see Kept).
func (c *Coordinator) needed(p *metapb.CheckpointPointer) bool {
	return len(p.Pins) > 0 || p.CheckpointId == uint64(c.kept) && c.phase < PhaseCommitting
}

// deletePointers removes old checkpoints from the HA store. Their files are deleted later, by
// pointersDeleted. deletePointers considers only c.completed[from:], and spares the checkpoints
// that are still needed, such as pinned ones (Coordinator.needed). The parameter keep is the number
// of further checkpoints to retain, counted from the newest.
//
// If the newest checkpoint is damaged or suspect, deletePointers also retains the older checkpoints
// that may be intact. Otherwise a series of damaged checkpoints would subsume the last one that can
// be restored (I52). This protection is off if keep is 0. The clean-up of an ended job passes 0 in
// order to delete all checkpoints.
func (c *Coordinator) deletePointers(from, keep int, effects []Effect) []Effect {
	var ids []stream.CheckpointID
	var last Completed
	unpinned := 0
	// There are two ways to learn that the newest checkpoint is damaged. If the verification has found
	// a bad file, c.Damaged is true. If a restore has found a bad file, the checkpoint's field
	// Metadata is nil.
	damaged := c.Damaged() || len(c.completed) > 0 && c.completed[len(c.completed)-1].Metadata == nil
	for i := len(c.completed) - 1; i >= from; i-- {
		p := c.completed[i].Pointer
		if c.needed(p) || keep > 0 && damaged && c.isWhole(&c.completed[i]) {
			continue
		}
		if keep > 0 && c.Suspected() && p.CheckpointId < c.verification.suspectedIn && c.completed[i].Metadata != nil {
			continue // if the suspect files are damaged, this may be the only intact checkpoint
		}
		if unpinned++; unpinned > keep {
			ids, last = append(ids, stream.CheckpointID(p.CheckpointId)), c.completed[i]
			c.completed = slices.Delete(c.completed, i, i+1)
		}
	}
	if len(ids) == 0 {
		return effects
	}
	slices.Sort(ids)
	c.subsumed = append(c.subsumed, ids...)
	if interval := c.config.Interval; c.config.CostlyWrites && interval > 0 && interval <= maxDeferInterval &&
		c.phase == PhaseRunning && len(ids) == 1 && c.deferredDelete == nil {
		c.deferredDelete = &last
		return effects
	}
	return append(effects, DeletePointers{IDs: ids})
}

// maxDeferInterval is the longest checkpoint interval at which the coordinator defers deleting the
// pointer of a subsumed checkpoint.
//
// Deferring saves a write in HA stores whose transactions are costly (Config.CostlyWrites), because
// the deletion becomes a part of the transaction that completes the next checkpoint. A small
// checkpoint then needs only two writes, one for its _metadata and one for its pointer. With a
// longer interval, storing the subsumed checkpoint until the next one completes would cost more
// than the saved write.
const maxDeferInterval = time.Minute

// takeDeferred returns the id of the subsumed checkpoint in c.deferredDelete, if there is one, and
// clears that field. The deletion of this checkpoint's pointer was deferred in order to save a
// transaction. The caller must now delete the pointer.
func (c *Coordinator) takeDeferred() (ids []stream.CheckpointID) {
	if c.deferredDelete != nil {
		ids = append(ids, stream.CheckpointID(c.deferredDelete.Pointer.CheckpointId))
	}
	c.deferredDelete, c.deferredUntil = nil, time.Time{}
	return ids
}

// keepDeferred moves the subsumed checkpoint in c.deferredDelete, if there is one, back to the
// completed checkpoints. That cancels the deferred deletion of its pointer. keepDeferred is called
// when damage is found or suspected, because the subsumed checkpoint may be the only intact one
// (I52).
func (c *Coordinator) keepDeferred() {
	if d := c.deferredDelete; d != nil {
		id := c.takeDeferred()[0]
		c.subsumed = slices.DeleteFunc(c.subsumed, func(o stream.CheckpointID) bool { return o == id })
		at := slices.IndexFunc(c.completed, func(o Completed) bool { return o.Pointer.CheckpointId > uint64(id) })
		c.completed = slices.Insert(c.completed, at, *d)
	}
}

// deleteDeferred makes sure that the pointer of the subsumed checkpoint in c.deferredDelete is
// deleted eventually. Normally the transaction that completes the next checkpoint deletes that
// pointer. If no such transaction is sent within two checkpoint intervals, or if the job has left
// PhaseRunning, deleteDeferred deletes the pointer in a separate transaction.
func (c *Coordinator) deleteDeferred(now time.Time, effects []Effect) []Effect {
	switch {
	case c.deferredDelete == nil:
	case c.phase != PhaseRunning || !c.deferredUntil.IsZero() && !now.Before(c.deferredUntil):
		return append(effects, DeletePointers{IDs: c.takeDeferred()})
	case c.deferredUntil.IsZero():
		c.deferredUntil = now.Add(2 * c.config.Interval)
	}
	return effects
}

// pointersDeleted handles the result of deleting the pointers of subsumed checkpoints from the HA
// store. If the pointers were deleted, it deletes the files that only those checkpoints needed. If
// the transaction has failed or its result is unknown, it retries the transaction and keeps the
// files. As long as a pointer may exist, a new leader may restore that pointer's checkpoint (I12).
func (c *Coordinator) pointersDeleted(e PointersDeleted, effects []Effect) []Effect {
	var mine []stream.CheckpointID
	for _, id := range e.IDs {
		if slices.Contains(c.subsumed, id) {
			mine = append(mine, id)
		}
	}
	switch {
	case e.Outcome == Fenced:
		return c.fenced(effects)
	case len(mine) == 0:
		return effects
	case e.Outcome != OK:
		return append(effects, DeletePointers{IDs: mine, After: unknownOutcomeDelay})
	}
	c.subsumed = slices.DeleteFunc(c.subsumed, func(id stream.CheckpointID) bool { return slices.Contains(mine, id) })
	for _, id := range mine {
		c.registry.drop(id)
		c.registry.markDeleting(metadataObject(id))
		effects = append(effects, Report{CheckpointSubsumedInfo{id}})
	}
	names := c.registry.collect(c.dead)
	for _, id := range mine {
		names = append(names, metadataObject(id))
	}
	return c.releaseSource(append(effects, DeleteObjects{names}))
}

// collect deletes the objects that are no longer referenced.
func (c *Coordinator) collect(effects []Effect) []Effect {
	if names := c.registry.collect(c.dead); len(names) > 0 {
		effects = append(effects, DeleteObjects{names})
	}
	return effects
}

func (c *Coordinator) objectsDeleted(now time.Time, e ObjectsDeleted, effects []Effect) []Effect {
	switch e.Outcome {
	case OK:
		c.registry.deleted(e.Names)
	case Fenced:
		return c.fenced(effects)
	default:
		if c.deleteAt.IsZero() {
			c.deleteAt = now.Add(repeatInterval)
		}
	}
	return effects
}

// awaitCommitted finishes the job once every subtask has committed the terminal checkpoint. Until
// then, it periodically notifies the remaining subtasks again, because no later checkpoint would
// make up for a lost notification. The job must not finish earlier: the clean-up of a finished job
// deletes its checkpoints, so results that were not committed by then would be lost (I28).
func (c *Coordinator) awaitCommitted(now time.Time, effects []Effect) []Effect {
	terminal := c.terminalID()
	missing := func(m member) bool { return m.committed < terminal }
	if len(c.members) > 0 && !slices.ContainsFunc(c.members, missing) {
		c.enter(PhaseFinished)
		c.notifyAt = time.Time{}
		return append(effects, c.finished())
	}
	if c.notifyAt.IsZero() {
		c.notifyAt = now.Add(repeatInterval)
	}
	if now.Before(c.notifyAt) {
		return effects
	}
	c.notifyAt = now.Add(repeatInterval)
	var silent []job.Execution
	for _, m := range c.members {
		if missing(m) && m.status >= running {
			silent = append(silent, m.execution)
		}
	}
	return c.notify(silent, effects)
}

// terminalID returns the id of the terminal checkpoint. It is valid only in PhaseCommitting.
func (c *Coordinator) terminalID() stream.CheckpointID {
	return stream.CheckpointID(c.completed[len(c.completed)-1].Pointer.CheckpointId)
}

// finished returns the Finished effect. It carries the job's named results (like Flink's
// accumulators), merged from all operators and subtasks in the terminal checkpoint.
func (c *Coordinator) finished() Finished {
	newest := c.completed[len(c.completed)-1]
	meta := cmp.Or(newest.Metadata, c.terminal)
	if meta == nil {
		return Finished{Problem: newest.Problem}
	}
	var all []*metapb.Result
	for _, op := range meta.Operators {
		for _, s := range op.Subtasks {
			all = append(all, s.Results...)
		}
	}
	merged, err := job.MergeResults(all)
	if err != nil {
		return Finished{Problem: err.Error()}
	}
	return Finished{Results: merged}
}

// jobEnded aborts the checkpoints in progress, rejects pending requests, and decides whether the
// clean-up keeps or deletes the completed checkpoints.
func (c *Coordinator) jobEnded(now time.Time, e JobEnded, effects []Effect) []Effect {
	if c.phase == PhaseCleaning {
		return effects
	}
	for _, p := range slices.Clone(c.open) {
		if p.state.abortable() {
			effects = c.abort(now, p, JobOver, "the job is "+e.State, effects)
		}
	}
	effects = c.rejectAll("the job is "+e.State, effects)
	c.enter(PhaseCleaning)
	for i := range c.members {
		c.members[i].status = lost
	}
	clear(c.attempts)
	// Allow the files of all attempts to be deleted. The job has ended, so all its attempts are dead,
	// even those that this leader has never seen. But Coordinator.dead returns true only if c.assigned
	// is set.
	c.assigned = true
	c.notifyAt = time.Time{}
	// A search for orphaned files normally waits until replaced attempts have stopped writing. No
	// attempt can write any more, so the wait is cancelled, and finishCleaning can start the search.
	if c.sweep == sweepWaiting {
		c.sweep = sweepIdle
	}
	c.keep = c.keep || e.Retain
	// A cancelled job keeps its checkpoints despite DeleteOnCancellation if the newest checkpoint may
	// be damaged. A user cancels such a job in order to start it from an older checkpoint.
	deletes := e.State == "CANCELED" && c.config.Retention == DeleteOnCancellation && !c.Damaged() && !c.Suspected()
	if (e.State == "FINISHED" || e.Discard || deletes) && !c.keep {
		c.cleanup = deleteAll
	}
	return effects
}

// finishCleaning advances the clean-up of an ended job, and emits CleanedUp when nothing is left to
// delete.
func (c *Coordinator) finishCleaning(effects []Effect) []Effect {
	if c.cleanup == cleanedUp || len(c.open) > 0 || len(c.writing) > 0 {
		return effects
	}
	switch {
	case c.cleanup == deleteAll:
		effects = c.deletePointers(0, 0, effects)
	case slices.ContainsFunc(c.completed, func(d Completed) bool { return d.Metadata == nil }):
		// Delete no checkpoint, because one of them is damaged. The coordinator lacks the _metadata of
		// the damaged checkpoint, and so does not know which objects it lists. Those objects may be
		// shared with an intact checkpoint, and could be deleted together with that checkpoint.
	case c.keep: // keep only the newest checkpoint, for a later job to start from
		effects = c.deletePointers(0, 1, effects)
	default: // apply Config.Retained to checkpoints that are no longer pinned
		effects = c.subsume(effects)
	}
	effects = c.collect(effects)
	// Search for orphaned objects, unless the whole folder will be deleted anyway.
	if c.cleanup != deleteAll && !c.swept {
		if c.sweep == sweepIdle {
			c.sweep = sweepListing
			effects = append(effects, ListObjects{})
		}
		return effects
	}
	open := c.registry.outstanding()
	if len(open) == 0 && len(c.subsumed) == 0 && !c.pinned() {
		folder := c.cleanup == deleteAll && len(c.completed) == 0
		c.cleanup = cleanedUp
		return append(effects, CleanedUp{Folder: folder})
	}
	return effects
}

// retryDeletions repeats deletions that have failed.
func (c *Coordinator) retryDeletions(now time.Time, effects []Effect) []Effect {
	if c.deleteAt.IsZero() || now.Before(c.deleteAt) {
		return effects
	}
	c.deleteAt = time.Time{}
	if names := c.registry.outstanding(); len(names) > 0 {
		effects = append(effects, DeleteObjects{names})
	}
	return effects
}
