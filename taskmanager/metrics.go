package taskmanager

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/weirpb"
)

// measureInterval is the time between two heartbeats that carry this TaskManager's stats. The
// JobManager serves them in its REST API, and Flink refreshes its own at the same interval.
const measureInterval = 10 * time.Second

func (t *TaskManager) measureDue() bool { return time.Since(t.measured) >= measureInterval }

// Metrics returns the stats of the TaskManager, and the last reported stats of its workers.
func (t *TaskManager) Metrics(ctx context.Context) (*stats.TaskManager, error) {
	return loop.Ask(ctx, t.loop, func(t *TaskManager, respond func(*stats.TaskManager, error)) {
		respond(t.collectStats(), nil)
	})
}

// storeReport stores the stats of a worker's report. It removes from r the parts that are not
// forwarded to the JobManager: the process stats, and counters of subtasks that were never deployed
// to the worker.
func (w *worker) storeReport(r *weirpb.Report) {
	r.Subtasks = slices.DeleteFunc(r.Subtasks, func(c *weirpb.Counters) bool {
		return w.statuses[subtaskKey{c.GetVertex(), c.GetSubtask()}] == nil
	})
	w.recent.Add(time.Now(), r)
	if r.Process != nil {
		w.measured, r.Process = r.Process, nil
	}
}

func (t *TaskManager) collectStats() *stats.TaskManager {
	f := &stats.TaskManager{
		ID: t.cfg.ID, Host: t.cfg.Host, Version: t.cfg.Version, Slots: t.cfg.Slots, Connected: t.session != nil,
		Process: t.process.Read(), Memory: uint64(t.memory),
		Refused: t.allRefused(), Problem: t.disk.problem,
	}
	for _, id := range slices.Sorted(maps.Keys(t.workers)) {
		if w := t.workers[id]; w.process != nil {
			f.Workers = append(f.Workers, w.collectStats())
		}
	}
	return f
}

// collectStats returns the stats of the worker and of its running subtasks.
func (w *worker) collectStats() stats.Worker {
	f := stats.Worker{Process: w.measured, Job: stats.NewJob(w.start.JobId, w.start.JobName, w.start.Config, w.graphOf())}
	if f.Graph == nil {
		return f
	}
	for _, s := range w.statuses {
		id := job.SubtaskID{Vertex: job.VertexID(s.Subtask.GetVertex()), Index: int(s.Subtask.GetSubtask())}
		if ended(s.State) || int(id.Vertex) >= len(f.Graph.Vertices) {
			continue
		}
		if at, ok := w.recent.Subtask(id, job.Attempt{Epoch: s.Attempt.GetEpoch(), N: s.Attempt.GetN()}); ok {
			f.Subtasks = append(f.Subtasks, at)
		}
	}
	f.SortSubtasks()
	return f
}

// graphOf returns the graph of the worker's program at parallelism 1, or nil if it is unknown. Its
// vertices are the same at any parallelism.
func (w *worker) graphOf() *job.Graph {
	if w.graph == nil && w.start.Plan != nil {
		if g, err := job.NewGraph(w.start.Plan, 1); err == nil {
			w.graph = g
		}
	}
	return w.graph
}
