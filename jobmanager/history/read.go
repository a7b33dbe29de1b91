package history

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sort"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// ReadEvents returns a job's events, oldest first. It starts behind the sequence number given in
// after, and returns at most limit events. It returns fs.ErrNotExist if the job has no log.
func ReadEvents(storage, clusterID string, id job.ID, after uint64, limit int) ([]api.Event, error) {
	return readLog(storage, clusterID, eventLogs, id, func(r logReader) ([]api.Event, error) {
		page := []api.Event{}
		// The line after is read, too, because its epoch tells which later lines are valid.
		err := r.scan(position{Seq: after}, func(at position, line []byte) (more bool) {
			var e api.Event
			if at.Seq > after && json.Unmarshal(line, &e) == nil {
				e.Seq = at.Seq
				page = append(page, e)
			}
			return len(page) < limit
		})
		if n := len(page); err != nil || n == 0 || page[n-1].Seq == after+uint64(n) {
			return page, err
		}
		// The page has a gap. The summary has what remains of deleted segments.
		s, err := r.summary()
		if err != nil {
			return nil, err
		}
		page = append(page, slices.DeleteFunc(s.Events, func(e api.Event) bool { return e.Seq <= after })...)
		slices.SortFunc(page, func(a, b api.Event) int { return cmp.Compare(a.Seq, b.Seq) })
		page = slices.CompactFunc(page, func(a, b api.Event) bool { return a.Seq == b.Seq })
		return page[:min(limit, len(page))], nil
	})
}

// ReadRecoveries returns the recent recoveries of a job, newest first. It returns fs.ErrNotExist if
// the job has no log.
func ReadRecoveries(storage, clusterID string, id job.ID) ([]api.Recovery, error) {
	return readLog(storage, clusterID, eventLogs, id, func(r logReader) ([]api.Recovery, error) {
		s, err := r.summary()
		if err != nil {
			return nil, err
		}
		err = r.scan(s.Next, func(at position, line []byte) (more bool) {
			s.add(at, line)
			return true
		})
		var all Recoveries
		for i := range s.Events {
			all.Add(&s.Events[i])
		}
		return all.List(), err
	})
}

// ReadFigures returns the metrics samples of a job since the given time, oldest first. It returns
// fs.ErrNotExist if the job has no metrics log.
func ReadFigures(storage, clusterID string, id job.ID, since time.Time) ([]api.Figures, error) {
	return readLog(storage, clusterID, figureLogs, id, func(r logReader) ([]api.Figures, error) {
		newer := sort.Search(len(r.segments), func(i int) bool {
			b, err := r.store.read(id, r.segments[i].name)
			line, _, _ := bytes.Cut(b, []byte("\n"))
			var f api.Figures
			return err != nil || json.Unmarshal(line, &f) != nil || !f.Time.Before(since) // in doubt, scan reads it
		})
		r.segments = r.segments[max(0, newer-1):]
		out := []api.Figures{}
		err := r.scan(position{}, func(_ position, line []byte) (more bool) {
			var f api.Figures
			if json.Unmarshal(line, &f) == nil && !f.Time.Before(since) {
				out = append(out, f)
			}
			return true
		})
		return out, err
	})
}

// errReplaced means that the writer has merged or deleted a file since it was listed.
var errReplaced = errors.New("the log has changed while it was read")

// maxReads limits the attempts to read a log that changes.
const maxReads = 5

// readLog lists a job's log and calls read. It begins again if a listed file is gone, because a
// client would not ask for the skipped lines again.
func readLog[T any](storage, clusterID string, of kind, id job.ID, read func(logReader) ([]T, error)) ([]T, error) {
	store, err := openLogStore(storage, clusterID, of, 0)
	if err != nil {
		return nil, err
	}
	for try := 1; ; try++ {
		segments, err := store.segments(id)
		if err != nil {
			return nil, err
		}
		out, err := read(logReader{store, id, segments})
		if !errors.Is(err, errReplaced) || try == maxReads {
			return out, err
		}
	}
}

// logReader reads the listed segments of a job's log.
type logReader struct {
	store    logStore
	id       job.ID
	segments []segmentInfo
}

// position is the number of a line, and the highest epoch that is known up to it.
type position struct {
	Seq   uint64 `json:"seq"`
	Epoch uint64 `json:"epoch"`
}

// scan calls f with each valid line from a position on, until f returns false. It skips malformed
// lines and lines that a deposed leader wrote.
func (r logReader) scan(from position, f func(at position, line []byte) (more bool)) error {
	epoch := from.Epoch
	for i, s := range r.segments {
		// A segment ends at the number at which the next one begins. Any further lines in it were
		// appended by a deposed leader.
		beyond := func(seq uint64) bool { return i+1 < len(r.segments) && seq >= r.segments[i+1].first }
		if beyond(from.Seq) {
			continue
		}
		b, err := r.store.read(r.id, s.name)
		if errors.Is(err, fs.ErrNotExist) {
			return errReplaced
		}
		if err != nil {
			return fmt.Errorf("read log: %w", err)
		}
		for seq := s.first; len(b) > 0 && !beyond(seq); seq++ {
			var line []byte
			line, b, _ = bytes.Cut(b, []byte("\n"))
			var by position
			if len(line) > maxLineBytes || json.Unmarshal(line, &by) != nil || by.Epoch < epoch {
				continue
			}
			epoch = by.Epoch
			if seq >= from.Seq && !f(position{seq, epoch}, line) {
				return nil
			}
		}
	}
	return nil
}
