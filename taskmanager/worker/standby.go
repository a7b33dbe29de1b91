package worker

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// standbys hold the keyed state that the worker has preloaded, until deployments take it.
type standbys struct {
	of     map[standbyID]*backend.Standby
	last   *preloading // the newest Preload, which may have ended; nil: there was none
	expiry *loop.Timer // see expireStandbys; nil: it is not running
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
func (w *Worker) standbysFor(set *standbys, p *weirpb.Preload) (all, others []*backend.Standby, err error) {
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
		if set.of[id] == nil {
			standby, err := w.newStandby(p, g, id)
			if err != nil {
				return nil, nil, err
			}
			set.of[id] = standby
		}
		all = append(all, set.of[id])
	}
	return all, set.remove(func(_ standbyID, s *backend.Standby) bool { return !slices.Contains(all, s) }), nil
}

func (w *Worker) newStandby(p *weirpb.Preload, g *job.Graph, id standbyID) (*backend.Standby, error) {
	d := p.Deployment
	store, err := w.openStore(d)
	if err != nil {
		return nil, fmt.Errorf("open checkpoint folder: %w", err)
	}
	w.backends.cache.Refresh()
	w.standbysCreated++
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
			Dir: filepath.Join(w.backends.dir, fmt.Sprint("standby-", w.standbysCreated)), Store: store,
			Range: stream.RangeOf(id.subtask.Index, id.parallelism), Cold: w.backends.kind == "pebble",
			Cache: w.backends.cache, Log: log,
		},
		Declare: declare, Background: p.Copies, Log: log,
	})
}

// takeStandbys returns the standbys of the subtasks of d, which the caller must close. It drops the
// tables of another parallelism. Other standbys stay for the deployments of the job's other regions,
// or for the move that a restart has interrupted, and so do the copies of other subtasks.
func (w *Worker) takeStandbys(g *job.Graph, d *weirpb.Deploy) map[job.SubtaskID]*backend.Standby {
	w.backends.cache.KeepPreloaded()
	taken := map[job.SubtaskID]*backend.Standby{}
	for _, s := range d.Subtasks {
		// A restore finds the files of both in the cache, so it needs only one for the indexes.
		standby := w.standbys.take(g, s)
		if standby == nil {
			standby = w.copies.take(g, s)
		}
		if standby != nil {
			taken[subtaskOf(s.Subtask)] = standby
		}
	}
	w.dropStandbys(&w.standbys, func(id standbyID, _ *backend.Standby) bool {
		return !id.filesOnly && id.parallelism != g.Vertices[id.subtask.Vertex].Parallelism
	})
	w.expireStandbys()
	return taken
}

// take removes and returns the standby of a subtask of g, or nil.
func (set *standbys) take(g *job.Graph, s *weirpb.SubtaskDeployment) *backend.Standby {
	for _, filesOnly := range []bool{false, true} {
		id := standbyIDOf(g, s, filesOnly)
		if standby := set.of[id]; standby != nil {
			delete(set.of, id)
			return standby
		}
	}
	return nil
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
		w.dropStandbys(&w.standbys, func(id standbyID, _ *backend.Standby) bool { return id.filesOnly })
	})
}

// remove removes the standbys for which remove returns true, and returns them.
func (set *standbys) remove(remove func(standbyID, *backend.Standby) bool) (removed []*backend.Standby) {
	maps.DeleteFunc(set.of, func(id standbyID, s *backend.Standby) bool {
		if !remove(id, s) {
			return false
		}
		removed = append(removed, s)
		return true
	})
	return removed
}

// dropStandbys closes, in the background, the standbys for which drop returns true.
func (w *Worker) dropStandbys(set *standbys, drop func(standbyID, *backend.Standby) bool) {
	for _, s := range set.remove(drop) {
		w.cleaning.Go(func() { w.closeStandby(s) })
	}
}

// closeStandbys ends the preloading when the worker ends. The files stay in the cache for the next worker.
func (w *Worker) closeStandbys() {
	sets, preloaded := []*standbys{&w.standbys, &w.copies}, false
	for _, set := range sets {
		if p := set.last; p != nil {
			p.end(errReplaced)
			<-p.done // a Preload without subtasks has then dropped its files
			preloaded = true
		}
	}
	if preloaded {
		w.backends.cache.KeepPreloaded()
	}
	for _, set := range sets {
		w.dropStandbys(set, func(standbyID, *backend.Standby) bool { return true })
	}
}

func (w *Worker) closeStandby(s *backend.Standby) {
	if err := s.Close(); err != nil {
		w.log.Warn("preloaded files stay until the worker ends", "cause", err)
	}
}
