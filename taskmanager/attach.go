package taskmanager

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/proto/weirpb"
)

// serveAgent starts the gRPC server that workers attach to.
func (t *TaskManager) serveAgent() error {
	l := t.cfg.AgentListener
	if l == nil {
		var err error
		if t.sockets, err = network.OpenSocketFolder(t.cfg.Data); err != nil {
			return err
		}
		if err := t.makeFolders(); err != nil {
			return errors.Join(err, t.sockets.Close())
		}
		t.inherited = &inherited{conns: make(chan net.Conn), done: make(chan struct{})}
		l = t.inherited
	}
	t.listenForPresence()
	t.agent = grpc.NewServer(append(t.agentRefused.Options(insecure.NewCredentials()),
		// An inherited connection is open before the program starts, and the program may take long
		// to use it.
		grpc.ConnectionTimeout(attachTimeout),
		grpc.WaitForHandlers(true), grpc.MaxRecvMsgSize(weirpb.MaxMessage), grpc.MaxSendMsgSize(weirpb.MaxMessage))...)
	weirpb.RegisterAgentServiceServer(t.agent, &agentService{tm: t})
	go func() {
		if err := t.agent.Serve(l); err != nil {
			t.log.Error("the server for workers has failed; no worker can start here until the TaskManager is restarted", "cause", err)
		}
	}()
	return nil
}

// listenForPresence opens a TCP port that only accepts and closes connections. When the control
// stream breaks, the JobManager dials this port, and a refused connection proves that this process
// has exited. Without the port, the JobManager treats any broken stream as an exit.
func (t *TaskManager) listenForPresence() {
	if t.cfg.Dial != nil {
		return // the JobManager is not reached over TCP
	}
	l, err := net.Listen("tcp", net.JoinHostPort(t.cfg.Host, "0"))
	if err != nil {
		t.log.Warn("can't open the port that shows that this process is alive; "+
			"a broken connection to the JobManager will restart the tasks here", "cause", err)
		return
	}
	t.presence = l
	go func() {
		for {
			c, err := l.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err == nil {
				c.Close()
			}
		}
	}()
}

func (t *TaskManager) presenceAddress() string {
	if t.presence == nil {
		return ""
	}
	return t.presence.Addr().String()
}

// agentAddress returns the value of weirpb.EnvWorker.
func (t *TaskManager) agentAddress() string {
	if t.sockets == nil {
		return ""
	}
	return filepath.Join(t.sockets.Path, "agent")
}

func (t *TaskManager) closeAgent() {
	t.agent.Stop()
	if t.presence != nil {
		t.presence.Close()
	}
	if t.sockets != nil {
		if err := t.sockets.Close(); err != nil {
			t.log.Warn("the folder of the agent's socket was not removed", "cause", err)
		}
	}
}

type agentService struct {
	weirpb.UnimplementedAgentServiceServer
	tm *TaskManager
}

// Answer receives a worker's response to a request.
func (a *agentService) Answer(stream grpc.ClientStreamingServer[weirpb.AnswerPiece, weirpb.Answered]) error {
	return a.tm.inspections.Answer(stream)
}

// Attach serves the control stream of one worker until the stream ends.
func (a *agentService) Attach(stream grpc.BidiStreamingServer[weirpb.FromWorker, weirpb.ToWorker]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetAttach()
	if hello == nil {
		return status.Error(codes.InvalidArgument, "the first message of a worker must be its attach")
	}
	t, out, by := a.tm, loop.NewQueue[*weirpb.ToWorker](), inheritedBy(stream.Context())
	// Not cancelled with the stream: a worker that was accepted must reach killAfter below.
	w, err := loop.Ask(context.WithoutCancel(stream.Context()), t.loop,
		func(t *TaskManager, respond func(*worker, error)) {
			respond(t.attached(hello, by, out))
		})
	switch {
	case errors.Is(err, loop.ErrClosed):
		return status.Error(codes.Unavailable, "the TaskManager is stopping")
	case err != nil:
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		if err := out.Drain(stream.Context().Done(), stream.Send); err != nil { // then Recv below fails too
			t.log.Debug("send to worker", "worker", hello.WorkerId, "cause", err)
		}
	}()
	defer func() { out.Close(); <-sent }()
	// Once its control stream has ended, the process must exit by itself or be killed.
	defer t.do(func(*TaskManager) { w.killAfter(stopGrace, "its control stream has ended and it has not") })
	for {
		m, err := stream.Recv()
		if err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
		t.do(func(*TaskManager) { w.received(m) })
	}
}

// attached handles the first message of a worker. by is the id of the worker that inherited the
// connection, or 0 if the connection is not inherited. From now on, messages for the worker are put
// into out.
func (t *TaskManager) attached(
	hello *weirpb.AttachWorker, by uint64, out *loop.Queue[*weirpb.ToWorker],
) (*worker, error) {
	w := t.workers[hello.WorkerId]
	switch {
	case w == nil || w.start.JobId != hello.JobId:
		return nil, fmt.Errorf("worker %d of job %s is not expected here", hello.WorkerId, hello.JobId)
	case t.inherited != nil && by != hello.WorkerId:
		return nil, fmt.Errorf("worker %d of job %s has another connection", hello.WorkerId, hello.JobId)
	case w.phase != workerStarting:
		return nil, fmt.Errorf("worker %d is %v and cannot attach", hello.WorkerId, w.phase)
	}
	if err := weirpb.Serves(t.cfg.Version, hello.Version); err != nil {
		w.userError = true
		w.kill(fmt.Sprintf("the TaskManager can't run the job's program: %v; build the job with weir %s", err,
			t.cfg.Version))
		return nil, errors.New(w.reason)
	}
	w.phase, w.out, w.hello = workerBuilding, out, hello
	w.silentTicks = 0
	w.send(&weirpb.ToWorker{LeaderEpoch: t.epoch, Message: &weirpb.ToWorker_Accepted{Accepted: &weirpb.WorkerAccepted{
		Start: w.start, DataDir: w.data, CacheDir: w.cacheDir(), MemoryBytes: uint64(w.memory()),
		HeartbeatTimeoutMs: uint32(t.timeout.Milliseconds()),
	}}})
	return w, nil
}

// received handles a message of the worker.
func (w *worker) received(m *weirpb.FromWorker) {
	if !w.listed() {
		return
	}
	w.silentTicks = 0
	switch m := m.Message.(type) {
	case *weirpb.FromWorker_Attach: // the second attach message, which reports that the program is built
		w.built(m.Attach)
	case *weirpb.FromWorker_Heartbeat:
		w.storeStall.observe(m.Heartbeat.GetStalled())
	case *weirpb.FromWorker_FromSubtasks:
		w.forward(m.FromSubtasks)
	}
}

// forward passes a report of the worker's subtasks on to the JobManager.
func (w *worker) forward(m *weirpb.FromSubtasks) {
	t := w.tm
	if sender := w.foreignSender(m); sender != "" {
		t.agentRefused.Add(1)
		w.userError = true
		w.kill(fmt.Sprintf("worker killed: it sent a report of %s, which does not run in it", sender))
		return
	}
	if w.lostFolder(m) { // the exit is reported instead of m, so that there is one failure
		w.kill(fmt.Sprintf("worker killed: its files in the data folder %s were deleted", t.cfg.Data))
		t.tryDisk(testSize)
		return
	}
	t.agentRefused.Add(w.newlyRefused(m.GetReport()))
	w.remember(m)
	if s := m.GetStatus(); s.GetState() == weirpb.SubtaskStatus_STATE_FAILED {
		t.checkDisk(t.diskCause(s.Cause, s.Failure))
	}
	if d := m.GetDecline(); d != nil {
		if cause := t.diskCause(d.Cause, d.Reason); cause.DiskFailed { // most declines are not about a file
			t.checkDisk(cause)
		}
	}
	out := &weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_FromSubtasks{FromSubtasks: m}}
	if len(m.GetReport().GetWarnings()) > 0 {
		t.warnings.add(out)
	}
	t.send(out)
}

// foreignSender checks that m comes from a subtask that was deployed to this worker. If so it
// returns "", and otherwise the name of the job or subtask that m claims to come from.
func (w *worker) foreignSender(m *weirpb.FromSubtasks) string {
	if m.JobId != w.start.JobId {
		return fmt.Sprintf("job %.40q", m.JobId)
	}
	if s, _, ok := m.About(); ok && w.statuses[keyOf(s)] == nil {
		return "subtask " + w.name(s)
	}
	return ""
}

// newlyRefused is the number of data connections that the worker has refused since its last report.
func (w *worker) newlyRefused(r *weirpb.Report) (n uint64) {
	if r != nil && r.Refused > w.refused {
		n, w.refused = r.Refused-w.refused, r.Refused
	}
	return n
}

// remember stores the parts of m that are needed for metrics and for the registration with the next
// leader.
func (w *worker) remember(m *weirpb.FromSubtasks) {
	switch e := m.Event.(type) {
	case *weirpb.FromSubtasks_Status:
		last := w.statuses[keyOf(e.Status.Subtask)]
		if last == nil || e.Status.Incarnation >= last.Incarnation { // ignore the status of a replaced attempt
			w.statuses[keyOf(e.Status.Subtask)] = e.Status
		}
	case *weirpb.FromSubtasks_InputEnded:
		w.inputEnded[keyOf(e.InputEnded.Subtask)] = e.InputEnded
	case *weirpb.FromSubtasks_Committed:
		w.committed[keyOf(e.Committed.Subtask)] = e.Committed
	case *weirpb.FromSubtasks_Report:
		w.storeReport(e.Report)
	}
}

// built compares the plan that the worker's program built with the submitted plan.
func (w *worker) built(a *weirpb.AttachWorker) {
	if w.phase != workerBuilding {
		return
	}
	if a.PlanDifference != "" || !bytes.Equal(a.PlanSha256, w.start.PlanSha256) {
		w.userError = true
		w.kill(fmt.Sprintf("the program builds another plan here than at submission: %s; "+
			"build must depend on nothing but its arguments and Env.Param", a.PlanDifference))
		return
	}
	w.phase, w.hello, w.pings = workerReady, a, true
	w.tm.stalls = 0
	w.tm.send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_WorkerStarted{
		WorkerStarted: &weirpb.WorkerStarted{
			JobId: w.start.JobId, Pid: a.Pid, DataAddress: a.DataAddress, WorkerId: w.start.WorkerId,
			UnixAddress:     a.UnixAddress,
			ProtocolVersion: a.ProtocolVersion,
		},
	}})
}
