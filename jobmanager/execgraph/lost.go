package execgraph

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file decides which executions keep running when a process dies or appears to have died.
//
// When a worker exits, its TaskManager sends WorkerExited, and the regions that ran in the worker
// fail over (workerGone).
//
// When the connection to a TaskManager breaks (TaskManagerMissing), its executions keep running
// without checkpoints until it registers again (Registered) or is declared dead (TaskManagerLost).
//
// The loss of the leader is handled in takeover.go.
//
// After a reconnect or a change of leader, each worker must confirm that it knows the leader. Only
// then does the coordinator include the worker's executions in checkpoints. The reason is that a
// subtask cancels every checkpoint barrier while it believes that it has no leader
// (taskmanager/barriercore). Barriers travel directly between workers. If the coordinator did not
// wait, a barrier could reach a worker before the worker has heard from the leader, and that
// checkpoint would fail.

// ---- lost workers ----

// reportKilledWorker emits WorkerKilled if the TaskManager had to kill the worker because subtasks
// did not return from user code.
func (s *step) reportKilledWorker(e WorkerExited) {
	if len(e.Stuck) == 0 {
		return
	}
	f := Failure{Time: s.now, TaskManager: e.TaskManager, Cause: e.Reason}
	if len(e.Stuck) == 1 {
		f.Subtask = &e.Stuck[0]
	}
	s.emit(WorkerKilled{f})
	if s.Graph.state == Cancelling {
		// Show the kill in the job's result. The job still ends as CANCELED.
		s.failure = f
	}
}

func (s *step) workerExited(e WorkerExited) {
	if w := s.workers[e.TaskManager]; w != nil && w.ID == e.ID {
		if !w.Ready && s.change.phase == rescalePreparing && s.HasSlot(w.TaskManager) {
			s.change.retryAt = s.now.Add(idleWorkerRestartDelay)
		}
		s.reportKilledWorker(e)
		s.workerGone(w, e, time.Time{})
	}
}

// workerGone removes the dead worker w and fails the regions that ran in it. Other regions keep
// running (I32). If w was lost together with its TaskManager, the parameter seen is the time of
// that TaskManager's last heartbeat. It is zero if no such time is known.
func (s *step) workerGone(w *Worker, exit WorkerExited, seen time.Time) {
	delete(s.workers, w.TaskManager)
	s.delayCopyWorker(w)
	var hit []*region
	var gone []job.SubtaskID
	for _, r := range s.regions {
		// Fail an idle region that was waiting for this worker, so that the restart strategy counts the
		// failures of a worker that can't start.
		//
		// Do not fail the region if the worker was killed because subtasks of another region ignored
		// their cancellation (exit.Stuck). The idle region is not at fault then, and waits for the next
		// worker (I32).
		touched := r.phase == regionIdle && len(exit.Stuck) == 0 && s.active() && s.hasSlotOn(r, w.TaskManager)
		// A region without live attempts has no execution to fail. Skipping its scan saves time when
		// thousands of workers exit one by one.
		if r.live > 0 {
			for _, x := range s.executionsOf(r) {
				if x.State.Live() && x.TaskManager == w.TaskManager {
					s.setExecutionState(x, TaskFailed)
					gone, touched = append(gone, x.Subtask), true
				}
			}
		}
		if touched {
			hit = append(hit, r)
		}
	}
	if len(hit) == 0 {
		return
	}
	for _, r := range hit {
		r.lost = true
	}
	f := Failure{
		Time: s.now, Seen: seen, TaskManager: w.TaskManager, Host: w.Host, Cause: exit.Reason,
		Local: !w.Ready || exit.Unresponsive, Stalled: exit.Stalled, Excused: exit.Excused,
	}
	if len(gone) == 1 {
		f.Subtask = &gone[0]
	}
	// Record the loss of this worker as the root cause for regions that are already stopping because
	// of a broken connection. Subtasks in other workers often fail with a broken connection before the
	// exit of this worker is reported.
	//
	// If the worker was killed for ignoring a cancellation, the regions keep their recorded causes,
	// because they had failed before the worker exited.
	var noticed []*region
	for _, r := range hit {
		if r.phase == regionStopping && r.cause.Peer != "" && len(exit.Stuck) == 0 {
			noticed = append(noticed, r)
			// The worker's loss (f) replaces the failure that was noticed first, but keeps that failure's
			// timestamp, because clients identify a failure by its timestamp.
			if r.cause.Time.Before(f.Time) {
				f.Time = r.cause.Time
			}
		}
	}
	for _, r := range noticed {
		r.cause = rootCause(f, r.cause)
	}
	s.failRegions(hit, f, exit.UserError && (len(gone) > 0 || !s.hasRun()))
	for _, r := range hit {
		s.maybeStopped(r)
	}
}

// rootCause combines a failure that was noticed first (the parameter first) with its root cause
// (the parameter root). It returns a copy of root whose field Others lists the first failure,
// followed by that failure's own Others. The list is cut off after maxOtherFailures entries.
func rootCause(root, first Failure) Failure {
	others := first.Others
	first.Others = nil
	root.Others = append([]Failure{first}, others[:min(len(others), maxOtherFailures-1)]...)
	return root
}

// hasSlotOn reports whether r has a slot on the TaskManager.
func (s *step) hasSlotOn(r *region, taskManager string) bool {
	for _, x := range s.executionsOf(r) {
		if s.slots[x.Subtask.Index].TaskManager == taskManager {
			return true
		}
	}
	return false
}

// ---- lost TaskManagers and broken connections ----

// taskManagerLost removes the job's slots and worker on a dead TaskManager.
func (s *step) taskManagerLost(e TaskManagerLost) {
	s.loseCopies(e.TaskManager)
	lost := false
	for _, slots := range [][]Slot{s.slots, s.change.spare} {
		for i := range slots {
			if slots[i].TaskManager == e.TaskManager {
				slots[i] = Slot{}
				lost = true
			}
		}
	}
	if w := s.workers[e.TaskManager]; w != nil {
		s.workerGone(w, WorkerExited{
			Reason: fmt.Sprintf("TaskManager %s was lost: %s", e.TaskManager, e.Reason),
		}, e.Seen)
	}
	if lost {
		s.currentRequest = 0
		// Abandon the deployment that is being persisted, because it refers to the lost slots.
		if s.round == roundPersisting {
			s.round, s.roundRegions = roundNone, nil
		}
	}
}

// taskManagerMissing handles a broken connection to a TaskManager. The acks of the executions on
// that TaskManager may be lost, so the coordinator is told to abort the pending checkpoints that
// wait for them. The executions themselves keep running, because the data path does not need the
// leader, and the connection may come back.
func (s *step) taskManagerMissing(e TaskManagerMissing) {
	var away []Execution
	for _, r := range s.regions {
		for _, x := range s.executionsOf(r) {
			if x.TaskManager == e.TaskManager && x.State == TaskRunning {
				away = append(away, *x)
			}
		}
	}
	if len(away) == 0 {
		return
	}
	s.dropFromConfirmation(func(x Execution) bool { return x.TaskManager == e.TaskManager })
	s.emit(AttemptsLost{away, "the connection to TaskManager " + e.TaskManager + " broke"})
}

// registered handles the event Registered when no takeover is in progress. It decides whether the
// job keeps its worker on the TaskManager that has connected. Messages to or from that TaskManager
// may have been lost with the previous connection. The worker therefore keeps running only if every
// execution that the graph expects there is reported and is RUNNING. Otherwise the worker is
// stopped, and the worker's exit fails the regions that ran in it (I2).
func (s *step) registered(e Registered) {
	for _, x := range e.Exited {
		s.workerExited(x)
	}
	w := s.workers[e.TaskManager]
	if w == nil {
		s.adoptCopies(e.TaskManager, e.Copies)
	}
	if e.Worker != nil && (w == nil || w.ID != e.Worker.ID || s.Graph.state.Terminal()) {
		s.emit(StopWorker{TaskManager: e.TaskManager, ID: e.Worker.ID, Reason: NotNeeded})
	}
	switch {
	case w == nil || s.Graph.state.Terminal():
		return
	case e.Worker == nil || w.ID != e.Worker.ID:
		reason := fmt.Sprintf("the connection to TaskManager %s broke, and it has come back without the worker",
			e.TaskManager)
		s.workerGone(w, WorkerExited{Reason: reason}, time.Time{})
		return
	case e.Worker.Ready:
		s.workerStarted(WorkerStarted{*e.Worker})
	}
	for _, x := range e.Executions {
		s.applyStatus(x)
	}
	s.confirmOrStopWorker(w, e.Executions)
}

// NotNeeded is the reason given for stopping a worker that runs none of the job's executions.
const NotNeeded = "the job continues without this worker, or has ended"

// confirmOrStopWorker decides whether the job keeps the worker w after its TaskManager has
// reconnected. The parameter reported lists the executions that w says it has. If every live
// execution that the graph expects in w is RUNNING and was reported, w is asked to confirm these
// executions. Otherwise a Deploy or a cancellation may have been lost with the connection, and the
// graph would wait for the result of that command for ever. The graph therefore stops w, and the
// worker's exit restarts the regions.
func (s *step) confirmOrStopWorker(w *Worker, reported []Status) {
	var run []Execution
	for _, r := range s.regions {
		for _, x := range s.executionsOf(r) {
			if x.TaskManager != w.TaskManager || !x.State.Live() {
				continue
			}
			known := slices.ContainsFunc(reported, func(y Status) bool { return x.Execution == y.Execution })
			if !known || x.State != TaskRunning {
				s.emit(StopWorker{TaskManager: w.TaskManager, ID: w.ID, Reason: fmt.Sprintf(
					"the connection to TaskManager %s broke while %v was %v", w.TaskManager, x.Subtask, x.State)})
				return
			}
			run = append(run, *x)
		}
	}
	if len(run) > 0 {
		s.confirm(run)
	}
}

// ---- confirmation by workers ----

// confirmation lists executions that have kept running through a change of leader or a reconnect.
// The graph reports them to the coordinator (Adopted) once all their workers have confirmed that
// they know this leader.
type confirmation struct {
	executions []Execution
	awaited    map[workerRegion]bool
	// deadline ends the wait, so that an unresponsive worker cannot block checkpoints forever.
	deadline time.Time
}

// workerRegion identifies the part of a region's deployment that runs in one worker.
type workerRegion struct {
	taskManager string
	incarnation job.Incarnation
}

// confirm asks the workers of the executions xs to confirm that they know this leader. Adopted is
// emitted once these workers, and any that were asked earlier, have responded.
func (s *step) confirm(xs []Execution) {
	c := &s.confirmation
	if len(c.executions) > 0 {
		c.executions = slices.DeleteFunc(c.executions, func(x Execution) bool {
			return slices.ContainsFunc(xs, func(y Execution) bool { return x.Execution == y.Execution })
		})
	}
	c.executions = append(c.executions, xs...)
	if c.awaited == nil {
		c.awaited = map[workerRegion]bool{}
	}
	for _, x := range xs {
		c.awaited[workerRegion{x.TaskManager, x.Incarnation}] = true
	}
	c.deadline = s.now.Add(s.cfg.ConfirmTimeout)
	s.emit(Confirm{xs})
}

// dropFromConfirmation removes lost executions from the pending confirmation.
func (s *step) dropFromConfirmation(lost func(Execution) bool) {
	c := &s.confirmation
	if len(c.executions) == 0 {
		return
	}
	c.executions = slices.DeleteFunc(c.executions, lost)
	maps.DeleteFunc(c.awaited, func(p workerRegion, _ bool) bool {
		return !slices.ContainsFunc(c.executions, func(x Execution) bool {
			return workerRegion{x.TaskManager, x.Incarnation} == p
		})
	})
}

// advanceConfirmation emits Adopted once all workers have confirmed or the deadline has passed.
func (s *step) advanceConfirmation() {
	c := &s.confirmation
	if len(c.executions) == 0 || len(c.awaited) > 0 && s.now.Before(c.deadline) {
		return
	}
	s.emit(Adopted{c.executions})
	s.confirmation = confirmation{}
}
