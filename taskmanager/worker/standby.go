package worker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"

	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// standbys hold the keyed state that the worker of a standby has preloaded, until deployments take
// it.
type standbys struct {
	of      map[standbyID]*backend.Standby
	created int // number of standbys so far, for the names of their folders
}

// standbyID is a keyed subtask. With another parallelism it has other key groups.
type standbyID struct {
	subtask     job.SubtaskID
	parallelism int
}

func standbyIDOf(g *job.Graph, s *weirpb.SubtaskDeployment) standbyID {
	id := subtaskOf(s.Subtask)
	return standbyID{id, g.Vertices[id.Vertex].Parallelism}
}

// preload loads the keyed state of the subtasks of p outside the loop, and responds when all of it
// is loaded.
func (w *Worker) preload(p *weirpb.Preload) {
	respond := func(err error) {
		r := &weirpb.Preloaded{Id: p.Id}
		if err != nil {
			r.Failure = err.Error()
			r.Cause = task.CauseOf(err, w.localDirs())
		}
		w.reporter(0).send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Preloaded{Preloaded: r}})
	}
	d := p.Deployment
	all, err := w.standbysFor(d)
	if err != nil {
		respond(err)
		return
	}
	budget := w.backends.standbyBudget(len(all))
	w.backends.cache.Refresh()
	w.loop.Go("preload", func(ctx context.Context) event {
		errs := make([]error, len(all))
		var wg sync.WaitGroup
		for i, s := range d.Subtasks {
			var from []statebackend.Restored
			for _, o := range s.Operators { // there is at most one: the head of the chain
				from = task.KeyedState(o)
			}
			wg.Go(func() {
				if err := preloadSubtask(ctx, all[i], from, budget); err != nil {
					errs[i] = fmt.Errorf("subtask %v: %w", subtaskOf(s.Subtask), err)
				}
			})
		}
		wg.Wait()
		return func(*Worker) { respond(errors.Join(errs...)) }
	})
}

// preloadSubtask calls Standby.Preload and converts a panic into an error, because the program's
// codecs and conversions run in it.
func preloadSubtask(ctx context.Context, s *backend.Standby, from []statebackend.Restored, budget int64) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic while keyed state was being read: %v", v)
		}
	}()
	return s.Preload(ctx, from, budget)
}

// standbysFor returns a standby for each subtask of d, and drops all others.
func (w *Worker) standbysFor(d *weirpb.Deploy) ([]*backend.Standby, error) {
	g, err := job.NewGraphOf(w.plan, d.Parallelism)
	if err != nil {
		return nil, err
	}
	var all []*backend.Standby
	for _, s := range d.Subtasks {
		id := standbyIDOf(g, s)
		if w.standbys.of[id] == nil {
			standby, err := w.newStandby(d, g, id)
			if err != nil {
				return nil, err
			}
			w.standbys.of[id] = standby
		}
		all = append(all, w.standbys.of[id])
	}
	w.dropStandbys(func(_ standbyID, s *backend.Standby) bool { return !slices.Contains(all, s) })
	return all, nil
}

func (w *Worker) newStandby(d *weirpb.Deploy, g *job.Graph, id standbyID) (*backend.Standby, error) {
	store, err := w.openStore(d)
	if err != nil {
		return nil, fmt.Errorf("open checkpoint folder: %w", err)
	}
	w.standbys.created++
	o := task.Options{
		Graph: g, Subtask: id.subtask, StateIDs: d.StateIds,
		RestoredCheckpoint: stream.CheckpointID(d.RestoredCheckpoint),
		Reporter:           w.reporter(0), JobID: w.o.JobID, JobName: w.start.JobName, ClusterID: d.ClusterId,
		CheckpointWithin: w.within, WatermarkInterval: w.watermarks,
	}
	return backend.NewStandby(backend.StandbyOptions{
		Runs: backend.ListOptions{
			Dir: filepath.Join(w.backends.dir, fmt.Sprint("standby-", w.standbys.created)), Store: store,
			Range: stream.RangeOf(id.subtask.Index, id.parallelism), Cold: w.backends.kind == "pebble",
			Cache: w.backends.cache,
		},
		Declare: func() (_ *table.Store, err error) {
			if o.Program, err = w.o.NewProgram(); err != nil {
				return nil, fmt.Errorf("build the program: %w", err)
			}
			return task.DeclareState(o)
		},
		Log: w.log.With("uid", g.VertexUID(id.subtask.Vertex), "subtask", id.subtask.Index),
	})
}

// takeStandbys returns the standbys of the subtasks of d, which the caller must close. It drops
// those of another parallelism; others stay for the deployments of the job's other regions.
func (w *Worker) takeStandbys(g *job.Graph, d *weirpb.Deploy) map[job.SubtaskID]*backend.Standby {
	taken := map[job.SubtaskID]*backend.Standby{}
	for _, s := range d.Subtasks {
		for id, standby := range w.standbys.of {
			if id.subtask == subtaskOf(s.Subtask) && id == standbyIDOf(g, s) {
				taken[id.subtask] = standby
				delete(w.standbys.of, id)
			}
		}
	}
	w.dropStandbys(func(id standbyID, _ *backend.Standby) bool {
		return id.parallelism != g.Vertices[id.subtask.Vertex].Parallelism
	})
	return taken
}

// dropStandbys closes, in the background, the standbys for which drop returns true.
func (w *Worker) dropStandbys(drop func(standbyID, *backend.Standby) bool) {
	maps.DeleteFunc(w.standbys.of, func(id standbyID, s *backend.Standby) bool {
		if !drop(id, s) {
			return false
		}
		w.cleaning.Go(func() { w.closeStandby(s) })
		return true
	})
}

func (w *Worker) closeStandby(s *backend.Standby) {
	if err := s.Close(); err != nil {
		w.log.Warn("preloaded files stay until the worker ends", "cause", err)
	}
}
