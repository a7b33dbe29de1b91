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

// preloaders have the keyed state that the worker has preloaded, until deployments take it.
type preloaders struct {
	of     map[preloaderID]*backend.Preloader
	last   *preloading // the newest Preload, which may have ended; nil: there was none
	expiry *loop.Timer // see expirePreloaders; nil: it is not running
}

// preloaderID is a keyed subtask. With another parallelism it has other key groups.
type preloaderID struct {
	subtask     job.SubtaskID
	parallelism int
	filesOnly   bool
}

func preloaderIDOf(g *job.Graph, s *weirpb.SubtaskDeployment, filesOnly bool) preloaderID {
	id := subtaskOf(s.Subtask)
	return preloaderID{id, g.Vertices[id.Vertex].Parallelism, filesOnly}
}

// preloadersFor returns a preloader for each subtask of p, and removes all others, which the caller
// must close.
func (w *Worker) preloadersFor(set *preloaders, p *weirpb.Preload) (all, others []*backend.Preloader, err error) {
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
		id := preloaderIDOf(g, s, p.FilesOnly)
		if set.of[id] == nil {
			preloader, err := w.newPreloader(p, g, id)
			if err != nil {
				return nil, nil, err
			}
			set.of[id] = preloader
		}
		all = append(all, set.of[id])
	}
	return all, set.remove(func(_ preloaderID, s *backend.Preloader) bool { return !slices.Contains(all, s) }), nil
}

func (w *Worker) newPreloader(p *weirpb.Preload, g *job.Graph, id preloaderID) (*backend.Preloader, error) {
	d := p.Deployment
	store, err := w.openStore(d)
	if err != nil {
		return nil, fmt.Errorf("open checkpoint folder: %w", err)
	}
	w.backends.cache.Refresh()
	w.preloadersCreated++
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
	return backend.NewPreloader(backend.PreloaderOptions{
		Runs: backend.ListOptions{
			Dir: filepath.Join(w.backends.dir, fmt.Sprint("standby-", w.preloadersCreated)), Store: store,
			Range: stream.RangeOf(id.subtask.Index, id.parallelism), Cold: w.backends.kind == "pebble",
			Cache: w.backends.cache, Log: log,
		},
		Declare: declare, Background: p.Copies, Log: log,
	})
}

// takePreloaders returns the preloaders of the subtasks of d, which the caller must close. It drops
// the tables of another parallelism. Other preloaders stay for the deployments of the job's other
// regions, or for the move that a restart has interrupted, and so do the copies of other subtasks.
func (w *Worker) takePreloaders(g *job.Graph, d *weirpb.Deploy) map[job.SubtaskID]*backend.Preloader {
	w.backends.cache.KeepPreloaded()
	taken := map[job.SubtaskID]*backend.Preloader{}
	for _, s := range d.Subtasks {
		// A restore finds the files of both in the cache, so it needs only one for the indexes.
		preloader := w.preloaders.take(g, s)
		if preloader == nil {
			preloader = w.copies.take(g, s)
		}
		if preloader != nil {
			taken[subtaskOf(s.Subtask)] = preloader
		}
	}
	w.dropPreloaders(&w.preloaders, func(id preloaderID, _ *backend.Preloader) bool {
		return !id.filesOnly && id.parallelism != g.Vertices[id.subtask.Vertex].Parallelism
	})
	w.expirePreloaders()
	return taken
}

// take removes and returns the preloader of a subtask of g, or nil.
func (set *preloaders) take(g *job.Graph, s *weirpb.SubtaskDeployment) *backend.Preloader {
	for _, filesOnly := range []bool{false, true} {
		id := preloaderIDOf(g, s, filesOnly)
		if preloader := set.of[id]; preloader != nil {
			delete(set.of, id)
			return preloader
		}
	}
	return nil
}

// keepPreloadedFor is how long preloaded files stay that the JobManager may have forgotten. It is as long
// as a TaskManager keeps the cache of an ended worker.
const keepPreloadedFor = 10 * time.Minute

// expirePreloaders drops the preloaders without a table, unless a Preload arrives within
// keepPreloadedFor. It follows a deployment and a change of leader, after which a move may never be
// continued.
func (w *Worker) expirePreloaders() {
	if len(w.preloaders.of) == 0 || w.preloaders.expiry != nil {
		return
	}
	w.preloaders.expiry = w.loop.After(keepPreloadedFor, func(*Worker) {
		w.preloaders.expiry = nil
		w.preloaders.last.endFilePreload(errExpired)
		w.dropPreloaders(&w.preloaders, func(id preloaderID, _ *backend.Preloader) bool { return id.filesOnly })
	})
}

// remove removes the preloaders for which remove returns true, and returns them.
func (set *preloaders) remove(remove func(preloaderID, *backend.Preloader) bool) (removed []*backend.Preloader) {
	maps.DeleteFunc(set.of, func(id preloaderID, s *backend.Preloader) bool {
		if !remove(id, s) {
			return false
		}
		removed = append(removed, s)
		return true
	})
	return removed
}

// dropPreloaders closes, in the background, the preloaders for which drop returns true.
func (w *Worker) dropPreloaders(set *preloaders, drop func(preloaderID, *backend.Preloader) bool) {
	for _, s := range set.remove(drop) {
		w.cleaning.Go(func() { w.closePreloader(s) })
	}
}

// closePreloaders ends the preloading when the worker ends. The files stay in the cache for the
// next worker.
func (w *Worker) closePreloaders() {
	sets, preloaded := []*preloaders{&w.preloaders, &w.copies}, false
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
		w.dropPreloaders(set, func(preloaderID, *backend.Preloader) bool { return true })
	}
}

func (w *Worker) closePreloader(s *backend.Preloader) {
	if err := s.Close(); err != nil {
		w.log.Warn("preloaded files stay until the worker ends", "cause", err)
	}
}
