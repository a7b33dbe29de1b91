package execgraph

import (
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// failRegions starts a failover of the regions. If fatal is set, a restart cannot help, and the job
// fails instead.
func (s *step) failRegions(regions []*region, f Failure, fatal bool) {
	if !s.active() {
		return
	}
	for _, r := range regions {
		switch r.phase {
		case regionIdle:
			r.cause, r.fatal, r.failedIn, r.failedAt = f, fatal, s.steps, s.now
			r.setPhase(regionBackoff)
			s.scheduleRestart(r)
		case regionDeploying, regionRunning:
			r.cause, r.fatal, r.failedIn, r.failedAt = f, fatal, s.steps, s.now
			s.stopRegion(r, f.Cause)
		}
		if !s.active() {
			return
		}
	}
}

// stopRegion cancels the live attempts of r. It immediately tells the coordinator that these
// attempts are lost, without waiting for them to end. The other regions then stop waiting for
// checkpoints that can't complete.
func (s *step) stopRegion(r *region, reason string) {
	r.setPhase(regionStopping)
	r.stopDeadline = s.now.Add(s.cfg.CancelGrace + stopMargin)
	s.endRun()
	var lost []Execution
	cancel := map[string]CancelAttempts{}
	for _, x := range s.executionsOf(r) {
		lost = append(lost, *x)
		if x.State.Live() {
			s.setExecutionState(x, Canceling)
			cancel[x.TaskManager] = CancelAttempts{
				TaskManager: x.TaskManager, Incarnation: x.Incarnation, Attempt: x.Attempt, Reason: reason,
				Grace: s.cfg.CancelGrace,
			}
		}
	}
	s.dropFromConfirmation(func(x Execution) bool { return slices.Contains(r.vertices, x.Subtask.Vertex) })
	s.emit(AttemptsLost{lost, reason})
	// Send each cancellation to the TaskManager on which the attempt runs, and not to the TaskManager
	// of the subtask's current slot. The two differ if the job's slots have moved since the attempt
	// was deployed.
	for _, tm := range slices.Sorted(maps.Keys(cancel)) {
		s.emit(cancel[tm])
	}
	if s.active() && s.Graph.state == Running {
		s.setState(Restarting)
	}
	s.maybeStopped(r)
}

// endRun tells the restart strategy for how long the job has made progress, so that the strategy
// can forget old failures. It is called when a region stops, because that ends the period in which
// all subtasks of the job were running.
//
// That period counts as progress only if a checkpoint has completed in it, and only up to the time
// when the next checkpoint was due. Running time alone proves nothing. A job that completes no
// checkpoint always restarts from the same state, and may fail at the same record again after a
// long replay. If the replay counted as progress, the strategy would forget the earlier failures
// after every restart.
func (s *step) endRun() {
	if !s.checkpointDue.IsZero() {
		s.cfg.Restart.Ran(&s.history, min(s.now.Sub(s.runningSince), s.checkpointDue.Sub(s.runningSince)))
	}
	s.runningSince, s.checkpointDue = time.Time{}, time.Time{}
}

// stopMargin is the time that a TaskManager has, after Config.CancelGrace has passed, to kill a
// worker and report its exit. If no report arrives in that time, the graph emits StopWorker.
const stopMargin = 5 * time.Second

// stopStuck stops the workers that still have live attempts of the stopping region r.
func (s *step) stopStuck(r *region) {
	r.stopDeadline = time.Time{}
	stuck := map[string]bool{}
	for _, x := range s.executionsOf(r) {
		if x.State.Live() {
			stuck[x.TaskManager] = true
		}
	}
	for _, tm := range slices.Sorted(maps.Keys(stuck)) {
		if w := s.workers[tm]; w != nil {
			s.emit(StopWorker{TaskManager: tm, ID: w.ID, Reason: "its subtasks do not respond to their cancellation"})
		}
	}
}

// maybeStopped moves a stopping region to its next phase once none of its attempts is live. The
// next phase is regionBackoff if the job is still active, and regionStopped otherwise. A region
// always waits for its live attempts to end, because otherwise a new attempt would run beside an
// old one that still writes to a sink (I2).
func (s *step) maybeStopped(r *region) {
	if r.phase != regionStopping || r.live > 0 {
		return
	}
	if !s.active() {
		r.setPhase(regionStopped)
		s.maybeTerminal()
		return
	}
	r.setPhase(regionBackoff)
	r.waitingSince = s.now
	ended := AttemptsEnded{}
	for _, x := range s.executionsOf(r) {
		if x.State != Waiting {
			ended.Executions = append(ended.Executions, *x)
		}
	}
	if len(ended.Executions) > 0 {
		s.emit(ended)
	}
	if r.planned {
		r.backoffUntil = s.now
		return
	}
	s.scheduleRestart(r)
}

// incidentWindow is the time within which related failures count as one failure for the restart
// strategy. Two failures are related if both involve a lost process, or if both occur on the same
// host. The regions notice a fault of a host one after another. If the failure of each region
// counted separately, a single fault could use up all restarts of a job (I59).
const incidentWindow = time.Second

// linkWindow is the time within which a failed data connection and a related failure count as one
// failure for the restart strategy. A related failure is another failed connection, or a lost
// process, that involves the TaskManager at either end of the connection. linkWindow is longer than
// incidentWindow because each region has its own connections, whose deadlines expire at different
// times.
const linkWindow = 10 * time.Second

// scheduleRestart sets the end of the back-off for a region that has stopped. It fails the job if
// the failure is fatal or the restart strategy gives up.
func (s *step) scheduleRestart(r *region) {
	if s.Graph.state == Running {
		s.setState(Restarting)
	}
	if r.fatal {
		s.failJob(r.cause)
		return
	}
	if !s.joinsIncident(r) {
		delay, ok := s.nextRestart(r)
		if !ok {
			s.failJob(r.cause)
			return
		}
		s.incident = incident{
			number: s.incident.number + 1, step: r.failedIn, at: r.failedAt, lost: r.lost, delay: delay, cause: r.cause,
		}
	}
	r.incident = s.incident.number
	s.failure = r.cause
	s.emit(RegionFailed{Failure: r.cause, Delay: s.incident.delay, Incident: s.incident.number})
	r.backoffUntil = s.now.Add(s.incident.delay)
}

func (s *step) restartNow(e RestartNow) {
	if !s.active() {
		return
	}
	s.history = job.RestartHistory{}
	for _, r := range s.regions {
		r.backoffUntil = s.now
	}
	switch r := s.regions[e.Region]; r.phase {
	case regionStopping:
		r.fatal, r.cause.Excused = false, true
	case regionDeploying, regionRunning:
		r.planned = true
		s.stopRegion(r, e.Reason)
	}
}

// idleWorkerRestartDelay is the delay before a worker that runs no subtasks is replaced. Such a
// worker belongs to a standby job, keeps standby copies, or was started for a rescale.
const idleWorkerRestartDelay = time.Second

// nextRestart returns the delay before the failed region r restarts. ok is false if the job must
// fail instead. Normally the restart strategy decides, but there are two exceptions.
//
// The standby job of a blue/green upgrade has not run any subtasks yet, so it only replaces its
// lost worker, after a fixed delay. A failure that does not count against the strategy
// (Failure.Excused, Failure.Repeated) gets no delay.
func (s *step) nextRestart(r *region) (delay time.Duration, ok bool) {
	if s.standbyJob {
		return idleWorkerRestartDelay, true
	}
	r.cause.Repeated = !r.cause.Excused && s.cfg.SameFault != nil && s.cfg.SameFault(s.incident.cause, r.cause)
	if r.cause.Excused || r.cause.Repeated {
		return 0, true
	}
	return s.cfg.Restart.Next(&s.history, s.now, r.lost)
}

// joinsIncident reports whether the failure of r is part of the latest incident, which is a group
// of failures that the restart strategy counts as one. If r has already failed in that incident,
// its new failure starts a new incident.
func (s *step) joinsIncident(r *region) bool {
	in := &s.incident
	if in.number == 0 || r.incident == in.number {
		return false
	}
	apart := r.failedAt.Sub(in.at).Abs()
	sameHost := r.cause.Host != "" && r.cause.Host == in.cause.Host
	return r.failedIn == in.step || (r.lost && in.lost || sameHost) && apart < incidentWindow ||
		(endsAt(r.cause, in.cause, in.lost) || endsAt(in.cause, r.cause, r.lost)) && apart < linkWindow
}

// endsAt reports whether the failure of a data connection can be explained by another failure at
// one end of that connection. The result is false unless the parameter link is a failed data
// connection. The parameter other must be a lost process or another failed connection. The
// parameter lost says whether other is a lost process. Both failures must involve the same
// TaskManager. Either of them may have happened first.
func endsAt(link, other Failure, lost bool) bool {
	if link.Peer == "" || other.Peer == "" && !lost {
		return false
	}
	ends := []string{link.TaskManager, link.Peer}
	return slices.Contains(ends, other.TaskManager) || slices.Contains(ends, other.Peer)
}

// failJob fails the job permanently.
func (s *step) failJob(f Failure) {
	if !s.active() && s.Graph.state != Created {
		return
	}
	s.failure = f
	s.emit(RegionFailed{Failure: f, GivenUp: true})
	s.setState(Failing)
	s.stopAll("the job has failed: " + f.Cause)
}

// stopAll stops every region. JobTerminal is emitted once all of them have stopped.
func (s *step) stopAll(reason string) {
	s.round, s.roundRegions = roundNone, nil
	if c := s.change; c.handOver && c.phase != rescaleReserved {
		s.emit(HandOverReady{})
	}
	s.change = rescaling{}
	for _, r := range s.regions {
		switch r.phase {
		case regionIdle, regionBackoff:
			r.setPhase(regionStopped)
		case regionDeploying, regionRunning:
			s.stopRegion(r, reason)
		}
	}
	s.maybeTerminal()
}

// maybeTerminal emits JobTerminal, once, when all regions of a failing or cancelling job have
// stopped.
func (s *step) maybeTerminal() {
	for _, r := range s.regions {
		if r.phase != regionStopped {
			return
		}
	}
	if s.terminalRequested {
		return
	}
	switch s.Graph.state {
	case Failing:
		s.terminalRequested = true
		s.emit(JobTerminal{Failed, s.failure})
	case Cancelling:
		s.terminalRequested = true
		s.emit(JobTerminal{Canceled, s.failure})
	}
}

// resultPersisted moves the job to its terminal state, stops its workers and releases its slots.
// These steps must wait until the job's result has been written to the HA store. If the leader died
// with the workers stopped and the result not persisted, the next leader would restart the job,
// although users have already seen it end (I6).
func (s *step) resultPersisted(e ResultPersisted) {
	if s.Graph.state.Terminal() {
		return
	}
	if e.State == Finished && s.Graph.state == Restarting {
		s.setState(Running) // there is no direct transition from RESTARTING to FINISHED
	}
	s.setState(e.State)
	// If the job has finished, all its sinks have committed. Live subtasks then count as finished,
	// even if their final status has not arrived.
	if e.State == Finished {
		for _, id := range s.graph.Subtasks() {
			if x := s.executions[id]; x.State.Live() {
				s.setExecutionState(x, TaskFinished)
			}
		}
	}
	var names []string
	for tm := range s.workers {
		names = append(names, tm)
	}
	sort.Strings(names)
	for _, tm := range names {
		s.emit(StopWorker{tm, s.workers[tm].ID, "the job is " + e.State.String(), s.cfg.CancelGrace})
	}
	s.emit(ReleaseSlots{})
}
