package jobmanager

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
	"github.com/weirstream/weir/stream"
)

// world is the test fixture: a JobManager with an in-memory HA store, injectable faults and
// scripted TaskManagers. It runs in a synctest bubble, so time is virtual and leaked goroutines
// fail the test.
type world struct {
	t         *testing.T
	dir       string
	store     *ha.Memory
	manager   *JobManager
	rpc       atomic.Pointer[bufconn.Listener] // replaced on restart, concurrently with TaskManagers dialing it
	cancel    context.CancelFunc
	ended     chan error
	tms       []*scriptedTM
	retain    time.Duration // how long ended jobs are kept; 0 = the default
	block     taskmanagers.PlacementConfig
	prepare   func(*JobManager) // changes the JobManager before it runs; may be nil
	version   string            // Weir version of the JobManager
	settings  map[string]string // cluster configuration
	binary    []byte            // digest of the jobs' binary; nil simulates local mode
	readsFail atomic.Bool       // if set, reads from the checkpoint store fail
	tries     atomic.Int64      // counts those failed reads
	openFails atomic.Bool       // if set, opening the checkpoint store fails
	failingOp atomic.Value      // the storetest.Op that fails in the checkpoint store
	faults    atomic.Pointer[storetest.Fault]
	log       bytes.Buffer // the JobManager's log; guarded by logging
	logging   sync.Mutex
}

// faultyStore wraps a checkpoint store and fails reads, lists or deletes as its world specifies.
type faultyStore struct {
	objstore.Store
	w *world
}

func (s faultyStore) Open(ctx context.Context, name string) (objstore.Reader, error) {
	if s.w.readsFail.Load() {
		return nil, fmt.Errorf("open %s: read tcp 10.0.0.5:%d->10.0.0.9:443: connection reset by peer", name,
			40000+s.w.tries.Add(1))
	}
	return s.Store.Open(ctx, name)
}

func (s faultyStore) Delete(ctx context.Context, names ...string) error {
	if len(names) > 0 && s.w.failingOp.Load() == storetest.Delete {
		return fmt.Errorf("delete %q: connection refused", names)
	}
	return s.Store.Delete(ctx, names...)
}

func (s faultyStore) List(ctx context.Context, prefix string) iter.Seq2[objstore.Info, error] {
	if s.w.failingOp.Load() == storetest.List {
		return func(yield func(objstore.Info, error) bool) {
			yield(objstore.Info{}, errors.New("list: connection refused"))
		}
	}
	return s.Store.List(ctx, prefix)
}

func (s faultyStore) RemoveFolder() error { return s.Store.(*objstore.FS).RemoveFolder() }

func (s faultyStore) Sweep(ctx context.Context, prefix string, before time.Time) (int, error) {
	return s.Store.(*objstore.FS).Sweep(ctx, prefix, before)
}

type lockedWriter struct {
	mu *sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}

// logged returns the number of log lines that contain all of parts.
func (w *world) logged(parts ...string) (n int) {
	w.logging.Lock()
	defer w.logging.Unlock()
	for line := range strings.Lines(w.log.String()) {
		all := true
		for _, p := range parts {
			all = all && strings.Contains(line, p)
		}
		if all {
			n++
		}
	}
	return n
}

// depose revokes the leadership and waits until the JobManager leads again with a higher epoch.
func (w *world) depose() {
	w.t.Helper()
	_, epoch, _ := w.manager.Leader(w.t.Context())
	w.store.Depose()
	w.nextEpoch(epoch)
}

func (w *world) nextEpoch(after ha.Epoch) {
	w.t.Helper()
	w.until("the next epoch leads", func() bool {
		_, e, err := w.manager.Leader(w.t.Context())
		return err == nil && e > after && w.manager.Leads()
	})
}

// inWorld runs test in a new world whose JobManager is already leading.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, dir: dir, store: ha.NewMemory()}
		w.startManager()
		test(t, w)
		w.store.SetFault(nil)
		for _, tm := range w.tms {
			tm.leave()
		}
		w.stopManager()
	})
}

func (w *world) startManager() {
	w.t.Helper()
	w.rpc.Store(bufconn.Listen(1 << 16))
	var to io.Writer = &lockedWriter{&w.logging, &w.log}
	if os.Getenv("WEIR_LOG") != "" {
		to = io.MultiWriter(to, os.Stderr)
	}
	m, err := New(Config{
		HA: w.store, Storage: w.dir, RPC: w.rpc.Load(), Version: w.version, RetainFor: w.retain, Blocklist: w.block,
		Settings: w.settings, Log: slog.New(slog.NewTextHandler(to, nil)), Self: &metapb.LeaderRecord{Process: "first"},
	})
	if err != nil {
		w.t.Fatal(err)
	}
	m.stores = func(folder string) (objstore.Store, error) {
		if w.openFails.Load() {
			return nil, errors.New("stale file handle")
		}
		s, err := objstore.Parse(folder)
		if f := w.faults.Load(); f != nil {
			return storetest.New(s, *f), err
		}
		return faultyStore{s, w}, err
	}
	if w.prepare != nil {
		w.prepare(m)
	}
	ctx, cancel := context.WithCancel(context.Background())
	w.manager, w.cancel, w.ended = m, cancel, make(chan error, 1)
	go func() { w.ended <- m.Run(ctx) }()
	synctest.Wait()
}

func (w *world) stopManager() {
	w.t.Helper()
	w.cancel()
	if err := <-w.ended; err != nil {
		w.t.Errorf("run: %v", err)
	}
}

// fault injects err into the next n HA transactions that write a key with the substring part. If
// apply is true, these transactions take effect anyway. The returned counter shows how many were
// affected.
func (w *world) fault(part string, n int, apply bool, err error) (hits *atomic.Int64) {
	hits = new(atomic.Int64)
	w.store.SetFault(func(t ha.Txn) (bool, error) {
		for _, e := range t.Puts {
			if strings.Contains(e.Key, part) && hits.Load() < int64(n) {
				hits.Add(1)
				return apply, err
			}
		}
		return false, nil
	})
	return hits
}

const testJob = job.ID("0123456789abcdef0123456789abcdef")

func testPlan() *metapb.Plan {
	return &metapb.Plan{Name: "orders", Operators: []*metapb.Operator{
		{Uid: "in", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
		{Uid: "out", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Inputs: []*metapb.Input{
			{Distribution: metapb.Distribution_DISTRIBUTION_HASH},
		}},
	}}
}

func (w *world) submit(settings ...string) error {
	_, err := w.submitJob(testJob, api.Restore{}, settings...)
	return err
}

// submitJob submits the test plan under id. Each setting has the form "key=value".
func (w *world) submitJob(id job.ID, from api.Restore, settings ...string) (warnings []string, err error) {
	values := map[string]string{"parallelism.default": "1", "execution.checkpointing.interval": "1 s"}
	for _, s := range settings {
		k, v, _ := strings.Cut(s, "=")
		values[k] = v
	}
	_, warnings, err = w.manager.Submit(w.t.Context(), Submission{
		ID: id, Plan: testPlan(), BinarySHA256: w.binary, Settings: values, Restore: from,
	})
	return warnings, err
}

func (w *world) mustSubmit(settings ...string) {
	w.t.Helper()
	if err := w.submit(settings...); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) view() *api.Job {
	w.t.Helper()
	return w.viewOf(testJob)
}

func (w *world) viewOf(id job.ID) *api.Job {
	w.t.Helper()
	j, err := w.manager.API().Job(w.t.Context(), id)
	if err != nil {
		w.t.Fatal(err)
	}
	return j
}

// wait waits until testJob has ended and returns its result.
func (w *world) wait() *metapb.JobResult {
	w.t.Helper()
	r, err := w.manager.Wait(w.t.Context(), testJob)
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// until advances virtual time until ok returns true. It fails the test after one hour.
func (w *world) until(what string, ok func() bool) {
	w.t.Helper()
	for range 36000 {
		synctest.Wait()
		if ok() {
			return
		}
		<-time.After(100 * time.Millisecond) // virtual time
	}
	w.t.Fatalf("timed out waiting until %s", what)
}

// running waits until testJob and all its subtasks are RUNNING.
func (w *world) running() {
	w.t.Helper()
	w.until("the job runs", func() bool {
		j := w.view()
		for _, v := range j.Vertices {
			for _, s := range v.Subtasks {
				if s.State != "RUNNING" {
					return false
				}
			}
		}
		return j.State == "RUNNING"
	})
}

// checkpoints waits until testJob has completed at least n checkpoints.
func (w *world) checkpoints(n int) {
	w.t.Helper()
	w.until("checkpoints", func() bool { return w.view().Checkpoints.Completed >= n })
}

// scriptedTM is a fake TaskManager that also simulates its workers and subtasks.
type scriptedTM struct {
	w    *world
	id   string
	stop context.CancelFunc
	over chan struct{}

	mu       sync.Mutex
	log      []string
	job      string // job id of the last worker started
	planSum  []byte // the plan hash of that worker
	runID    string // of the last deployment
	workers  map[uint64]bool
	jobs     map[uint64]string         // job id by worker id
	deployed map[uint64]*weirpb.Deploy // by incarnation
	send     func(*weirpb.FromTaskManager)
	hangUp   context.CancelFunc // ends the current stream

	// Tests set the following fields, with mu held, to script the TaskManager's behaviour.
	reports         bool   // report subtasks when registering, so that they can be adopted
	presenceAddress string // address that the JobManager dials to check for liveness
	exited          []*weirpb.WorkerExited
	ignoresAdopt    bool                 // don't confirm adoptions
	fails           string               // if set, report the first subtask as failed with this cause
	ends            bool                 // if set, sources reach the end of their input
	silent          bool                 // if set, subtasks ignore commands
	chunks          bool                 // send acks in chunks
	refuses         stream.BarrierKind   // checkpoints of this kind are declined
	table           []byte               // broadcast state of the operator "out"; may be nil
	owned           []*metapb.OwnedFile  // files that the sink lists in its acks
	runs            []*metapb.Run        // runs that it lists
	queued          *metapb.ChannelState // in-flight records in the sink's checkpoints; may be nil
	ignores         string               // barriers of this kind never arrive
	args            []string             // program arguments of the last worker started
	editHello       func(*weirpb.RegisterTaskManager)
	plans           func(*weirpb.MakePlan) (*weirpb.ProgramPlan, error) // handles MakePlan; no response if nil
	lines           func(context.Context, io.Writer) error              // handles ReadLines; no response if nil
	frozen          bool                                                // it neither sends heartbeats nor reconnects
}

// join starts a TaskManager with one slot and lets it register.
func (w *world) join(id string) *scriptedTM {
	tm := &scriptedTM{
		w: w, id: id, over: make(chan struct{}), workers: map[uint64]bool{}, jobs: map[uint64]string{},
		deployed: map[uint64]*weirpb.Deploy{},
	}
	ctx, cancel := context.WithCancel(context.Background())
	tm.stop = cancel
	w.tms = append(w.tms, tm)
	go tm.run(ctx)
	synctest.Wait()
	return tm
}

// leave stops the TaskManager permanently.
func (tm *scriptedTM) leave() {
	tm.stop()
	<-tm.over
}

// reconnect closes the current stream, after which the TaskManager registers again.
func (tm *scriptedTM) reconnect() {
	tm.set(func() { tm.hangUp() })
}

// set calls f with tm.mu held.
func (tm *scriptedTM) set(f func()) {
	tm.mu.Lock()
	defer tm.mu.Unlock()
	f()
}

// saw returns the number of received commands whose log line starts with prefix.
func (tm *scriptedTM) saw(prefix string) (n int) {
	tm.set(func() {
		for _, line := range tm.log {
			if strings.HasPrefix(line, prefix) {
				n++
			}
		}
	})
	return n
}

// commands returns the log of the commands received so far.
func (tm *scriptedTM) commands() (log []string) {
	tm.set(func() { log = slices.Clone(tm.log) })
	return log
}

// run keeps a stream to the JobManager open until ctx is done, like a real agent.
func (tm *scriptedTM) run(ctx context.Context) {
	defer close(tm.over)
	for ctx.Err() == nil {
		tm.session(ctx)
		loop.Pause(ctx, 50*time.Millisecond)
	}
}

// session registers and then handles commands until the stream ends.
func (tm *scriptedTM) session(ctx context.Context) {
	conn, err := grpc.NewClient("passthrough:///jm", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return tm.w.rpc.Load().DialContext(ctx)
		}))
	if err != nil {
		panic(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	client := weirpb.NewJobManagerServiceClient(conn)
	s, err := client.Connect(ctx)
	if err != nil {
		return
	}
	hello := &weirpb.RegisterTaskManager{
		ProtocolVersion: weirpb.ProtocolVersion, TaskmanagerId: tm.id, Host: "h", Slots: 1, ClusterId: "weir",
	}
	var sending sync.Mutex
	say := func(m *weirpb.FromTaskManager) {
		sending.Lock()
		defer sending.Unlock()
		_ = s.Send(m) // a broken stream is noticed by Recv
	}
	tm.set(func() {
		for id := range tm.workers {
			r := &weirpb.RunningWorker{JobId: tm.jobs[id]}
			if tm.reports {
				tm.inventory(r, id)
			}
			hello.Workers = append(hello.Workers, r)
		}
		hello.Exited, tm.exited = tm.exited, nil
		hello.PresenceAddress = tm.presenceAddress
		tm.send, tm.hangUp = say, cancel
		if tm.editHello != nil {
			tm.editHello(hello)
		}
	})
	say(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_Register{Register: hello}})
	isFrozen := func() (frozen bool) {
		tm.set(func() { frozen = tm.frozen })
		return frozen
	}
	go func() {
		for ctx.Err() == nil {
			loop.Pause(ctx, time.Second)
			if !isFrozen() {
				say(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_Heartbeat{Heartbeat: &weirpb.Heartbeat{}}})
			}
		}
	}()
	for {
		m, err := s.Recv()
		if err != nil {
			if isFrozen() {
				<-ctx.Done()
			}
			return
		}
		tm.mu.Lock()
		tm.handle(m)
		plans, lines := tm.plans, tm.lines
		tm.mu.Unlock()
		if q := m.GetAsk(); q.GetReadLines() != nil && lines != nil {
			go inspect.Reply(ctx, client, q.Id, lines)
		}
		if q := m.GetAsk(); q.GetProbeStore() != nil {
			go inspect.Reply(ctx, client, q.Id, func(context.Context, io.Writer) error { return nil })
		}
		if q := m.GetAsk(); q.GetMakePlan() != nil && plans != nil {
			go inspect.Reply(ctx, client, q.Id, func(_ context.Context, w io.Writer) error {
				made, err := plans(q.GetMakePlan())
				if err != nil {
					return err
				}
				b, err := proto.Marshal(made)
				if err == nil {
					_, err = w.Write(b)
				}
				return err
			})
		}
	}
}

// inventory adds the subtasks of the given worker to r, for a registration. tm.mu must be held.
func (tm *scriptedTM) inventory(r *weirpb.RunningWorker, id uint64) {
	r.WorkerId, r.Ready, r.Slots, r.DataAddress, r.Pid = id, true, 1, tm.id+":1", 1
	for _, d := range tm.deployed {
		for _, s := range d.Subtasks {
			r.Subtasks = append(r.Subtasks, &weirpb.SubtaskStatus{
				Subtask: s.Subtask, Attempt: d.Attempt, Incarnation: d.Incarnation,
				State: weirpb.SubtaskStatus_STATE_RUNNING,
			})
			// The status that reported the failure of "fail" may have been lost with the connection.
			failed := tm.fails != "" || slices.Contains(tm.args, "fail")
			if last := r.Subtasks[len(r.Subtasks)-1]; failed && len(r.Subtasks) == 1 {
				last.State, last.Failure = weirpb.SubtaskStatus_STATE_FAILED, cmp.Or(tm.fails, "a mistake")
			}
			if tm.ends {
				r.Ended = append(r.Ended, &weirpb.InputEnded{Subtask: s.Subtask, Attempt: d.Attempt})
			}
		}
	}
}

func (tm *scriptedTM) note(format string, args ...any) {
	tm.log = append(tm.log, fmt.Sprintf(format, args...))
}

func (tm *scriptedTM) handle(m *weirpb.ToTaskManager) {
	switch c := m.Message.(type) {
	case *weirpb.ToTaskManager_Registered:
		tm.note("registered by epoch %d", m.LeaderEpoch)
	case *weirpb.ToTaskManager_StartWorker:
		tm.note("start %d", c.StartWorker.WorkerId)
		tm.job, tm.planSum, tm.args = c.StartWorker.JobId, c.StartWorker.PlanSha256, c.StartWorker.Args
		tm.workers[c.StartWorker.WorkerId], tm.jobs[c.StartWorker.WorkerId] = true, c.StartWorker.JobId
		tm.send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_WorkerStarted{
			WorkerStarted: &weirpb.WorkerStarted{
				JobId: c.StartWorker.JobId, WorkerId: c.StartWorker.WorkerId, DataAddress: tm.id + ":1", Pid: 1},
		}})
	case *weirpb.ToTaskManager_DrainStatus:
		tm.note("drained: %v, no target: %v", c.DrainStatus.Drained, c.DrainStatus.NoTarget)
	case *weirpb.ToTaskManager_FetchBinary:
		tm.note("fetch %s", c.FetchBinary.Sha256)
	case *weirpb.ToTaskManager_StopWorker:
		tm.note("stop %d: %s", c.StopWorker.WorkerId, c.StopWorker.Reason)
		for id := range tm.workers {
			if tm.jobs[id] == c.StopWorker.JobId && (c.StopWorker.WorkerId == 0 || c.StopWorker.WorkerId == id) {
				tm.exit(id, c.StopWorker.Reason)
			}
		}
	case *weirpb.ToTaskManager_ToSubtasks:
		if a := c.ToSubtasks.GetAborted(); a != nil {
			tm.note("abort %d to %d", a.FirstId, a.CheckpointId)
		}
		if a := c.ToSubtasks.GetAdopt(); a != nil {
			tm.note("adopt incarnation %d: %d subtasks", a.Incarnation, len(a.Subtasks))
			if !tm.ignoresAdopt {
				tm.sendFromSubtask(a.Incarnation, &weirpb.FromSubtasks{
					Event: &weirpb.FromSubtasks_Adopted{Adopted: &weirpb.Adopted{LeaderEpoch: a.LeaderEpoch}},
				})
			}
		}
		tm.subtasks(c.ToSubtasks)
	}
}

// exit removes a worker and reports its exit. tm.mu must be held.
func (tm *scriptedTM) exit(id uint64, reason string) {
	delete(tm.workers, id)
	if len(tm.workers) == 0 {
		clear(tm.deployed)
	}
	tm.send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_WorkerExited{WorkerExited: &weirpb.WorkerExited{
		JobId: tm.jobs[id], WorkerId: id, Reason: reason}}})
}

// sendFromSubtask sends m on behalf of a subtask of the incarnation inc.
func (tm *scriptedTM) sendFromSubtask(inc uint64, m *weirpb.FromSubtasks) {
	m.JobId, m.Incarnation = tm.job, inc
	tm.send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_FromSubtasks{FromSubtasks: m}})
}

func (tm *scriptedTM) status(d *weirpb.Deploy, s *weirpb.SubtaskRef, state weirpb.SubtaskStatus_State) {
	tm.sendFromSubtask(d.Incarnation,
		&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Status{Status: &weirpb.SubtaskStatus{
			Subtask: s, Attempt: d.Attempt, Incarnation: d.Incarnation, State: state}}})
}

// subtasks simulates how the subtasks react to a command.
func (tm *scriptedTM) subtasks(m *weirpb.ToSubtasks) {
	if c := m.GetDeploy(); c != nil {
		tm.note("deploy incarnation %d restored %d", c.Incarnation, c.RestoredCheckpoint)
		if c.Stopped {
			tm.note("deploy stopped")
		}
		tm.deployed[c.Incarnation], tm.runID = c, c.RunId
		for _, s := range c.Subtasks {
			tm.status(c, s.Subtask, weirpb.SubtaskStatus_STATE_INITIALIZING)
			tm.status(c, s.Subtask, weirpb.SubtaskStatus_STATE_RUNNING)
			ended := len(s.Operators) > 0 && s.Operators[0].Ended
			if tm.ends || ended {
				tm.inputEnded(c, s.Subtask)
			}
		}
		if slices.Contains(tm.args, "fail") {
			tm.sendFromSubtask(c.Incarnation,
				&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Status{Status: &weirpb.SubtaskStatus{
					Subtask: c.Subtasks[0].Subtask, Attempt: c.Attempt, Incarnation: c.Incarnation,
					State: weirpb.SubtaskStatus_STATE_FAILED, Failure: "a mistake"}}})
		}
		return
	}
	inc := m.GetDrain().GetIncarnation() + m.GetTrigger().GetIncarnation() + m.GetCompleted().GetIncarnation() +
		m.GetCancel().GetIncarnation()
	d := tm.deployed[inc]
	if d == nil || tm.silent {
		return
	}
	if c := m.GetTrigger(); c != nil {
		tm.note("trigger %v", stream.BarrierKind(c.Kind))
		if tm.ignores == stream.BarrierKind(c.Kind).String() {
			return
		}
		if tm.refuses == stream.BarrierKind(c.Kind) {
			tm.sendFromSubtask(inc,
				&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Decline{Decline: &weirpb.CheckpointDecline{
					CheckpointId: c.CheckpointId, Subtask: d.Subtasks[0].Subtask, Attempt: d.Attempt,
					Reason: "disk full"}}})
			return
		}
	}
	for _, s := range d.Subtasks {
		switch c := m.Command.(type) {
		case *weirpb.ToSubtasks_Drain:
			if s.Subtask.GetVertex() == 0 {
				tm.note("drain")
			}
			tm.inputEnded(d, s.Subtask)
		case *weirpb.ToSubtasks_Trigger:
			tm.ack(d, s.Subtask, c.Trigger)
		case *weirpb.ToSubtasks_Completed:
			tm.note("completed %d terminal %v", c.Completed.CheckpointId, c.Completed.Terminal)
			if c.Completed.Terminal {
				tm.sendFromSubtask(inc,
					&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Committed{Committed: &weirpb.Committed{
						CheckpointId: c.Completed.CheckpointId, Subtask: s.Subtask, Attempt: d.Attempt}}})
				tm.status(d, s.Subtask, weirpb.SubtaskStatus_STATE_FINISHED)
			}
		case *weirpb.ToSubtasks_Cancel:
			tm.note("cancel incarnation %d", inc)
			tm.status(d, s.Subtask, weirpb.SubtaskStatus_STATE_CANCELED)
		}
	}
	if m.GetCancel() != nil {
		delete(tm.deployed, inc)
	}
}

func (tm *scriptedTM) inputEnded(d *weirpb.Deploy, s *weirpb.SubtaskRef) {
	tm.sendFromSubtask(d.Incarnation, &weirpb.FromSubtasks{
		Event: &weirpb.FromSubtasks_InputEnded{InputEnded: &weirpb.InputEnded{Subtask: s, Attempt: d.Attempt}},
	})
}

// end makes the sources of all current and future deployments reach the end of their input.
func (tm *scriptedTM) end() {
	tm.set(func() {
		tm.ends = true
		for _, d := range tm.deployed {
			for _, s := range d.Subtasks {
				tm.inputEnded(d, s.Subtask)
			}
		}
	})
}

// ack acknowledges a checkpoint on behalf of the subtask s.
func (tm *scriptedTM) ack(d *weirpb.Deploy, s *weirpb.SubtaskRef, c *weirpb.TriggerCheckpoint) {
	uid := []string{"in", "out"}[s.GetVertex()]
	snapshot := &metapb.SubtaskSnapshot{
		Index: s.GetSubtask(), Ended: c.Kind == uint32(stream.TerminalBarrier), Watermark: -1 << 63,
	}
	if uid == "out" {
		snapshot.Results = []*metapb.Result{{Name: "records", Value: &metapb.Result_Sum{Sum: 42}}}
		snapshot.Owned = tm.owned
		snapshot.Runs = tm.runs
		if tm.queued != nil && c.Kind == uint32(stream.CheckpointBarrier) {
			snapshot.ChannelStates = []*metapb.ChannelState{tm.queued}
		}
		if tm.table != nil && snapshot.Index == 0 {
			snapshot.OperatorStates = []*metapb.OperatorState{
				{Name: "table", Kind: metapb.StateKind_STATE_KIND_BROADCAST, Entries: [][]byte{tm.table}},
			}
		}
	}
	a := &weirpb.CheckpointAck{
		CheckpointId: c.CheckpointId, Subtask: s, Attempt: d.Attempt, Operators: []*metapb.OperatorSnapshot{
			{Uid: uid, Parallelism: 1, Subtasks: []*metapb.SubtaskSnapshot{snapshot}}},
	}
	if !tm.chunks {
		tm.sendFromSubtask(d.Incarnation, &weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Ack{Ack: a}})
		return
	}
	b, err := proto.Marshal(a)
	if err != nil {
		panic(err)
	}
	pieces := slices.Collect(slices.Chunk(b, 5))
	piece := func(inc uint64, i int) {
		tm.sendFromSubtask(inc,
			&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_AckChunk{AckChunk: &weirpb.CheckpointAckChunk{
				CheckpointId: c.CheckpointId, Subtask: s, Index: uint32(i), Count: uint32(len(pieces)),
				Data: pieces[i]}}})
	}
	for i := range pieces {
		piece(d.Incarnation, i)
		piece(d.Incarnation-1, 0) // interleave a chunk from a replaced attempt
	}
}

// metadataFiles returns the _metadata files of testJob's checkpoints, oldest first.
func (w *world) metadataFiles() []string {
	w.t.Helper()
	names, err := filepath.Glob(filepath.Join(w.dir, "checkpoints", string(testJob), "chk-*", "_metadata"))
	if err != nil || len(names) == 0 {
		w.t.Fatalf("_metadata files: %v, %v", names, err)
	}
	slices.SortFunc(names, func(a, b string) int { return len(a) - len(b) + strings.Compare(a, b) })
	return names
}
