package task

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// waitAfter is how long a call or an error must have lasted to be reported. Healthy servers respond,
// and clients reconnect, in less time.
const waitAfter = 5 * time.Second

// call is the kind of code that the loop has called last.
type call uint32

const (
	noCall call = iota
	callOpen
	callWrite // any work that may pass a record to a sink
	callPrepare
	callCommit
	callClose
)

var callNames = [...]string{"", "Open", "Write", "Prepare", "Commit", "Close"}

// callOf returns the call for a reason of Task.doing.
func callOf(reason string) call {
	switch reason {
	case inOpen:
		return callOpen
	case inPrepare:
		return callPrepare
	case inCommit:
		return callCommit
	}
	return callWrite
}

// monitor implements operator.Monitor, and finds the operators that wait for another system.
//
// The loop counts its steps: turns, batches and calls of hooks. It does nothing for single records.
// Instead, Task.Waits raises Attention, which makes the loop end its batch before the next record.
// So if the count stands still nevertheless, the loop is inside the work for one record.
type monitor struct {
	t     *Task
	steps atomic.Uint64
	call  atomic.Uint32

	mu sync.Mutex
	// Guarded by mu.
	seen    uint64    // steps, as Waits has read it last
	since   time.Time // when Waits has first read that value
	servers []server
}

// server is what an operator has passed to Runtime.Waiting.
type server struct {
	operator *metapb.Operator
	name     string
	err      string    // "": none
	since    time.Time // of the first of an unbroken series of errors
}

// begins notes that the loop begins a step of kind c.
func (m *monitor) begins(c call) {
	if call(m.call.Load()) != c {
		m.call.Store(uint32(c))
	}
	m.steps.Add(1)
}

// warningReporter is an optional interface of a Reporter. Its method is called from any goroutine.
type warningReporter interface{ Warning(w *weirpb.Warning) }

// Warn implements operator.Monitor.
func (m *monitor) Warn(uid, text string) { m.send(uid, &weirpb.Warning{Text: text}) }

// Notice tells the user a fact about the operator that is not a fault. Each attempt may repeat it;
// the job shows it once.
func (l *Linker) Notice(text string) {
	l.t.rt.Log.Info(text)
	l.t.monitor.send(l.UID(), &weirpb.Warning{Text: text, Notice: true})
}

// send adds the origin and the time to w, and reports it.
func (m *monitor) send(uid string, w *weirpb.Warning) {
	if r, ok := m.t.o.Reporter.(warningReporter); ok {
		w.Uid = m.operator(uid).Uid
		w.Subtask = uint32(m.t.o.Subtask.Index)
		w.TimeNs = m.t.o.Now().UnixNano()
		r.Warning(w)
	}
}

// Waiting implements operator.Monitor.
func (m *monitor) Waiting(uid, name string, err error) {
	now := server{operator: m.operator(uid), name: name}
	if err != nil {
		now.err, now.since = cmp.Or(err.Error(), "an error without a text"), m.t.o.Now()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.IndexFunc(m.servers, func(s server) bool { return s.operator == now.operator })
	if i < 0 {
		m.servers = append(m.servers, now)
		return
	}
	if now.err != "" && m.servers[i].err != "" {
		now.since = m.servers[i].since
	}
	m.servers[i] = now
}

// operator returns the operator of the plan that users know as uid: for an enumerator that is its
// source. The head of the chain stands for an unknown uid.
func (m *monitor) operator(uid string) *metapb.Operator {
	all := m.t.o.Graph.Plan.Operators
	for _, uid := range []string{uid, m.t.UID()} {
		uid = cmp.Or(job.EnumeratorOf(uid), uid)
		if i := slices.IndexFunc(all, func(op *metapb.Operator) bool { return op.Uid == uid }); i >= 0 {
			return all[i]
		}
	}
	return m.t.o.Graph.Head(m.t.o.Subtask.Vertex)
}

// runningOperator reads Runtime.Operator from another goroutine than the loop's. An atomic store
// would cost each operator some nanoseconds for each record. The read is safe without one: it is of
// one aligned word, so it returns a value that was stored, and that value is only used if the loop
// has stood still for seconds.
//
//go:norace
//go:noinline
func runningOperator(rt *operator.Runtime) int32 { return rt.Operator }

// blocked returns the sink that the loop is in, or the source that it is opening; nil if there is none.
func (m *monitor) blocked(c call) *metapb.Operator {
	t := m.t
	n := runningOperator(t.rt)
	if c == noCall || n < 0 || int(n) >= len(t.vertex.Operators) {
		return nil
	}
	op := m.operator(t.o.Graph.Plan.Operators[t.vertex.Operators[n]].Uid)
	if op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK || op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE && c == callOpen {
		return op
	}
	return nil
}

// Waits returns the operators that have been blocked in one call, or have had an error from their
// server, for waitAfter. It must be called about once a second, from any goroutine.
func (t *Task) Waits() (all []*weirpb.Wait) {
	select {
	case <-t.returned:
		return nil
	default:
	}
	m, now := &t.monitor, t.o.Now()
	c := call(m.call.Load())
	blocked, steps := m.blocked(c), m.steps.Load()
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case steps != m.seen || blocked == nil:
		m.seen, m.since = steps, now
	case now.Sub(m.since) >= waitAfter:
		all = append(all, newWait(blocked, m.since, now))
		all[0].Call = callNames[c]
	}
	if blocked != nil {
		t.attend() // a turn that finds Attention raised relies on a wake-up
	}
	for _, s := range m.servers {
		switch lasts := s.err != "" && now.Sub(s.since) >= waitAfter; {
		case len(all) > 0 && all[0].Uid == s.operator.Uid:
			if lasts && s.since.Before(m.since) {
				all[0].SinceMs, all[0].DurationMs = s.since.UnixMilli(), uint64(now.Sub(s.since).Milliseconds())
			}
			all[0].Server, all[0].Error = s.name, s.err
		case lasts:
			w := newWait(s.operator, s.since, now)
			w.Server, w.Error = s.name, s.err
			all = append(all, w)
		}
	}
	return all
}

func newWait(op *metapb.Operator, since, now time.Time) *weirpb.Wait {
	return &weirpb.Wait{Uid: op.Uid, Kind: op.Kind, SinceMs: since.UnixMilli(), DurationMs: uint64(now.Sub(since).Milliseconds())}
}
