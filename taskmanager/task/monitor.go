package task

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// waitAfter is how long a call or an error must have lasted to be reported. Healthy servers respond,
// and clients reconnect, in less time.
const waitAfter = 5 * time.Second

// longCall is how long a call of any operator must have lasted to be reported with its stack.
const longCall = 30 * time.Second

// call is the kind of code that the loop has called last.
type call uint32

const (
	noCall call = iota // the loop sleeps, or restores state
	callOpen
	callWrite // any work that may pass a record to a sink
	callPrepare
	callCommit
	callClose
	callPoll
	callTimer
	// The remaining ones are only reported.
	callProcess // callWrite in an operator that is not a sink
	callRequest // the function of an asynchronous operator
	callState   // Weir's own access to state
)

var callNames = [...]string{"", "Open", "Write", "Prepare", "Commit", "Close", "Poll", "OnTimer", "Process", "Request", "State"}

// callOf returns the call for a reason of Task.doing.
func callOf(reason string) call {
	switch reason {
	case inOpen:
		return callOpen
	case inPrepare:
		return callPrepare
	case inCommit:
		return callCommit
	case inPoll:
		return callPoll
	case inTimer:
		return callTimer
	}
	return callWrite
}

// monitor implements operator.Monitor, and finds the operators that wait for another system or
// are in a long call.
//
// The loop counts its steps: turns, batches and calls of hooks. It does nothing for single records.
// Instead, Task.Waits raises Attention, which makes the loop end its batch before the next record.
// So if the count stands still nevertheless, the loop is inside the work for one record.
type monitor struct {
	t         *Task
	steps     atomic.Uint64
	call      atomic.Uint32
	goroutine atomic.Uint64 // the loop's

	mu sync.Mutex
	// Guarded by mu.
	loop     watch
	requests map[*instance]*watch // of the oldest request of each asynchronous operator
	servers  []server
}

// watch follows a number that stays the same while one call lasts.
type watch struct {
	seen     uint64
	since    time.Time     // when Waits has first read that value
	stack    stack         // nil until the call has lasted for longCall
	captured time.Duration // how long it had lasted when stack was captured
}

// observe returns for how long the number has been n. It calls capture after longCall, and again
// whenever the time has doubled. 0 stands for no call.
func (w *watch) observe(n uint64, now time.Time, capture func() stack) time.Duration {
	if n != w.seen || n == 0 {
		*w = watch{seen: n, since: now}
	}
	lasted := now.Sub(w.since)
	if lasted >= max(longCall, 2*w.captured) {
		w.stack, w.captured = capture(), lasted
	}
	return lasted
}

// server is what an operator has passed to Runtime.Waiting.
type server struct {
	operator *metapb.Operator
	name     string
	awaits   weirpb.Awaited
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
	now := server{operator: m.operator(uid), name: name, awaits: awaitedBy(err)}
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

// awaitedBy returns what a sink waits for, according to the error that it has passed to Waiting.
func awaitedBy(err error) weirpb.Awaited {
	if _, ok := errors.AsType[connector.AwaitsSourceCommit](err); ok {
		return weirpb.Awaited_AWAITED_SOURCE_COMMIT
	}
	if _, ok := errors.AsType[connector.AwaitsRowCorrection](err); ok {
		return weirpb.Awaited_AWAITED_ROW_CORRECTION
	}
	return weirpb.Awaited_AWAITED_UNSPECIFIED
}

// operator returns the operator of the plan that users know as uid: for an enumerator that is its
// source. The head of the chain stands for an unknown uid.
func (m *monitor) operator(uid string) *metapb.Operator {
	all := m.t.o.Graph.Plan.Operators
	for _, uid := range []string{uid, m.t.UID()} {
		uid = job.OwnerOf(uid)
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

// blocked returns the call that the loop has been in for long, or nil. Sinks, and sources that are
// being opened, usually wait for another system, so they are reported sooner.
func (m *monitor) blocked(now time.Time, stacks *Stacks) *weirpb.Wait {
	t := m.t
	c := call(m.call.Load())
	if c == noCall {
		return nil
	}
	op := m.operator(t.UID())
	n := runningOperator(t.rt)
	inOperator := n >= 0 && int(n) < len(t.vertex.Operators)
	if inOperator {
		op = m.operator(t.o.Graph.Plan.Operators[t.vertex.Operators[n]].Uid)
	}
	sink := op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK
	external := inOperator && (sink || op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE && c == callOpen)
	lasted := m.loop.observe(m.steps.Load(), now, func() stack { return stacks.of(m.goroutine.Load()) })
	if external || lasted > 0 {
		t.attend() // a turn that finds Attention raised relies on a wake-up
	}
	if lasted < waitAfter || lasted < longCall && !external {
		return nil
	}
	first := m.loop.stack.userFrame()
	forRecord := c == callWrite || n > 0 && (c == callTimer || c == callPoll) // only the head has these calls
	switch {
	case m.loop.stack.inState():
		c, first = callState, slices.IndexFunc(m.loop.stack, isWeir)
	case forRecord && sink:
		c = callWrite
	case forRecord:
		c = callProcess
	}
	w := newWait(op, m.loop.since, now)
	w.Call, w.Stack = callNames[c], m.loop.stack.around(first)
	return w
}

// requester is an optional interface of an operator.Asynchronous; see requests.Requests.Oldest.
type requester interface{ Oldest() uint64 }

// oldestRequests returns the number of the oldest open request of each asynchronous operator.
func (t *Task) oldestRequests() map[*instance]uint64 {
	chain := t.linked.Load()
	if chain == nil {
		return nil
	}
	all := map[*instance]uint64{}
	for _, in := range *chain {
		if r, ok := in.async.(requester); ok {
			all[in] = r.Oldest()
		}
	}
	return all
}

// longRequest returns the wait for request n of an asynchronous operator, or nil if it is recent.
func (m *monitor) longRequest(in *instance, n uint64, now time.Time, stacks *Stacks) *weirpb.Wait {
	if m.requests == nil {
		m.requests = map[*instance]*watch{}
	}
	r := cmp.Or(m.requests[in], &watch{})
	m.requests[in] = r
	if r.observe(n, now, func() stack { return stacks.ofRequest(m.goroutine.Load()) }) < longCall {
		return nil
	}
	w := newWait(in.plan, r.since, now)
	w.Call, w.Stack = callNames[callRequest], r.stack.around(r.stack.userFrame())
	return w
}

// Waits returns the operators that have long been in one call, or have had an error from their
// server for waitAfter. It must be called about once a second, from any goroutine.
func (t *Task) Waits(stacks *Stacks) (all []*weirpb.Wait) {
	select {
	case <-t.returned:
		return nil
	default:
	}
	m, now := &t.monitor, t.o.Now()
	requests := t.oldestRequests()
	m.mu.Lock()
	defer m.mu.Unlock()
	if w := m.blocked(now, stacks); w != nil {
		all = append(all, w)
	}
	for in, n := range requests {
		if w := m.longRequest(in, n, now, stacks); w != nil {
			all = append(all, w)
		}
	}
	for _, s := range m.servers {
		i := slices.IndexFunc(all, func(w *weirpb.Wait) bool { return w.Uid == s.operator.Uid })
		switch lasts := s.err != "" && now.Sub(s.since) >= waitAfter; {
		case i >= 0:
			if lasts && s.since.UnixMilli() < all[i].SinceMs {
				all[i].SinceMs, all[i].DurationMs = s.since.UnixMilli(), uint64(now.Sub(s.since).Milliseconds())
			}
			all[i].Server, all[i].Error, all[i].Awaits = s.name, s.err, s.awaits
		case lasts:
			w := newWait(s.operator, s.since, now)
			w.Server, w.Error, w.Awaits = s.name, s.err, s.awaits
			all = append(all, w)
		}
	}
	return all
}

func newWait(op *metapb.Operator, since, now time.Time) *weirpb.Wait {
	return &weirpb.Wait{Uid: op.Uid, Kind: op.Kind, SinceMs: since.UnixMilli(), DurationMs: uint64(now.Sub(since).Milliseconds())}
}
