package rest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

const jobA, jobB = "0123456789abcdef0123456789abcdef", "fedcba98765432100123456789abcdef"

// fakeCluster is an in-memory implementation of Cluster.
type fakeCluster struct {
	lead      api.Leader
	leadErr   error
	checks    []api.Check
	list      []*api.Job
	cancelled []job.ID
	submitted *api.Submission
	received  []byte
	asked     []any // requests that the methods have received
	err       error // returned by most methods other than Leader
	// ended receives the cause when a LogLines call in follow mode is cancelled.
	ended chan error
}

func (m *fakeCluster) Leader(context.Context) (api.Leader, error) { return m.lead, m.leadErr }
func (m *fakeCluster) JobManagers() []string {
	return []string{"10.0.0.7:8081", "10.0.0.8:8081"}
}
func (m *fakeCluster) Ready(context.Context) []api.Check        { return m.checks }
func (m *fakeCluster) Jobs(context.Context) ([]*api.Job, error) { return m.list, m.err }

func (m *fakeCluster) ReadFailed(error) {}

func (m *fakeCluster) Overview(context.Context) (api.Overview, error) {
	return api.Overview{
		TaskManagers: 2, SlotsTotal: 4, SlotsAvailable: 1, JobsRunning: 1, JobsFinished: 1, ClusterID: "weir",
		GOARCH: "amd64",
	}, m.err
}

func (m *fakeCluster) Job(_ context.Context, id job.ID) (*api.Job, error) {
	for _, j := range m.list {
		if j.ID == string(id) {
			return j, nil
		}
	}
	return nil, fmt.Errorf("job %s: %w", id, api.ErrNotFound)
}

func (m *fakeCluster) TaskManagers(context.Context) ([]api.TaskManager, error) {
	return []api.TaskManager{{
		ID: "tm-1", Host: "127.0.0.1", PID: 7, SlotsTotal: 2, SlotsFree: 1, RegisteredAt: at(0), LastHeartbeat: at(5),
	}}, m.err
}

func (m *fakeCluster) Drain(_ context.Context, id string, r api.DrainRequest) error {
	if id != "tm-1" {
		return api.NewError(api.ErrNotFound, "TASKMANAGER_NOT_FOUND", "no TaskManager "+id)
	}
	m.asked = append(m.asked, r)
	return m.err
}

func (m *fakeCluster) Blocklist(context.Context) ([]api.BlockedHost, error) {
	return []api.BlockedHost{{Host: "h1", Reason: "lost", Since: at(0), Until: at(60)}}, m.err
}

func (m *fakeCluster) Unblock(_ context.Context, host string) error {
	m.asked = append(m.asked, host)
	return m.err
}

func (m *fakeCluster) Submit(_ context.Context, s *api.Submission) (api.Submitted, error) {
	m.submitted = s
	b, err := io.ReadAll(s.Binary)
	if err != nil {
		return api.Submitted{}, fmt.Errorf("store binary: %w", err)
	}
	m.received = b
	return api.Submitted{JobID: s.ID}, m.err
}

func (m *fakeCluster) ask(id job.ID, trigger string, request any) (string, error) {
	if _, err := m.Job(context.Background(), id); err != nil {
		return "", err
	}
	m.asked = append(m.asked, request)
	return triggerOrDefault(trigger), m.err
}

func (m *fakeCluster) Savepoint(_ context.Context, id job.ID, r api.SavepointRequest) (string, error) {
	return m.ask(id, r.TriggerID, r)
}

func (m *fakeCluster) Withdraw(context.Context, job.ID, string) error { return nil }

func (m *fakeCluster) WithdrawAll(_ context.Context, _ job.ID, stops bool) ([]string, error) {
	if stops {
		return nil, nil
	}
	return []string{"t1"}, nil
}

func (m *fakeCluster) Stop(_ context.Context, id job.ID, r api.StopRequest) (string, error) {
	return m.ask(id, r.TriggerID, r)
}

func (m *fakeCluster) Checkpoint(_ context.Context, id job.ID, r api.CheckpointRequest) (string, error) {
	return m.ask(id, r.TriggerID, r)
}

func (m *fakeCluster) Rescale(_ context.Context, id job.ID, r api.RescaleRequest) (string, error) {
	return m.ask(id, r.TriggerID, r)
}

func (m *fakeCluster) Dispose(_ context.Context, r api.DisposalRequest) (string, error) {
	m.asked = append(m.asked, r)
	return triggerOrDefault(r.TriggerID), m.err
}

func (m *fakeCluster) Operation(_ context.Context, id job.ID, trigger string) (*api.Operation, error) {
	switch trigger {
	case "running":
		return api.InProgress(api.OperationProgress{Phase: api.PhaseCheckpoint, Subtasks: 4, Acked: 1}), nil
	case "done":
		return api.Completed(api.OperationResult{Location: "/sp/savepoint-1"}), nil
	case "failed":
		return api.FailedOperation(api.NewError(api.ErrConflict, "CHECKPOINT_FAILED", "disk full")), nil
	}
	return nil, api.ErrNotFound
}

func (m *fakeCluster) Disposal(ctx context.Context, trigger string) (*api.Operation, error) {
	return m.Operation(ctx, "", trigger)
}

func (m *fakeCluster) Events(_ context.Context, _ job.ID, after uint64, _ int) (*api.Events, error) {
	all := []api.Event{
		{Seq: 1, Time: time.Date(2026, 11, 22, 9, 0, 0, 0, time.UTC), Epoch: 3, Type: api.EventAccepted, Text: "orders"},
		{
			Seq: 4, Time: time.Date(2026, 11, 22, 9, 0, 10, 0, time.UTC), Epoch: 3, Type: api.EventCheckpointCompleted,
			Text: "checkpoint", Checkpoint: 1, Bytes: 2048, DurationMS: 30,
		},
		{
			Seq: 5, Time: time.Date(2026, 11, 22, 9, 1, 0, 0, time.UTC), Epoch: 7, Type: api.EventEnded,
			State: "FINISHED", DurationMS: 60000,
		},
	}
	for len(all) > 0 && all[0].Seq <= after {
		all = all[1:]
	}
	return &api.Events{Events: all}, nil
}

func (m *fakeCluster) Recoveries(context.Context, job.ID) (*api.Recoveries, error) {
	return &api.Recoveries{Recoveries: []api.Recovery{{
		FailedAt: at(3), EndedAt: ptr(at(5)), State: api.Recovered, Epoch: 3,
		Failure: api.Failure{Time: at(3), Task: "count[1]", Cause: "panic: boom", TaskManager: "tm-1"},
		Summary: "panic: boom", Frame: "main.parse (orders/main.go:17)", Subtasks: 8, Of: 24, Checkpoint: 812,
		Replayed: ptr(uint64(12034)),
		Phases:   []api.RecoveryPhase{{Name: api.UntilNoticed, MS: 4}, {Name: api.UntilCaughtUp, MS: 2100}},
	}}}, nil
}

func (m *fakeCluster) Figures(context.Context, job.ID, time.Time) (*api.FiguresOfJob, error) {
	return &api.FiguresOfJob{Figures: []api.Figures{{
		Time: at(60), Seconds: 60, Epoch: 3, Operators: []api.OperatorFigures{{UID: "count", In: 100, Out: 1, Busy: 0.7}},
	}}}, nil
}

func (m *fakeCluster) QueryState(_ context.Context, _ string, q api.StateQuery) (*api.StateValue, error) {
	v := &api.StateValue{
		UID: q.UID, State: q.State, Kind: "value", Key: json.RawMessage(strconv.Quote(q.Key)),
		Value: json.RawMessage(`{"Cents":18446744073709551615}`),
	}
	return v, m.err
}

func (m *fakeCluster) CheckpointConfig(context.Context, job.ID) (api.CheckpointConfig, error) {
	return api.CheckpointConfig{Mode: "exactly_once", Interval: 10000, MaxConcurrent: 1}, m.err
}

func (m *fakeCluster) CheckpointDetails(_ context.Context, id job.ID, n uint64) (*api.CheckpointDetails, error) {
	for _, j := range m.list {
		for _, c := range j.Checkpoints.History {
			if j.ID == string(id) && c.ID == n {
				return &api.CheckpointDetails{Checkpoint: c,
					Vertices: []api.CheckpointVertex{{ID: 0, UID: "in", Subtasks: []api.CheckpointSubtask{
						{
							Index: 0, AckedAt: ptr(at(9)), DurationMS: 90, SyncMS: 1, AsyncMS: 60, AlignmentMS: 7,
							StartDelayMS: 3, Bytes: 700, NewBytes: 70,
						}, {Index: 1},
					}}}}, nil
			}
		}
	}
	return nil, api.ErrNotFound
}

func (m *fakeCluster) Cancel(_ context.Context, id job.ID) error {
	m.cancelled = append(m.cancelled, id)
	return m.err
}

// triggerOrDefault returns trigger, or the id that the fakeCluster chooses if trigger is empty.
func triggerOrDefault(trigger string) string {
	if trigger == "" {
		return "t1"
	}
	return trigger
}

func at(second int) time.Time {
	return time.Date(2026, 11, 21, 12, 0, second, 0, time.UTC)
}

func ptr[T any](v T) *T { return &v }

// sampleCluster returns a leading fakeCluster with a running job (jobA) and a finished one (jobB).
func sampleCluster() *fakeCluster {
	running := &api.Job{
		ID: jobA, Name: "orders", State: api.StateRunning, SubmittedAt: at(0), StartedAt: ptr(at(1)), DurationMS: 9000,
		Parallelism: 2, Restarts: 1, Incarnation: 2,
		Vertices: []api.Vertex{{
			ID: 1, UID: "count", Name: "count -> <b>sink</b>", Parallelism: 2, State: "RUNNING",
			Subtasks: []api.Subtask{
				{
					Index: 0, State: "RUNNING", Attempt: "e3.n2", Since: at(4), Host: "127.0.0.1",
					TaskManagerID: "tm-1", TaskManagerPID: 7, WorkerPID: 71,
				},
				{
					Index: 1, State: "RUNNING", Attempt: "e3.n2", Since: at(5), Host: "127.0.0.1",
					TaskManagerID: "tm-2", TaskManagerPID: 8, WorkerPID: 81,
				},
			},
		}},
		LastCheckpoint: &api.Checkpoint{
			ID: 4, Status: api.CheckpointCompleted, Kind: "checkpoint", TriggeredAt: at(8), DurationMS: 120,
			Path: "/data/chk-4", Bytes: 5000, NewBytes: 100, Subtasks: 2, Acked: 2,
		},
		Checkpoints: api.Checkpoints{Completed: 4, Failed: 1, Restored: 1,
			RestoredFrom: &api.Checkpoint{
				ID: 2, Status: api.CheckpointCompleted, Kind: "checkpoint", TriggeredAt: at(2), Path: "/data/chk-2",
			}, History: []api.Checkpoint{
				{
					ID: 4, Status: api.CheckpointCompleted, Kind: "checkpoint", TriggeredAt: at(8), DurationMS: 120,
					Path: "/data/chk-4", Bytes: 5000, NewBytes: 100, Subtasks: 2, Acked: 2,
				},
				{
					ID: 3, Status: api.CheckpointFailed, Kind: "checkpoint", TriggeredAt: at(6), DurationMS: 10,
					Subtasks: 2, Acked: 1, Failure: "subtask count[1] declined: disk full",
				},
			}},
		LastFailure: &api.Failure{
			Time: at(3), Task: "count[1]", Cause: "worker 70 was killed (SIGKILL)", TaskManager: "tm-1",
		},
		Failures: []api.Failure{{
			Time: at(3), Task: "count[1]", Cause: "worker 70 was killed (SIGKILL)", TaskManager: "tm-1",
		}},
		Settings: map[string]string{"parallelism.default": "2"},
	}
	finished := &api.Job{
		ID: jobB, Name: "words", State: api.StateFinished, SubmittedAt: at(0), StartedAt: ptr(at(1)),
		EndedAt: ptr(at(3)), DurationMS: 2000, Parallelism: 1,
		Result: &api.Result{
			DurationMS: 2000, ClosingLine: "words=18446744073709551615 ms=2000",
			Sums: map[string]uint64{"words": 1<<64 - 1}, Texts: map[string]string{"p99": "0.5"},
		},
	}
	return &fakeCluster{
		lead: api.Leader{Self: true}, list: []*api.Job{running, finished},
		checks: []api.Check{{Name: "store", OK: true}, {Name: "data folder", OK: true}},
	}
}

// theUpload is the only upload of a fakeCluster.
var theUpload = api.Upload{
	ID: jobA, Name: "orders.jar", SHA256: bytes.Repeat([]byte{7}, 32), UploadedAt: at(1), Package: "example.com/orders",
}

// theUpgrade is the only upgrade of a fakeCluster.
var theUpgrade = api.Upgrade{
	ID: "u1", Phase: api.UpgradeStart, RequestedAt: at(1), OldJob: jobA, NewJob: jobA, Job: jobA, Notes: []string{},
}

func (m *fakeCluster) Upload(_ context.Context, name string, r io.Reader,
	check func(io.ReaderAt, []byte) (string, error)) (api.Upload, error) {
	b, err := io.ReadAll(r)
	if err != nil {
		return api.Upload{}, fmt.Errorf("store object: %w", err)
	}
	sum := sha256.Sum256(b)
	if _, err := check(bytes.NewReader(b), sum[:]); err != nil {
		return api.Upload{}, err
	}
	m.received = b
	return api.Upload{ID: "1234_" + name}, m.err
}

func (m *fakeCluster) Uploads(context.Context) ([]api.Upload, error) {
	return []api.Upload{theUpload}, nil
}

func (m *fakeCluster) Upgrade(_ context.Context, id job.ID, r api.UpgradeRequest) (*api.Upgrade, error) {
	m.asked = append(m.asked, fmt.Sprintf("upgrade %s to %s", id, r.Upload))
	return &theUpgrade, m.err
}

func (m *fakeCluster) UpgradeStatus(context.Context, string) (*api.Upgrade, error) {
	return &theUpgrade, m.err
}

func (m *fakeCluster) Lineages(context.Context) (api.Lineages, error) {
	return api.Lineages{Lineages: []api.Lineage{{ID: jobA, Job: jobA, Jobs: []string{jobA}, Upgrade: &theUpgrade}}}, m.err
}

func (m *fakeCluster) Uninstall(_ context.Context, lineage string) error {
	m.asked = append(m.asked, "uninstall "+lineage)
	return m.err
}

func (m *fakeCluster) DeleteUpload(_ context.Context, id string) error {
	m.asked = append(m.asked, "delete "+id)
	return m.err
}

func (m *fakeCluster) PlanUpload(_ context.Context, _ string, r api.ProgramRun) (*api.Job, error) {
	m.asked = append(m.asked, r)
	return &api.Job{ID: jobB, Name: "orders", Vertices: []api.Vertex{
		{ID: 1, UID: "in", Name: "in", Parallelism: 2}, {
			ID: 2, UID: "out", Name: "<out>", Parallelism: 2,
			Inputs: []api.Input{{Vertex: 1, From: "in", Distribution: "hash"}},
		},
	}}, m.err
}

func (m *fakeCluster) RunUpload(_ context.Context, _ string, r api.ProgramRun) (api.Submitted, error) {
	m.asked = append(m.asked, r)
	return api.Submitted{JobID: jobB, Warnings: []string{"x"}}, m.err
}

func (m *fakeCluster) BinaryOf(context.Context, job.ID) ([]byte, error) { return theUpload.SHA256, nil }

func (m *fakeCluster) StartAgain(_ context.Context, _ job.ID, r api.StartRequest) (api.Submitted, error) {
	m.asked = append(m.asked, r)
	return api.Submitted{JobID: jobB, StartedFrom: "/sp"}, m.err
}
