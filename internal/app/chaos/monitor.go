package chaos

import (
	"context"
	"encoding/json"
	"net"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/stream"
)

// monitor responds to the events of the subtasks in one run.
type monitor struct {
	output string
	// windows has the uids of the sinks whose firings are listed.
	windows []string
	// mayOpen blocks until an attempt may open its operators, and reports whether it may.
	mayOpen func(*instrument.Attempt) bool
	// terminal is called around each commit of a checkpoint that stops or finishes a job.
	terminal func(*instrument.Attempt, instrument.Event, work)
	hits     chan hit // has room for the one hit of a breakpoint

	mu         sync.Mutex
	throttle   throttle
	ledger     ledger
	breakpoint breakpoint
	lag        lag
	prepared   stream.CheckpointID // the highest of any subtask
	committed  stream.CheckpointID
	// quietSince is the value of prepared when a source last read, or was last allowed to.
	quietSince stream.CheckpointID
	// resumed is when the first checkpoint after interrupted was committed.
	interrupted stream.CheckpointID
	resumed     time.Time
}

// breakpoint suspends the first subtask that reaches a point with work. The zero value suspends
// none.
type breakpoint struct {
	at instrument.Point
	// sinksUntil is the time up to which only the records of sinks count as work.
	sinksUntil time.Time
}

// hit is a subtask that waits at a breakpoint until it gets a reply.
type hit struct {
	*instrument.Attempt
	reply chan instrument.Reply
}

// serve serves the connections of l until ctx is done, and closes them all.
func (m *monitor) serve(ctx context.Context, l net.Listener) error {
	context.AfterFunc(ctx, func() { l.Close() })
	var conns sync.WaitGroup
	defer conns.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		conns.Go(func() { m.serveAttempt(ctx, conn) })
	}
}

// serveAttempt responds to an attempt until its connection breaks, as it does with most faults.
func (m *monitor) serveAttempt(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { conn.Close() })
	in, out := json.NewDecoder(conn), json.NewEncoder(conn)
	var e instrument.Event
	if in.Decode(&e) != nil || e.Attempt == nil || !m.mayOpen(e.Attempt) {
		return
	}
	a := &attempt{Attempt: e.Attempt}
	for {
		reply, w, resume := m.handle(time.Now(), a, e)
		if e.Terminal {
			m.terminal(a.Attempt, e, w)
		}
		if resume != nil {
			select {
			case reply = <-resume:
			case <-ctx.Done():
				return
			}
		}
		if e.Point == instrument.Key && m.slows(a) {
			time.Sleep(slowCall)
		}
		e = instrument.Event{}
		if out.Encode(reply) != nil || in.Decode(&e) != nil {
			return
		}
	}
}

// handle returns the reply to an event, and the work at stake. If the subtask has hit the breakpoint,
// the input stops, and the reply comes from resume instead.
func (m *monitor) handle(now time.Time, a *attempt, e instrument.Event) (reply instrument.Reply, w work, resume chan instrument.Reply) {
	m.mu.Lock()
	defer m.mu.Unlock()
	w = m.ledger.step(now, a, e)
	var r reader
	if a.Source != nil {
		r = reader{a.Source.UID, a.Subtask}
	}
	if e.Read > 0 {
		m.throttle.took(now, r, e.Read)
		m.quietSince = m.prepared
	}
	switch e.Point {
	case instrument.Linked:
		reply.Output, reply.Windows = m.output, m.windowsOf(a.Attempt)
		if a.Source != nil {
			m.throttle.add(now, r)
		}
	case instrument.Poll:
		reply.Records = m.throttle.allowance(now, r, a.Parallelism)
	case instrument.Checkpoint:
		m.prepared = max(m.prepared, e.Checkpoint)
	case instrument.AfterCommit:
		m.committed = max(m.committed, e.Checkpoint)
		if e.Checkpoint > m.interrupted && m.resumed.IsZero() {
			m.resumed = now
		}
	}
	reply.Keys = m.lag.watches(a)
	b := m.breakpoint
	if b.at == e.Point && !e.Terminal && (w.written > 0 || w.read > 0 && now.After(b.sinksUntil)) {
		resume = make(chan instrument.Reply, 1)
		m.hits <- hit{a.Attempt, resume}
		m.breakpoint = breakpoint{}
		m.throttle.allow(now, func(string) int64 { return 0 })
	}
	return reply, w, resume
}

// allow gives each source a new quota, and sets the breakpoint.
func (m *monitor) allow(quota func(source string) int64, b breakpoint) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.breakpoint = b
	m.quietSince = m.prepared
	m.throttle.allow(time.Now(), quota)
}

// extend adds records to what is left of a source's quota.
func (m *monitor) extend(source string, records int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.throttle.sources[source].left += records
}

// refill repeats the quotas, unless the breakpoint was hit.
func (m *monitor) refill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.quietSince = m.prepared
	m.throttle.allow(time.Now(), func(source string) int64 { return m.throttle.sources[source].quota })
}

// settled reports whether all that was read is committed, and nothing was read between two checkpoints.
func (m *monitor) settled() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.committed > m.quietSince+1
}

// endsOutput reports whether a commit of the final checkpoint with the work w is a place for the last
// fault. That is a commit with results, or any commit if earlier checkpoints have taken all results.
func (m *monitor) endsOutput(final stream.CheckpointID, w work) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return w.written > 0 || 0 < m.ledger.written && m.ledger.written < final
}

// idle reports whether no source has read for a time, although it was allowed to.
func (m *monitor) idle(d time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, at := range m.throttle.active {
		if time.Since(at) < d {
			return false
		}
	}
	return true
}

// interrupt notes a fault. Checkpoints that have begun before do not show a recovery.
func (m *monitor) interrupt() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.interrupted, m.resumed = m.prepared, time.Time{}
}

// resumedAt returns when the job recovered from the last fault, or the zero time.
func (m *monitor) resumedAt() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.resumed
}

// progress returns the records that each source has read, and whether it has read from its quota.
func (m *monitor) progress() (read map[string]int64, reading map[string]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	read, reading = map[string]int64{}, map[string]bool{}
	for uid, b := range m.throttle.sources {
		read[uid] = b.read
		reading[uid] = b.left < b.quota
	}
	return read, reading
}
