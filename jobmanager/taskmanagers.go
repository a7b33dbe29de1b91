package jobmanager

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/session"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/weirpb"
)

// sessionPort implements session.Leader, the interface through which TaskManager streams call the
// Dispatcher.
type sessionPort struct{ d *Dispatcher }

var _ session.Leader = sessionPort{}

// Epoch implements session.Leader.
func (p sessionPort) Epoch() uint64 { return p.d.epoch() }

// ClusterIncarnation implements session.Leader.
func (p sessionPort) ClusterIncarnation() string { return p.d.cluster.Incarnation }

// Registered implements session.Leader.
func (p sessionPort) Registered(tm *session.TaskManager) bool {
	return p.d.loop.Post(func(d *Dispatcher) { d.handleRegistration(tm) }) == nil
}

// Received implements session.Leader.
func (p sessionPort) Received(tm *session.TaskManager, m *weirpb.FromTaskManager) bool {
	return p.d.loop.Post(func(d *Dispatcher) { d.handleMessage(tm, m) }) == nil
}

// Disconnected implements session.Leader.
func (p sessionPort) Disconnected(tm *session.TaskManager, cause error) {
	p.d.post(func(d *Dispatcher) { d.handleDisconnect(tm, cause) })
}

// Done implements session.Leader.
func (p sessionPort) Done() <-chan struct{} { return p.d.ctx.Done() }

// taskManager returns a registered TaskManager, or nil. Any goroutine may call it.
func (d *Dispatcher) taskManager(id string) *session.TaskManager {
	d.tms.Lock()
	defer d.tms.Unlock()
	return d.tms.byID[id]
}

// taskManagers returns the registered TaskManagers, sorted by id. Any goroutine may call it.
func (d *Dispatcher) taskManagers() []*session.TaskManager {
	d.tms.Lock()
	defer d.tms.Unlock()
	var all []*session.TaskManager
	for _, id := range slices.Sorted(maps.Keys(d.tms.byID)) {
		all = append(all, d.tms.byID[id])
	}
	return all
}

// command sends m to a TaskManager, stamped with this leader's epoch. If the TaskManager is no
// longer registered, m is dropped; the JobMasters are notified of the loss separately.
func (d *Dispatcher) command(id string, m *weirpb.ToTaskManager) {
	if tm := d.taskManager(id); tm != nil {
		m.LeaderEpoch = d.epoch()
		tm.Send(m)
	}
}

var errReconnected = errors.New("it has reconnected")

// handleRegistration adds a TaskManager's slots to the pool, or replaces its stream if it is
// already registered.
func (d *Dispatcher) handleRegistration(tm *session.TaskManager) {
	hello := tm.Hello
	old := d.taskManager(hello.TaskmanagerId)
	d.tms.Lock()
	d.tms.byID[hello.TaskmanagerId] = tm
	d.tms.Unlock()
	leaving := taskmanagers.Leaving{TaskManager: hello.TaskmanagerId, Undo: !hello.Stopping, Deadline: drainDeadline(hello.DrainTimeoutMs)}
	if old != nil {
		old.End(errReconnected)
		d.stepPlacement(leaving)
		d.probePort(tm)
		d.handleReconnect(tm)
		return
	}
	d.log.Info("TaskManager registered", "taskmanager", hello.TaskmanagerId, "host", hello.Host, "slots", hello.Slots,
		"workers", len(hello.Workers))
	d.probePort(tm)
	d.pool.Add(hello.TaskmanagerId, int(hello.Slots))
	d.manager.maxSlots.Store(int64(d.pool.MaxSlots()))
	d.pool.SetHost(hello.TaskmanagerId, hello.Host)
	d.pool.SetNode(hello.TaskmanagerId, hello.Node)
	d.pool.SetMinor(hello.TaskmanagerId, weirpb.MinorOf(hello.Version))
	d.stepPlacement(taskmanagers.Registered{TaskManager: hello.TaskmanagerId, Host: hello.Host})
	if hello.Stopping {
		d.stepPlacement(leaving)
	}
	for _, w := range hello.Workers {
		// Reserve the slots of a worker that may still be adopted. This leader may adopt it, or, if
		// this leader can't start the job's JobMaster, a later leader may.
		id := job.ID(w.JobId)
		if p := d.jobTable.get(id).phase; p == jobAdopting || p == jobBroken {
			d.pool.Reserve(id, hello.TaskmanagerId, int(w.Slots), busySlots(jobmaster.WorkerOf(id, hello)))
			continue
		}
		d.stopWorker(tm, w) // stop it before its slots go to other jobs
		if m := d.jobTable.get(id).master; m != nil && len(w.Copies) > 0 {
			m.Registered(tm) // the takeover has not waited for a TaskManager with only standby copies
		}
	}
	adopting := d.jobTable.activeIn(jobAdopting)
	for _, id := range adopting {
		d.jobTable.get(id).master.Registered(tm)
	}
	d.takeover.observeLeaderless(hello.LeaderlessMs, len(adopting) > 0)
	d.grant()
}

// drainDeadline returns the deadline of a TaskManager that drains itself.
func drainDeadline(timeoutMS uint32) time.Time {
	return job.PreloadDeadline(time.Now(), int64(timeoutMS))
}

// busySlots returns the number of a worker's slots that hold a subtask that has not ended.
func busySlots(w *weirpb.RunningWorker) int {
	slots := map[uint32]bool{}
	for _, s := range w.Subtasks {
		switch s.State {
		case weirpb.SubtaskStatus_STATE_FINISHED, weirpb.SubtaskStatus_STATE_CANCELED, weirpb.SubtaskStatus_STATE_FAILED:
		default:
			slots[s.Subtask.GetSubtask()] = true
		}
	}
	return len(slots)
}

// stopWorker stops a worker that no job needs.
func (d *Dispatcher) stopWorker(tm *session.TaskManager, w *weirpb.RunningWorker) {
	d.command(tm.ID(), &weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_StopWorker{
		StopWorker: &weirpb.StopWorker{JobId: w.JobId, WorkerId: w.WorkerId, Reason: execgraph.NotNeeded}}})
}

// handleDisconnect handles the end of a TaskManager's stream. If the connection merely broke, the
// TaskManager gets time to reconnect; otherwise it is lost immediately.
func (d *Dispatcher) handleDisconnect(tm *session.TaskManager, cause error) {
	id := tm.ID()
	switch {
	case d.taskManager(id) != tm:
	case d.ctx.Err() != nil: // the end of the term has closed the stream
	case errors.Is(cause, session.ErrBroken):
		d.stepLiveness(taskmanagers.Disconnected{
			TaskManager: id, Address: tm.Hello.PresenceAddress, Blocked: d.liveness.blocked[id], Reason: cause.Error(),
		})
	default:
		d.removeTaskManager(id, cause.Error())
	}
}

// removeTaskManager unregisters a lost TaskManager and notifies all JobMasters.
func (d *Dispatcher) removeTaskManager(id, reason string) {
	tm := d.taskManager(id)
	d.log.Warn("TaskManager lost", "taskmanager", id, "host", tm.Hello.Host, "cause", reason)
	d.tms.Lock()
	delete(d.tms.byID, id)
	delete(d.liveness.blocked, id)
	d.tms.Unlock()
	d.pool.Remove(id)
	d.manager.maxSlots.Store(int64(d.pool.MaxSlots()))
	d.stepPlacement(taskmanagers.Gone{TaskManager: id})
	for _, m := range d.jobTable.masters() {
		m.Lost(id, reason, tm.LastHeard())
	}
	d.grant()
}

// handleMessage forwards a TaskManager's message to the JobMaster of the job that it concerns.
// Heartbeats are not forwarded: they report the TaskManager's health, which affects where new tasks
// are placed.
func (d *Dispatcher) handleMessage(tm *session.TaskManager, msg *weirpb.FromTaskManager) {
	if d.taskManager(tm.ID()) != tm {
		return
	}
	var id string
	switch m := msg.Message.(type) {
	case *weirpb.FromTaskManager_Heartbeat:
		if m.Heartbeat.Problem != "" {
			d.log.Warn("a TaskManager is unhealthy: it gets tasks only if no other slots are free",
				"taskmanager", tm.ID(), "cause", m.Heartbeat.Problem)
		}
		d.stepPlacement(taskmanagers.Health{TaskManager: tm.ID(), Problem: m.Heartbeat.Problem})
		if m.Heartbeat.Stopping {
			d.stepPlacement(taskmanagers.Leaving{TaskManager: tm.ID(), Deadline: drainDeadline(m.Heartbeat.DrainTimeoutMs)})
		}
		d.grant()
		if m.Heartbeat.Draining {
			d.sendDrainStatus(tm.ID())
		}
		return
	case *weirpb.FromTaskManager_WorkerStarted:
		id = m.WorkerStarted.JobId
	case *weirpb.FromTaskManager_WorkerExited:
		id = m.WorkerExited.JobId
	case *weirpb.FromTaskManager_FromSubtasks:
		id = m.FromSubtasks.JobId
	}
	if m := d.jobTable.get(job.ID(id)).master; m != nil {
		m.HandleMessage(tm, msg)
	}
}

// prefetchBinary tells the TaskManagers that run the given job to download the binary of the job
// that is going to replace it, so that the new job can start without delay.
func (d *Dispatcher) prefetchBinary(id job.ID, binary []byte) {
	for _, tm := range d.taskManagers() {
		if d.pool.On(tm.ID())[id] > 0 {
			tm.Fetch(d.epoch(), binary)
		}
	}
}
