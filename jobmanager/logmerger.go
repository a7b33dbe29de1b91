package jobmanager

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/session"
	"github.com/weirstream/weir/proto/weirpb"
)

// errJobEnded is returned by logMerger.run when the job whose log it follows has ended.
var errJobEnded = errors.New("the job has ended")

// logMerger merges the log lines of several TaskManagers in timestamp order. For each TaskManager,
// one goroutine reads the response and hands over one line at a time.
type logMerger struct {
	api     API
	d       *Dispatcher
	q       api.LogQuery
	emit    func(*api.LogLine) error
	begun   time.Time
	started bool // the initial requests have been sent to all TaskManagers

	events      chan lineEvent
	readers     map[string]*lineReader // by TaskManager
	seen        api.LogPositions
	last        map[string]time.Time // time of the last line, by TaskManager
	lastProblem map[string]string    // last reported error, by TaskManager
}

// lineReader reads the log lines of one TaskManager.
type lineReader struct {
	tm   *session.TaskManager
	next chan struct{} // signals that the reader may send its next line
	head *api.LogLine  // the line that waits to be emitted
	idle bool          // the reader has caught up, so the merger does not wait for it
	// stalled is how long the merger has waited for the reader, in steps of rescanInterval.
	stalled time.Duration
	abandon context.CancelFunc // ends the response of the TaskManager
}

// lineEvent is a message from a lineReader to the merger. It carries a line or reports that the
// reader has ended. An event that does neither means that the reader has no more lines for now.
type lineEvent struct {
	from  *lineReader
	line  *api.LogLine
	ended bool
	err   error
}

// rescanInterval is the time between two calls of rescan while a log is followed.
const rescanInterval = time.Second

// awaitJob returns the job once its TaskManagers have had time to register with a new leader. For a
// running job, it waits until the job is no longer RECONCILING. The leader does not know where an
// ended job of an earlier leader ran, so for such a job it waits for the whole adoption timeout.
func (l *logMerger) awaitJob(ctx context.Context) (*api.Job, error) {
	for {
		j, err := l.api.Job(ctx, job.ID(l.q.JobID))
		if err != nil || !l.d.awaitsTaskManagers() {
			return j, err
		}
		inherited := api.Terminal(j.State) && j.SubmittedAt.Before(l.d.takeover.began.Truncate(time.Millisecond))
		if !inherited && j.State != execgraph.Reconciling.String() {
			return j, nil
		}
		if err := l.emit(nil); err != nil { // otherwise the client takes the leader for frozen
			return nil, err
		}
		if loop.Pause(ctx, rescanInterval/4); ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// run emits the lines of all TaskManagers.
func (l *logMerger) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	l.events, l.readers = make(chan lineEvent), map[string]*lineReader{}
	for _, tm := range l.d.taskManagers() {
		if l.q.TaskManager == "" || l.q.TaskManager == tm.ID() {
			l.read(ctx, tm)
		}
	}
	l.started = true
	look := time.NewTicker(rescanInterval)
	defer look.Stop()
	for {
		if r, wait := l.earliest(); r != nil {
			line := r.head
			r.head = nil
			if err := l.emitNew(line); err != nil {
				return err
			}
			r.next <- struct{}{}
			continue
		} else if !wait {
			if len(l.readers) == 0 && !l.q.Follow {
				return nil
			}
			if err := l.emit(nil); err != nil {
				return err
			}
		}
		select {
		case e := <-l.events:
			if err := l.handleEvent(e); err != nil {
				return err
			}
		case <-look.C:
			if err := l.skipStalled(); err != nil {
				return err
			}
			if l.q.Follow {
				if err := l.rescan(ctx); err != nil {
					return err
				}
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// earliest returns the reader whose pending line is the oldest, or nil. The result wait is true if
// some reader has not delivered its next line yet, because that line might be older.
func (l *logMerger) earliest() (first *lineReader, wait bool) {
	for _, r := range l.readers {
		switch {
		case r.head == nil && !r.idle:
			return nil, true
		case r.head != nil && (first == nil || before(r, first)):
			first = r
		}
	}
	return first, false
}

// before orders the pending lines of two readers by time, then by TaskManager id.
func before(a, b *lineReader) bool {
	var ta, tb time.Time
	if a.head.Time != nil {
		ta = *a.head.Time
	}
	if b.head.Time != nil {
		tb = *b.head.Time
	}
	return cmp.Or(ta.Compare(tb), cmp.Compare(a.tm.ID(), b.tm.ID())) < 0
}

// emitNew emits a line unless it was emitted before.
func (l *logMerger) emitNew(line *api.LogLine) error {
	if line.Time != nil {
		l.last[line.TaskManager] = *line.Time
	}
	if !l.seen.Take(line) {
		return nil
	}
	return l.emit(line)
}

func (l *logMerger) handleEvent(e lineEvent) error {
	e.from.stalled = 0
	switch {
	case e.ended:
		delete(l.readers, e.from.tm.ID())
		return l.reportProblem(e.from.tm, e.err)
	case e.line == nil:
		e.from.idle = true
		e.from.next <- struct{}{}
	default:
		e.from.head = e.line
	}
	return nil
}

// reportProblem tells the client why lines of a TaskManager are missing. It does not repeat the
// same error.
func (l *logMerger) reportProblem(tm *session.TaskManager, err error) error {
	if err == nil || err.Error() == l.lastProblem[tm.ID()] {
		return nil
	}
	l.lastProblem[tm.ID()] = err.Error()
	if l.q.TaskManager != "" && l.last[tm.ID()].IsZero() {
		return err // the only requested TaskManager sent nothing, so fail the request
	}
	return l.emit(&api.LogLine{TaskManager: tm.ID(), Problem: err.Error()})
}

// skipStalled stops waiting for readers that have sent nothing for longer than
// inspect.ResponseTimeout, and ends those whose TaskManager is lost. It is called every
// rescanInterval.
func (l *logMerger) skipStalled() error {
	for id, r := range l.readers {
		switch {
		case r.head != nil:
		case r.idle && l.d.taskManager(id) == nil:
			r.abandon()
		case !r.idle:
			if r.stalled += rescanInterval; r.stalled <= inspect.ResponseTimeout {
				continue
			}
			r.idle = true // if it recovers, its lines are emitted out of order
			problem := taskManagerError(r.tm, inspect.ErrNoResponse).Error()
			if err := l.emit(&api.LogLine{TaskManager: id, Problem: problem}); err != nil {
				return err
			}
		}
	}
	return nil
}

// rescan starts readers for TaskManagers that have reconnected or that the job has moved to. It
// returns errJobEnded once the job has ended.
func (l *logMerger) rescan(ctx context.Context) error {
	if l.q.TaskManager != "" {
		_, tm, err := l.api.findTaskManager(l.q.TaskManager)
		if err == nil && l.readers[tm.ID()] == nil {
			l.read(ctx, tm)
		}
		return err
	}
	j, err := l.api.Job(ctx, job.ID(l.q.JobID))
	if err != nil {
		return err
	}
	if api.Terminal(j.State) {
		return errJobEnded
	}
	ids := slices.Collect(maps.Keys(l.lastProblem)) // they may have unread lines, even if the job has left them
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			ids = append(ids, s.TaskManagerID)
		}
	}
	if j.Copies != nil {
		for _, c := range j.Copies.Slots {
			ids = append(ids, c.TaskManager)
		}
	}
	for _, id := range ids {
		if tm := l.d.taskManager(id); tm != nil && l.readers[id] == nil {
			l.read(ctx, tm)
		}
	}
	return nil
}

// read starts a lineReader for tm.
func (l *logMerger) read(ctx context.Context, tm *session.TaskManager) {
	m := &weirpb.ReadLines{JobId: l.q.JobID, Last: uint32(l.q.Last), Follow: l.q.Follow}
	if level := levelOf(l.q); level != nil {
		n := int32(*level)
		m.Level = &n
	}
	since := l.q.Since
	if last, again := l.last[tm.ID()]; again {
		since, m.Last = last, 0
	} else if l.started {
		// This TaskManager was added after the request began. Its older lines were already read or
		// were not requested.
		since, m.Last = l.begun, 0
	}
	if !since.IsZero() {
		m.SinceMs = since.UnixMilli()
	}
	request, abandon := context.WithCancel(ctx)
	r := &lineReader{tm: tm, next: make(chan struct{}, 1), abandon: abandon}
	l.readers[tm.ID()] = r
	go func(to chan<- lineEvent) { // ends with ctx
		defer abandon()
		response, err := tm.Ask(request, l.d.epoch(), &weirpb.Ask{Question: &weirpb.Ask_ReadLines{ReadLines: m}})
		if err != nil {
			err = taskManagerError(tm, err)
		} else {
			err = r.read(ctx, response, to)
		}
		select {
		case to <- lineEvent{from: r, ended: true, err: err}:
		case <-ctx.Done():
		}
	}(l.events)
}

// read sends each log line of the TaskManager's response to the merger as a lineEvent.
func (r *lineReader) read(ctx context.Context, response io.ReadCloser, to chan<- lineEvent) error {
	defer response.Close()
	in := bufio.NewReader(response)
	for {
		m := new(weirpb.LogLine)
		if err := protodelim.UnmarshalFrom(in, m); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("the connection to TaskManager %s (%s) has ended; its last lines may be missing",
				r.tm.ID(), r.tm.Hello.Host)
		}
		e := lineEvent{from: r}
		if !m.Idle {
			e.line = &api.LogLine{
				TaskManager: r.tm.ID(), Log: m.Log, File: m.File, End: int64(m.End), Level: m.Level,
				Text: string(m.Text),
			}
			if m.TimeNs != 0 {
				at := time.Unix(0, m.TimeNs).UTC()
				e.line.Time = &at
			}
		}
		if !r.send(ctx, to, e) {
			return nil
		}
	}
}

// send sends e and waits until the merger has consumed it. It returns false if ctx is done first.
func (r *lineReader) send(ctx context.Context, to chan<- lineEvent, e lineEvent) bool {
	select {
	case to <- e:
	case <-ctx.Done():
		return false
	}
	select {
	case <-r.next:
		return true
	case <-ctx.Done():
		return false
	}
}

// levelOf returns the minimum log level that q selects, or nil for all levels.
func levelOf(q api.LogQuery) *slog.Level {
	var l slog.Level
	if q.Level == "" || l.UnmarshalText([]byte(q.Level)) != nil {
		return nil
	}
	return &l
}
