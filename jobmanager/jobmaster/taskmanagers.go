package jobmaster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/preload"
	"github.com/weirstream/weir/jobmanager/session"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// This file converts messages from TaskManagers to events for the job's state machines. Package
// execgraph decides which executions keep running after a broken connection (lost.go) or a change
// of leader (takeover.go).

// Registered notifies the JobMaster that a TaskManager has connected or reconnected.
func (m *Master) Registered(tm *session.TaskManager) { m.post(func(m *Master) { m.registered(tm) }) }

// Missing notifies the JobMaster that the connection to a TaskManager broke. A call of Registered
// or Lost follows.
func (m *Master) Missing(taskManager string) {
	m.post(send(execgraph.TaskManagerMissing{TaskManager: taskManager}))
}

// Lost notifies the JobMaster that a TaskManager is considered dead. seen is the time of its last
// heartbeat.
func (m *Master) Lost(taskManager, reason string, seen time.Time) {
	m.post(func(m *Master) {
		m.core.Send(execgraph.TaskManagerLost{TaskManager: taskManager, Reason: reason, Seen: seen})
	})
}

// Granted delivers the response to Leader.WantSlots.
func (m *Master) Granted(g taskmanagers.Grant) {
	m.post(func(m *Master) {
		m.core.Send(execgraph.SlotsGranted{
			Number: g.Number, TaskManagers: g.TaskManagers, Free: g.Free, Leave: g.Leave, Room: g.Room, LeaveBy: g.LeaveBy,
			Copies: g.Copies, NoSlot: g.NoSlot,
		})
	})
}

// HandleMessage delivers a message that a TaskManager sent for this job.
func (m *Master) HandleMessage(tm *session.TaskManager, msg *weirpb.FromTaskManager) {
	m.post(func(m *Master) { m.handleMessage(tm, msg) })
}

// WorkerOf returns the job's worker in a TaskManager's registration, or nil. If there are two, it
// returns the newer one; the older one is being stopped.
func WorkerOf(id job.ID, hello *weirpb.RegisterTaskManager) (w *weirpb.RunningWorker) {
	for _, x := range hello.Workers {
		if x.JobId == string(id) && (w == nil || x.WorkerId > w.WorkerId) {
			w = x
		}
	}
	return w
}

// registered passes a TaskManager's registration to the graph. While it was disconnected, the
// TaskManager has buffered its subtasks' reports of ended inputs and of commits. These reports are
// passed to the coordinator.
func (m *Master) registered(tm *session.TaskManager) {
	w := WorkerOf(m.id, tm.Hello)
	m.core.Send(preload.Reconnected{TaskManager: tm.ID(), HasCopies: len(w.GetCopies()) > 0})
	e := execgraph.Registered{TaskManager: tm.ID(), Copies: slotIndexes(w.GetCopies())}
	for _, x := range tm.Hello.Exited {
		if x.JobId == string(m.id) {
			e.Exited = append(e.Exited, m.exitEvent(tm, x))
		}
	}
	if w == nil {
		m.core.Send(e)
		return
	}
	e.Worker = &execgraph.Worker{
		TaskManager: tm.ID(), ID: w.WorkerId, Ready: w.Ready, Data: w.DataAddress, Unix: w.UnixAddress,
		Host: tm.Hello.Host, Machine: tm.Hello.Machine, PID: w.Pid, HostPID: tm.Hello.Pid, Protocol: w.ProtocolVersion,
	}
	m.checkWorkerPort(w.DataAddress)
	incarnations := map[job.SubtaskID]job.Incarnation{}
	for _, s := range w.Subtasks {
		m.recordDamage(s)
		x, ok := m.statusOf(tm, s, job.Incarnation(s.Incarnation))
		if !ok { // the subtask is deployed but has not reported a state yet
			x.State = execgraph.Deploying
		}
		e.Executions = append(e.Executions, x)
		incarnations[x.Subtask] = x.Incarnation
	}
	m.core.Send(e)
	for _, x := range w.Ended {
		m.core.Send(coordinator.InputEnded{
			Execution: executionOf(x.Subtask, x.Attempt, incarnations[subtaskOf(x.Subtask)]),
		})
	}
	for _, x := range w.Committed {
		m.core.Send(coordinator.Committed{
			ID:        stream.CheckpointID(x.CheckpointId),
			Execution: executionOf(x.Subtask, x.Attempt, incarnations[subtaskOf(x.Subtask)]),
		})
	}
}

func (m *Master) handleMessage(tm *session.TaskManager, msg *weirpb.FromTaskManager) {
	switch x := msg.Message.(type) {
	case *weirpb.FromTaskManager_WorkerStarted:
		w := x.WorkerStarted
		m.checkWorkerPort(w.DataAddress)
		m.core.Send(execgraph.WorkerStarted{Worker: execgraph.Worker{
			TaskManager: tm.ID(), ID: w.WorkerId, Data: w.DataAddress, Unix: w.UnixAddress, Host: tm.Hello.Host,
			Machine: tm.Hello.Machine, PID: w.Pid, HostPID: tm.Hello.Pid, Protocol: w.ProtocolVersion,
		}})
	case *weirpb.FromTaskManager_WorkerExited:
		m.core.Send(m.exitEvent(tm, x.WorkerExited))
	case *weirpb.FromTaskManager_FromSubtasks:
		if s := m.foreignSubtask(tm.ID(), x.FromSubtasks); s != "" {
			tm.Refuse()
			m.log.Warn("a message about an attempt that does not run there is refused", "taskmanager", tm.ID(),
				"subtask", s)
			return
		}
		m.fromSubtasks(tm, x.FromSubtasks)
	}
}

// exitEvent converts a worker's exit to a graph event. If the host may be at fault, it also
// notifies the Leader.
func (m *Master) exitEvent(tm *session.TaskManager, w *weirpb.WorkerExited) execgraph.WorkerExited {
	if mine, ok := m.graph.WorkerOn(tm.ID()); ok && mine.ID == w.WorkerId && !w.UserError && !w.OutOfMemory &&
		!w.ByItself && len(w.Stuck) == 0 {
		m.o.Leader.Place(taskmanagers.Failed{TaskManager: tm.ID(), Job: m.id})
	}
	e := execgraph.WorkerExited{
		TaskManager: tm.ID(), ID: w.WorkerId, Reason: w.Reason, UserError: w.UserError, Records: w.Records,
		Stalled: w.Stalled, Unresponsive: w.Unresponsive,
	}
	switch {
	case len(w.Stuck) > 0:
		e.Kind = metapb.FailedRecord_KIND_HANG
	case w.OutOfMemory:
		e.Kind = metapb.FailedRecord_KIND_OUT_OF_MEMORY
	case w.ByItself:
		e.Kind = metapb.FailedRecord_KIND_EXIT
	}
	for _, s := range w.Stuck {
		if id := subtaskOf(s); m.hasSubtask(id) {
			e.Stuck = append(e.Stuck, id)
		}
	}
	return e
}

func (m *Master) hasSubtask(s job.SubtaskID) bool {
	_, ok := m.graph.Execution(s)
	return ok
}

// foreignSubtask detects a message that the TaskManager should not have sent. If f concerns an
// attempt that runs on another TaskManager or was never deployed, it returns the name of the
// subtask. Otherwise it returns "". A message from a replaced attempt is merely late, so it also
// yields "".
func (m *Master) foreignSubtask(taskManager string, f *weirpb.FromSubtasks) string {
	ref, attempt, ok := f.About()
	if !ok || attempt == nil { // a chunked ack is checked chunk by chunk in fromSubtasks
		return ""
	}
	s, claimed := subtaskOf(ref), attemptOf(attempt)
	x, ok := m.graph.Execution(s)
	if !ok || x.TaskManager == "" || claimed.Less(x.Attempt) || claimed == x.Attempt && x.TaskManager == taskManager {
		return ""
	}
	return s.String()
}

func (m *Master) fromSubtasks(tm *session.TaskManager, f *weirpb.FromSubtasks) {
	inc := job.Incarnation(f.Incarnation)
	switch e := f.Event.(type) {
	case *weirpb.FromSubtasks_Status:
		m.recordDamage(e.Status)
		if s, ok := m.statusOf(tm, e.Status, inc); ok {
			m.core.Send(s)
		}
	case *weirpb.FromSubtasks_Ack:
		m.handleAck(tm, e.Ack, inc)
	case *weirpb.FromSubtasks_AckChunk:
		if x, ok := m.graph.Execution(subtaskOf(e.AckChunk.Subtask)); !ok || x.Incarnation != inc ||
			x.TaskManager != tm.ID() {
			return // chunks from a replaced attempt must not mix with the current one's
		}
		switch ack, err := m.pieces.Add(e.AckChunk); {
		case err != nil:
			m.log.Warn("the pieces of an ack do not fit together; the checkpoint will expire",
				"checkpoint", e.AckChunk.CheckpointId, "cause", err)
		case ack != nil:
			m.handleAck(tm, ack, inc)
		}
	case *weirpb.FromSubtasks_Paused:
		m.relayPaused(tm.ID(), e.Paused)
	case *weirpb.FromSubtasks_Adopted:
		if e.Adopted.LeaderEpoch == m.o.Epoch {
			m.core.Send(execgraph.Confirmed{TaskManager: tm.ID(), Incarnation: inc})
		}
	case *weirpb.FromSubtasks_Decline:
		m.core.Send(coordinator.Declined{
			ID:        stream.CheckpointID(e.Decline.CheckpointId),
			Execution: executionOf(e.Decline.Subtask, e.Decline.Attempt, inc), Reason: e.Decline.Reason,
			Suspects: e.Decline.Cause.GetSuspects(),
		})
	case *weirpb.FromSubtasks_Committed:
		m.core.Send(coordinator.Committed{
			ID:        stream.CheckpointID(e.Committed.CheckpointId),
			Execution: executionOf(e.Committed.Subtask, e.Committed.Attempt, inc),
		})
	case *weirpb.FromSubtasks_InputEnded:
		m.core.Send(coordinator.InputEnded{
			Execution: executionOf(e.InputEnded.Subtask, e.InputEnded.Attempt, inc),
		})
	case *weirpb.FromSubtasks_Preloaded:
		m.preloaded(tm.ID(), e.Preloaded)
	case *weirpb.FromSubtasks_PreloadProgress:
		m.core.Send(preload.Progress{TaskManager: tm.ID(), Round: e.PreloadProgress.Id, Remaining: e.PreloadProgress.RemainingBytes})
	case *weirpb.FromSubtasks_Answer:
		if e.Answer.Failure != "" {
			m.core.Send(coordinator.ReadFailed{Suspects: e.Answer.Cause.GetSuspects()})
		}
		m.queries.deliver(e.Answer)
	case *weirpb.FromSubtasks_Report:
		m.handleReport(e.Report)
	}
}

// recordDamage reports damage that an attempt found in the checkpoint from which it was restoring,
// and the files that it suspects.
func (m *Master) recordDamage(s *weirpb.SubtaskStatus) {
	m.shareSuspects(s.Cause.GetSuspects())
	if s.DamagedCheckpoint != 0 {
		m.core.Send(jobcore.DamageFound{Damage: coordinator.Damage{
			ID: streamID(s.DamagedCheckpoint), Reason: s.Failure, Run: s.DamagedRun, File: s.DamagedFile,
		}})
	}
}

func (m *Master) handleAck(tm *session.TaskManager, a *weirpb.CheckpointAck, inc job.Incarnation) {
	t, id, x := a.GetTimings(), stream.CheckpointID(a.CheckpointId), executionOf(a.Subtask, a.Attempt, inc)
	if why := m.coord.ImplausibleAck(id, x); why != "" {
		tm.Refuse()
		m.log.Warn("an ack is refused", "taskmanager", tm.ID(), "subtask", x.Subtask.String(), "checkpoint", uint64(id),
			"cause", why)
		return
	}
	for _, uid := range a.WorkedUids {
		m.worked[uid] = true
	}
	m.replay.Acked(m.graph.Job(), id, x.Subtask, a.RecordsIn)
	m.history.NoteBacklog(x, a.Backlog)
	m.core.Send(coordinator.Acked{
		ID: id, Execution: x,
		Operators: a.Operators, StillReads: a.StillReads, NewBytes: a.NewBytes, Unverified: a.Unverified,
		Unrepaired: a.Unrepaired, Passed: a.PassedRecord, Backlog: a.Backlog,
		Timings: coordinator.Timings{
			StartDelay: t.GetStartDelayNs(), Alignment: t.GetAlignmentNs(), Sync: t.GetSyncNs(), Async: t.GetAsyncNs(),
			LongestStall: t.GetLongestStallNs(), Unaligned: t.GetUnaligned(), ProcessedBytes: t.GetProcessedBytes(),
		},
	})
}

func subtaskOf(s *weirpb.SubtaskRef) job.SubtaskID {
	return job.SubtaskID{Vertex: job.VertexID(s.GetVertex()), Index: int(s.GetSubtask())}
}

func attemptOf(a *weirpb.Attempt) job.Attempt { return job.Attempt{Epoch: a.GetEpoch(), N: a.GetN()} }

func executionOf(s *weirpb.SubtaskRef, a *weirpb.Attempt, inc job.Incarnation) job.Execution {
	return job.Execution{Subtask: subtaskOf(s), Attempt: attemptOf(a), Incarnation: inc}
}

var statusStates = map[weirpb.SubtaskStatus_State]execgraph.ExecutionState{
	weirpb.SubtaskStatus_STATE_INITIALIZING: execgraph.Initializing,
	weirpb.SubtaskStatus_STATE_RUNNING:      execgraph.TaskRunning,
	weirpb.SubtaskStatus_STATE_FINISHED:     execgraph.TaskFinished,
	weirpb.SubtaskStatus_STATE_CANCELED:     execgraph.TaskCanceled,
	weirpb.SubtaskStatus_STATE_FAILED:       execgraph.TaskFailed,
}

// statusOf converts the status of a subtask. One whose first call is refused can't tell a wrong
// setting from a changed password. If its operator has worked, the setting was right. It also
// notes a source that has lost deletes, whose failure need not be the one that ends the job.
func (m *Master) statusOf(tm *session.TaskManager, s *weirpb.SubtaskStatus, inc job.Incarnation) (execgraph.Status, bool) {
	state, ok := statusStates[s.State]
	retry := s.Refused && m.worked[s.FailedUid]
	cause := cmp.Or(s.Cause, &weirpb.Cause{})
	if cause.LostDeletes && !slices.Contains(m.lostDeletes, s.FailedUid) {
		m.lostDeletes = append(m.lostDeletes, s.FailedUid)
	}
	return execgraph.Status{
		Execution: executionOf(s.Subtask, s.Attempt, inc), TaskManager: tm.ID(), State: state,
		Failure: s.Failure, Detail: s.FailureDetail, UID: s.FailedUid, Fatal: s.Fatal && !retry, Record: s.Record,
		Peer: cause.PeerWorker, PeerSilent: cause.PeerSilent,
	}, ok
}

// ---- workers of TaskManagers that do not register ----

// probeInterval is the time between two calls of probe. The first call is delayed by the same time,
// so that live TaskManagers can register before it (they retry every 250 ms).
const probeInterval = 500 * time.Millisecond

// probe detects workers that died together with the previous leader. The persisted deployment has
// the data address of each worker. If an address refuses connections, the takeover need not wait
// for that worker's TaskManager.
func (m *Master) probe() {
	if st, _ := m.graph.State(); st != execgraph.Reconciling {
		return
	}
	inc, seen := m.state.Incarnation, map[string]bool{}
	for i, address := range inc.Addresses {
		if i >= len(inc.Taskmanagers) || address == "" || seen[address] {
			continue
		}
		seen[address] = true
		if tm := inc.Taskmanagers[i]; !m.o.Leader.Connected(tm) {
			m.loop.Go("probe", func(ctx context.Context) event {
				refused := session.PortRefuses(ctx, address)
				return func(m *Master) {
					if refused {
						m.core.Send(execgraph.WorkerPortClosed{TaskManager: tm})
					}
				}
			})
		}
	}
	m.loop.After(probeInterval, (*Master).probe)
}

// checkWorkerPort tests whether a live worker accepts connections from this host. If a firewall
// refuses them, the worker's address is left out of the persisted deployment. Otherwise the next
// leader would probe the address, be refused too, and wrongly conclude that the worker has exited.
func (m *Master) checkWorkerPort(address string) {
	if address == "" {
		return
	}
	m.loop.Go("try port", func(ctx context.Context) event {
		refused := session.PortRefuses(ctx, address)
		return func(m *Master) {
			if refused {
				m.blocked[address] = true
			}
		}
	})
}
