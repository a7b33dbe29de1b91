package jobmaster_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/session"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/taskmanager/task"
	"github.com/weirstream/weir/taskmanager/worker"
)

// world runs JobMasters and real workers in a synctest bubble. It fakes the dispatcher and two
// TaskManagers.
type world struct {
	t     *testing.T
	dir   string
	store *ha.Memory
	// folders opens the checkpoint folders of JobMasters.
	folders func(location string) (objstore.Store, error)
	jobs    *ha.Jobs
	data    network.Memory
	seq     uint64
	skips   *jobmaster.Skips // for all jobs; may be nil

	mu  sync.Mutex
	log bytes.Buffer
}

func inWorld(t *testing.T, test func(w *world)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, dir: dir, store: ha.NewMemory(), folders: objstore.Parse}
		w.elect()
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(w.log.String())
			}
		})
		test(w)
	})
}

func (w *world) check(err error) {
	if w.t.Helper(); err != nil {
		w.t.Fatal(err)
	}
}

// elect starts the term of a new leader.
func (w *world) elect() {
	w.store.Depose()
	lead, err := w.store.Campaign(w.t.Context(), &metapb.LeaderRecord{})
	w.check(err)
	w.jobs = ha.NewJobs(w.store, lead)
}

// Write implements io.Writer for the logs.
func (w *world) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(b)
}

func (w *world) logged(text string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Count(w.log.String(), text)
}

// until advances virtual time until ok returns true. It fails the test after a minute.
func (w *world) until(what string, ok func() bool) {
	w.t.Helper()
	for range 600 {
		if synctest.Wait(); ok() {
			return
		}
		<-time.After(100 * time.Millisecond) // virtual time
	}
	w.t.Fatalf("timed out waiting for: %s", what)
}

// testJob is a job's JobMaster together with a fake Leader.
type testJob struct {
	jobmaster.Leader // nil; supplies the methods that no test calls
	*jobmaster.Master
	w       *world
	plan    *metapb.Plan
	program func() (*task.Program, error)
	depose  context.CancelFunc // ends the JobMaster
	running sync.WaitGroup

	mu           sync.Mutex
	workers      map[string]*agent // by TaskManager
	dropCommands bool              // drop all commands for subtasks
	dropRepairs  bool              // drop RepairRuns
}

// submit accepts and starts a job. edit, if not nil, may change the job's entry first.
func (w *world) submit(build func(*weir.Env) error, settings map[string]string, edit func(*metapb.JobRecord)) *testJob {
	plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, build)
	w.check(err)
	all := map[string]string{"parallelism.default": "2", "execution.checkpointing.interval": "1 s"}
	maps.Copy(all, settings)
	w.seq++
	k := submission.Submissions{Storage: w.dir, Stores: objstore.Parse}
	rec, _, err := k.Prepare(w.t.Context(), submission.Submission{
		ID: job.ID(fmt.Sprintf("%032x", w.seq)), Plan: proto.CloneOf(plan), Settings: all,
	})
	w.check(err)
	if edit != nil {
		edit(rec)
	}
	w.check(w.jobs.Accept(w.t.Context(), rec))
	j := &testJob{w: w, plan: rec.Plan, program: program, workers: map[string]*agent{}}
	j.start(job.ID(rec.JobId))
	w.t.Cleanup(j.stop)
	return j
}

// start starts a JobMaster from the job's HA metadata.
func (j *testJob) start(id job.ID) {
	w := j.w
	s, err := w.jobs.Get(w.t.Context(), id)
	w.check(err)
	w.seq++
	j.Master, err = jobmaster.New(jobmaster.Options{
		Probes: new(loop.Calls),
		Leader: j, Epoch: uint64(w.jobs.Epoch()), Jobs: w.jobs, Log: slog.New(slog.NewTextHandler(w, nil)),
		ClusterID: "weir", AdoptionTimeout: time.Second, Stores: j.w.folders, MaxSlots: func() int { return 2 },
		CostlyWrites: true, Skips: w.skips,
	}, s, j.plan, w.seq)
	w.check(err)
	var ctx context.Context
	ctx, j.depose = context.WithCancel(context.Background())
	go j.Run(ctx)
}

// stop ends the JobMaster and the workers.
func (j *testJob) stop() {
	j.depose()
	<-j.Done()
	j.killWorker("t0")
	j.killWorker("t1")
	j.running.Wait()
}

// newLeader kills the JobMaster and its workers, and lets a new leader take over the job.
func (j *testJob) newLeader() {
	j.stop()
	j.w.elect()
	j.start(j.ID())
}

func (j *testJob) view() *api.Job {
	j.w.t.Helper()
	v, err := j.View(j.w.t.Context())
	j.w.check(err)
	return v
}

func (j *testJob) metadata() *ha.JobState {
	s, err := j.w.jobs.Get(j.w.t.Context(), j.ID())
	j.w.check(err)
	return s
}

// nextCheckpoint waits for another checkpoint, and returns it.
func (j *testJob) nextCheckpoint() *api.Checkpoint {
	j.w.t.Helper()
	n := j.view().Checkpoints.Completed
	j.w.until("a checkpoint", func() bool { return j.view().Checkpoints.Completed > n })
	return j.view().LastCheckpoint
}

// handOver stops the job, and returns the path of its last checkpoint.
func (j *testJob) handOver() string {
	j.w.check(j.Operate(j.w.t.Context(), &metapb.Operation{
		TriggerId: "stop", Kind: metapb.Operation_KIND_STOP, Type: metapb.SnapshotType_SNAPSHOT_TYPE_CHECKPOINT,
	}))
	<-j.Done()
	return j.metadata().Operations[0].Location
}

func (j *testJob) Host(tm string) string                           { return tm }
func (j *testJob) Connected(string) bool                           { return true }
func (j *testJob) ReleaseSlots(job.ID)                             {}
func (j *testJob) Note(job.ID, api.Event)                          {}
func (j *testJob) Figures(job.ID, api.Figures)                     {}
func (j *testJob) TakenOver(job.ID, int, int)                      {}
func (j *testJob) NeedsChanged()                                   {}
func (j *testJob) Ended(*jobmaster.Master, *ha.JobState, *api.Job) {}
func (j *testJob) Place(taskmanagers.PlacementEvent)               {}
func (j *testJob) MayStepDown() bool                               { return false }
func (j *testJob) Checkpointed(job.ID)                             {}
func (j *testJob) Waits() []api.Wait                               { return nil }

func (j *testJob) ProbeStore(context.Context, string, *weirpb.ProbeStore) (problem string, known bool) {
	return "", false
}

func (j *testJob) WantSlots(_ job.ID, r execgraph.RequestSlots) {
	g := taskmanagers.Grant{Number: r.Number, Free: r.N}
	for i := range r.N {
		g.TaskManagers = append(g.TaskManagers, fmt.Sprint("t", i%2))
	}
	j.Granted(g)
}

func (j *testJob) Command(tm string, m *weirpb.ToTaskManager) {
	if m.GetStopWorker() != nil {
		j.killWorker(tm)
		return
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.dropRepairs && m.GetToSubtasks().GetRepair() != nil {
		return
	}
	if s := m.GetStartWorker(); s != nil {
		j.workers[tm] = j.startWorker(tm, s)
	} else if c := m.GetToSubtasks(); c != nil && j.workers[tm] != nil && !j.dropCommands {
		j.workers[tm].commands <- &weirpb.ToWorker{
			LeaderEpoch: m.LeaderEpoch, Message: &weirpb.ToWorker_ToSubtasks{ToSubtasks: c},
		}
	}
}

func (j *testJob) setDropCommands(dropCommands bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.dropCommands = dropCommands
}

func (j *testJob) killWorker(tm string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if a := j.workers[tm]; a != nil {
		a.kill()
		delete(j.workers, tm)
	}
}

// killAfterReconnect registers a TaskManager again without its worker, and then kills the worker.
func (j *testJob) killAfterReconnect(tm string) {
	j.Registered(taskManager(tm))
	j.killWorker(tm)
}

// agent is a fake TaskManager agent that relays messages between one worker and its JobMaster.
type agent struct {
	weirpb.UnimplementedAgentServiceServer
	accepted *weirpb.WorkerAccepted
	send     func(*weirpb.FromTaskManager)
	commands chan *weirpb.ToWorker
	kill     context.CancelFunc
}

func taskManager(id string) *session.TaskManager {
	return &session.TaskManager{Hello: &weirpb.RegisterTaskManager{TaskmanagerId: id, Machine: host.ID()}}
}

func (j *testJob) startWorker(tm string, s *weirpb.StartWorker) *agent {
	master, name := j.Master, fmt.Sprint("w", s.WorkerId)
	ctx, kill := context.WithCancel(context.Background())
	a := &agent{
		accepted: &weirpb.WorkerAccepted{
			Start: s, DataDir: filepath.Join(j.w.dir, name), CacheDir: filepath.Join(j.w.dir, name, "cache", "own"), MemoryBytes: 64 << 20,
		},
		send:     func(m *weirpb.FromTaskManager) { master.HandleMessage(taskManager(tm), m) },
		commands: make(chan *weirpb.ToWorker, 1000), kill: kill,
	}
	listener, server := bufconn.Listen(1<<16), grpc.NewServer()
	weirpb.RegisterAgentServiceServer(server, a)
	j.running.Go(func() { _ = server.Serve(listener) })
	j.running.Go(func() {
		defer server.Stop()
		err := worker.Run(ctx, worker.Options{
			JobID: master.ID(), WorkerID: s.WorkerId, NewProgram: j.program, Unix: name, Listen: j.w.data.Listen,
			Dial:      j.w.data.Dial,
			DialAgent: func(ctx context.Context) (net.Conn, error) { return listener.DialContext(ctx) },
			Log:       slog.New(slog.NewTextHandler(j.w, nil)),
		})
		a.send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_WorkerExited{WorkerExited: &weirpb.WorkerExited{
			WorkerId: s.WorkerId, Reason: fmt.Sprint("the worker has ended: ", err),
		}}})
	})
	return a
}

// Attach implements weirpb.AgentServiceServer.
func (a *agent) Attach(s grpc.BidiStreamingServer[weirpb.FromWorker, weirpb.ToWorker]) error {
	if _, err := s.Recv(); err != nil {
		return err
	}
	go func() {
		for m := (&weirpb.ToWorker{Message: &weirpb.ToWorker_Accepted{Accepted: a.accepted}}); s.Send(m) == nil; {
			select {
			case m = <-a.commands:
			case <-s.Context().Done():
				return
			}
		}
	}()
	for {
		m, err := s.Recv()
		if err != nil {
			return err
		}
		if hello := m.GetAttach(); hello != nil {
			a.send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_WorkerStarted{WorkerStarted: &weirpb.WorkerStarted{
				WorkerId: hello.WorkerId, UnixAddress: hello.UnixAddress,
			}}})
		} else if f := m.GetFromSubtasks(); f != nil {
			a.send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_FromSubtasks{FromSubtasks: f}})
		}
	}
}
