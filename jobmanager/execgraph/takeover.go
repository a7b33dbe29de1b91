package execgraph

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// takeover compares the deployments that an earlier leader persisted with the reports of the
// TaskManagers. It exists while the job is RECONCILING.
//
// A region is adopted (it keeps running) if each of its subtasks runs with the persisted attempt
// and incarnation, or has FINISHED after the job's final checkpoint. The whole region restarts as
// soon as a report shows that it cannot be adopted, or when the deadline passes. The takeover ends
// when this decision is made for every region.
//
// A region is never adopted in part. The records that were in flight to a lost subtask are gone, so
// its neighbours must go back to the checkpoint as well.
type takeover struct {
	deadline time.Time
	// checkpointsRead is set once the leader has read the job's checkpoints. The takeover can't end
	// before that, for two reasons. A region that restarts needs a checkpoint to restore. And the
	// graph must know whether the newest checkpoint is the job's final one, because only then may it
	// adopt FINISHED subtasks.
	checkpointsRead bool
	terminal        bool     // the newest checkpoint is the job's final one
	regions         []Region // the persisted deployment of each region
	// slots has the TaskManager of each slot. If a slot's TaskManager is unknown, its element is "",
	// or the slice is too short to have that element.
	slots []string

	expected   map[string]int           // number of persisted executions on each of the job's TaskManagers
	registered map[string]*registration // by TaskManager
	portClosed map[string]bool          // unregistered TaskManagers whose workers have exited
	// differs is set once a TaskManager's report deviates from the persisted deployment. Such a report
	// may already prove that a region must restart. So from then on maybeFinishTakeover evaluates the
	// regions after every event, without waiting for all TaskManagers to register.
	differs bool
	// copiesBy is when the takeover stops waiting for TaskManagers to report their standby copies. The
	// takeover waits for these reports so that the subtasks of a lost host can restart where their
	// copies are (see awaitsCopyReports). copiesBy is zero until that wait begins.
	copiesBy time.Time
}

// registration holds what one TaskManager has reported during the takeover. It is filled from the
// TaskManager's latest Registered event, and is updated by later Status and WorkerExited events.
type registration struct {
	worker     *Worker // nil if the job has no worker there
	executions map[job.SubtaskID]Status
	exited     []WorkerExited
	copies     []int
}

func newTakeover(g *Graph, s Start) *takeover {
	t := &takeover{
		deadline: s.ReportDeadline, regions: g.deployments(), slots: s.Slots,
		expected: map[string]int{}, registered: map[string]*registration{}, portClosed: map[string]bool{},
	}
	for _, tm := range s.Slots {
		t.expected[tm] = 0
	}
	for i := range min(len(t.regions), len(s.Regions)) {
		r := &t.regions[i]
		if r.Incarnation, r.Attempt = s.Regions[i].Incarnation, s.Regions[i].Attempt; r.Incarnation == 0 {
			continue
		}
		g.regions[i].attempts, g.regions[i].deployedAt = s.Regions[i].Attempts, s.Regions[i].Since
		for _, id := range r.Subtasks {
			if tm := t.taskManagerOf(id); tm != "" {
				t.expected[tm]++
			}
		}
	}
	return t
}

// taskManagerOf returns the TaskManager of a subtask in the persisted deployment, or "" if it is
// unknown.
func (t *takeover) taskManagerOf(id job.SubtaskID) string {
	if id.Index < len(t.slots) {
		return t.slots[id.Index]
	}
	return ""
}

// persistedExecution returns the execution that the persisted deployment has for the subtask id. If
// that deployment has no execution for the subtask, the result's Incarnation is 0.
func (s *step) persistedExecution(id job.SubtaskID) job.Execution {
	if int(id.Vertex) >= len(s.graph.Vertices) || id.Index >= s.graph.Vertices[id.Vertex].Parallelism {
		return job.Execution{}
	}
	r := s.takeover.regions[s.regionOf(id.Vertex).index]
	return job.Execution{Subtask: id, Attempt: r.Attempt, Incarnation: r.Incarnation}
}

// reconcile applies e to the takeover in progress. It returns false if e does not concern the
// takeover.
func (s *step) reconcile(e Event) bool {
	t := s.takeover
	switch e := e.(type) {
	case CheckpointsRead:
		t.checkpointsRead, t.terminal = true, e.Terminal
	case Registered:
		r := &registration{worker: e.Worker, executions: map[job.SubtaskID]Status{}, exited: e.Exited, copies: e.Copies}
		for _, x := range e.Executions {
			r.executions[x.Subtask] = x
		}
		t.registered[e.TaskManager] = r
		delete(t.portClosed, e.TaskManager)
		s.checkReport(e.TaskManager)
	case Status:
		if r := t.registered[e.TaskManager]; r != nil && r.worker != nil &&
			r.executions[e.Subtask].Incarnation <= e.Incarnation {
			r.executions[e.Subtask] = e
			s.checkReport(e.TaskManager)
		}
	case WorkerExited:
		if r := t.registered[e.TaskManager]; r != nil {
			r.exited = append(r.exited, e)
			if r.worker != nil && r.worker.ID == e.ID {
				r.worker, r.executions = nil, nil
			}
			s.checkReport(e.TaskManager)
		}
	case KillWorker:
		if r := t.registered[e.TaskManager]; r != nil && r.worker != nil {
			s.emit(StopWorker{TaskManager: e.TaskManager, ID: r.worker.ID, Reason: e.Reason})
		}
	case TaskManagerMissing:
		// Forget the TaskManager's report. The TaskManager may still register again, and send a new
		// report, before Start.ReportDeadline.
		delete(t.registered, e.TaskManager)
	case TaskManagerLost:
		delete(t.registered, e.TaskManager)
	case WorkerPortClosed:
		if t.registered[e.TaskManager] == nil {
			t.portClosed[e.TaskManager], t.differs = true, true
		}
	case Tick:
	default:
		return false
	}
	s.maybeFinishTakeover()
	return true
}

// checkReport sets takeover.differs if the TaskManager's report deviates from the persisted
// deployment.
func (s *step) checkReport(taskManager string) {
	t := s.takeover
	r := t.registered[taskManager]
	switch {
	case t.differs:
	case len(r.exited) > 0:
		t.differs = true
	case r.worker == nil:
		t.differs = t.expected[taskManager] > 0
	default:
		t.differs = len(r.executions) != t.expected[taskManager] || s.rejectReason(taskManager) != ""
		for _, x := range r.executions {
			t.differs = t.differs || !x.State.Live()
		}
	}
}

// maybeFinishTakeover finishes the takeover if no further report from a TaskManager is needed.
//
// Examining all subtasks after each report would be slow when thousands of TaskManagers register
// one by one. The subtasks are therefore not examined until the last report has arrived, a report
// differs from the persisted deployment, or the deadline has passed.
func (s *step) maybeFinishTakeover() {
	t := s.takeover
	over := !s.now.Before(t.deadline)
	if !t.checkpointsRead {
		return
	}
	if !over && !t.differs {
		for tm, n := range t.expected {
			if n > 0 && t.registered[tm] == nil {
				return
			}
		}
	}
	regions := make([]regionOutcome, len(t.regions))
	for i, r := range t.regions {
		f, open := s.evaluateRegion(r)
		if open && !over {
			return
		}
		regions[i] = f
	}
	if over || !s.awaitsCopyReports() {
		s.finishTakeover(regions)
	}
}

// regionOutcome is the result of the takeover for one region.
type regionOutcome struct {
	running    bool // all subtasks run, so the region is adopted
	executions []Execution
	reason     string   // why the region restarts, in one line
	failure    *Failure // set if the region failed; the restart strategy then applies
	lost       bool     // a process or host was lost
	fatal      bool     // restarting will not help
}

// evaluateRegion decides from the reports so far whether a region can be adopted. The result open
// is true if the region cannot be adopted now, but a later report may change that.
//
// A region that is not adopted must restart. That restart counts as a failure of the job only if a
// subtask has failed or a process is gone. If the old leader merely died in the middle of a
// deployment or a cancellation, the restart strategy does not apply.
func (s *step) evaluateRegion(r Region) (f regionOutcome, open bool) {
	if r.Incarnation == 0 {
		return regionOutcome{reason: "it was not deployed when the leader was lost"}, false
	}
	var missing, starting []string
	var blame Status
	var broken []Status // subtasks that failed because a connection to another worker broke
	failed := false
	for _, id := range r.Subtasks {
		x, reason, failure := s.findReported(id)
		switch {
		case failure && x != nil && x.Peer != 0:
			broken = append(broken, *x)
		case reason == "" && x == nil:
			missing = append(missing, id.String())
		case reason == "" && x.State != TaskRunning && x.State != TaskFinished:
			starting = append(starting, id.String())
		case reason == "":
			f.executions = append(f.executions, s.takeover.toExecution(*x))
		case f.reason == "" || failure && !failed:
			// Record why the region can't be adopted. The first failure takes precedence over reasons that
			// are not failures, because the failure may have caused them.
			f.reason, failed = reason, failure
			if x != nil && failure {
				blame = *x
			}
		}
	}
	if !failed && len(broken) > 0 {
		// No failures other than broken connections were reported. If the worker at the other end of the
		// first connection was lost, that loss is the cause. Otherwise the network is the cause.
		if f.reason, failed = s.takeover.lostPeer(r, broken[0]), true; f.reason == "" {
			blame, f.reason, broken = broken[0], broken[0].Failure, broken[1:]
		}
	}
	f.fatal = blame.Fatal
	if fatal := s.takeover.fatalExit(r); fatal != "" {
		f.reason, f.fatal, failed = fatal, true, true
	}
	switch {
	case f.reason != "":
	case len(missing) == 0 && len(starting) == 0:
		f.running = true
		return f, false
	case len(missing) == 0:
		f.reason = fmt.Sprintf("%s did not reach RUNNING in time after the leader was lost", joinNames(starting))
		open = true
	default: // a process or host is gone
		f.reason = fmt.Sprintf("after the leader was lost no TaskManager has reported %s", joinNames(missing))
		open, failed = true, true
	}
	if failed {
		f.failure = &Failure{Time: s.now, Cause: f.reason}
		if blame.State == TaskFailed {
			reported := s.takeover.toExecution(blame)
			*f.failure = s.failureOf(&reported, blame, f.reason)
			for tm, there := range s.takeover.registered {
				if there.worker != nil && there.worker.ID == blame.Peer {
					f.failure.Peer = tm
				}
			}
		}
		for _, x := range broken[:min(len(broken), maxOtherFailures)] {
			reported := s.takeover.toExecution(x)
			f.failure.Others = append(f.failure.Others, s.failureOf(&reported, x, x.Failure))
		}
		// Treat the failure as the loss of a process if no subtask is to blame, or if some subtasks are
		// missing from the TaskManagers' reports. Missing subtasks take precedence over the error of
		// another subtask. Their worker may have died together with the leader's host, and that error is
		// then only the broken connection to the dead worker.
		f.lost = f.failure.Subtask == nil || len(missing) > 0
	}
	return f, open
}

// lostPeer returns a failure message if a lost worker explains a broken data connection, and ""
// otherwise. The status x is from a subtask of region r whose connection to another worker, the
// peer, has broken.
//
// The peer counts as lost if two conditions hold: none of the region's TaskManagers has reported
// the peer as its worker, and at least one of those TaskManagers has not registered with the new
// leader. The message names the unregistered TaskManagers.
func (t *takeover) lostPeer(r Region, x Status) string {
	peer, absent := x.Peer, map[string]bool{}
	for _, id := range r.Subtasks {
		switch there := t.registered[t.taskManagerOf(id)]; {
		case there == nil:
			absent[t.taskManagerOf(id)] = true
		case there.worker != nil && there.worker.ID == peer:
			return ""
		}
	}
	names := slices.Sorted(maps.Keys(absent))
	switch len(names) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf(
			"the worker on TaskManager %s was lost, and the TaskManager has not registered with the new leader",
			names[0])
	}
	return fmt.Sprintf("a worker was lost on one of the TaskManagers that have not registered with the new leader: %s",
		joinNames(names))
}

// maxNames limits the number of names that a message lists.
const maxNames = 3

func joinNames(names []string) string {
	if n := len(names); n > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), n-maxNames)
	}
	return strings.Join(names, ", ")
}

// findReported checks whether the reports of the TaskManagers allow a subtask to be adopted. It
// returns three values. x is the reported status of the subtask's persisted execution, or nil. The
// string reason says why the subtask's region cannot be adopted, and is empty if the reports show
// no obstacle. If the region cannot be adopted, the flag failure says whether its restart counts as
// a failure of the job.
//
// If reason is empty, and x is nil or shows that the subtask is still starting, the caller must
// wait for a later report.
func (s *step) findReported(id job.SubtaskID) (x *Status, reason string, failure bool) {
	t := s.takeover
	home := t.taskManagerOf(id)
	r := t.registered[home]
	switch {
	case r == nil && t.portClosed[home]:
		return nil, fmt.Sprintf("the worker of %v was lost with the leader, and TaskManager %s with it", id, home), true
	case r == nil:
		return nil, "", false
	case r.worker == nil && len(r.exited) > 0:
		return nil, cmp.Or(r.exited[len(r.exited)-1].Reason,
			"the job's worker on "+home+" has ended, and gave no reason"), true
	case r.worker == nil:
		return nil, fmt.Sprintf("the job had no worker on %s when the leader was lost", home), false
	}
	st, ok := r.executions[id]
	// The subtask counts as not deployed if the worker reports no execution of it. The same applies if
	// the reported execution has ended and is not the one in the persisted deployment.
	if !ok || !st.State.Live() && st.Execution != s.persistedExecution(id) {
		return nil, fmt.Sprintf("%v was not deployed when the leader was lost", id), false
	}
	if why := s.rejectReason(home); why != "" {
		return nil, fmt.Sprintf("the worker of %v on %s is stopped: %s", id, home, why), false
	}
	switch {
	case st.State.Live(), st.State == TaskFinished && t.terminal:
		return &st, "", false
	case st.State == TaskFailed:
		return &st, cmp.Or(st.Failure, id.String()+" has failed, and gave no reason"), true
	}
	return &st, fmt.Sprintf("%v was %v when the leader was lost", id, st.State), false
}

// fatalExit checks whether a worker of the region r has exited because of an error in the user's
// program. It returns the reason for that exit, or "" if there was no such exit.
func (t *takeover) fatalExit(r Region) string {
	for _, tm := range slices.Sorted(maps.Keys(t.registered)) {
		for _, x := range t.registered[tm].exited {
			if x.UserError && slices.ContainsFunc(r.Subtasks, func(id job.SubtaskID) bool {
				return t.taskManagerOf(id) == tm
			}) {
				return x.Reason
			}
		}
	}
	return ""
}

// rejectReason returns why the job cannot keep the worker that a TaskManager has reported, or "" if
// it can. A worker is rejected as a whole if it runs an execution that is not in the persisted
// deployment. Such an execution belongs to a replaced attempt, which must not run beside the
// attempt that replaced it (I2).
func (s *step) rejectReason(taskManager string) string {
	t := s.takeover
	r := t.registered[taskManager]
	if !r.worker.Ready {
		return "the leader that started it is lost"
	}
	if _, ok := t.expected[taskManager]; !ok && len(r.copies) == 0 {
		return "the job has no slots there"
	}
	var first *Status
	for id, x := range r.executions {
		if x.State.Live() && x.Execution != s.persistedExecution(id) &&
			(first == nil || id.Compare(first.Subtask) < 0) {
			first = &x
		}
	}
	if first != nil {
		return fmt.Sprintf("it runs %v as incarnation %d, which is not the persisted one", first.Subtask,
			first.Incarnation)
	}
	return ""
}

// toExecution converts a reported status to an Execution.
func (t *takeover) toExecution(x Status) Execution {
	w := t.registered[t.taskManagerOf(x.Subtask)].worker
	return Execution{
		Execution: x.Execution, State: x.State, TaskManager: w.TaskManager, Worker: w.ID, Host: w.Host, Data: w.Data,
		PID: w.PID, HostPID: w.HostPID, Protocol: w.Protocol,
	}
}

// finishTakeover ends the takeover, and initializes the graph's workers, slots and regions. The
// parameter regions says for each region whether the region is adopted. An adopted region keeps
// running. Any other region restarts, but only after its live attempts have been stopped (I2).
func (s *step) finishTakeover(regions []regionOutcome) {
	t := s.takeover
	s.expectCopies()
	for _, tm := range slices.Sorted(maps.Keys(t.registered)) {
		w := t.registered[tm].worker
		if w == nil {
			continue
		}
		if why := s.rejectReason(tm); why != "" {
			s.emit(StopWorker{TaskManager: tm, ID: w.ID, Reason: why})
			continue
		}
		s.adoptCopies(tm, t.registered[tm].copies)
		if _, hasSlots := t.expected[tm]; !hasSlots && !s.copies.keptBy(tm) {
			s.emit(StopWorker{TaskManager: tm, ID: w.ID, Reason: NotNeeded})
			continue
		}
		s.workers[tm] = w
	}
	for i := range min(len(s.slots), len(t.slots)) {
		if s.workers[t.slots[i]] != nil {
			s.slots[i].TaskManager = t.slots[i]
		}
	}
	over := TakenOver{}
	for i := range regions {
		f := &regions[i]
		if f.running {
			over.Adopted += len(t.regions[i].Subtasks)
			continue
		}
		over.Restarted += len(t.regions[i].Subtasks)
		over.Reasons = append(over.Reasons, f.reason)
		// The region restarts, so its remaining executions must be cancelled first. Collect these
		// executions. Leave out those whose workers were told to stop above.
		f.executions = nil
		for _, id := range t.regions[i].Subtasks {
			if home := t.taskManagerOf(id); s.workers[home] != nil {
				if x, ok := t.registered[home].executions[id]; ok && x.Execution == s.persistedExecution(id) {
					f.executions = append(f.executions, t.toExecution(x))
				}
			}
		}
	}
	s.emit(over)
	s.takeover = nil
	s.resume(regions)
}

// resume adopts the running regions and restarts the others.
func (s *step) resume(regions []regionOutcome) {
	running := 0
	var adopted []Execution
	for i, f := range regions {
		if len(f.executions) > 0 {
			// The attempt count is 0 if the HA metadata comes from an earlier release, which does not
			// persist that count. But this region has executions, so it has been deployed at least once.
			s.regions[i].attempts = max(1, s.regions[i].attempts)
		}
		for _, found := range f.executions {
			x := s.executions[found.Subtask]
			found.Since, found.Number = s.now, s.regions[i].attempts-1
			found.States[Deploying], found.States[found.State] = s.regions[i].deployedAt, s.now
			// The time at which the subtask reached RUNNING is not persisted. Deploying is quick,
			// so use the time of the deployment.
			if found.State == TaskRunning && !s.regions[i].deployedAt.IsZero() {
				found.States[TaskRunning] = s.regions[i].deployedAt
			}
			s.regions[i].updateLive(x.State, found.State)
			*x = found
		}
		s.regions[i].deployed = true
		if f.running {
			running++
			adopted = append(adopted, f.executions...)
			s.regions[i].setPhase(regionRunning)
		}
	}
	to := Restarting
	if running == len(s.regions) {
		to, s.runningSince = Running, s.now
	}
	s.setState(to)
	if running > 0 {
		s.confirm(adopted)
	}
	// The new leader's slot pool does not know which slots the job had under the previous leader. The
	// job must therefore request these slots again.
	s.requestSlots()
	s.slotsUnconfirmed = running < len(s.regions)
	for i, f := range regions {
		if r := s.regions[i]; !f.running && s.active() {
			s.restartRegion(r, f)
		}
	}
	// If all regions restart anyway, restart them at the desired parallelism.
	if running == 0 && s.active() && !sameParallelism(s.wanted, s.graph) {
		s.change = rescaling{phase: rescaleStopping, target: s.wanted, own: true}
	}
}

// restartRegion begins the restart of a region that was not adopted. It cancels the region's live
// attempts. The region is deployed again when these attempts have ended.
func (s *step) restartRegion(r *region, f regionOutcome) {
	if f.failure == nil {
		r.planned = true
		// If the region still has executions, they must be stopped first. Otherwise the region stays idle
		// until it is deployed again.
		if len(f.executions) > 0 {
			r.setPhase(regionDeploying)
			s.stopRegion(r, f.reason)
		}
		return
	}
	r.setPhase(regionDeploying)
	r.lost = f.lost
	s.failRegions([]*region{r}, *f.failure, f.fatal)
}
