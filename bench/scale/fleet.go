package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// Fleet is many TaskManagers that run nothing.
type Fleet struct {
	Address  string // of the JobManager
	Size     int
	Slots    int           // of each
	Counters time.Duration // how often a worker reports on its subtasks
	// UIDs are the operators of each vertex, as its acks name them.
	UIDs []string
	// Identity is the certificate of all TaskManagers; nil: without TLS.
	Identity *identity.Identity
	// StateBytes is the size of what each subtask keeps inline in an ack.
	StateBytes int

	mu      sync.Mutex
	agents  []*agent
	started map[uint64]bool // checkpoints whose barrier has been seen: all subtasks ack
}

// Run plays the TaskManagers until ctx is done, or one fails.
func (f *Fleet) Run(ctx context.Context) error {
	f.started = map[uint64]bool{}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var all sync.WaitGroup
	for i := range f.Size {
		a := &agent{fleet: f, id: fmt.Sprintf("tm-%d", i)}
		f.agents = append(f.agents, a)
	}
	for _, a := range f.agents {
		all.Go(func() {
			if err := a.run(ctx); err != nil && ctx.Err() == nil {
				cancel(fmt.Errorf("played TaskManager %s: %w", a.id, err))
			}
		})
	}
	all.Wait()
	if cause := context.Cause(ctx); cause != context.Canceled { //nolint:errorlint // it is ours
		return cause
	}
	return nil
}

// barrier: a source of the job has got one. It runs through the job in no time.
func (f *Fleet) barrier(c *weirpb.TriggerCheckpoint) {
	f.mu.Lock()
	again := f.started[c.CheckpointId]
	f.started[c.CheckpointId] = true
	f.mu.Unlock()
	if again {
		return
	}
	for _, a := range f.agents {
		a.ack(c)
	}
}

// agent is one TaskManager with its worker.
type agent struct {
	fleet *Fleet
	id    string

	mu     sync.Mutex
	stream grpc.BidiStreamingClient[weirpb.FromTaskManager, weirpb.ToTaskManager]
	job    string
	worker uint64
	deploy *weirpb.Deploy // what runs
}

// dataAddress is that of all workers: nobody connects.
const dataAddress = "10.200.100.100:45678"

// reconnect is the pause before an agent looks for a leader again, as a real one does at first.
const reconnect = 50 * time.Millisecond

// run finds a leader again and again until ctx is done, or it is refused permanently.
func (a *agent) run(ctx context.Context) error {
	creds := insecure.NewCredentials()
	if id := a.fleet.Identity; id != nil {
		creds = credentials.NewTLS(id.Client(identity.JobManager))
	}
	conn, err := grpc.NewClient("passthrough:///"+a.fleet.Address, grpc.WithTransportCredentials(creds),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(weirpb.MaxMessage), grpc.ForceCodecV2(newCodec())),
		grpc.WithStaticStreamWindowSize(weirpb.Window), grpc.WithStaticConnWindowSize(weirpb.Window))
	if err != nil {
		return err
	}
	defer conn.Close()
	reporting := false
	for ctx.Err() == nil {
		stream, err := weirpb.NewJobManagerServiceClient(conn).Connect(ctx)
		if err == nil {
			if err = a.register(stream); err == nil && !reporting {
				reporting = true
				go a.report(ctx)
			}
			for err == nil {
				var m *weirpb.ToTaskManager
				if m, err = stream.Recv(); err == nil {
					err = a.handle(m)
				}
			}
		}
		if errors.Is(err, errRefused) {
			return err
		}
		loop.Pause(ctx, reconnect)
	}
	return nil
}

var errRefused = errors.New("refused")

// register begins a stream with what runs here.
func (a *agent) register(stream grpc.BidiStreamingClient[weirpb.FromTaskManager, weirpb.ToTaskManager]) error {
	hello := &weirpb.RegisterTaskManager{
		ProtocolVersion: weirpb.ProtocolVersion, TaskmanagerId: a.id, Host: "127.0.0.1", Slots: uint32(a.fleet.Slots), ClusterId: "weir", Local: true,
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if d := a.deploy; d != nil {
		w := &weirpb.RunningWorker{JobId: a.job, WorkerId: a.worker, Pid: 1, DataAddress: dataAddress, Ready: true, Slots: uint32(a.fleet.Slots)}
		for _, s := range d.Subtasks {
			w.Subtasks = append(w.Subtasks, runs(d, s))
		}
		hello.Workers = append(hello.Workers, w)
	}
	a.stream = stream
	return stream.Send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_Register{Register: hello}})
}

func runs(d *weirpb.Deploy, s *weirpb.SubtaskDeployment) *weirpb.SubtaskStatus {
	return &weirpb.SubtaskStatus{Subtask: s.Subtask, Attempt: d.Attempt, Incarnation: d.Incarnation, State: weirpb.SubtaskStatus_STATE_RUNNING}
}

func (a *agent) say(m *weirpb.FromTaskManager) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.stream.Send(m)
}

func (a *agent) tell(incarnation uint64, m *weirpb.FromSubtasks) error {
	m.JobId, m.Incarnation = a.job, incarnation
	return a.say(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_FromSubtasks{FromSubtasks: m}})
}

// report sends the counters of the subtasks, or a heartbeat while there are none, as an agent
// does. What is said while nobody leads is lost.
func (a *agent) report(ctx context.Context) {
	beat, counters := time.NewTicker(time.Second), time.NewTicker(a.fleet.Counters)
	defer beat.Stop()
	defer counters.Stop()
	for n := uint64(0); ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-beat.C:
			if a.deployed() == nil {
				_ = a.say(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_Heartbeat{Heartbeat: &weirpb.Heartbeat{}}})
			}
		case <-counters.C:
			d := a.deployed()
			r := &weirpb.Report{}
			for _, s := range d.GetSubtasks() {
				r.Subtasks = append(r.Subtasks, &weirpb.Counters{Vertex: s.Subtask.Vertex, Subtask: s.Subtask.Subtask, Epoch: d.Attempt.Epoch, Attempt: d.Attempt.N,
					RecordsIn: n, RecordsOut: n, BusyMs: n, IdleMs: n})
			}
			if d != nil {
				_ = a.tell(d.Incarnation, &weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Report{Report: r}})
			}
		}
	}
}

func (a *agent) deployed() *weirpb.Deploy {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.deploy
}

func (a *agent) handle(m *weirpb.ToTaskManager) error {
	switch c := m.Message.(type) {
	case *weirpb.ToTaskManager_Refused:
		if c.Refused.Final {
			return fmt.Errorf("%w: %s", errRefused, c.Refused.Reason)
		}
		return errors.New(c.Refused.Reason) // nobody leads yet
	case *weirpb.ToTaskManager_StartWorker:
		a.job, a.worker = c.StartWorker.JobId, c.StartWorker.WorkerId
		return a.say(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_WorkerStarted{WorkerStarted: &weirpb.WorkerStarted{
			JobId: a.job, WorkerId: c.StartWorker.WorkerId, Pid: 1, DataAddress: dataAddress,
		}}})
	case *weirpb.ToTaskManager_ToSubtasks:
		if t := c.ToSubtasks.GetTrigger(); t != nil {
			a.fleet.barrier(t)
		}
		if d := c.ToSubtasks.GetDeploy(); d != nil {
			return a.start(d)
		}
		if d := c.ToSubtasks.GetAdopt(); d != nil {
			return a.tell(d.Incarnation, &weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Adopted{Adopted: &weirpb.Adopted{LeaderEpoch: d.LeaderEpoch}}})
		}
	}
	return nil
}

func (a *agent) start(d *weirpb.Deploy) error {
	a.mu.Lock()
	a.deploy = d
	a.mu.Unlock()
	for _, s := range d.Subtasks {
		if err := a.tell(d.Incarnation, &weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Status{Status: runs(d, s)}}); err != nil {
			return err
		}
	}
	return nil
}

// ack acks a checkpoint for all subtasks here, each with an inline run.
func (a *agent) ack(c *weirpb.TriggerCheckpoint) {
	d := a.deployed()
	for _, s := range d.GetSubtasks() {
		vertex := s.Subtask.GetVertex()
		parallelism := int(d.Parallelism[vertex].Parallelism)
		groups := stream.RangeOf(int(s.Subtask.GetSubtask()), parallelism)
		snapshot := &metapb.SubtaskSnapshot{
			Index: s.Subtask.GetSubtask(), FirstGroup: uint32(groups.First), LastGroup: uint32(groups.Last), Watermark: math.MinInt64,
		}
		if a.fleet.StateBytes > 0 {
			snapshot.OperatorStates = []*metapb.OperatorState{{
				Name: "position", Kind: metapb.StateKind_STATE_KIND_SPLIT_LIST, Entries: [][]byte{make([]byte, a.fleet.StateBytes)},
			}}
		}
		_ = a.tell(d.Incarnation, &weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Ack{Ack: &weirpb.CheckpointAck{
			CheckpointId: c.CheckpointId, Subtask: s.Subtask, Attempt: d.Attempt, Timings: &weirpb.CheckpointTimings{},
			Operators: []*metapb.OperatorSnapshot{{Uid: a.fleet.UIDs[vertex], Parallelism: uint32(parallelism), Subtasks: []*metapb.SubtaskSnapshot{snapshot}}},
		}}}) // run sees that the stream has broken
	}
}
