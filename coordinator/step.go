package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Coordinator is the checkpoint coordinator of one job under one leader. It belongs
// to one goroutine, the JobMaster's.
type Coordinator struct {
	config   Config
	identity Identity

	phase    Phase
	graph    *job.Graph
	members  []member        // sorted by subtask
	attempts map[string]bool // the members' attempts, formatted by Attempt.String
	// deferred holds the InputEnded and Committed events of executions that have not been adopted yet.
	// They are applied when Adopted arrives; see deferReport.
	deferred    map[job.Execution]earlyReports
	assigned    bool // this leader knows the current attempt of every subtask
	inherited   bool // some member's attempt was deployed by an earlier leader
	incarnation job.Incarnation
	stateIDs    []*metapb.StateID
	nextStateID uint32

	next        stream.CheckpointID // next id to use
	reserved    stream.CheckpointID // highest id that may be used
	reservation reservation

	// The field open holds the checkpoints in progress, in id order. All except the first are always
	// in the state Pending, because checkpoints are stored one at a time.
	open      []*checkpoint
	completed []Completed // in id order; recovery uses the newest
	// subsumed lists the checkpoints that are being removed from the HA store.
	subsumed       []stream.CheckpointID
	deferredDelete *Completed // a subsumed checkpoint whose pointer the next CommitPointer deletes, or nil
	// deferredUntil is the deadline for deleting the pointer of deferredDelete. If no CommitPointer
	// has been emitted by the deadline, the pointer is deleted in a transaction of its own.
	// deferredUntil is zero if no deletion is waiting.
	deferredUntil time.Time
	// kept is the id of the checkpoint whose files workers are preloading, or 0 if there is none. That
	// checkpoint must not be subsumed. The id comes from the event Kept.
	kept stream.CheckpointID
	// terminal keeps the _metadata of a damaged terminal checkpoint, because the job may still finish.
	// A finished job reports its named results (like Flink's accumulators), which are stored in that
	// _metadata. markDamaged sets this field before it clears the checkpoint's Completed.Metadata.
	terminal *metapb.CheckpointMetadata
	registry *registry
	writing  map[stream.CheckpointID]bool // checkpoints whose _metadata is being written
	failures int                          // consecutive failures, see TolerableFailures
	requests []request                    // checkpoint requests that wait to be triggered, oldest first
	// last is the trigger id of the newest request with CheckpointRequested.Last. No checkpoint is
	// triggered while that request's savepoint is taken or copied; see Coordinator.paused.
	last      string
	drainSent bool // DrainSources was sent to the current attempts
	// keep says that the newest checkpoint is kept when the job ends, regardless of how the job ends
	// and of Config.Retention.
	keep    bool
	source  SourceState
	sweep   sweepState
	sweepAt time.Time // when the search for orphans is due, if sweep is sweepWaiting
	quietAt time.Time // when replaced attempts are assumed to have stopped writing files
	swept   bool      // a search for orphans has succeeded since the job ended

	// periodicSuspended says that SuspendTriggers has suspended the periodic checkpoints, and
	// allSuspended says that it has suspended all checkpoints.
	periodicSuspended, allSuspended bool

	// The following fields decide how requested and periodic checkpoints take turns; see attempts.go.
	yield bool // a periodic checkpoint goes before the next request
	// usual is the duration of the last ordinary checkpoint. It serves as an estimate of the time that
	// a savepoint needs to write its state (attempts.go). A checkpoint is ordinary if it is of the
	// kind stream.CheckpointBarrier and does not close a source's phase.
	usual time.Duration
	// pausedUntil delays new requests for savepoints and for full checkpoints, so that other
	// checkpoints get their turn. When a checkpoint of one of these two kinds expires or gives way,
	// the map gets a time for that kind. A new request of the same kind is not served before that
	// time.
	pausedUntil map[stream.BarrierKind]time.Time

	// The following fields track the sources that wait until all earlier records have been processed.
	// Such a source continues after a checkpoint has closed its phase; see closing.go.
	phased bool // some member may be waiting for a checkpoint that closes a phase
	// closed is the checkpoint that has closed a source's phase, or nil. When all subtasks have
	// committed that checkpoint, the waiting sources are told to continue, and the field is cleared.
	closed *checkpoint
	// toPause has the plan indexes of the sources that must pause because a join downstream has a
	// backlog of results to emit. The pause lets the join catch up; see closing.go. The list is sent
	// in NotifyCompleted.Paused.
	toPause []int
	// closeAt is the earliest time at which a checkpoint may be triggered for the sole purpose of
	// closing a source's phase.
	closeAt time.Time

	triggerAt time.Time // earliest time of the next periodic or terminal checkpoint
	// The field restarted is true if the next periodic checkpoint should not wait for a whole
	// interval; see the method firstTrigger. The field is set when subtasks restart from one of the
	// job's own checkpoints, unless Deployed.Diagnosing is set.
	restarted bool
	abortedAt time.Time // when a checkpoint last failed
	// notifyAt is when to repeat NotifyCompleted for the terminal checkpoint, or zero if no repetition
	// is scheduled.
	notifyAt time.Time
	deleteAt time.Time // when to retry failed deletions; zero = never
	timer    time.Time // the time in the last SetTimer
	restore  restoreState
	cleanup  cleanupState

	// damage holds the damage that RestoreRequested events have reported. Before RestoreFrom is
	// emitted, markDamaged marks the affected checkpoints as unusable and clears this field.
	damage []Damage
	// unverified says that the newest checkpoint lists restored files that the subtasks have not read
	// since the restore (Acked.Unverified). Those files may be damaged, so Coordinator.subsume keeps
	// older checkpoints to fall back to. The field depends only on the subtasks' acks, so the
	// coordinator's own verification of the files does not clear it.
	unverified bool

	verification  verification
	folderMissing bool // the checkpoint folder was found missing since the last checkpoint
	sourceFound   bool // this leader has confirmed that the source snapshot is readable
}

// reservation tracks whether a ReserveIDs is in progress.
type reservation uint8

const (
	noReservation reservation = iota
	reserving
)

// restoreState tracks whether a RestoreRequested is waiting for its response.
type restoreState uint8

const (
	noRestore restoreState = iota
	restoreAsked
)

// cleanupState tracks the clean-up after the job has ended.
type cleanupState uint8

const (
	keepRetained cleanupState = iota
	deleteAll
	cleanedUp
)

// repeatInterval is the delay before the coordinator repeats the notification of the terminal
// checkpoint, or retries a failed deletion or listing of files. It is also the delay before a
// failed checkpoint is retried, if a new leader has adopted the subtasks of a job that has only its
// source snapshot and no checkpoint yet (source.go).
const repeatInterval = 10 * time.Second

// unknownOutcomeDelay is the delay before the HA store is asked again after an unknown outcome.
const unknownOutcomeDelay = 200 * time.Millisecond

// member is a subtask of the job with its current execution.
type member struct {
	execution job.Execution
	status    memberStatus
	role      role
	committed stream.CheckpointID // highest checkpoint id that the subtask has reported as committed
	// The field restores is the id of the checkpoint that the execution was told to restore. The id is
	// copied to the field restored when the execution reports that it is running. Sinks commit the
	// restored checkpoint before that report, so CommittedBy uses the field restored in addition to
	// the field committed.
	restores, restored stream.CheckpointID
	phase              PhaseReported // the execution's last report about the phases of its source
}

type memberStatus uint8

const (
	lost memberStatus = iota
	deployed
	running
	ended // still running, but its input has ended
)

// role is a subtask's role in checkpoints.
type role uint8

const (
	inner  role = iota
	root        // has no inputs, so barriers are injected here
	source      // runs a source, and gets barriers from the source's enumerator
	rootSource
)

func (r role) isRoot() bool   { return r == root || r == rootSource }
func (r role) isSource() bool { return r == source || r == rootSource }

// New returns a coordinator that waits for TookOver.
func New(config Config, identity Identity) *Coordinator {
	return &Coordinator{
		config: config.withDefaults(), identity: identity,
		registry: newRegistry(), attempts: map[string]bool{}, deferred: map[job.Execution]earlyReports{},
		writing: map[stream.CheckpointID]bool{}, pausedUntil: map[stream.BarrierKind]time.Time{},
		verification: verification{
			state: &metapb.Integrity{}, read: map[string]bool{}, unreadable: map[string]string{},
			suspects: map[string]bool{},
		},
	}
}

// Step applies an event that happened at now. It appends the resulting effects to effects and
// returns the extended slice.
//
//lint:step
func (c *Coordinator) Step(now time.Time, event Event, effects []Effect) []Effect {
	if c.phase == PhaseStopped {
		return effects
	}
	if c.deferReport(event) || c.phase == PhaseNew && ignoredBeforeTakeover(event) {
		return effects
	}
	if _, first := event.(TookOver); first != (c.phase == PhaseNew) {
		switch event.(type) {
		case Stop, JobEnded:
			// These two events may arrive before TookOver. In a blue/green upgrade, the new job first waits
			// as a standby, and it may end before its coordinator gets TookOver.
		default:
			panic(fmt.Sprintf("weir: BUG: coordinator gets %T in phase %v", event, c.phase))
		}
	}
	switch e := event.(type) {
	case TookOver:
		c.last = e.Last
		effects = c.tookOver(e, effects)
		c.resumeVerification(now, e)
	case Deployed:
		effects = c.deployed(now, e, effects)
	case Adopted:
		effects = c.adopted(now, e, effects)
	case SubtaskRunning:
		effects = c.subtaskRunning(e.Execution, effects)
	case AttemptsLost:
		effects = c.attemptsLost(now, e, effects)
	case RestoreRequested:
		effects = c.restoreRequested(e, effects)
	case Tick:
	case CheckpointRequested:
		effects = c.checkpointRequested(now, e, effects)
	case Withdrawn:
		effects = c.withdrawn(now, e, effects)
	case Unpinned:
		effects = c.unpinned(e, effects)
	case Kept:
		if c.kept = e.ID; c.phase < PhaseFinished {
			effects = c.subsume(effects)
		}
	case PinRequested:
		effects = c.pinRequested(e, effects)
	case JobEnded:
		effects = c.jobEnded(now, e, effects)
	case Stop:
		c.enter(PhaseStopped)
		return effects
	case Acked:
		effects = c.acked(now, e, effects)
	case Declined:
		// Mark the files as suspect before aborting the checkpoint. The order matters if a rescale has
		// requested the checkpoint, because the abort queues that request again only if the job may not
		// be restorable (Coordinator.Unrestorable). In the opposite order, the abort could refuse the
		// request. The rescale would then restart the job from the previous checkpoint, whose files may
		// be damaged.
		effects = c.suspectNamed(now, e.Suspects, effects)
		if p := c.pendingPart(e.ID, e.Execution); p != nil {
			effects = c.abort(now, c.find(e.ID), SubtaskRefused, c.name(e.Execution)+": "+e.Reason, effects)
		}
	case InputEnded:
		effects = c.inputEnded(e.Execution, effects)
	case PhaseReported:
		c.phaseReported(e)
	case Committed:
		if m := c.member(e.Execution); m != nil {
			m.committed = max(m.committed, e.ID)
			effects = c.openPhase(effects)
		}
	case IDsReserved:
		effects = c.idsReserved(e, effects)
	case MetadataWritten:
		effects = c.metadataWritten(now, e, effects)
	case PointerCommitted:
		effects = c.pointerCommitted(now, e, effects)
	case PointerRead:
		effects = c.pointerRead(now, e, effects)
	case PointersDeleted:
		effects = c.pointersDeleted(e, effects)
	case ObjectsListed:
		effects = c.objectsListed(now, e, effects)
	case ObjectsDeleted:
		effects = c.objectsDeleted(now, e, effects)
	case FolderChecked:
		effects = c.folderChecked(now, e, effects)
	case FileVerified:
		effects = c.fileVerified(now, e, effects)
	case SourceFound:
		c.sourceFound = true
	case ReadFailed:
		effects = c.suspectNamed(now, e.Suspects, effects)
	default:
		panic(fmt.Sprintf("weir: BUG: coordinator gets unknown event %T", event))
	}
	return c.settle(now, effects)
}

// ignoredBeforeTakeover reports whether event is dropped if it arrives before TookOver. Subtasks
// that an earlier leader has deployed may send such events at any time.
//
// Dropping these events is harmless. Acked and Declined refer to checkpoints that this leader does
// not know. SubtaskRunning is not needed, because Adopted later marks the subtask as running.
// Subtasks send PhaseReported again. ReadFailed is only a hint that a file may be damaged.
func ignoredBeforeTakeover(event Event) bool {
	switch event.(type) {
	case Acked, Declined, SubtaskRunning, Tick, ReadFailed, PhaseReported:
		return true
	}
	return false
}

// earlyReports holds what an execution has reported before it was adopted. A subtask sends these
// reports only once, so they must not be dropped; see deferReport.
type earlyReports struct {
	ended     bool // the subtask has sent InputEnded
	committed stream.CheckpointID
}

// deferReport saves an InputEnded or Committed event whose execution is not, or not yet, the
// current one of its subtask. It reports whether it has saved the event.
//
// After a leader change or a reconnect, such an event can arrive before the Adopted event for its
// execution. The saved event is applied when Adopted arrives. A subtask sends these events only
// once, so if one were dropped, the job would never finish.
func (c *Coordinator) deferReport(event Event) bool {
	switch e := event.(type) {
	case InputEnded:
		if m := c.member(e.Execution); m == nil || m.status == lost {
			o := c.deferred[e.Execution]
			o.ended = true
			c.deferred[e.Execution] = o
			return true
		}
	case Committed:
		if c.member(e.Execution) == nil {
			o := c.deferred[e.Execution]
			o.committed = max(o.committed, e.ID)
			c.deferred[e.Execution] = o
			return true
		}
	}
	return false
}

// settle runs after every event. It expires checkpoints, advances the phase, starts the work that
// is due, and updates the timer. Work that waits for several conditions is started here, so it does
// not matter which event fulfils the last of them.
func (c *Coordinator) settle(now time.Time, effects []Effect) []Effect {
	if c.phase == PhaseStopped {
		return effects
	}
	effects = c.advanceAttempts(now, effects)
	effects = c.store(now, effects)
	effects = c.resolveRestore(effects)
	effects = c.retryDeletions(now, effects)
	effects = c.sweepDue(now, effects)
	effects = c.verifyDue(now, effects)
	switch c.phase {
	case PhaseStarting:
		if c.allRunning() {
			c.enter(PhaseRunning)
			c.triggerAt, c.restarted = c.firstTrigger(now), false
			c.planSweep(now)
			c.drainSent = false
			return c.settle(now, effects)
		}
	case PhaseRunning:
		if c.allEnded(role.isSource) {
			c.enter(PhaseDraining)
			return c.settle(now, effects)
		}
		effects = c.triggerDue(now, c.drainSources(effects))
	case PhaseDraining:
		if c.allEnded(everyone) {
			c.enter(PhaseEnding)
			c.triggerAt = now
			return c.settle(now, effects)
		}
		effects = c.triggerDue(now, effects)
	case PhaseEnding:
		if !now.Before(c.triggerAt) && len(c.open) == 0 && !c.allSuspended {
			effects = c.trigger(now, stream.TerminalBarrier, c.requests, effects)
		}
	case PhaseCommitting:
		effects = c.awaitCommitted(now, effects)
	case PhaseCleaning:
		effects = c.finishCleaning(effects)
	}
	return c.announceTimer(c.deleteDeferred(now, effects))
}

// announceTimer emits SetTimer if the time of the next deadline has changed.
func (c *Coordinator) announceTimer(effects []Effect) []Effect {
	var at time.Time
	earlier := func(t time.Time) {
		if !t.IsZero() && (at.IsZero() || t.Before(at)) {
			at = t
		}
	}
	earlier(c.notifyAt)
	earlier(c.deleteAt)
	earlier(c.deferredUntil)
	earlier(c.verification.at)
	if c.sweep == sweepWaiting {
		earlier(c.sweepAt)
	}
	for _, p := range c.open {
		if p.state.abortable() {
			end, _ := c.attemptEnd(p)
			earlier(end)
		}
	}
	for _, r := range c.requests {
		earlier(r.retryAt)
	}
	if c.reservation == noReservation && (c.phase == PhaseEnding && len(c.open) == 0 && !c.allSuspended ||
		(c.phase == PhaseRunning || c.phase == PhaseDraining) && (c.periodicScheduled() || c.firstCheckpointScheduled())) {
		earlier(c.triggerAt)
	}
	if c.reservation == noReservation && c.closingScheduled() {
		earlier(c.closeAt)
	}
	if at.Equal(c.timer) {
		return effects
	}
	c.timer = at
	return append(effects, SetTimer{at})
}

// fenced handles the outcome Fenced, which means that another process has become the leader. It
// stops the coordinator and emits LeadershipLost.
func (c *Coordinator) fenced(effects []Effect) []Effect {
	c.enter(PhaseStopped)
	return append(effects, LeadershipLost{})
}

func find(members []member, s job.SubtaskID) (int, bool) {
	return slices.BinarySearchFunc(members, s, func(m member, s job.SubtaskID) int {
		return m.execution.Subtask.Compare(s)
	})
}

// member returns the member of e's subtask if e is its current execution, and nil otherwise.
func (c *Coordinator) member(e job.Execution) *member {
	i, ok := find(c.members, e.Subtask)
	if !ok || c.members[i].execution != e {
		return nil
	}
	return &c.members[i]
}

func (c *Coordinator) allRunning() bool {
	for i := range c.members {
		if c.members[i].status < running {
			return false
		}
	}
	return len(c.members) > 0
}

func everyone(role) bool { return true }

// allEnded reports whether the input has ended for all subtasks whose role satisfies the given
// predicate.
func (c *Coordinator) allEnded(of func(role) bool) bool {
	for i := range c.members {
		if m := &c.members[i]; of(m.role) && m.status != ended {
			return false
		}
	}
	return true
}

// dead reports whether the given attempt can never ack again, so that its files may be deleted. An
// attempt is dead if it is not the current attempt of any subtask. There are two exceptions.
//
// No attempt is dead until this leader has adopted or deployed every subtask. Before that, an
// unknown attempt may still be running. If its files were deleted, its next ack would list missing
// files (I12).
//
// An attempt that a later leader has deployed is never dead. Deletions of files are not fenced, so
// without this rule a deposed leader could delete the files of its successor's subtasks.
func (c *Coordinator) dead(attempt string) bool {
	if c.attempts[attempt] || !c.assigned {
		return false
	}
	a, err := job.ParseAttempt(attempt)
	return err == nil && a.Epoch <= c.identity.Epoch
}

// firstMissing returns the name of the first subtask that has not acked p.
func (c *Coordinator) firstMissing(p *checkpoint) string {
	for i := range p.parts {
		if !p.parts[i].acked {
			return c.name(p.parts[i].execution)
		}
	}
	return "none"
}
