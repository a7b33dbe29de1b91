package history

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Size limits of a job's log.
const (
	segmentBytes = 256 << 10 // small, because a reader parses a segment from its start
	maxLogBytes  = 32 << 20
	maxLineBytes = 1 << 20 // readers skip longer lines, which Weir never writes
)

// kind is the type of a log and the name of its top-level folder. Each job has one log of each
// kind.
type kind string

const (
	eventLogs  kind = "events"
	figureLogs kind = "figures"
)

const segmentSuffix = ".jsonl"

// logStore stores one kind of log for all jobs of a cluster. Each leader and each reader opens its
// own instance.
type logStore interface {
	// write appends a line, possibly to a buffer. If last is true, the job has ended and the line
	// is made durable immediately.
	write(id job.ID, line []byte, last bool) error
	// flush writes the buffered lines.
	flush() error
	// forget deletes the job's log.
	forget(id job.ID) error
	// segments lists the segments of the job's log, oldest first. It returns fs.ErrNotExist if the
	// job has no log.
	segments(id job.ID) ([]segmentInfo, error)
	read(id job.ID, name string) ([]byte, error)
	// withStore calls f with a store that has a folder for the log of each job.
	withStore(f func(objstore.Store) error) error
}

// segmentInfo holds the name of a log segment and the number of its first line.
type segmentInfo struct {
	name  string
	first uint64
	size  int64
}

// excess returns how many segments after the first must be deleted, so that the log fits into
// maxLogBytes. The last one stays.
func excess(all []segmentInfo) (n int) {
	var total int64
	for _, s := range all {
		total += s.size
	}
	for ; total > maxLogBytes && n+2 < len(all); n++ {
		total -= all[n+1].size
	}
	return n
}

// openLogStore opens a cluster's logs of one kind. storage is the folder that the setting
// high-availability.storageDir names.
func openLogStore(storage, clusterID string, of kind, epoch uint64) (logStore, error) {
	name := url.PathEscape(clusterID)
	if objstore.IsLocal(storage) {
		return &fileLogs{filepath.Join(storage, string(of), name), map[job.ID]*segment{}}, nil
	}
	store, err := objstore.Parse(objstore.Join(storage, string(of), strings.ReplaceAll(name, "%", "=")))
	if err != nil {
		return nil, fmt.Errorf("open the logs of jobs: %w", err)
	}
	return &objectLogs{store, epoch, map[job.ID]*tail{}}, nil
}

// Log writes the event and metrics logs of all jobs in the background. Each leader has one.
type Log struct {
	epoch uint64
	log   *slog.Logger
	queue *loop.Queue[entry]
	done  chan struct{}

	// Owned by the writing goroutine.
	to           map[kind]logStore
	untilSummary map[job.ID]int // bytes of events until the summary is next brought up to date
	lastError    string         // the last logged error, to avoid repeating it
}

// entry is a queued line. An entry without a line requests the deletion of the job's logs.
type entry struct {
	id     job.ID
	to     kind
	line   any           // encoded as JSON
	last   bool          // the job has ended
	within time.Duration // how long the line may stay buffered

	flushed chan struct{} // if not nil, the entry only requests a flush, after which this is closed
}

// OpenLog starts the log writer for the leader with the given epoch. storage is the
// high-availability.storageDir. The caller must call Close.
func OpenLog(storage, clusterID string, epoch uint64, log *slog.Logger) (*Log, error) {
	l := &Log{epoch: epoch, log: log, queue: loop.NewQueue[entry](), done: make(chan struct{}), to: map[kind]logStore{}}
	l.untilSummary = map[job.ID]int{}
	for _, k := range []kind{eventLogs, figureLogs} {
		var err error
		if l.to[k], err = openLogStore(storage, clusterID, k, epoch); err != nil {
			return nil, err
		}
	}
	go l.run()
	return l, nil
}

// Append queues an event for the job's event log. It does not block.
func (l *Log) Append(id job.ID, e api.Event) {
	e.Epoch = l.epoch
	within := flushInterval
	if e.Type == api.EventCheckpointCompleted {
		within = routineInterval
	}
	l.put(entry{id: id, to: eventLogs, line: e, last: e.Type == api.EventEnded, within: within})
}

// AppendFigures queues a sample for the job's metrics log. It does not block.
func (l *Log) AppendFigures(id job.ID, f api.Figures) {
	f.Epoch = l.epoch
	l.put(entry{id: id, to: figureLogs, line: f, within: routineInterval})
}

// Forget removes the logs of a job.
func (l *Log) Forget(id job.ID) { l.put(entry{id: id, within: flushInterval}) }

// Flush writes the buffered lines, so that a reader finds them. It waits for at most flushInterval.
func (l *Log) Flush(ctx context.Context) {
	flushed := make(chan struct{})
	l.put(entry{flushed: flushed})
	select {
	case <-flushed:
	case <-l.done:
	case <-ctx.Done():
	case <-time.After(flushInterval):
	}
}

// put queues e. If the queue is full because the storage has stalled, e is dropped: a leader must
// never block on its log.
func (l *Log) put(e entry) { l.queue.Put(e) }

// Close writes the queued lines and stops the writer.
func (l *Log) Close() {
	l.queue.Close()
	<-l.done
}

// These are the times for which a line may stay buffered. Only object stores buffer, because each
// write to them is a request.
const (
	flushInterval = 5 * time.Second
	// routineInterval applies to the lines that a healthy job writes all the time: completed
	// checkpoints and metrics samples.
	routineInterval = time.Minute
)

func (l *Log) run() {
	defer close(l.done)
	var due time.Time // zero if nothing is buffered
	for {
		entries, over := l.queue.Take()
		for _, e := range entries {
			if e.flushed != nil {
				l.logError("", l.flush())
				close(e.flushed)
				continue
			}
			l.logError(e.id, l.write(e))
			if at := time.Now().Add(e.within); due.IsZero() || at.Before(due) {
				due = at
			}
		}
		if over {
			l.logError("", l.flush())
			return
		}
		var timeout <-chan time.Time
		if !due.IsZero() {
			timeout = time.After(time.Until(due))
		}
		select {
		case <-l.queue.Ready():
		case <-timeout:
			due = time.Time{}
			l.logError("", l.flush())
		}
	}
}

// logError logs err, unless it is nil or repeats the previous error.
func (l *Log) logError(id job.ID, err error) {
	if err != nil && err.Error() != l.lastError {
		l.lastError = err.Error()
		l.log.Warn("cannot write to the log of a job", "job", string(id), "cause", err)
	}
}

func (l *Log) flush() (err error) {
	for _, to := range l.to {
		err = errors.Join(err, to.flush())
	}
	return err
}

func (l *Log) write(e entry) (err error) {
	if e.line == nil {
		delete(l.untilSummary, e.id)
		for _, to := range l.to {
			err = errors.Join(err, to.forget(e.id))
		}
		return err
	}
	line, err := json.Marshal(e.line)
	if err != nil {
		return fmt.Errorf("encode a line of the log: %w", err)
	}
	if e.to == eventLogs {
		// This precedes a leader's first write, which may delete a segment that no summary covers.
		if l.untilSummary[e.id] <= 0 {
			l.untilSummary[e.id] = summaryInterval
			err = updateSummary(l.to[eventLogs], e.id)
		}
		l.untilSummary[e.id] -= len(line)
	}
	return errors.Join(err, l.to[e.to].write(e.id, append(line, '\n'), e.last))
}
