package jobmaster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/jobmanager/diagnosis"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// This file carries out the careful replays and the skips that package diagnosis decides on.

func (m *Master) skippedDir() string { return m.o.Skips.Folder(m.settings.CheckpointDir) }

// endCareful tells the workers that the careful replay is over.
func (m *Master) endCareful() {
	for _, tm := range slices.Sorted(maps.Keys(m.graph.Slots())) {
		m.toSubtasks(tm, &weirpb.ToSubtasks{
			Command: &weirpb.ToSubtasks_EndCarefulReplay{EndCarefulReplay: &weirpb.EndCarefulReplay{}},
		})
	}
}

// createSkippedDir queues the creation of the folder for skipped records, because an earlier job may
// have had another one. Workers don't create it, because it might then be on a disk that only their
// host has.
func (m *Master) createSkippedDir() {
	if m.hasSkippedDir || m.o.Skips.Count() == 0 && len(m.core.Diagnosis.State().OnTrial) == 0 {
		return
	}
	m.write(0, func(context.Context) event {
		store, err := m.o.Stores(m.skippedDir())
		if err == nil {
			err = objstore.Close(store)
		}
		return func(m *Master) { m.hasSkippedDir = err == nil } // a source that needs it reports the error
	})
}

// replayOf returns the Deploy.replay of a deployment.
func (m *Master) replayOf(f jobcore.Deploy) *weirpb.Replay {
	d, skips := f.Diagnosis, f.Skips
	if !d.Careful && len(skips) == 0 {
		return nil
	}
	r := &weirpb.Replay{Careful: d.Careful, Exclusive: d.Exclusive, SkippedDir: m.skippedDir(), OnTrial: map[string]string{}}
	for _, p := range d.OnTrial {
		r.OnTrial[poison.ID(p.Record.Source)] = p.Record.Uid
	}
	if named := d.Named.GetRecord().GetSource(); named != nil {
		r.Named = poison.ID(named)
	}
	for _, k := range skips {
		r.Skips = append(r.Skips, recordOf(k))
	}
	return r
}

// diagnoseProgress passes the counters of the sources to the diagnosis.
func (m *Master) diagnoseProgress() {
	m.progressTimer = nil
	if state, _ := m.graph.State(); state != execgraph.Running || !m.core.TakenOver() {
		return
	}
	var e diagnosis.Progress
	g := m.graph.Job()
	for _, id := range g.Subtasks() {
		x, _ := m.graph.Execution(id)
		s, _ := m.recent.Subtask(id, x.Attempt)
		c := s.Counters
		e.Cleared = append(e.Cleared, c.GetCleared()...)
		if g.Head(id.Vertex).Kind != metapb.OperatorKind_OPERATOR_KIND_SOURCE {
			continue
		}
		e.Sources = append(e.Sources, diagnosis.SourceProgress{
			Region: m.graph.RegionOf(id.Vertex), Records: c.GetRecordsIn(),
			Idle:    time.Duration(c.GetIdleMs()) * time.Millisecond,
			Working: time.Duration(c.GetBusyMs()+c.GetBackpressuredMs()) * time.Millisecond,
		})
	}
	m.core.Send(e)
}

// Skip persists the skip of the named record, and restarts the job's part that reads it. It returns
// ErrStopped if the job is ending.
func (m *Master) Skip(ctx context.Context, r api.SkipRequest, by string) (*metapb.Skip, error) {
	err := m.request(ctx, func(n uint64) jobcore.Event {
		return jobcore.Skip{Request: n, ID: r.ID, By: by, Reason: r.Reason}
	})
	if errors.Is(err, operations.ErrEnded) {
		err = ErrStopped
	}
	if err != nil {
		return nil, err
	}
	return m.o.Skips.Find(r.ID), nil
}

// Poison returns the named record, or nil.
func (m *Master) Poison(ctx context.Context) (*metapb.Poison, error) {
	return callLoop(ctx, m, func(m *Master, respond func(*metapb.Poison, error)) { respond(m.named(), nil) })
}

func (m *Master) named() *metapb.Poison {
	if m.state.Result != nil {
		return m.o.Skips.Named(m.state)
	}
	return m.core.Diagnosis.State().Named
}
