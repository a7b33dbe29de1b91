package history

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/statebackend/objstore"
)

// logSummary has the events before a position of the log, without completed checkpoints and within
// the budgets of their classes. It is stored as JSON.
//
// NB: persisted; fields may be added.
type logSummary struct {
	Version int         `json:"version"`
	Next    position    `json:"next"` // the first line that it does not cover
	Events  []api.Event `json:"events"`
}

const (
	summaryVersion = 1
	summaryPrefix  = "/summary-"
	// summaryInterval is the number of bytes of events for which a new summary is worth its write.
	summaryInterval = segmentBytes / 2
)

// eventClass is a set of events that displace only each other from a summary.
type eventClass int

const (
	recoveryEvents eventClass = iota // those that Recoveries.Add uses
	failedCheckpoints
	otherEvents
)

// budgets has the bytes of each class in a summary. The first is for maxRecoveries with long stack traces.
var budgets = [...]int{recoveryEvents: 2 << 20, failedCheckpoints: 128 << 10, otherEvents: 256 << 10}

func classOfEvent(e *api.Event) eventClass {
	switch e.Type {
	case api.EventFailure, api.EventState, api.EventDeployed, api.EventTakenOver, api.EventFirstResult,
		api.EventCaughtUp, api.EventEnded:
		return recoveryEvents
	case api.EventCheckpointFailed:
		return failedCheckpoints
	}
	return otherEvents
}

// completedCheckpoint identifies most lines of a log without decoding them.
var completedCheckpoint = []byte(`"type":"` + api.EventCheckpointCompleted + `"`)

// add extends s by the next valid line.
func (s *logSummary) add(at position, line []byte) {
	s.Next = position{at.Seq + 1, at.Epoch}
	var e api.Event
	if !bytes.Contains(line, completedCheckpoint) && json.Unmarshal(line, &e) == nil {
		e.Seq = at.Seq
		s.Events = append(s.Events, e)
	}
}

// encode returns s without the oldest events of each class that exceeds its budget.
func (s *logSummary) encode() ([]byte, error) {
	trimmed := logSummary{Version: summaryVersion, Next: s.Next}
	left := budgets
	for _, e := range slices.Backward(s.Events) {
		line, err := json.Marshal(e)
		if err != nil {
			return nil, err
		}
		if class := classOfEvent(&e); left[class] > 0 {
			left[class] -= len(line)
			trimmed.Events = append(trimmed.Events, e)
		}
	}
	slices.Reverse(trimmed.Events)
	return json.Marshal(trimmed)
}

// withSummaries calls f with the names of the log's summaries, oldest first.
func (r logReader) withSummaries(f func(ctx context.Context, store objstore.Store, names []string) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return r.store.withStore(func(store objstore.Store) error {
		var names []string
		for info, err := range store.List(ctx, string(r.id)+summaryPrefix) {
			if err != nil {
				return err
			}
			names = append(names, info.Name)
		}
		slices.Sort(names)
		return f(ctx, store, names)
	})
}

// summary returns the newest summary. If there is none, or it can't be decoded, the result covers no
// line, so that the caller reads the whole log.
func (r logReader) summary() (*logSummary, error) {
	var b []byte
	err := r.withSummaries(func(ctx context.Context, store objstore.Store, names []string) (err error) {
		if len(names) > 0 {
			b, err = objstore.Get(ctx, store, names[len(names)-1], maxLogBytes)
		}
		return err
	})
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, errReplaced
	}
	if err != nil {
		return nil, fmt.Errorf("read the summary of a log: %w", err)
	}
	var s logSummary
	if json.Unmarshal(b, &s) != nil || s.Version != summaryVersion {
		return &logSummary{}, nil
	}
	return &s, nil
}

// updateSummary extends the summary of a job's event log up to the last segment. That one is left out,
// because a crash may lose its lines, whose numbers are then used again.
func updateSummary(store logStore, id job.ID) error {
	segments, err := store.segments(id)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(segments) < 2 {
		return nil
	}
	r := logReader{store, id, segments}
	s, err := r.summary()
	if err != nil {
		return err
	}
	end := segments[len(segments)-1].first
	added := 0
	err = r.scan(s.Next, func(at position, line []byte) (more bool) {
		if at.Seq >= end {
			return false
		}
		s.add(at, line)
		added += len(line)
		return true
	})
	if err != nil || added < summaryInterval {
		return err
	}
	if err := r.replaceSummary(s); err != nil {
		return fmt.Errorf("write the summary of a log: %w", err)
	}
	return nil
}

// replaceSummary stores s, and deletes the summaries that cover less.
func (r logReader) replaceSummary(s *logSummary) error {
	b, err := s.encode()
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%s%s%016d.json", r.id, summaryPrefix, s.Next.Seq)
	return r.withSummaries(func(ctx context.Context, store objstore.Store, names []string) error {
		if err := objstore.Put(ctx, store, name, bytes.NewReader(b)); err != nil && !errors.Is(err, objstore.ErrExists) {
			return err
		}
		older, _ := slices.BinarySearch(names, name)
		return store.Delete(ctx, names[:older]...)
	})
}
