package worker

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/internal/loop"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// standbys hold the keyed state that the worker has preloaded, until deployments take it.
type standbys struct {
	of      map[standbyID]*backend.Standby
	created int         // number of standbys so far, for the names of their folders
	last    *preloading // the newest Preload, which may have ended; nil: there was none
	expiry  *loop.Timer // see expireStandbys; nil: it is not running
}

// standbyID is a keyed subtask. With another parallelism it has other key groups.
type standbyID struct {
	subtask     job.SubtaskID
	parallelism int
	filesOnly   bool
}

func standbyIDOf(g *job.Graph, s *weirpb.SubtaskDeployment, filesOnly bool) standbyID {
	id := subtaskOf(s.Subtask)
	return standbyID{id, g.Vertices[id.Vertex].Parallelism, filesOnly}
}

// standbysFor returns a standby for each subtask of p, and removes all others, which the caller must close.
func (w *Worker) standbysFor(p *weirpb.Preload) (all, others []*backend.Standby, err error) {
	if w.backends == nil {
		return nil, nil, errors.New("the worker has not built the program")
	}
	d := p.Deployment
	var g *job.Graph
	if len(d.GetSubtasks()) > 0 {
		if g, err = job.NewGraphOf(w.plan, d.Parallelism); err != nil {
			return nil, nil, err
		}
	}
	for _, s := range d.GetSubtasks() {
		id := standbyIDOf(g, s, p.FilesOnly)
		if w.standbys.of[id] == nil {
			standby, err := w.newStandby(d, g, id)
			if err != nil {
				return nil, nil, err
			}
			w.standbys.of[id] = standby
		}
		all = append(all, w.standbys.of[id])
	}
	return all, w.removeStandbys(func(_ standbyID, s *backend.Standby) bool { return !slices.Contains(all, s) }), nil
}

func (w *Worker) newStandby(d *weirpb.Deploy, g *job.Graph, id standbyID) (*backend.Standby, error) {
	store, err := w.openStore(d)
	if err != nil {
		return nil, fmt.Errorf("open checkpoint folder: %w", err)
	}
	w.standbys.created++
	log := w.log.With("uid", g.VertexUID(id.subtask.Vertex), "subtask", id.subtask.Index)
	o := task.Options{
		Graph: g, Subtask: id.subtask, StateIDs: d.StateIds,
		RestoredCheckpoint: stream.CheckpointID(d.RestoredCheckpoint),
		Reporter:           w.reporter(0), JobID: w.o.JobID, JobName: w.start.JobName, ClusterID: d.ClusterId,
		CheckpointWithin: w.within, WatermarkInterval: w.watermarks,
	}
	declare := func() (_ *table.Store, err error) {
		if o.Program, err = w.o.NewProgram(); err != nil {
			return nil, fmt.Errorf("build the program: %w", err)
		}
		return task.DeclareState(o)
	}
	if id.filesOnly {
		declare = nil
	}
	return backend.NewStandby(backend.StandbyOptions{
		Runs: backend.ListOptions{
			Dir: filepath.Join(w.backends.dir, fmt.Sprint("standby-", w.standbys.created)), Store: store,
			Range: stream.RangeOf(id.subtask.Index, id.parallelism), Cold: w.backends.kind == "pebble",
			Cache: w.backends.cache, Log: log,
		},
		Declare: declare, Log: log,
	})
}

// takeStandbys returns the standbys of the subtasks of d, which the caller must close. It drops the
// tables of another parallelism. Other standbys stay for the deployments of the job's other regions,
// or for the move that a restart has interrupted.
func (w *Worker) takeStandbys(g *job.Graph, d *weirpb.Deploy) map[job.SubtaskID]*backend.Standby {
	w.backends.cache.KeepPreloaded()
	taken := map[job.SubtaskID]*backend.Standby{}
	for _, s := range d.Subtasks {
		for id, standby := range w.standbys.of {
			if id.subtask == subtaskOf(s.Subtask) && id == standbyIDOf(g, s, id.filesOnly) {
				taken[id.subtask] = standby
				delete(w.standbys.of, id)
			}
		}
	}
	w.dropStandbys(func(id standbyID, _ *backend.Standby) bool {
		return !id.filesOnly && id.parallelism != g.Vertices[id.subtask.Vertex].Parallelism
	})
	w.expireStandbys()
	return taken
}

// keepPreloadedFor is how long preloaded files stay that the JobManager may have forgotten. It is as long
// as a TaskManager keeps the cache of an ended worker.
const keepPreloadedFor = 10 * time.Minute

// expireStandbys drops the standbys without a table, unless a Preload arrives within keepPreloadedFor.
// It follows a deployment and a change of leader, after which a move may never be continued.
func (w *Worker) expireStandbys() {
	if len(w.standbys.of) == 0 || w.standbys.expiry != nil {
		return
	}
	w.standbys.expiry = w.loop.After(keepPreloadedFor, func(*Worker) {
		w.standbys.expiry = nil
		w.standbys.last.endFetching(errExpired)
		w.dropStandbys(func(id standbyID, _ *backend.Standby) bool { return id.filesOnly })
	})
}

// removeStandbys removes the standbys for which remove returns true, and returns them.
func (w *Worker) removeStandbys(remove func(standbyID, *backend.Standby) bool) (removed []*backend.Standby) {
	maps.DeleteFunc(w.standbys.of, func(id standbyID, s *backend.Standby) bool {
		if !remove(id, s) {
			return false
		}
		removed = append(removed, s)
		return true
	})
	return removed
}

// dropStandbys closes, in the background, the standbys for which drop returns true.
func (w *Worker) dropStandbys(drop func(standbyID, *backend.Standby) bool) {
	for _, s := range w.removeStandbys(drop) {
		w.cleaning.Go(func() { w.closeStandby(s) })
	}
}

// closeStandbys ends the preloading when the worker ends. The files stay in the cache for the next worker.
func (w *Worker) closeStandbys() {
	if p := w.standbys.last; p != nil {
		p.end(errReplaced)
		w.backends.cache.KeepPreloaded()
	}
	w.dropStandbys(func(standbyID, *backend.Standby) bool { return true })
}

func (w *Worker) closeStandby(s *backend.Standby) {
	if err := s.Close(); err != nil {
		w.log.Warn("preloaded files stay until the worker ends", "cause", err)
	}
}
