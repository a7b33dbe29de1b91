package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/weirpb"
)

// Leader is the interface through which streams call the dispatcher. Its methods are safe for
// concurrent use and don't block. Those that return a bool return false once the leadership has
// ended.
type Leader interface {
	Epoch() uint64
	// ClusterIncarnation returns the random id that the cluster got when its HA metadata was
	// created. Epochs are only comparable while this id stays the same.
	ClusterIncarnation() string
	// Registered announces a TaskManager that has connected.
	Registered(*TaskManager) bool
	// Received delivers a message from a TaskManager. Heartbeats are only delivered if they report
	// that the TaskManager is stopping or that its health has changed.
	Received(*TaskManager, *weirpb.FromTaskManager) bool
	// Disconnected reports that the stream of a TaskManager has ended.
	Disconnected(tm *TaskManager, cause error)
	// Done returns a channel that is closed when the leadership ends.
	Done() <-chan struct{}
}

// ErrBroken is the cause passed to Leader.Disconnected when the connection broke. The TaskManager
// may have exited, or may reconnect shortly.
var ErrBroken = errors.New("its connection broke")

// Options configures a Service.
type Options struct {
	ClusterID, Version string
	// Private is the path of the checkpoint folder if only this host can access it. It is empty if
	// the folder is shared.
	Private           string
	HeartbeatInterval time.Duration // how often TaskManagers send heartbeats
	HeartbeatTimeout  time.Duration // how long a TaskManager may send nothing
	Objects           *submission.Objects
	// Watch returns a check that fails once the certificate of the stream's TaskManager is no
	// longer accepted. Watch is nil if the cluster does not use TLS.
	Watch func(stream context.Context) func() error
	// Leader returns this process's dispatcher, or nil while the process is not the leader.
	Leader func() Leader
}

// Service is the gRPC service that TaskManagers connect to. Every JobManager runs it. A standby
// refuses registrations, and the TaskManager then tries the next JobManager.
type Service struct {
	weirpb.UnimplementedJobManagerServiceServer
	o         Options
	questions inspect.Requests
}

// New returns a Service for a gRPC server.
func New(o Options) *Service { return &Service{o: o} }

// TaskManager represents the stream of a registered TaskManager.
type TaskManager struct {
	Hello           *weirpb.RegisterTaskManager
	Since           time.Time
	cancel          context.CancelCauseFunc // ends the stream
	lastMessage     atomic.Int64            // time of the last message, in Unix nanoseconds
	refusedCommands atomic.Uint64           // see Refused
	refusedMessages atomic.Uint64           // see RefusedMessages
	refusedRequests atomic.Uint64           // see RefusedRequests
	process         atomic.Pointer[weirpb.Process]

	problem string // health problem in the last heartbeat; owned by the stream's reader

	out *loop.Queue[*weirpb.ToTaskManager]

	questions *inspect.Requests // shared with the Service

	fetches map[string]bool // digests passed to Fetch; owned by the leader's loop
}

// ID returns the id of the TaskManager's process.
func (t *TaskManager) ID() string { return t.Hello.TaskmanagerId }

// LastHeard returns the time at which the last message from the TaskManager arrived.
func (t *TaskManager) LastHeard() time.Time { return time.Unix(0, t.lastMessage.Load()) }

// Refused returns the total number of commands from deposed leaders that the TaskManager has
// refused (I2).
func (t *TaskManager) Refused() uint64 { return t.refusedCommands.Load() }

// RefusedRequests returns the total number of requests that the TaskManager has refused on the
// socket that its workers connect to.
func (t *TaskManager) RefusedRequests() uint64 { return t.refusedRequests.Load() }

// Process returns the resource usage of the TaskManager and its workers, which may be a few seconds
// old. It returns nil until a heartbeat has carried these metrics.
func (t *TaskManager) Process() *weirpb.Process { return t.process.Load() }

// Refuse counts a message from the TaskManager that was refused as invalid.
func (t *TaskManager) Refuse() { t.refusedMessages.Add(1) }

// RefusedMessages returns the number of calls of Refuse.
func (t *TaskManager) RefusedMessages() uint64 { return t.refusedMessages.Load() }

// Send queues m without blocking. If the queue is full because the TaskManager is not reading, the
// stream is closed and the TaskManager counts as lost.
func (t *TaskManager) Send(m *weirpb.ToTaskManager) {
	if !t.out.Put(m) {
		t.cancel(loop.ErrBehind)
	}
}

// maxFetches limits the digests that a session remembers, because each upgrade adds one. It is far above
// the number of programs that run at a time, whose requests are repeated when it is reached.
const maxFetches = 10_000

// Fetch tells the TaskManager to prefetch the job binary with the digest sum. It does nothing for a
// digest that was requested before, or for an empty one, as in local mode. Only the leader's loop
// may call it.
func (t *TaskManager) Fetch(epoch uint64, sum []byte) {
	if len(sum) == 0 || t.fetches[string(sum)] {
		return
	}
	if t.fetches == nil || len(t.fetches) >= maxFetches {
		t.fetches = map[string]bool{}
	}
	t.fetches[string(sum)] = true
	t.Send(&weirpb.ToTaskManager{
		LeaderEpoch: epoch, Message: &weirpb.ToTaskManager_FetchBinary{FetchBinary: &weirpb.FetchBinary{Sha256: sum}},
	})
}

// Ask sends a request to the TaskManager, or to its worker if m names a job, and returns the
// streamed response. See inspect.Requests.Ask.
func (t *TaskManager) Ask(ctx context.Context, epoch uint64, m *weirpb.Ask) (io.ReadCloser, error) {
	return t.questions.Ask(ctx, m, func(m *weirpb.Ask) {
		t.Send(&weirpb.ToTaskManager{LeaderEpoch: epoch, Message: &weirpb.ToTaskManager_Ask{Ask: m}})
	})
}

// Answer implements weirpb.JobManagerServiceServer. It receives the response to an Ask.
func (s *Service) Answer(stream grpc.ClientStreamingServer[weirpb.AnswerPiece, weirpb.Answered]) error {
	return s.questions.Answer(stream)
}

// End ends the stream.
func (t *TaskManager) End(cause error) { t.cancel(cause) }

// Connect implements weirpb.JobManagerServiceServer. It registers a TaskManager and serves its
// stream until the stream ends.
func (s *Service) Connect(stream grpc.BidiStreamingServer[weirpb.FromTaskManager, weirpb.ToTaskManager]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetRegister()
	if hello == nil {
		return status.Error(codes.InvalidArgument, "the first message of a TaskManager must be its registration")
	}
	l := s.o.Leader()
	if reason, final := s.refusal(l, hello); reason != "" {
		return stream.Send(&weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_Refused{
			Refused: &weirpb.RegistrationRefused{Reason: reason, Final: final}}})
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	tm := &TaskManager{
		Hello: hello, Since: time.Now(), cancel: cancel, out: loop.NewQueue[*weirpb.ToTaskManager](),
		questions: &s.questions,
	}
	tm.Send(&weirpb.ToTaskManager{LeaderEpoch: l.Epoch(), Message: &weirpb.ToTaskManager_Registered{
		Registered: &weirpb.Registered{
			ClusterIncarnation:  l.ClusterIncarnation(),
			HeartbeatIntervalMs: uint32(s.o.HeartbeatInterval / time.Millisecond),
			HeartbeatTimeoutMs:  uint32(s.o.HeartbeatTimeout / time.Millisecond),
			SendsDrainStatus:    true,
		},
	}})
	if !l.Registered(tm) {
		return status.Error(codes.Unavailable, "this JobManager no longer leads")
	}
	go s.sendTo(ctx, l, tm, stream)
	l.Disconnected(tm, s.readFrom(ctx, l, tm, stream))
	return nil
}

// refusal returns the reason to refuse a registration, or "" to accept it. final is true if
// retrying can't help.
func (s *Service) refusal(l Leader, hello *weirpb.RegisterTaskManager) (reason string, final bool) {
	mismatch := weirpb.Serves(s.o.Version, hello.Version)
	switch {
	case l == nil:
		return "it does not lead", false
	case hello.ClusterId != "" && hello.ClusterId != s.o.ClusterID:
		return fmt.Sprintf("the TaskManager is of cluster %q, this is cluster %q; start it with --cluster-id %s",
			hello.ClusterId, s.o.ClusterID, s.o.ClusterID), true
	case errors.Is(mismatch, weirpb.ErrTooNew):
		return fmt.Sprintf("%v; upgrade the JobManagers first: the TaskManager waits, and keeps its workers",
			mismatch), false
	case mismatch != nil:
		return fmt.Sprintf("%v; start the TaskManager with weir %s", mismatch, s.o.Version), true
	case hello.Slots == 0 || hello.TaskmanagerId == "":
		return "the registration names no slots or no id", true
	case !hello.Local && hello.Machine != host.ID() && network.IsLoopback(hello.Host):
		return fmt.Sprintf("the TaskManager runs on another host and says that it is reached at %s; "+
			"start it with --host and an address of its own", hello.Host), true
	case s.o.Private != "" && !hello.Local && hello.Machine != host.ID():
		return fmt.Sprintf(
			"the TaskManager runs on another host, and checkpoints lie in %s, a folder of this host alone; "+
				"set high-availability.storageDir or execution.checkpointing.dir to a folder that all hosts share",
			s.o.Private), true
	}
	return "", false
}

// sendTo sends the queued messages and the leader's heartbeats until the stream or the leadership
// ends.
func (s *Service) sendTo(
	ctx context.Context, l Leader, tm *TaskManager,
	stream grpc.BidiStreamingServer[weirpb.FromTaskManager, weirpb.ToTaskManager],
) {
	// The leader's heartbeats only keep the TaskManager from looking for another leader, so two per
	// timeout are enough. Sending one every HeartbeatInterval would be expensive with 1,000
	// TaskManagers.
	beat := time.NewTicker(s.o.HeartbeatTimeout / 2)
	defer beat.Stop()
	valid := func() error { return nil }
	if s.o.Watch != nil {
		valid = s.o.Watch(stream.Context())
	}
	for {
		messages, _ := tm.out.Take()
		for _, m := range messages {
			if err := stream.Send(m); err != nil {
				tm.cancel(fmt.Errorf("%w: %w", ErrBroken, err))
				return
			}
		}
		select {
		case <-tm.out.Ready():
		case <-beat.C:
			if err := valid(); err != nil {
				tm.cancel(fmt.Errorf("%w: its certificate %w", ErrBroken, err)) // it may reconnect with a new one
				return
			}
			tm.Send(&weirpb.ToTaskManager{
				LeaderEpoch: l.Epoch(), Message: &weirpb.ToTaskManager_Heartbeat{Heartbeat: &weirpb.Heartbeat{}},
			})
		case <-l.Done():
			tm.cancel(errDeposed)
			return
		case <-ctx.Done():
			return
		}
	}
}

// readFrom delivers the TaskManager's messages to l until the stream ends or the heartbeat timeout
// expires. It returns the cause.
func (s *Service) readFrom(
	ctx context.Context, l Leader, tm *TaskManager,
	stream grpc.BidiStreamingServer[weirpb.FromTaskManager, weirpb.ToTaskManager],
) error {
	timeout := s.o.HeartbeatTimeout
	silence := loop.NewWatchdog(timeout, func() { tm.cancel(fmt.Errorf("no heartbeat for %v", timeout)) })
	defer silence.Stop()
	broken := make(chan error, 1)
	go func() { // exits when the stream ends
		for {
			m, err := stream.Recv()
			if err != nil {
				broken <- err
				return
			}
			silence.Reset()
			if !tm.handleMessage(l, m) {
				broken <- errDeposed
				return
			}
		}
	}()
	select {
	case err := <-broken:
		switch {
		case errors.Is(err, io.EOF):
			return errors.New("it closed the stream")
		case context.Cause(ctx) != nil && !errors.Is(context.Cause(ctx), context.Canceled):
			return context.Cause(ctx)
		case status.Code(err) == codes.Canceled || status.Code(err) == codes.Unavailable:
			return ErrBroken
		}
		return err
	case <-ctx.Done():
		if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
			return cause
		}
		// When a connection breaks, gRPC cancels the stream's context before Recv returns an error.
		return ErrBroken
	}
}

var errDeposed = errors.New("this JobManager no longer leads")

// handleMessage processes one message from the TaskManager. It returns false if l is no longer the
// leader.
func (t *TaskManager) handleMessage(l Leader, m *weirpb.FromTaskManager) bool {
	t.lastMessage.Store(time.Now().UnixNano())
	if beat := m.GetHeartbeat(); beat != nil {
		t.refusedCommands.Store(beat.Refused)
		t.refusedRequests.Store(beat.RefusedRequests)
		if beat.Process != nil {
			t.process.Store(beat.Process)
		}
		changed := beat.Problem != t.problem
		t.problem = beat.Problem
		if !beat.Stopping && !changed {
			return true
		}
	}
	return l.Received(t, m)
}

// chunkSize is the size of the messages of FetchObject. It is large enough for high throughput and
// far below weirpb.MaxMessage.
const chunkSize = 256 << 10

// FetchObject implements weirpb.JobManagerServiceServer. It streams a stored object, such as a job
// binary.
func (s *Service) FetchObject(
	r *weirpb.FetchObjectRequest, stream grpc.ServerStreamingServer[weirpb.ObjectChunk],
) error {
	f, _, err := s.o.Objects.Get(r.Sha256)
	if err != nil {
		return status.Error(codes.NotFound, err.Error())
	}
	defer f.Close()
	buf := make([]byte, chunkSize)
	for {
		n, err := f.Read(buf)
		if n > 0 {
			if err := stream.Send(&weirpb.ObjectChunk{Data: buf[:n]}); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return status.Error(codes.Internal, fmt.Sprintf("read object %x: %v", r.Sha256, err))
		}
	}
}
