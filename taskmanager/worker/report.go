package worker

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/taskmanager/exchange"
	"github.com/weirstream/weir/taskmanager/task"
)

// reporter sends the reports of one incarnation's subtasks to the agent.
type reporter struct {
	w           *Worker
	incarnation job.Incarnation
}

var _ task.Reporter = reporter{}

func (w *Worker) reporter(i job.Incarnation) reporter { return reporter{w, i} }

func (r reporter) send(m *weirpb.FromSubtasks) {
	m.JobId, m.Incarnation = string(r.w.o.JobID), uint64(r.incarnation)
	redact(m)
	if !r.w.out.Put(&weirpb.FromWorker{Message: &weirpb.FromWorker_FromSubtasks{FromSubtasks: m}}) {
		r.w.cancel(fmt.Errorf("send to the agent: %w", loop.ErrBehind))
	}
}

// Status implements task.Reporter.
func (r reporter) Status(s *weirpb.SubtaskStatus) {
	r.send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Status{Status: s}})
}

// ackChunk is the size in bytes above which an ack is sent in pieces, and the size of a piece. It
// is far below the limit of gRPC, so that heartbeats can be sent between the pieces.
const ackChunk = 1 << 20

// Ack implements task.Reporter.
func (r reporter) Ack(a *weirpb.CheckpointAck) {
	size := proto.Size(a)
	if size <= ackChunk {
		r.send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Ack{Ack: a}})
		return
	}
	if size > weirpb.MaxMessage { // the JobManager would drop it, and the checkpoint would expire
		op := slices.MaxFunc(a.Operators, func(x, y *metapb.OperatorSnapshot) int {
			return cmp.Compare(proto.Size(x), proto.Size(y))
		})
		r.Decline(&weirpb.CheckpointDecline{
			CheckpointId: a.CheckpointId, Subtask: a.Subtask, Attempt: a.Attempt, Cause: &weirpb.Cause{}, Reason: fmt.Sprintf(
				"the subtask has %d MiB of operator state, most of it in operator %q, "+
					"and a checkpoint takes at most %d MiB from one subtask; use keyed state for data of that size",
				(size+1<<20-1)>>20, op.Uid, weirpb.MaxMessage>>20),
		})
		return
	}
	b, err := proto.Marshal(a)
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: marshal ack of checkpoint %d: %v", a.CheckpointId, err))
	}
	count := (len(b) + ackChunk - 1) / ackChunk
	for i := range count {
		r.send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_AckChunk{AckChunk: &weirpb.CheckpointAckChunk{
			CheckpointId: a.CheckpointId, Subtask: a.Subtask, Index: uint32(i), Count: uint32(count),
			Data: b[i*ackChunk : min((i+1)*ackChunk, len(b))],
		}}})
	}
}

// Decline implements task.Reporter.
func (r reporter) Decline(d *weirpb.CheckpointDecline) {
	r.send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Decline{Decline: d}})
}

// Committed implements task.Reporter.
func (r reporter) Committed(c *weirpb.Committed) {
	r.send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Committed{Committed: c}})
}

// InputEnded implements task.Reporter.
func (r reporter) InputEnded(e *weirpb.InputEnded) {
	r.send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_InputEnded{InputEnded: e}})
}

// Counters reports the counters of one subtask at the end of its input.
func (r reporter) Counters(c *weirpb.Counters) {
	r.report(&weirpb.Report{Subtasks: []*weirpb.Counters{c}})
}

func (r reporter) report(m *weirpb.Report) {
	m.Refused = r.w.network.Refused.Load()
	r.send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Report{Report: m}})
}

// subtaskReporter is the reporter of one attempt.
type subtaskReporter struct {
	reporter
	program *task.Program
}

// warnings is the state of the warnings of all subtasks.
type warnings struct {
	mu    sync.Mutex
	limit stats.WarningLimit
	last  int64 // Warning.time_ns
}

// allow reports whether m is within the limit, and gives it a time of its own.
func (w *warnings) allow(m *weirpb.Warning) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.last = max(w.last+1, m.TimeNs)
	m.TimeNs = w.last
	return w.limit.Allow(time.Unix(0, m.TimeNs), m)
}

// Warning sends m on the stream of the attempt's states, so that it arrives before the attempt's end.
func (r subtaskReporter) Warning(m *weirpb.Warning) {
	if m.Text = shown(m.Text); !r.w.warnings.allow(m) {
		return
	}
	show := r.program.OnWarning
	if m.Notice {
		show = r.program.OnNotice
	}
	if show != nil {
		show(m.Uid, int(m.Subtask), m.Text)
	}
	r.report(&weirpb.Report{Warnings: []*weirpb.Warning{m}})
}

// reportInterval is the time between two reports of the subtasks' counters.
const reportInterval = time.Second

// reportCounters reports the counters of all subtasks every reportInterval, in one report for each
// deployment. The last of these reports also carries the stats of the process. A worker with only
// standby copies sends those alone.
func (w *Worker) reportCounters() {
	w.loop.After(reportInterval, (*Worker).reportCounters)
	if len(w.deployments) == 0 && len(w.copies.of) == 0 {
		return
	}
	p := w.process.Read()
	p.StateIndexBytes = uint64(backend.MappedBytes())
	p.StateLimitBytes, p.ExchangeLimitBytes = uint64(w.memory.state), uint64(w.memory.exchange)
	if len(w.deployments) == 0 {
		w.reporter(0).report(&weirpb.Report{Process: p})
	}
	var stacks task.Stacks
	left := len(w.deployments)
	for _, d := range w.deployments {
		m := &weirpb.Report{Subtasks: make([]*weirpb.Counters, 0, len(d.tasks))}
		for _, t := range d.tasks {
			c := t.Counters()
			c.Waits = t.Waits(&stacks)
			c.DownloadBytes = d.tables.downloadBytes(t.Subtask())
			p.StateBytes += c.StateBytes
			p.ExchangeBytes += c.QueuedInBytes + uint64(c.QueuedOut)*exchange.BufferBytes
			m.Subtasks = append(m.Subtasks, c)
		}
		if left--; left == 0 {
			m.Process = p
		}
		w.reporter(d.incarnation).report(m)
	}
}
