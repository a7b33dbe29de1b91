package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/stream"
)

// request is a client's request for a checkpoint outside of the periodic schedule.
//
//	queued ─────────▶ triggered ──▶ completed (CheckpointTaken)
//	  ▲                │  │ any other failure
//	  │ attempt lost,  │  └──▶ rejected (Refused)
//	  │ gave way,      │
//	  └── expired ─────┘
//
// One checkpoint can satisfy several requests; nextRequests decides which ones. A request whose
// checkpoint expires is normally queued again, as the diagram shows. But a stop, or a request with
// CheckpointRequested.Once, is refused instead. See attempts.go for the order in which requests are
// served.
type request struct {
	trigger string
	kind    stream.BarrierKind
	drain   bool // end the sources first; the terminal checkpoint satisfies the request
	restart bool // the job restarts after the response; see CheckpointRequested.Restart
	once    bool // refuse the request if its checkpoint expires
	verify  bool // verify the checkpoint's files before the response
	copied  bool // the stop's checkpoint will be copied to a savepoint
	// The field leaves is set if this stop may leave due timers unfired
	// (CheckpointRequested.LeaveTimers). The stop's barrier then need not wait for those timers. The
	// job that is later started from the stop's snapshot fires them instead.
	leaves bool
	retryState
}

// pins reports whether the request's checkpoint must be kept until it has been copied to a
// savepoint.
func (r request) pins() bool {
	return r.kind == stream.SavepointBarrier || r.kind == stream.StopBarrier
}

// stops reports whether r is a request to stop the job without draining its sources. Only such a
// stop can be withdrawn. A stop with drain can't, because drained sources can't resume.
func (r request) stops() bool { return r.kind == stream.StopBarrier && !r.drain }

const lastTaken = "the job has taken its last checkpoint"

func (c *Coordinator) checkpointRequested(now time.Time, e CheckpointRequested, effects []Effect) []Effect {
	switch {
	case c.phase == PhaseCommitting && e.Restart:
		// A rescale has requested a checkpoint, but the job has already taken its terminal checkpoint and
		// takes no more. Normally the request is refused, and the rescale then restarts the job from its
		// newest checkpoint. If that checkpoint may be damaged, the job must not restart (I53). The
		// request then gets no response, and stays queued until the job has ended.
		if !c.Unrestorable() {
			return c.checkFolder(now, CheckFolder{Restart: Refused{e.TriggerID, lastTaken}}, effects)
		}
		if !c.hasRequest(e.TriggerID) {
			c.requests = append(c.requests, request{trigger: e.TriggerID, kind: e.Kind, restart: true})
		}
		return effects
	case c.phase >= PhaseCommitting:
		return append(effects, Refused{e.TriggerID, lastTaken})
	case c.hasRequest(e.TriggerID):
		return effects
	case e.Kind == stream.StopBarrier && !e.Drain && (c.stateDamaged() || c.folderMissing):
		return append(effects, Refused{e.TriggerID, RestartRefusal})
	case e.Verify && c.newestUsable() != nil:
		c.verifyNow(now, e.TriggerID)
		return effects
	case e.Kind == stream.StopBarrier && c.Suspected():
		// A stop without drain must wait until all suspect files are verified. To shorten that wait,
		// any reads that have failed are retried now, without the usual delay.
		c.verification.againAt = now
	}
	if e.Last {
		c.last = e.TriggerID
	}
	c.requests = append(c.requests, request{
		e.TriggerID, e.Kind, e.Drain, e.Restart, e.Once, e.Verify, e.Copied, e.LeaveTimers,
		retryState{retryAt: c.pausedUntil[e.Kind]},
	})
	return c.deferTimers(effects)
}

// paused reports whether a request keeps new checkpoints from being triggered. There are two such
// requests.
//
// The first is a savepoint that must be the job's last snapshot, as for a cancel with a savepoint
// (CheckpointRequested.Last). No checkpoint starts while that savepoint is being taken or copied.
// If a later checkpoint completed, sinks would commit its results, and a job started from the
// savepoint would commit those results again.
//
// The second is a stop with drain, which allows only the terminal checkpoint. Drained sources emit
// the maximum watermark, although their input may have more records. If a restart restored a
// checkpoint with that watermark, the sources would read those records, and the job would drop them
// as late.
func (c *Coordinator) paused() bool {
	if c.drains() {
		return true
	}
	if c.last == "" {
		return false
	}
	is := func(r request) bool { return r.trigger == c.last }
	return slices.ContainsFunc(c.open, func(p *checkpoint) bool { return slices.ContainsFunc(p.requests, is) }) ||
		slices.ContainsFunc(c.completed, func(d Completed) bool { return slices.Contains(d.Pointer.Pins, c.last) })
}

// drains reports whether a stop-with-drain request is waiting for the terminal checkpoint.
func (c *Coordinator) drains() bool {
	return slices.ContainsFunc(c.requests, func(r request) bool { return r.drain })
}

// hasRequest reports whether a request with this trigger id is queued or in progress.
func (c *Coordinator) hasRequest(trigger string) bool {
	r, _ := c.findRequest(trigger)
	return r.kind != 0 || slices.Contains(c.verification.asked, trigger)
}

// findRequest returns the request with this trigger id, or the zero request. It also returns the
// request's checkpoint, if that is in progress.
func (c *Coordinator) findRequest(trigger string) (request, *checkpoint) {
	is := func(r request) bool { return r.trigger == trigger }
	for _, p := range c.open {
		if i := slices.IndexFunc(p.requests, is); i >= 0 {
			return p.requests[i], p
		}
	}
	if i := slices.IndexFunc(c.requests, is); i >= 0 {
		return c.requests[i], nil
	}
	return request{}, nil
}

// nextRequests returns the kind of the next requested checkpoint and the requests that it
// satisfies. The kind is 0 if no requested checkpoint should start now.
func (c *Coordinator) nextRequests() (stream.BarrierKind, []request) {
	kind := c.nextKind()
	if kind == 0 {
		return 0, nil
	}
	mine := func(r request) bool {
		switch {
		case c.waits(r):
			return false
		case kind == stream.FullBarrier:
			return !r.pins()
		case r.kind == stream.FullBarrier:
			return false // an incremental checkpoint can't satisfy a request for a full one
		}
		return kind != stream.CheckpointBarrier || !r.pins()
	}
	var taken []request
	for _, r := range c.requests {
		if mine(r) {
			taken = append(taken, r)
		}
	}
	return kind, taken
}

// waits reports whether request r must stay queued, whichever kind of checkpoint comes next. There
// are three cases.
//
// A stop with drain waits for the terminal checkpoint.
//
// A request that ends the running subtasks waits while those subtasks may have the only intact
// state (I53). So a request that restarts the job, such as a rescale, waits while the job may not
// be restorable. A stop without drain waits while files are suspect.
//
// A savepoint or a stop waits if a new leader has adopted the job and the job has no checkpoint
// yet. The request's checkpoint would be incremental, so it would list files of the snapshot that
// the job was started from. That snapshot may no longer exist (source.go).
func (c *Coordinator) waits(r request) bool {
	return r.drain || r.restart && c.Unrestorable() || r.stops() && c.Suspected() || r.pins() && c.adoptedWithoutCheckpoint()
}

// periodicKind returns the kind of the next periodic checkpoint, which is either incremental
// (stream.CheckpointBarrier) or full.
//
// Checkpoints are full while the job must become independent of its source snapshot. There are two
// such cases.
//
// In the first case, the job was started without claiming the snapshot (Flink's NO_CLAIM), so the
// snapshot's owner may delete it. The job takes full checkpoints until the newest checkpoint lists
// no state file of the snapshot.
//
// In the second case, a new leader has adopted the job before the job's first checkpoint. The
// snapshot may already be gone, so that first checkpoint is full.
func (c *Coordinator) periodicKind() stream.BarrierKind {
	if c.source != SourceNoClaim && !c.adoptedWithoutCheckpoint() {
		return stream.CheckpointBarrier
	}
	if d := c.newestUsable(); d == nil || listsForeign(d.Metadata) {
		return stream.FullBarrier
	}
	return stream.CheckpointBarrier
}

// retryOrReject requeues the requests of a failed checkpoint, or rejects them, depending on cause.
func (c *Coordinator) retryOrReject(now time.Time, p *checkpoint, cause Cause, reason string, effects []Effect) []Effect {
	c.endAttempt(now, p, cause)
	var again []request
	for _, r := range p.requests {
		switch refused := (Refused{r.trigger, fmt.Sprintf("%v failed (%v): %s", p.id, cause, reason)}); {
		case cause.retries(), cause == Expired && !r.stops() && !r.once, r.restart && c.Unrestorable():
			again = append(again, r)
		case r.restart:
			effects = c.checkFolder(now, CheckFolder{Restart: refused}, effects)
		default:
			effects = append(effects, refused)
		}
	}
	p.requests, c.requests = nil, append(again, c.requests...)
	return effects
}

// withdrawn cancels a request that has been withdrawn. The event Withdrawn describes when a request
// can no longer be cancelled.
//
// If the request is for a savepoint or a stop whose checkpoint is in progress, withdrawn aborts
// that checkpoint under two conditions. First, the checkpoint is of the requested kind, and serves
// no other request of that kind. Second, no older checkpoint is in progress, because the abort
// would make the older checkpoint hang (see abortsAlone).
func (c *Coordinator) withdrawn(now time.Time, e Withdrawn, effects []Effect) []Effect {
	r, p := c.findRequest(e.TriggerID)
	is := func(o request) bool { return o == r }
	switch {
	case r.kind == 0, r.drain, p != nil && !p.state.abortable():
		return effects
	case p == nil:
		c.requests = slices.DeleteFunc(c.requests, is)
		return append(effects, Refused(e))
	case p.kind == stream.TerminalBarrier && r.stops():
		// The stop has coincided with the end of the job's input. The job ends with this checkpoint even
		// without the stop, so the withdrawal is ignored.
		return effects
	}
	p.requests = slices.DeleteFunc(p.requests, is)
	needed := slices.ContainsFunc(p.requests, func(o request) bool { return o.kind == p.kind })
	if r.pins() && r.kind == p.kind && !needed && c.abortsAlone(p) {
		effects = c.abort(now, p, GivenUp, e.Reason, effects)
	}
	return append(effects, Refused(e))
}

// withdrawStops withdraws the requests to stop the job, so that the subtasks keep running while the
// newest checkpoint may be damaged (I53). A request is withdrawn if it is still queued, or if its
// checkpoint can still be aborted. A stop with drain is never withdrawn, because drained sources
// can't resume.
func (c *Coordinator) withdrawStops(now time.Time, reason string, effects []Effect) []Effect {
	all := slices.Clone(c.requests)
	for _, p := range c.open {
		all = append(all, p.requests...)
	}
	for _, r := range all {
		if r.stops() {
			effects = c.withdrawn(now, Withdrawn{r.trigger, reason}, effects)
		}
	}
	return effects
}

// rejectAll rejects all queued checkpoint requests.
func (c *Coordinator) rejectAll(reason string, effects []Effect) []Effect {
	for _, r := range c.requests {
		effects = append(effects, Refused{r.trigger, reason})
	}
	c.requests = nil
	return c.verification.refuseAsked(reason, effects)
}

// drainSources tells the sources to end if a stop with drain has been requested. It also tells
// their split enumerators to end, because the terminal checkpoint starts only when all subtasks
// have ended.
//
// The barrier of a checkpoint in progress must reach the sources before they end, and it may not
// have reached them yet. drainSources therefore sends nothing while a checkpoint is in progress.
func (c *Coordinator) drainSources(effects []Effect) []Effect {
	if c.drainSent || len(c.open) > 0 || !c.drains() {
		return effects
	}
	c.drainSent = true
	var to []job.Execution
	sources := 0
	for i := range c.members {
		m := &c.members[i]
		if m.status != running || m.role == inner {
			continue
		}
		to = append(to, m.execution)
		if m.role.isSource() {
			sources++
		}
	}
	if sources == 0 {
		return effects
	}
	return append(effects, DrainSources{to})
}

// satisfyRequests responds with CheckpointTaken to the requests of the completed checkpoint p.
// There are two exceptions. A request with CheckpointRequested.Restart is queued again if p may not
// be restorable, because the response would make the job restart from p (I53). A request with
// CheckpointRequested.Verify gets its response only after p's files have been verified.
func (c *Coordinator) satisfyRequests(now time.Time, p *checkpoint, effects []Effect) []Effect {
	for _, r := range p.requests {
		if r.restart && c.Unrestorable() {
			c.requests = append(c.requests, r)
			continue
		}
		if r.verify {
			c.verifyNow(now, r.trigger)
			continue
		}
		effects = append(effects, CheckpointTaken{TriggerID: r.trigger, Pointer: p.pointer, Metadata: p.metadata})
	}
	return effects
}

// unpinned removes a pin from a checkpoint, which may then be subsumed.
func (c *Coordinator) unpinned(e Unpinned, effects []Effect) []Effect {
	for i := range c.completed {
		p := c.completed[i].Pointer
		if stream.CheckpointID(p.CheckpointId) != e.ID {
			continue
		}
		p.Pins = slices.DeleteFunc(slices.Clone(p.Pins), func(pin string) bool { return pin == e.TriggerID })
	}
	if e.Keep {
		c.keep = true
		if c.cleanup == deleteAll {
			c.cleanup = keepRetained
		}
	}
	if c.phase < PhaseFinished {
		effects = c.subsume(effects)
	}
	return effects
}

// pinRequested pins a completed checkpoint for another job that starts from it. A checkpoint whose
// pointer is already being deleted can't be pinned.
func (c *Coordinator) pinRequested(e PinRequested, effects []Effect) []Effect {
	i := slices.IndexFunc(c.completed, func(d Completed) bool { return d.Pointer.CheckpointId == uint64(e.ID) })
	if i < 0 || c.completed[i].Metadata == nil || c.phase >= PhaseFinished {
		return append(effects, PinRefused(e))
	}
	p := c.completed[i].Pointer
	if !slices.Contains(p.Pins, e.Pin) {
		p.Pins = append(slices.Clone(p.Pins), e.Pin)
	}
	return append(effects, Pinned{e.Pin, p})
}

// pinned reports whether another job or a savepoint copy still needs a completed checkpoint.
func (c *Coordinator) pinned() bool {
	return slices.ContainsFunc(c.completed, func(d Completed) bool { return len(d.Pointer.Pins) > 0 })
}
