package jobmaster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// applyGraphEffect executes an effect of the execution graph.
//
//lint:step
func (m *Master) applyGraphEffect(f execgraph.Effect) {
	switch f := f.(type) {
	case execgraph.RequestSlots:
		m.o.Leader.WantSlots(m.id, f)
	case execgraph.ReleaseSlots:
		m.o.Leader.ReleaseSlots(m.id)
	case execgraph.StartWorker:
		m.o.Leader.Command(f.TaskManager,
			&weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_StartWorker{StartWorker: &weirpb.StartWorker{
				JobId: string(m.id), WorkerId: f.ID, BinarySha256: m.record.BinarySha256, Args: m.plan.Args,
				Params: m.plan.Params, Config: append(slices.Clone(m.settings.Effective), m.o.StoreSettings...),
				Slots: uint32(f.Slots), JobName: m.record.Name, PlanSha256: m.record.PlanSha256, Plan: m.plan,
			}}})
	case execgraph.StopWorker:
		m.o.Leader.Command(f.TaskManager,
			&weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_StopWorker{StopWorker: &weirpb.StopWorker{
				JobId: string(m.id), WorkerId: f.ID, Reason: f.Reason, GraceMs: uint32(f.Grace / time.Millisecond),
			}}})
	case execgraph.RestoreSnapshot:
		m.restoreRequest = f.Number
		m.queueCoordEvent(coordinator.RestoreRequested{Unusable: m.unusable})
	case execgraph.PersistIncarnation:
		m.persistIncarnation(f)
	case execgraph.Deploy:
		m.deploy(f)
	case execgraph.TakenOver:
		m.takenOver(f)
	case execgraph.Confirm:
		m.confirm(f)
		if m.diagnosed != nil && !m.careful() { // the workers may have missed it
			m.endCareful()
		}
	case execgraph.Adopted:
		m.queueCoordEvent(coordinator.Adopted{
			Graph: m.graph.Job(), Executions: executions(f.Executions), StateIDs: m.stateIDs.IDs,
			NextStateID: m.stateIDs.Next,
		})
	case execgraph.CancelAttempts:
		m.toSubtasks(f.TaskManager, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Cancel{Cancel: &weirpb.CancelAttempts{
			Incarnation: uint64(f.Incarnation), Attempt: attemptPB(f.Attempt), Reason: f.Reason,
			GraceMs: uint32(f.Grace / time.Millisecond),
		}}})
	case execgraph.AttemptRunning:
		m.queueCoordEvent(coordinator.SubtaskRunning{Execution: f.Execution.Execution})
	case execgraph.AttemptsLost:
		m.attemptsLost(f)
	case execgraph.AttemptsEnded:
		m.history.AttemptsEnded(f.Executions, &m.recent)
		m.replay.Ended(m.graph.Job(), f.Executions, &m.recent, m.workerLost)
	case execgraph.StateChanged:
		m.history.StateChanged(f.To.String(), m.loop.Now())
		m.log.Info("job state", "from", f.From.String(), "to", f.To.String())
		m.logEvent(api.Event{Type: api.EventState, State: f.To.String()})
		m.checkCaughtUp()
	case execgraph.RegionFailed:
		m.reportFailure(f)
		if notify := m.o.RegionFailed; notify != nil {
			notify(m.id, f)
		}
		m.log.Warn("region failed", "cause", f.Failure.Cause, "uid", f.Failure.UID,
			"taskmanager", f.Failure.TaskManager, "restart_in", f.Delay, "given_up", f.GivenUp)
	case execgraph.WorkerKilled:
		m.reportFailure(execgraph.RegionFailed{Failure: f.Failure})
		m.log.Warn("a cancel was ignored", "cause", f.Failure.Cause, "taskmanager", f.Failure.TaskManager)
	case execgraph.SetTimer:
		if m.graphTimer != nil {
			m.graphTimer.Stop()
			m.graphTimer = nil
		}
		if !f.At.IsZero() {
			m.graphTimer = m.loop.After(f.At.Sub(m.loop.Now()), func(m *Master) { m.queueGraphEvent(execgraph.Tick{}) })
		}
	case execgraph.RescaleReady:
		if f.Own {
			m.history.RescaleBegins(api.RescaleSlots, m.graph.Wanted(), m.loop.Now())
		}
		m.queueOperationEvent(operations.RescaleReady{Own: f.Own})
	case execgraph.RescaleFailed:
		m.history.RescaleEnds(api.RescaleNoSlots, m.loop.Now())
		m.queueOperationEvent(operations.RescaleFailed{Code: "NO_SLOTS", Reason: f.Reason})
	case execgraph.Rescaled:
		m.history.RescaleEnds(api.RescaleSucceeded, m.loop.Now())
		m.rescales++
		m.queueOperationEvent(operations.Rescaled{Own: f.Own})
	case execgraph.JobTerminal:
		m.persistResult(&metapb.JobResult{State: f.State.String(), Failure: history.Cause(f.Failure)})
	default:
		panic(fmt.Sprintf("weir: BUG: effect %T of the execution graph", f))
	}
}

// failurePersistDelay is how long the JobMaster delays persisting a failure, so that the failure
// can be written in the same transaction as the next deployment. A separate transaction would slow
// down the restart by another disk sync. The delay is long enough, because preparing the deployment
// (choosing its snapshot) takes only milliseconds.
const failurePersistDelay = 200 * time.Millisecond

// reportFailure adds a failure to the job history and persists it, so that the next leader shows it
// too.
func (m *Master) reportFailure(f execgraph.RegionFailed) {
	m.logEvent(m.history.Fail(f, m.graph.Job()))
	if f.Delay == 0 && !f.GivenUp {
		m.loop.After(failurePersistDelay, (*Master).persistFailures)
		return
	}
	m.persistFailures()
}

// persistFailures persists new failures, unless they were already written together with a
// deployment.
func (m *Master) persistFailures() {
	all := m.history.FailuresToPersist()
	if all == nil {
		return
	}
	m.write(0, func(ctx context.Context) event {
		err := ha.UntilKnown(ctx, func() error { return m.o.Jobs.PutFailures(ctx, m.id, all) })
		return func(m *Master) {
			switch {
			case err == nil:
				m.state.Failures = all
			case !errors.Is(err, ha.ErrConflict):
				// A conflict needs no warning: the job has ended, and its result has the cause.
				m.log.Warn("a failure of the job could not be persisted", "cause", err)
				m.checkFenced(err)
			}
		}
	})
}

func attemptPB(a job.Attempt) *weirpb.Attempt { return &weirpb.Attempt{Epoch: a.Epoch, N: a.N} }

// executions returns the identities of the executions in xs that have been deployed.
func executions(xs []execgraph.Execution) []job.Execution {
	var all []job.Execution
	for _, x := range xs {
		if x.Attempt != (job.Attempt{}) {
			all = append(all, x.Execution)
		}
	}
	return all
}

// attemptsLost drops the partial acks of lost executions and notifies the coordinator.
func (m *Master) attemptsLost(f execgraph.AttemptsLost) {
	xs := executions(f.Executions)
	for _, x := range xs {
		m.pieces.Drop(subtaskPB(x.Subtask))
	}
	m.queueCoordEvent(coordinator.AttemptsLost{Executions: xs, Reason: f.Reason})
}

// confirm sends this leader's epoch to the workers of adopted executions.
func (m *Master) confirm(f execgraph.Confirm) {
	order, subtasks := m.destinations(executions(f.Executions))
	for _, k := range order {
		m.toSubtasks(k.taskManager, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Adopt{Adopt: &weirpb.Adopt{
			Incarnation: uint64(k.incarnation), LeaderEpoch: m.o.Epoch, Subtasks: subtasks[k],
		}}})
	}
}

func subtaskPB(s job.SubtaskID) *weirpb.SubtaskRef {
	return &weirpb.SubtaskRef{Vertex: uint32(s.Vertex), Subtask: uint32(s.Index)}
}

// toSubtasks sends a command to the job's worker on a TaskManager.
func (m *Master) toSubtasks(taskManager string, c *weirpb.ToSubtasks) {
	c.JobId = string(m.id)
	m.o.Leader.Command(taskManager, &weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_ToSubtasks{ToSubtasks: c}})
}

// restoreFrom distributes the snapshot that the coordinator chose over the subtasks, and responds
// to the graph's RestoreSnapshot.
func (m *Master) restoreFrom(f coordinator.RestoreFrom) {
	for _, s := range f.Skipped {
		if m.skipped[s.Pointer.CheckpointId] == s.Problem {
			continue // already logged
		}
		m.skipped[s.Pointer.CheckpointId] = s.Problem
		m.log.Error("a damaged checkpoint is passed over; the job restores an older one",
			"checkpoint", s.Pointer.CheckpointId, "problem", s.Problem)
	}
	// Every retained checkpoint is damaged. Fail the job rather than start without state.
	if f.Problem != "" {
		m.queueGraphEvent(execgraph.SnapshotReady{Number: m.restoreRequest, Problem: f.Problem})
		return
	}
	options := restore.Options{Folder: m.settings.CheckpointFolder(m.id)}
	if f.Metadata == nil && m.source != nil && m.source.Problem != "" {
		m.queueGraphEvent(execgraph.SnapshotReady{
			Number:  m.restoreRequest,
			Problem: "the snapshot that the job was started from cannot be read: " + m.source.Problem,
		})
		return
	}
	if f.Metadata == nil && m.source != nil { // the job has no checkpoint of its own yet
		f.Pointer, f.Metadata, options = m.source.Pointer(), m.source.Metadata, m.source.Options(m.record)
	}
	m.snapshot = &f
	if f.Metadata != nil && f.Metadata.NextStateId > m.stateIDs.Next {
		m.stateIDs = restore.LiveStateIDs(f.Metadata)
	}
	m.stateIDs = restore.AllocateStateIDs(m.stateIDs, m.plan)
	var err error
	if m.restored, err = restore.Plan(f.Metadata, m.graph.Job(), options); err == nil {
		err = m.checkDeployment(f.Metadata, options)
	}
	if err != nil {
		m.queueGraphEvent(execgraph.SnapshotReady{Number: m.restoreRequest, Problem: err.Error()})
		return
	}
	m.queueGraphEvent(execgraph.SnapshotReady{Number: m.restoreRequest})
}

// persistIncarnation writes a deployment to the HA store, together with any failures that are not
// persisted yet.
func (m *Master) persistIncarnation(f execgraph.PersistIncarnation) {
	inc := &metapb.Incarnation{
		Number: uint64(f.Number), LeaderEpoch: m.o.Epoch, StateIds: m.stateIDs.IDs, NextStateId: m.stateIDs.Next,
		Taskmanagers: f.Slots, Attempt: f.Attempt.N, Secret: m.secret, Restarts: uint32(f.Restarts),
		StartedAtMs: m.record.SubmittedAtMs, DeployedAtMs: m.loop.Now().UnixMilli(), Replays: m.workersReplay(),
	}
	for _, tm := range f.Slots {
		w, _ := m.graph.WorkerOn(tm)
		if m.blocked[w.Data] {
			w.Data = ""
		}
		inc.Addresses = append(inc.Addresses, w.Data)
	}
	inc.Vertices = parallelismOf(m.graph.Job())
	for _, r := range f.Regions {
		x := &metapb.RegionIncarnation{
			Number: uint64(r.Incarnation), LeaderEpoch: r.Attempt.Epoch, Attempt: r.Attempt.N,
			Attempts: uint32(r.Attempts),
		}
		if !r.Since.IsZero() {
			x.DeployedAtMs = r.Since.UnixMilli()
		}
		inc.Regions = append(inc.Regions, x)
	}
	if p := m.snapshot.Pointer; p != nil {
		inc.Restored = proto.CloneOf(p)
	}
	m.prepareReplay()
	failures := m.history.FailuresToPersist()
	m.write(0, func(ctx context.Context) event {
		err := ha.UntilKnown(ctx, func() error { return m.o.Jobs.PutIncarnation(ctx, m.id, inc, failures) })
		return func(m *Master) { m.incarnationWritten(inc, failures, err) }
	})
}

// incarnationWritten passes the outcome of persistIncarnation to the graph. failures lists the job
// failures that were part of the same write, or is nil. The incarnation number is never reused,
// even if the write failed. An outage of the HA store does not cause an error here, because the
// write is retried until its outcome is known.
func (m *Master) incarnationWritten(inc *metapb.Incarnation, failures []*metapb.FailureRecord, err error) {
	problem := ""
	if err != nil {
		problem = err.Error()
		m.checkFenced(err)
	} else {
		m.state.Incarnation = inc
		if failures != nil {
			m.state.Failures = failures
		}
	}
	m.queueGraphEvent(execgraph.IncarnationPersisted{Number: job.Incarnation(inc.Number), Problem: problem})
}

// checkFenced makes this leader step down if err shows that another leader exists.
func (m *Master) checkFenced(err error) {
	if errors.Is(err, ha.ErrFenced) {
		m.o.Leader.Deposed()
	}
}

// deploy sends one Deploy to each worker, with the subtasks to run and the locations of all other
// subtasks.
func (m *Master) deploy(f execgraph.Deploy) {
	g := m.graph.Job()
	m.history.Deployed(g, m.graph.Wanted(), m.loop.Now())
	var restoredID uint64
	if m.snapshot.Pointer != nil {
		restoredID = m.snapshot.Pointer.CheckpointId
	}
	m.queueCoordEvent(coordinator.Deployed{
		Graph: g, Executions: executions(f.Executions), StateIDs: m.stateIDs.IDs, NextStateID: m.stateIDs.Next,
		Restored: streamID(restoredID),
	})
	replayed, reportAt := m.replay.Deployed(g, executions(f.Executions), streamID(restoredID),
		m.recoveries.InProgress())
	byTM := map[string][]*weirpb.SubtaskDeployment{}
	attachState := m.stateAttacher()
	for _, x := range f.Executions {
		byTM[x.TaskManager] = append(byTM[x.TaskManager], &weirpb.SubtaskDeployment{
			Subtask: subtaskPB(x.Subtask), ReportAt: reportAt[x.Subtask],
		})
	}
	slots := m.graph.Slots()
	// Tell every worker its number of slots, including workers that have lost slots to other jobs.
	for _, tm := range slices.Sorted(maps.Keys(slots)) {
		m.o.Leader.Command(tm, &weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_WorkerSlots{WorkerSlots: &weirpb.WorkerSlots{
			JobId: string(m.id), Slots: uint32(slots[tm]),
		}}})
	}
	common := encodeCommon(&weirpb.Deploy{
		Incarnation: uint64(f.Incarnation), Attempt: attemptPB(f.Attempt), Parallelism: parallelismOf(g),
		Workers: m.locations(), StateIds: m.stateIDs.IDs, Secret: m.secret, ClusterId: m.o.ClusterID,
		CheckpointDir: m.settings.CheckpointFolder(m.id), RestoredCheckpoint: restoredID, Config: m.settings.Effective,
		Stopped: stream.BarrierKind(m.snapshot.Pointer.GetKind()) == stream.StopBarrier &&
			m.snapshot.Pointer.GetTerminal(),
		InlineLimit: coordinator.InlineLimit(m.settings.InlineThreshold, m.settings.AllInline, len(g.Subtasks())),
		Replay:      m.replayOf(f, replayed),
		RunId:       m.record.RunId, AcceptLoss: m.acceptsLoss(restoredID),
	})
	for _, tm := range slices.Sorted(maps.Keys(byTM)) {
		d := &weirpb.Deploy{Subtasks: byTM[tm]}
		attachState(d)
		d.ProtoReflect().SetUnknown(common)
		m.toSubtasks(tm, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: d}})
	}
	if restoredID != 0 {
		m.history.Restored()
		m.restoredAt = m.loop.Now()
	}
	started, of := history.Subtasks(g, f.Executions)
	m.logEvent(api.Event{
		Type: api.EventDeployed, Checkpoint: restoredID, Subtasks: started, Of: of, Replayed: replayed,
		Text: fmt.Sprintf("incarnation %d, attempt %v, %d subtasks", f.Incarnation, f.Attempt, len(f.Executions)),
	})
	m.log.Info("deployed", "incarnation", f.Incarnation, "attempt", f.Attempt.String(), "subtasks", len(f.Executions),
		"restored", restoredID)
}

func parallelismOf(g *job.Graph) (all []*metapb.VertexParallelism) {
	for _, v := range g.Vertices {
		all = append(all, &metapb.VertexParallelism{Vertex: uint32(v.ID), Parallelism: uint32(v.Parallelism)})
	}
	return all
}

// encodeCommon encodes the part of a Deploy that is the same for all workers. That part grows with
// the number of workers, so it is encoded only once. The caller attaches the bytes to each Deploy
// as unknown fields. Protobuf sends unknown fields unchanged, and the receiver decodes them as
// ordinary fields.
func encodeCommon(common *weirpb.Deploy) []byte {
	b, err := proto.Marshal(common)
	if err != nil {
		// Only invalid UTF-8 can fail, and all these strings were decoded from protobuf before.
		panic(fmt.Sprintf("weir: BUG: encode a Deploy: %v", err))
	}
	return b
}

// locations returns the worker of every subtask of the job, in all regions.
func (m *Master) locations() (all []*weirpb.WorkerLocation) {
	byTM := map[string]*weirpb.WorkerLocation{}
	for _, s := range m.graph.Job().Subtasks() {
		x, _ := m.graph.Execution(s)
		l := byTM[x.TaskManager]
		if l == nil {
			w, ok := m.graph.WorkerOn(x.TaskManager)
			if !ok {
				continue // the subtask's region is down and receives no messages
			}
			l = &weirpb.WorkerLocation{
				TaskmanagerId: x.TaskManager, WorkerId: w.ID, DataAddress: w.Data, UnixAddress: w.Unix,
				Machine: w.Machine,
			}
			byTM[x.TaskManager] = l
			all = append(all, l)
		}
		l.Vertices, l.Subtasks = append(l.Vertices, uint32(s.Vertex)), append(l.Subtasks, uint32(s.Index))
	}
	return all
}
