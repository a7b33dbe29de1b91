package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/buildflags"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/rest"
)

const (
	runningID  = "0123456789abcdef0123456789abcdef"
	finishedID = "fedcba98765432100123456789abcdef"
	failedID   = "aaaabbbbccccddddeeeeffff00001111"
	triggerID  = "0000000000000000000000000000000a"
)

// fakeCluster is an in-memory cluster that is served through the real REST API. A test can give a
// job a script, which is a list of changes to the job. Each request for the job applies the next
// change before it is served.
type fakeCluster struct {
	// The embedded interface is nil, because no command calls a method that fakeCluster lacks.
	rest.Cluster

	mu        sync.Mutex
	jobs      []*api.Job
	script    map[string][]func(*api.Job)
	submitted *api.Submission
	started   *api.StartRequest
	binary    int
	version   string
	tokens    *identity.Tokens

	poison  *api.PoisonRecord // with its data
	skipped []api.SkippedRecord

	requests []string         // the requests received, formatted for golden files
	steps    []*api.Operation // successive responses to operation polls; the last one repeats
	effect   func(*api.Job)   // applied to the first job when the operation has ended
	onPoll   func()           // called at each poll of an operation; may be nil

	drained bool   // a drain of the first TaskManager was requested
	busy    int    // slots in use on the first TaskManager
	stuck   bool   // the drain never frees these slots
	runs    string // id of the job in these slots, if the test needs one
	copies  string // id of a job that only has standby copies there
	undone  bool   // another client undoes each drain
	// A test sets local to 1 to put the first TaskManager on this host. Three of four calls of
	// TaskManagers then return an empty list, like a new leader before any TaskManager has
	// registered. Each call increments local.
	local int
}

func (m *fakeCluster) Leader(context.Context) (api.Leader, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return api.Leader{
		Self: true, RESTAddress: "10.0.0.1:8081", Epoch: 7, AwaitsTaskManagers: m.local > 0,
		Takeover: &api.Takeover{Epoch: 7, Jobs: 2, LeaderlessMS: 3120, TookMS: 640, Adopted: 12},
	}, nil
}
func (m *fakeCluster) JobManagers() []string             { return nil }
func (m *fakeCluster) Ready(context.Context) []api.Check { return nil }
func (m *fakeCluster) ReadFailed(error)                  {}
func (m *fakeCluster) Overview(context.Context) (api.Overview, error) {
	return api.Overview{GOARCH: runtime.GOARCH}, nil
}

// TaskManagers returns two TaskManagers. While the first one is being drained, each call frees one
// of its slots.
func (m *fakeCluster) TaskManagers(context.Context) ([]api.TaskManager, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	first := api.TaskManager{
		ID: "tm-5d41", Host: "10.0.0.4", SlotsTotal: 4, SlotsFree: 4 - m.busy, Workers: []api.Worker{},
		Standing: api.TaskManagerOpen,
	}
	if m.busy > 0 && m.runs != "" {
		first.Workers = []api.Worker{{JobID: m.runs}}
	}
	if m.copies != "" {
		first.Workers = append(first.Workers, api.Worker{JobID: m.copies, OnlyCopies: true})
	}
	if m.local > 0 {
		if first.Host, m.local = "127.0.0.1", m.local+1; m.local%4 != 1 {
			return []api.TaskManager{}, nil
		}
	}
	if m.drained {
		if first.Standing = api.TaskManagerDraining; m.busy == 0 {
			first.Standing = api.TaskManagerDrained
		}
		if !m.stuck {
			m.busy = max(0, m.busy-1)
		}
	}
	return []api.TaskManager{
		first, {
			ID: "tm-77ab", Host: "10.0.0.5", SlotsTotal: 2, SlotsFree: 1, Workers: []api.Worker{},
			Standing: api.TaskManagerOpen,
		},
	}, nil
}

func (m *fakeCluster) Drain(_ context.Context, id string, r api.DrainRequest) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drained = !r.Undo && !m.undone
	m.requests = append(m.requests, fmt.Sprintf("drain %s %+v", id, r))
	return nil
}

func (m *fakeCluster) Blocklist(context.Context) ([]api.BlockedHost, error) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	return []api.BlockedHost{
		{
			Host: "10.0.0.9", Reason: "processes on it were lost 4 times within 10m0s", Since: at,
			Until: at.Add(30 * time.Minute),
		},
	}, nil
}

func (m *fakeCluster) Unblock(_ context.Context, host string) error {
	if host != "10.0.0.9" {
		return api.NewError(api.ErrNotFound, "HOST_NOT_BLOCKED", fmt.Sprintf("host %q is not blocked", host))
	}
	return nil
}

func (m *fakeCluster) Jobs(context.Context) ([]*api.Job, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return append([]*api.Job{}, m.jobs...), nil
}

func (m *fakeCluster) Job(_ context.Context, id job.ID) (*api.Job, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, j := range m.jobs {
		if j.ID != string(id) {
			continue
		}
		if steps := m.script[j.ID]; len(steps) > 0 {
			steps[0](j)
			m.script[j.ID] = steps[1:]
		}
		seen := *j
		return &seen, nil
	}
	return nil, api.NewError(api.ErrNotFound, "JOB_NOT_FOUND", fmt.Sprintf("no job has the id %s", id), "weir list")
}

func (m *fakeCluster) Lineages(context.Context) (api.Lineages, error) { return api.Lineages{}, nil }

func (m *fakeCluster) Submit(_ context.Context, s *api.Submission) (api.Submitted, error) {
	n, err := io.Copy(io.Discard, s.Binary)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.submitted, m.binary = s, int(n)
	m.jobs = append([]*api.Job{{ID: s.ID, Name: "fresh", State: api.StateCreated, SubmittedAt: at(0)}}, m.jobs...)
	m.script[s.ID] = m.script["fresh"]
	return api.Submitted{JobID: s.ID}, err
}

func (m *fakeCluster) Cancel(_ context.Context, id job.ID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, j := range m.jobs {
		if j.ID == string(id) && api.Terminal(j.State) && j.State != api.StateCanceled {
			return api.NewError(api.ErrConflict, "JOB_ENDED", fmt.Sprintf("job %q is %s", j.Name, j.State))
		}
	}
	m.script[string(id)] = []func(*api.Job){state(api.StateCancelling), state(api.StateCanceled)}
	return nil
}

// recordRequest records a request that starts an operation, and returns the operation's id.
func (m *fakeCluster) recordRequest(trigger string, r any) (string, error) {
	b, err := json.Marshal(r)
	if err != nil {
		return "", err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	text := string(b)
	switch trigger {
	case "":
		text += " without an id: sent again, it would be another operation"
	case triggerID:
		// Keep the fixed id that a test passes with --trigger-id. Random ids are masked below.
	default:
		text = strings.ReplaceAll(text, trigger, "TRIGGER")
	}
	m.requests = append(m.requests, fmt.Sprintf("%T %s", r, text))
	return triggerID, nil
}

func (m *fakeCluster) Savepoint(_ context.Context, _ job.ID, r api.SavepointRequest) (string, error) {
	return m.recordRequest(r.TriggerID, r)
}

func (m *fakeCluster) Withdraw(context.Context, job.ID, string) error { return nil }

func (m *fakeCluster) WithdrawAll(_ context.Context, _ job.ID, stops bool) ([]string, error) {
	if stops {
		return nil, nil
	}
	return []string{"t1"}, nil
}

func (m *fakeCluster) Stop(_ context.Context, _ job.ID, r api.StopRequest) (string, error) {
	return m.recordRequest(r.TriggerID, r)
}

func (m *fakeCluster) Checkpoint(_ context.Context, _ job.ID, r api.CheckpointRequest) (string, error) {
	return m.recordRequest(r.TriggerID, r)
}

func (m *fakeCluster) Rescale(_ context.Context, _ job.ID, r api.RescaleRequest) (string, error) {
	return m.recordRequest(r.TriggerID, r)
}

func (m *fakeCluster) Dispose(_ context.Context, r api.DisposalRequest) (string, error) {
	return m.recordRequest(r.TriggerID, r)
}

func (m *fakeCluster) Operation(context.Context, job.ID, string) (*api.Operation, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.onPoll != nil {
		m.onPoll()
	}
	o := m.steps[0]
	if len(m.steps) > 1 {
		m.steps = m.steps[1:]
	} else if m.effect != nil {
		m.effect(m.jobs[0])
	}
	return o, nil
}

func (m *fakeCluster) Disposal(ctx context.Context, trigger string) (*api.Operation, error) {
	return m.Operation(ctx, "", trigger)
}

func (m *fakeCluster) Events(_ context.Context, _ job.ID, after uint64, _ int) (*api.Events, error) {
	all := []api.Event{
		{Seq: 1, Time: time.Date(2026, 11, 22, 9, 0, 0, 0, time.UTC), Epoch: 3, Type: api.EventAccepted, Text: "orders"},
		{
			Seq: 4, Time: time.Date(2026, 11, 22, 9, 0, 10, 0, time.UTC), Epoch: 3,
			Type: api.EventCheckpointCompleted, Text: "checkpoint", Checkpoint: 1, Bytes: 2048, DurationMS: 30,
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
	replayed := uint64(12034)
	return &api.Recoveries{Recoveries: []api.Recovery{{
		FailedAt: at(3), State: api.Recovering, Summary: "panic: index out of range [7] with length 7",
		Frame: "enrich.Process (orders/enrich.go:88)", Replayed: &replayed,
		Phases: []api.RecoveryPhase{{Name: api.UntilNoticed, MS: 4}, {Name: api.UntilFirstResult, MS: 176}},
	}}}, nil
}

func (m *fakeCluster) QueryState(_ context.Context, _ string, q api.StateQuery) (*api.StateValue, error) {
	v := &api.StateValue{
		UID: q.UID, State: q.State, Kind: "value", Key: json.RawMessage(strconv.Quote(q.Key)),
		Value: json.RawMessage(`{"Cents":18446744073709551615}`),
	}
	switch {
	case q.State == "seen":
		v.Kind, v.Value = "map", json.RawMessage(`[{"key":"a","value":1},{"key":"b","value":null}]`)
	case q.State == "last":
		v.Kind, v.Value = "list", json.RawMessage(`["x",2]`)
	case q.Key == "bob":
		return nil, api.NewError(api.ErrNotFound, "KEY_NOT_FOUND",
			`state "total" of operator "count" has nothing for the key`)
	}
	return v, nil
}

func (m *fakeCluster) CheckpointConfig(context.Context, job.ID) (api.CheckpointConfig, error) {
	return api.CheckpointConfig{}, api.ErrNotFound
}

func (m *fakeCluster) CheckpointDetails(_ context.Context, id job.ID, n uint64) (*api.CheckpointDetails, error) {
	if string(id) != runningID || n != 4 {
		return nil, api.NewError(api.ErrNotFound, "CHECKPOINT_NOT_FOUND",
			fmt.Sprintf("job %s has no checkpoint %d in its history", id, n))
	}
	acked := at(9)
	return &api.CheckpointDetails{Checkpoint: *m.jobs[0].LastCheckpoint,
		Vertices: []api.CheckpointVertex{{ID: 1, UID: "count", Subtasks: []api.CheckpointSubtask{
			{
				Index: 0, AckedAt: &acked, DurationMS: 110, StartDelayMS: 1, AlignmentMS: 2, SyncMS: 3, AsyncMS: 90,
				LongestStallMS: 3, Bytes: 5000, NewBytes: 100, Unaligned: true, InFlightBytes: 2048,
			},
			{Index: 1},
		}}}}, nil
}

func state(s string) func(*api.Job) { return func(j *api.Job) { j.State = s } }

func at(second int) time.Time { return time.Date(2026, 11, 21, 12, 0, second, 0, time.UTC) }

func newFakeCluster() *fakeCluster {
	started, ended := at(1), at(3)
	checkpoint := api.Checkpoint{
		ID: 4, Status: api.CheckpointCompleted, Kind: "checkpoint", TriggeredAt: at(8), DurationMS: 120,
		Path: "/data/chk-4", Bytes: 5000, NewBytes: 100, Subtasks: 2, Acked: 2,
	}
	failure := api.Failure{Time: at(3), Task: "count[1]", Cause: "worker 70 was killed (SIGKILL)\nmore", TaskManager: "tm-1"}
	return &fakeCluster{script: map[string][]func(*api.Job){}, version: buildflags.Version(), jobs: []*api.Job{
		{
			ID: runningID, Name: "orders", State: api.StateRunning, SubmittedAt: at(0), StartedAt: &started,
			DurationMS: 9000, Parallelism: 2, Restarts: 1, Incarnation: 2,
			Vertices: []api.Vertex{{ID: 1, UID: "count", Name: "count -> sink", Parallelism: 2, State: "RUNNING",
				Subtasks: []api.Subtask{
					{
						Index: 0, State: "RUNNING", Attempt: "e3.n2", Since: at(4), Host: "127.0.0.1",
						TaskManagerID: "tm-1", TaskManagerPID: 7, WorkerPID: 71,
					},
					{
						Index: 1, State: "DEPLOYING", Attempt: "e3.n2", Since: at(5), Host: "127.0.0.1",
						TaskManagerID: "tm-2", TaskManagerPID: 8,
					},
				}}},
			LastCheckpoint: &checkpoint, Checkpoints: api.Checkpoints{Completed: 4, History: []api.Checkpoint{checkpoint}},
			LastFailure: &failure, Failures: []api.Failure{failure}, Settings: map[string]string{"parallelism.default": "2"},
		},
		{
			ID: finishedID, Name: "words", State: api.StateFinished, SubmittedAt: at(0), StartedAt: &started,
			EndedAt: &ended, DurationMS: 2000, Parallelism: 1,
			LastCheckpoint: &api.Checkpoint{
				ID: 5, Status: api.CheckpointCompleted, Kind: "terminal", TriggeredAt: at(2), DurationMS: 80,
				Bytes: 700, Subtasks: 1, Acked: 1, Discarded: true,
			},
			Result: &api.Result{
				DurationMS: 2000, ClosingLine: "words=18446744073709551615 ms=2000",
				Sums: map[string]uint64{"words": 1<<64 - 1}, Texts: map[string]string{"p99": "0.5"},
			},
		},
		{
			ID: failedID, Name: "broken", State: api.StateFailed, SubmittedAt: at(0), DurationMS: 100, Parallelism: 1,
			LastFailure: &api.Failure{Time: at(2), Task: "map[0]", Cause: "boom", Fatal: true},
		},
	}}
}

// commandResult holds the exit code and the output of one command.
type commandResult struct {
	exit           int
	stdout, stderr string
}

// String formats the result for a golden file.
func (c commandResult) String() string {
	return fmt.Sprintf("exit %d\n-- stdout --\n%s-- stderr --\n%s", c.exit, c.stdout, c.stderr)
}

// weirCommand runs the weir command against the cluster m. If m is nil, no cluster responds. A
// command with --timeout runs in virtual time, so its output does not depend on the machine's load.
func weirCommand(t *testing.T, m *fakeCluster, environ []string, args ...string) (r commandResult) {
	t.Helper()
	if m == nil || !slices.Contains(args, "--timeout") {
		return weirCommandContext(t.Context(), t, m, environ, args...)
	}
	// The first use of os/signal starts goroutines that never end. They must not be in the bubble.
	_, stop := interruptible(t.Context())
	stop()
	synctest.Test(t, func(t *testing.T) {
		inMemory := httptest.NewTestServer(t, m.handler(t))
		r = weirCommandAt(t.Context(), t, unusedAddress, inMemory.Client(), environ, args)
	})
	return r
}

// unusedAddress is an address at which nothing listens.
const unusedAddress = "127.0.0.1:1"

// weirCommandContext runs the weir command in real time. Cancelling ctx has the effect of Ctrl-C.
func weirCommandContext(ctx context.Context, t *testing.T, m *fakeCluster, environ []string, args ...string) commandResult {
	t.Helper()
	address := unusedAddress
	if m != nil {
		ts := httptest.NewServer(m.handler(t))
		defer ts.Close()
		address = strings.TrimPrefix(ts.URL, "http://")
	}
	return weirCommandAt(ctx, t, address, nil, environ, args)
}

// handler returns the REST API of the cluster.
func (m *fakeCluster) handler(t *testing.T) http.Handler {
	t.Helper()
	s, err := rest.New(rest.Options{Cluster: m, Version: m.version, Tokens: m.tokens})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// weirCommandAt runs the weir command against an address. If hc is not nil, it sends the requests.
func weirCommandAt(ctx context.Context, t *testing.T, address string, hc *http.Client, environ, args []string) commandResult {
	t.Helper()
	var out, stderr strings.Builder
	c := &cli{
		stdin: strings.NewReader(""), stdout: &out, stderr: &stderr, http: hc,
		environ: append([]string{envAddress + "=" + address, "HOME=" + t.TempDir()}, environ...),
	}
	exit := c.run(ctx, args)
	hide := strings.NewReplacer(address, "ADDRESS", buildflags.Version(), "VERSION")
	return commandResult{exit, hide.Replace(out.String()), hide.Replace(stderr.String())}
}
