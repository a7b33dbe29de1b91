package execgraph

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// step holds the state of one call of Step.
type step struct {
	*Graph
	now     time.Time
	effects []Effect
}

// Step applies an event that happened at now and appends the resulting effects to effects.
//
//lint:step
func (g *Graph) Step(now time.Time, e Event, effects []Effect) []Effect {
	s := &step{g, now, effects}
	g.steps++
	if g.state == Reconciling && s.reconcile(e) {
		s.advance()
		s.setTimer()
		return s.effects
	}
	switch e := e.(type) {
	case Schedule:
		if g.state == Created {
			s.schedule()
		}
	case Promote:
		g.standbyJob = false
		g.Continue(e.After)
	case SlotsGranted:
		s.slotsGranted(e)
	case RelocateCopies:
		s.relocateCopies(e)
	case TaskManagerLost:
		s.taskManagerLost(e)
	case TaskManagerMissing:
		s.taskManagerMissing(e)
	case Registered:
		s.registered(e)
	case Confirmed:
		delete(s.confirmation.awaited, workerRegion{e.TaskManager, e.Incarnation})
	case WorkerStarted:
		s.workerStarted(e)
	case WorkerExited:
		s.workerExited(e)
	case KillWorker:
		if w := g.workers[e.TaskManager]; w != nil && s.active() {
			s.emit(StopWorker{TaskManager: w.TaskManager, ID: w.ID, Reason: e.Reason})
		}
	case SnapshotReady:
		s.snapshotReady(e)
	case IncarnationPersisted:
		s.incarnationPersisted(e)
	case Status:
		if !s.applyStatus(e) {
			return s.effects
		}
	case CancelJob:
		// Once the job's result is being persisted, a cancellation comes too late: the write may already
		// have been applied, and a terminal state never changes (I6).
		if !g.state.Terminal() && g.state != Cancelling && g.state != Reconciling && !g.terminalRequested {
			s.setState(Cancelling)
			s.stopAll("the job is being cancelled")
		}
	case FailRegions:
		s.failRegions(slices.Clone(g.regions), Failure{Time: now, Cause: e.Reason, Excused: e.Excused}, false)
	case CheckpointCompleted:
		// Ignore the checkpoint unless all subtasks are running. A checkpoint may complete after its
		// subtasks have failed.
		if !g.runningSince.IsZero() {
			g.checkpointDue = e.NextDue
		}
		return s.effects
	case RestartNow:
		s.restartNow(e)
	case ResultPersisted:
		s.resultPersisted(e)
	case Rescale:
		s.rescale(e)
	case Preloaded:
		if g.change.phase == rescalePreloading && s.active() {
			s.endPreload()
		}
	case PrepareHandOver:
		s.prepareHandOver(e)
	case ShortenHandOver:
		if g.change.handOver && e.Deadline.Before(g.change.deadline) {
			g.change.deadline = e.Deadline
		}
	case AbandonChange:
		if g.change.interruptible() && g.change.handOver == e.HandOver {
			s.abandonChange()
		}
	case RescaleNow:
		s.rescaleNow()
	case Tick, CheckpointsRead, WorkerPortClosed:
		// A Tick needs only the call of advance below. CheckpointsRead and WorkerPortClosed matter only
		// during a takeover, and reconcile handles them then.
	default:
		panic(fmt.Sprintf("weir: BUG: execgraph event %T", e))
	}
	s.advance()
	s.setTimer()
	return s.effects
}

func (s *step) emit(e Effect) { s.effects = append(s.effects, e) }

// setState moves the job to a new state. It emits StateChanged, unless both states have the same
// name for users (Created and Starting are both shown as CREATED).
func (s *step) setState(to JobState) {
	if !slices.Contains(jobTransitions[s.Graph.state], to) {
		panic(fmt.Sprintf("weir: BUG: job goes from %v to %v (I6)", s.Graph.state, to))
	}
	if s.Graph.state.String() != to.String() {
		s.emit(StateChanged{s.Graph.state, to})
	}
	s.Graph.state, s.stateSince = to, s.now
}

// active reports whether the job is in a state in which regions are deployed and restarted.
func (s *step) active() bool {
	return s.Graph.state == Starting || s.Graph.state == Running || s.Graph.state == Restarting
}

// schedule starts a job that has not been deployed yet.
func (s *step) schedule() {
	s.setState(Starting)
	for _, r := range s.regions {
		r.waitingSince = s.now
	}
}

// ---- slots and workers ----

// slotsGranted fills the job's missing slots from the response to the latest RequestSlots.
//
// After a takeover, the new leader's slot pool may have given some of the job's previous slots to
// another job. So if a region must restart after the takeover (see slotsUnconfirmed), the first
// response also overwrites every slot in which no subtask is running.
func (s *step) slotsGranted(e SlotsGranted) {
	// Ignore the response to an earlier request, because it may name slots on a TaskManager that has
	// been lost since.
	if e.Number != s.currentRequest {
		return
	}
	for i, tm := range e.TaskManagers {
		switch spare := i - len(s.slots); {
		case spare < 0 && (s.slots[i].TaskManager == "" || s.slotsUnconfirmed && !s.runsIn(i)):
			s.slots[i].TaskManager = tm
		case spare >= 0 && spare < len(s.change.spare):
			s.change.spare[spare].TaskManager = tm
		}
	}
	s.slotsUnconfirmed = false
	s.copiesGranted(e)
	s.free, s.leave, s.leaveBy, s.room = e.Free, e.Leave, e.LeaveBy, e.Room
	if c := s.change; c.handOver && c.phase == rescalePreparing && slices.Contains(c.spare, Slot{}) {
		// The job has requested additional slots in which the state can be preloaded for its successor in
		// an upgrade. The pool has not granted all of them. An upgrade does not wait for slots, so the
		// preload is abandoned, and the upgrade continues without it.
		s.abandonChange()
	}
}

// runsIn reports whether a running region has a subtask in slot i.
func (s *step) runsIn(i int) bool {
	return slices.ContainsFunc(s.regions, func(r *region) bool {
		return r.phase == regionRunning && slices.ContainsFunc(r.vertices, func(v job.VertexID) bool {
			return i < s.graph.Vertices[v].Parallelism
		})
	})
}

func (s *step) missingSlots() bool { return slices.Contains(s.slots, Slot{}) }

// slotOwners returns the TaskManager of each of the job's slots. The additional slots that were
// requested for a rescale come last.
func (s *step) slotOwners() []string {
	var have []string
	for _, sl := range append(slices.Clone(s.slots), s.change.spare...) {
		have = append(have, sl.TaskManager)
	}
	return have
}

// taskManagers returns the sorted names of the TaskManagers on which the job has slots, and the
// number of slots on each.
func (s *step) taskManagers() ([]string, map[string]int) {
	count := s.Slots()
	return slices.Sorted(maps.Keys(count)), count
}

func (s *step) workerStarted(e WorkerStarted) {
	w := s.workers[e.TaskManager]
	if w == nil || w.ID != e.ID {
		// The graph does not know this worker. The StartWorker command was still in flight when the
		// TaskManager was declared lost, and the TaskManager has started the worker after coming back.
		s.emit(StopWorker{TaskManager: e.TaskManager, ID: e.ID, Reason: "the job does not need this worker any more"})
		return
	}
	*w = e.Worker
	w.Ready = true
}

// ensureWorkers starts a worker on each of the job's TaskManagers that has none, and reports
// whether all workers are ready.
func (s *step) ensureWorkers() (ready bool) {
	// Thousands of workers may report ready one by one, and each report leads here. This fast path
	// avoids sorting the TaskManagers for each of them.
	if s.waitsForWorkers() {
		return false
	}
	names, count := s.taskManagers()
	ready = true
	for _, tm := range names {
		w := s.workers[tm]
		if w == nil {
			s.startWorker(tm, count[tm])
			ready = false
			continue
		}
		ready = ready && w.Ready
	}
	return ready
}

// waitsForWorkers reports whether the TaskManager of each of the job's slots has a worker, and at
// least one of these workers is not ready yet.
func (s *step) waitsForWorkers() bool {
	waits := false
	for _, sl := range s.slots {
		w := s.workers[sl.TaskManager]
		if w == nil {
			return false
		}
		waits = waits || !w.Ready
	}
	return waits
}

func (s *step) startWorker(tm string, slots int) {
	s.nextWorker++
	s.workers[tm] = &Worker{TaskManager: tm, ID: s.nextWorker, Since: s.now}
	s.emit(StartWorker{TaskManager: tm, ID: s.nextWorker, Slots: slots})
}

// ---- deployment rounds ----

// advance makes all state transitions that are possible now. If an idle region has its slots and
// workers, advance begins to deploy that region.
func (s *step) advance() {
	s.advanceConfirmation()
	for _, r := range s.regions {
		switch {
		case r.phase == regionBackoff && s.active() && !s.now.Before(r.backoffUntil):
			r.setPhase(regionIdle)
			r.lost, r.fatal, r.cause = false, false, Failure{}
		case r.phase == regionStopping && !r.stopDeadline.IsZero() && !s.now.Before(r.stopDeadline):
			s.stopStuck(r)
		}
	}
	if !s.active() {
		return
	}
	s.advanceSlots()
	s.advanceRescale()
	s.advanceCopies()
	if s.change.phase == rescaleStopping || s.active() && s.moveNow() {
		return
	}
	if s.round != roundNone || s.missingSlots() || s.slotsUnconfirmed || !s.active() {
		return
	}
	var idle []*region
	for _, r := range s.regions {
		if r.phase == regionIdle {
			idle = append(idle, r)
		}
	}
	if len(idle) == 0 || !s.ensureWorkers() || s.standbyJob {
		return
	}
	// Deploy one region at a time, so that each gets its own incarnation number. Workers identify a
	// region by that number. If two regions shared a number, cancelling one would cancel the other too
	// (I32).
	s.round, s.roundSince, s.roundRegions = roundRestoring, s.now, idle[:1]
	s.restores++
	s.emit(RestoreSnapshot{s.restores})
}

// hasRun reports whether the job was ever deployed. If it was, its program and parallelism are
// known to work. The job then keeps waiting for missing slots. A worker that fails to start is then
// left to the restart strategy, even if the program is at fault (WorkerExited.UserError).
func (s *step) hasRun() bool {
	return s.resumed || slices.ContainsFunc(s.regions, func(r *region) bool { return r.deployed })
}

// advanceSlots requests the slots that the job lacks. If slots have been missing for
// Config.SlotWait, it tries to lower the parallelism to fit the available slots. If slots have been
// missing for Config.SlotTimeout and the job has never run, it fails the job. A job that has run
// before keeps waiting.
func (s *step) advanceSlots() {
	if !s.missingSlots() {
		s.slotsMissingSince, s.slotsReported = time.Time{}, false
		return
	}
	if s.slotsMissingSince.IsZero() {
		s.slotsMissingSince = s.now
	}
	waited := s.now.Sub(s.slotsMissingSince)
	if waited >= s.cfg.SlotTimeout && !s.slotsReported {
		remedy := "start TaskManagers"
		if s.free > 0 && !s.fits(s.free) {
			remedy += ", or lower the parallelism that the program sets for an operator"
		}
		f := Failure{
			Time:  s.now,
			Cause: fmt.Sprintf("the job needs %d slots and got %d in %v; %s", len(s.slots), s.free, waited, remedy),
		}
		if !s.hasRun() {
			s.failJob(f)
			return
		}
		s.slotsReported = true // report the lack of slots only once, and keep waiting
		s.emit(RegionFailed{Failure: f})
	}
	if waited >= s.cfg.SlotWait {
		s.maybeShrink()
	}
	if s.currentRequest == 0 && s.missingSlots() {
		s.requestSlots()
	}
}

func (s *step) requestSlots() {
	s.requests++
	s.currentRequest = s.requests
	have := s.slotOwners()
	r := RequestSlots{Number: s.requests, N: len(have), Have: have, Wanted: s.wanted.Slots()}
	s.addCopies(&r)
	s.emit(r)
}

// maybeShrink lowers the job's parallelism to the number of available slots, because starting with
// fewer slots is better than not starting. The function never lowers a parallelism that the program
// has set explicitly. It does nothing unless all regions are down, which means idle or in back-off.
func (s *step) maybeShrink() {
	if !s.allDown() || s.free < 1 || s.free >= len(s.slots) || s.round != roundNone {
		return
	}
	g := s.limitedGraph(s.free)
	if g == nil {
		return
	}
	s.switchTo(g, nil, s.stateBytes())
	// The earlier RequestSlots asked for more slots than the job now needs. Replace that request, even
	// if no slot is missing now.
	s.requestSlots()
	s.releaseWorkers()
}

// snapshotReady performs the second step of a region's deployment, after the snapshot to restore
// has been chosen. It assigns the next incarnation and attempt numbers, and asks for the deployment
// to be persisted. These numbers are never used again, even if the deployment is abandoned, because
// the HA store may still apply the write that contains them.
func (s *step) snapshotReady(e SnapshotReady) {
	if s.round != roundRestoring || e.Number != s.restores {
		return
	}
	if !s.checkRound() {
		return
	}
	if e.Problem != "" {
		s.round, s.roundRegions = roundNone, nil
		cause, detail, _ := strings.Cut(e.Problem, "\n")
		s.failJob(Failure{Time: s.now, Cause: cause, Detail: detail})
		return
	}
	s.round = roundPersisting
	s.incarnation++
	s.attempt++
	regions := s.deployments()
	for _, r := range s.roundRegions {
		if (r.deployed || s.resumed) && !r.planned {
			s.restarts++
		}
		regions[r.index] = Region{
			Subtasks: regions[r.index].Subtasks, Incarnation: s.incarnation, Attempt: s.currentAttempt(),
			Attempts: r.attempts + 1, Since: s.now,
		}
	}
	s.emit(PersistIncarnation{
		Number: s.incarnation, Attempt: s.currentAttempt(), Restarts: s.restarts, Regions: regions,
		Slots: s.slotOwners()[:len(s.slots)],
	})
}

func (s *step) currentAttempt() job.Attempt { return job.Attempt{Epoch: s.cfg.Epoch, N: s.attempt} }

// checkRound reports whether the regions of the current deployment round can still be deployed. A
// round waits first for SnapshotReady and then for IncarnationPersisted, and a slot or a worker may
// be lost meanwhile. In that case checkRound abandons the round, and advance starts a new one
// later.
func (s *step) checkRound() bool {
	ok := s.active() && !s.missingSlots()
	for _, r := range s.roundRegions {
		ok = ok && r.phase == regionIdle
	}
	names, _ := s.taskManagers()
	for _, tm := range names {
		w := s.workers[tm]
		ok = ok && w != nil && w.Ready
	}
	if !ok {
		s.round, s.roundRegions = roundNone, nil
	}
	return ok
}

// incarnationPersisted completes a deployment round by deploying its regions.
func (s *step) incarnationPersisted(e IncarnationPersisted) {
	if s.round != roundPersisting || e.Number != s.incarnation || !s.checkRound() {
		return // a stale response, or checkRound has just abandoned the round
	}
	regions := s.roundRegions
	s.round, s.roundRegions = roundNone, nil
	if e.Problem != "" {
		s.failRegions(regions, Failure{Time: s.now, Cause: "persist the deployment: " + e.Problem}, false)
		return
	}
	if s.Graph.state == Starting {
		s.setState(Running)
	}
	d := Deploy{Incarnation: s.incarnation, Attempt: s.currentAttempt()}
	for _, r := range regions {
		if r.deployed && !r.planned {
			s.pauseCopies()
		}
		r.deployed, r.planned, r.knownRunning, r.attempts, r.deployedAt = true, false, 0, r.attempts+1, s.now
		r.setPhase(regionDeploying)
		before := States{Waiting: r.waitingSince, Scheduled: s.roundSince}
		r.waitingSince = time.Time{}
		for _, x := range s.executionsOf(r) {
			tm := s.slots[x.Subtask.Index].TaskManager
			w := s.workers[tm]
			x.Attempt, x.Incarnation, x.TaskManager, x.Worker = d.Attempt, d.Incarnation, tm, w.ID
			x.Host, x.Data, x.PID, x.HostPID, x.Protocol = w.Host, w.Data, w.PID, w.HostPID, w.Protocol
			x.Number, x.States = r.attempts-1, before
			s.setExecutionState(x, Deploying)
			d.Executions = append(d.Executions, *x)
		}
	}
	s.emit(d)
	s.releaseOldSlots()
}

func (s *step) setExecutionState(x *Execution, to ExecutionState) {
	s.regionOf(x.Subtask.Vertex).updateLive(x.State, to)
	x.State, x.Since, x.States[to] = to, s.now, s.now
}

// ---- reports of subtasks ----

// applyStatus records a subtask's new state and reports whether the phase of its region changed. If
// the phase is unchanged, Step returns early. That saves time when thousands of subtasks report one
// by one.
func (s *step) applyStatus(e Status) bool {
	x := s.executions[e.Subtask]
	if x == nil || x.Execution != e.Execution || !x.State.Live() {
		// The report is from an attempt that was replaced or has ended. A failure of that attempt must
		// not restart the subtask's current attempt (I2).
		return false
	}
	r := s.regionOf(e.Subtask.Vertex)
	before := r.phase
	switch e.State {
	case Initializing, TaskRunning:
		if x.State == Canceling || x.State == e.State {
			return false
		}
		s.setExecutionState(x, e.State)
		if e.State == TaskRunning {
			s.emit(AttemptRunning{*x})
			s.maybeRunning(r)
		}
	case TaskFinished:
		s.setExecutionState(x, TaskFinished)
		s.maybeStopped(r)
	case TaskCanceled:
		s.setExecutionState(x, TaskCanceled)
		if r.phase != regionStopping {
			s.failRegions([]*region{r}, s.failureOf(x, e, "the attempt was cancelled by its worker"), false)
		}
		s.maybeStopped(r)
	case TaskFailed:
		s.setExecutionState(x, TaskFailed)
		if r.phase != regionStopping {
			r.lost = r.lost || e.PeerSilent
			s.failRegions([]*region{r}, s.failureOf(x, e, e.Failure), e.Fatal)
		} else if len(r.cause.Others) < maxOtherFailures {
			r.cause.Others = append(r.cause.Others, s.failureOf(x, e, e.Failure))
		}
		s.maybeStopped(r)
	}
	return r.phase != before
}

// maxOtherFailures is the maximum length of Failure.Others. A Failure is persisted, so it must stay
// small.
const maxOtherFailures = 4

func (s *step) failureOf(x *Execution, e Status, cause string) Failure {
	sub := x.Subtask
	return Failure{
		Time: s.now, Subtask: &sub, UID: e.UID, TaskManager: x.TaskManager, Host: x.Host, Cause: cause,
		Detail: e.Detail, Note: e.Note, Excused: e.Excused,
		Peer: s.taskManagerOf(e.Peer), Local: e.Peer != 0, Stalled: e.PeerSilent,
	}
}

// taskManagerOf returns the TaskManager of the worker with this id, or "" if no current execution
// was deployed to that worker.
func (s *step) taskManagerOf(worker uint64) string {
	if worker == 0 {
		return ""
	}
	for _, x := range s.executions {
		if x.Worker == worker {
			return x.TaskManager
		}
	}
	return ""
}

// maybeRunning marks the region r as running if all its subtasks run. If all regions are then
// running, it marks the job as running too.
func (s *step) maybeRunning(r *region) {
	if r.phase != regionDeploying {
		return
	}
	first := 0
	// Resume the scan where the previous call stopped: thousands of subtasks may report one by one.
	for _, v := range r.vertices {
		for next := first + s.graph.Vertices[v].Parallelism; r.knownRunning < next; r.knownRunning++ {
			if x := s.executions[job.SubtaskID{Vertex: v, Index: r.knownRunning - first}]; x.State != TaskRunning &&
				x.State != TaskFinished {
				return
			}
		}
		first += s.graph.Vertices[v].Parallelism
	}
	r.setPhase(regionRunning)
	s.startDuration = s.now.Sub(r.deployedAt)
	for _, r := range s.regions {
		if r.phase != regionRunning {
			return
		}
	}
	if s.Graph.state == Restarting {
		s.setState(Running)
	}
	s.runningSince = s.now
	s.completeRescale()
}

// setTimer emits SetTimer if the earliest pending deadline has changed.
func (s *step) setTimer() {
	var at time.Time
	earliest := func(t time.Time) {
		if t.After(s.now) && (at.IsZero() || t.Before(at)) {
			at = t
		}
	}
	for _, r := range s.regions {
		if r.phase == regionStopping && !r.stopDeadline.IsZero() {
			earliest(r.stopDeadline)
		}
	}
	if len(s.confirmation.executions) > 0 {
		earliest(s.confirmation.deadline)
	}
	if s.takeover != nil && s.takeover.checkpointsRead {
		earliest(s.takeover.deadline)
		earliest(s.takeover.copiesBy)
	}
	if s.active() {
		for _, r := range s.regions {
			if r.phase == regionBackoff {
				earliest(r.backoffUntil)
			}
		}
		earliest(s.copies.pausedUntil)
		for _, at := range s.copies.retryAt {
			earliest(at)
		}
		if !s.slotsMissingSince.IsZero() {
			earliest(s.slotsMissingSince.Add(s.cfg.SlotWait))
			earliest(s.slotsMissingSince.Add(s.cfg.SlotTimeout))
		}
		switch {
		case s.change.phase == rescalePreparing:
			earliest(s.change.since.Add(s.cfg.SlotWait))
			earliest(s.change.retryAt)
			if s.change.handOver {
				earliest(s.change.deadline)
			}
		case s.change.phase == rescaleDeploying:
			earliest(s.awaitsStartUntil())
		case s.change.phase == rescaleNone && min(s.free, s.wanted.Slots()) > len(s.slots):
			earliest(s.growAt())
		}
	}
	if !at.Equal(s.timer) {
		s.timer = at
		s.emit(SetTimer{at})
	}
}
