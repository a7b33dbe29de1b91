package worker_test

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/taskmanager/worker"
)

const jobID = job.ID("0123456789abcdef0123456789abcdef")

// agent is a scripted agent with one real worker, in a synctest bubble.
type agent struct {
	weirpb.UnimplementedAgentServiceServer
	t       *testing.T
	dir     string
	plan    *metapb.Plan // as submitted
	graph   *job.Graph
	refuse  string
	hello   chan *weirpb.AttachWorker
	from    chan *weirpb.FromSubtasks
	adopted chan *weirpb.FromSubtasks
	loading chan *weirpb.FromSubtasks                           // PreloadProgress and Preloaded
	listen  func(network, address string) (net.Listener, error) // listens for records; nil selects an in-memory listener
	to      chan *weirpb.ToWorker                               // closing it ends the stream
	gate    chan struct{}                                       // user code waits here
	ended   chan error
	replay  *weirpb.Replay // of the next deployment
}

func (a *agent) Attach(s grpc.BidiStreamingServer[weirpb.FromWorker, weirpb.ToWorker]) error {
	if _, err := s.Recv(); err != nil {
		return err
	}
	if a.refuse != "" {
		return status.Error(codes.FailedPrecondition, a.refuse)
	}
	if err := s.Send(&weirpb.ToWorker{Message: &weirpb.ToWorker_Accepted{Accepted: &weirpb.WorkerAccepted{
		DataDir: a.dir, CacheDir: a.dir + "/cache/own", MemoryBytes: 64 << 20,
		Start: &weirpb.StartWorker{JobId: string(jobID), JobName: "orders", Plan: a.plan, Config: []*metapb.Setting{
			{Key: "state.backend.type", Value: "heap"},
		}},
	}}}); err != nil {
		return err
	}
	go func() {
		for {
			m, err := s.Recv()
			if err != nil {
				return
			}
			if h := m.GetAttach(); h != nil {
				a.hello <- h
			} else if f := m.GetFromSubtasks(); f.GetStatus() != nil {
				a.from <- f
			} else if f.GetAdopted() != nil {
				a.adopted <- f
			} else if f.GetPreloadProgress() != nil || f.GetPreloaded() != nil {
				a.loading <- f
			}
		}
	}()
	for {
		select {
		case m, ok := <-a.to:
			if !ok {
				return nil
			}
			if err := s.Send(m); err != nil {
				return err
			}
		case <-s.Context().Done():
			return nil
		}
	}
}

// gated is a sink whose writers block until gate is closed: user code that does not return.
type gated struct{ gate chan struct{} }

func (g gated) NewWriter(*weir.Setup) (weir.Writer[uint64], error) { return g, nil }

func (g gated) Write(uint64) error {
	<-g.gate
	return nil
}

func inBubble(t *testing.T, setup func(*agent), test func(t *testing.T, a *agent)) {
	t.Helper()
	withJob(t, func(env *weir.Env, a *agent) {
		env.From("in", generator.Range(1000, func(i uint64) uint64 { return i })).To("out", gated{a.gate})
	}, setup, test)
}

func withJob(t *testing.T, build func(*weir.Env, *agent), setup func(*agent), test func(t *testing.T, a *agent)) {
	t.Helper()
	dir := t.TempDir()
	if err := os.Mkdir(dir+"/checkpoints", 0o755); err != nil { // as the JobManager does
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		a := &agent{
			t: t, dir: dir, gate: make(chan struct{}), hello: make(chan *weirpb.AttachWorker, 1),
			from: make(chan *weirpb.FromSubtasks, 1000), adopted: make(chan *weirpb.FromSubtasks, 9),
			to: make(chan *weirpb.ToWorker), ended: make(chan error, 1), loading: make(chan *weirpb.FromSubtasks, 10_000),
		}
		plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, func(env *weir.Env) error {
			build(env, a)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		a.plan = plan
		if a.graph, err = job.NewGraph(plan, 1); err != nil {
			t.Fatal(err)
		}
		if setup != nil {
			setup(a)
		}
		l := bufconn.Listen(1 << 16)
		server := grpc.NewServer()
		weirpb.RegisterAgentServiceServer(server, a)
		go func() { _ = server.Serve(l) }()
		ctx, cancel := context.WithCancel(t.Context())
		data := new(network.Memory)
		if a.listen == nil {
			a.listen = data.Listen
		}
		go func() {
			a.ended <- worker.Run(ctx, worker.Options{
				JobID: jobID, WorkerID: 3, NewProgram: program, TCP: "w3", Listen: a.listen, Dial: data.Dial,
				DialAgent: func(ctx context.Context) (net.Conn, error) { return l.DialContext(ctx) },
			})
		}()
		test(t, a)
		cancel()
		select {
		case <-a.gate:
		default:
			close(a.gate)
		}
		synctest.Wait()
		server.Stop()
	})
}

func (a *agent) command(c *weirpb.ToSubtasks) { a.commandOf(1, c) }

// commandOf sends a command of the leader with the given epoch.
func (a *agent) commandOf(epoch uint64, c *weirpb.ToSubtasks) {
	c.JobId = string(jobID)
	a.to <- &weirpb.ToWorker{LeaderEpoch: epoch, Message: &weirpb.ToWorker_ToSubtasks{ToSubtasks: c}}
}

func (a *agent) deploy(incarnation uint64) {
	d := &weirpb.Deploy{
		Incarnation: incarnation, Attempt: &weirpb.Attempt{Epoch: 1, N: uint32(incarnation)}, Secret: "s",
		ClusterId: "weir", CheckpointDir: a.dir + "/checkpoints", Replay: a.replay,
	}
	d.StateIds = restore.AllocateStateIDs(restore.StateIDs{}, a.plan).IDs
	for _, v := range a.graph.Vertices {
		d.Parallelism = append(d.Parallelism, &metapb.VertexParallelism{
			Vertex: uint32(v.ID), Parallelism: uint32(v.Parallelism),
		})
	}
	for _, s := range a.graph.Subtasks() {
		ref := &weirpb.SubtaskRef{Vertex: uint32(s.Vertex), Subtask: uint32(s.Index)}
		d.Subtasks = append(d.Subtasks, &weirpb.SubtaskDeployment{Subtask: ref})
		d.Workers = append(d.Workers, &weirpb.WorkerLocation{
			Vertices: []uint32{ref.Vertex}, Subtasks: []uint32{ref.Subtask}, WorkerId: 3, DataAddress: "w3",
			Machine: "h",
		})
	}
	a.command(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: d}})
}

func (a *agent) cancel(incarnation uint64) {
	a.command(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Cancel{Cancel: &weirpb.CancelAttempts{
		Incarnation: incarnation, Reason: "test",
	}}})
}

// statuses waits until all goroutines are blocked, and returns how often each state was reported
// for an incarnation.
func (a *agent) statuses(incarnation uint64) map[weirpb.SubtaskStatus_State]int {
	a.t.Helper()
	synctest.Wait()
	n := map[weirpb.SubtaskStatus_State]int{}
	for {
		select {
		case f := <-a.from:
			if s := f.GetStatus(); f.Incarnation == incarnation {
				if s.Incarnation != incarnation || s.Attempt.GetN() != uint32(incarnation) {
					a.t.Errorf("status %v in incarnation %d", s, incarnation)
				}
				n[s.State]++
			}
		default:
			return n
		}
	}
}

const (
	running  = weirpb.SubtaskStatus_STATE_RUNNING
	canceled = weirpb.SubtaskStatus_STATE_CANCELED
)

func (a *agent) built() {
	a.t.Helper()
	if h := <-a.hello; h.PlanDifference != "" || h.DataAddress != "w3" || len(h.PlanSha256) == 0 {
		a.t.Fatalf("the worker sent %v", h)
	}
}

func TestAttachRefused(t *testing.T) {
	inBubble(t, func(a *agent) { a.refuse = "worker 3 is not expected here" }, func(t *testing.T, a *agent) {
		if err := <-a.ended; err == nil || !strings.Contains(err.Error(), a.refuse) {
			t.Errorf("run: %v", err)
		}
	})
}

func TestPlanMismatch(t *testing.T) {
	inBubble(t, func(a *agent) {
		a.plan = proto.CloneOf(a.plan)
		a.plan.Operators[len(a.plan.Operators)-1].Uid = "another"
	}, func(t *testing.T, a *agent) {
		if h := <-a.hello; !strings.Contains(h.PlanDifference, `"another"`) || h.DataAddress != "" {
			t.Errorf("the worker sent %v", h)
		}
	})
}

// TestHostAtFault checks that, if the host lacks a resource, the worker ends with that error. It
// does not report an error of the program, which may run on another host.
func TestHostAtFault(t *testing.T) {
	inBubble(t, func(a *agent) {
		a.listen = func(string, string) (net.Listener, error) { return nil, syscall.EMFILE }
	}, func(t *testing.T, a *agent) {
		if err := <-a.ended; !errors.Is(err, syscall.EMFILE) || len(a.hello) > 0 {
			t.Errorf("run: %v, and the worker has reported its program %d times", err, len(a.hello))
		}
	})
}

// TestAgentLost checks that a worker ends when its agent closes the stream.
func TestAgentLost(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, a *agent) {
		a.built()
		close(a.to)
		if err := <-a.ended; err == nil || !strings.Contains(err.Error(), "stream from the agent") {
			t.Errorf("run: %v", err)
		}
	})
}

// TestWaitingDeploy checks that a new attempt starts only after the goroutines of the old one have
// returned (I2).
func TestWaitingDeploy(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, a *agent) {
		all := len(a.graph.Subtasks())
		a.built()
		a.deploy(1)
		if n := a.statuses(1); n[running] != all {
			t.Fatalf("statuses %v, want %d running", n, all)
		}
		a.deploy(1) // a repeated command
		a.cancel(1)
		a.deploy(2)
		<-time.After(time.Second) // less than the grace
		if n := a.statuses(2); len(n) > 0 {
			t.Fatalf("I2: the new attempt reports %v while the old one runs", n)
		}
		close(a.gate)
		if n := a.statuses(2); n[running] != all {
			t.Errorf("statuses %v, want %d running", n, all)
		}
		a.cancel(2)
		<-time.After(3 * time.Second) // the grace is over, and the worker must not end
		select {
		case err := <-a.ended:
			t.Errorf("the worker has ended: %v", err)
		default:
		}
	})
}

// TestStuckAttempt checks that, if user code does not return, the worker ends.
func TestStuckAttempt(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, a *agent) {
		a.built()
		a.deploy(1)
		a.statuses(1)
		a.cancel(1)
		began := time.Now()
		a.deploy(2)
		err := <-a.ended
		if err == nil || !strings.Contains(err.Error(), "has not returned in 2s") {
			t.Errorf("run: %v", err)
		}
		if d := time.Since(began); d != 4*time.Second { // 2 s for the old attempt, 2 s to close
			t.Errorf("the worker ended after %v", d)
		}
	})
}

// TestCancelledWhileWaiting checks that a deployment that is cancelled while it waits is reported
// as cancelled, and never starts.
func TestCancelledWhileWaiting(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, a *agent) {
		all := len(a.graph.Subtasks())
		a.built()
		a.deploy(1)
		a.statuses(1)
		a.cancel(1)
		a.deploy(2)
		a.cancel(2)
		if n := a.statuses(2); n[canceled] != all || len(n) != 1 {
			t.Errorf("statuses %v, want %d canceled", n, all)
		}
		close(a.gate)
		if n := a.statuses(2); len(n) > 0 {
			t.Errorf("a cancelled deployment has started: %v", n)
		}
		select {
		case err := <-a.ended:
			t.Errorf("the worker has ended: %v", err)
		default:
		}
	})
}

// TestFailingDeploy checks that, if a deployment fails, all of its subtasks are reported as failed.
func TestFailingDeploy(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, a *agent) {
		a.built()
		a.graph.Vertices = a.graph.Vertices[:0:0]
		sub := &weirpb.SubtaskRef{Vertex: 77}
		a.command(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: &weirpb.Deploy{
			Incarnation: 1, Attempt: &weirpb.Attempt{N: 1}, CheckpointDir: "no-such-scheme://x",
			Subtasks: []*weirpb.SubtaskDeployment{{Subtask: sub}}}}})
		if n := a.statuses(1); n[weirpb.SubtaskStatus_STATE_FAILED] != 1 {
			t.Errorf("statuses %v, want one failed", n)
		}
	})
}

// TestNoFolder checks that, if the checkpoint folder is missing on a host, the deployment fails,
// and the worker does not create it.
func TestNoFolder(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, a *agent) {
		all, folder := len(a.graph.Subtasks()), a.dir+"/checkpoints"
		a.built()
		if err := os.Rename(folder, folder+"-away"); err != nil {
			t.Fatal(err)
		}
		a.deploy(1)
		if n := a.statuses(1); n[weirpb.SubtaskStatus_STATE_FAILED] != all {
			t.Errorf("statuses %v, want %d failed", n, all)
		}
		if err := os.Rename(folder+"-away", folder); err != nil {
			t.Fatal(err)
		}
		a.deploy(2)
		if n := a.statuses(2); n[running] != all {
			t.Errorf("with the folder: statuses %v, want %d running", n, all)
		}
	})
}

// TestFormerLeader checks that the worker, like the agent, refuses commands of a former leader
// (I2).
func TestFormerLeader(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, a *agent) {
		all := len(a.graph.Subtasks())
		a.built()
		a.deploy(1)
		if n := a.statuses(1); n[running] != all {
			t.Fatalf("statuses %v, want %d running", n, all)
		}
		a.commandOf(2,
			&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Adopt{Adopt: &weirpb.Adopt{Incarnation: 1, LeaderEpoch: 2}}})
		if m := <-a.adopted; m.Incarnation != 1 || m.GetAdopted().LeaderEpoch != 2 {
			t.Errorf("the worker sent %v", m)
		}
		a.cancel(1) // of epoch 1
		if n := a.statuses(1); len(n) > 0 {
			t.Errorf("a former leader ended the attempt: %v", n)
		}
		close(a.gate)
		a.commandOf(2, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Cancel{Cancel: &weirpb.CancelAttempts{
			Incarnation: 1, Reason: "test",
		}}})
		if n := a.statuses(1); n[canceled] != all {
			t.Errorf("statuses %v, want %d canceled", n, all)
		}
	})
}
