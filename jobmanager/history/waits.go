package history

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

const (
	// stillAfter is how long a step that usually takes a moment must have lasted to be named.
	stillAfter = 5 * time.Second
	// ackAfter is how long a checkpoint must have lasted to be named. It includes uploads.
	ackAfter = 10 * time.Second
	// changeAfter is how long a subtask must have been starting or stopping to be named. By then its
	// worker has named a source or sink that is blocked in Open.
	changeAfter = 8 * time.Second
)

// checkpointing is what Waits needs to know about a job's checkpoints.
type checkpointing struct {
	// completed and pending are when the newest completed checkpoint and the oldest one in progress were
	// triggered, or zero.
	completed, pending time.Time
	id                 stream.CheckpointID // of the one in progress
}

func (h *History) checkpointing() checkpointing {
	c := checkpointing{completed: h.last.TriggeredAt}
	if i := slices.IndexFunc(h.checkpoints, func(c checkpoint) bool { return c.inProgress }); i >= 0 {
		v := h.checkpoints[i].view()
		c.pending, c.id = v.TriggeredAt, stream.CheckpointID(v.ID)
	}
	return c
}

// partsFunc is Coordinator.Parts.
type partsFunc = func(stream.CheckpointID) []coordinator.PartInfo

// Waits returns what a job waits for apart from stores, causes before their effects: workers, then
// operators, then subtasks that start or stop. If there is none of these, it looks for a region in
// which no record moves.
func (h *History) Waits(now time.Time, g *execgraph.Graph, recent *stats.Recent, parts partsFunc) []api.Wait {
	f := waitFinder{now: now, g: g, recent: recent, checkpoints: h.checkpointing(), active: map[job.VertexID]bool{}}
	for _, id := range g.Job().Subtasks() {
		if x, _ := g.Execution(id); x.State.Live() {
			f.inspect(&x)
		}
	}
	for i := range f.operators {
		h.blameBacklog(g, &f.operators[i])
	}
	byTaskManager := func(w api.Wait) string { return w.TaskManager }
	operators := oneEach(f.operators, func(w api.Wait) string { return w.UID })
	slices.SortStableFunc(operators, func(a, b api.Wait) int { return trueFirst(a.Kind == api.KindSink, b.Kind == api.KindSink) })
	all := slices.Concat(oneEach(f.silent, byTaskManager), f.startingWorkers(), operators, oneEach(f.changing, byTaskManager))
	if len(all) > 0 {
		return all
	}
	return oneEach(f.stillRegions(parts), byTaskManager)
}

// waitFinder collects the waits of a job's subtasks.
type waitFinder struct {
	now         time.Time
	g           *execgraph.Graph
	recent      *stats.Recent
	checkpoints checkpointing

	silent, operators, changing []api.Wait
	backpressured               []job.SubtaskID
	active                      map[job.VertexID]bool // a subtask works, or has moved records lately
	loaded                      bool                  // a subtask is busy most of the time, which explains slow checkpoints
}

// inspect adds what a live attempt waits for.
func (f *waitFinder) inspect(x *execgraph.Execution) {
	s, reported := f.recent.Subtask(x.Subtask, x.Attempt)
	if !reported {
		s.Reported = x.Since
	}
	running := x.State == execgraph.TaskRunning
	switch {
	case s.Stale(f.now) && (reported || running):
		w := f.wait(api.KindSilentWorker, x, s.Reported)
		w.UID, w.Subtask = "", 0
		f.silent = append(f.silent, w)
	case len(s.Counters.GetWaits()) > 0:
		for _, r := range s.Counters.Waits {
			f.operators = append(f.operators, api.Wait{
				UID: r.Uid, Kind: kindName(r.Kind), Subtask: x.Subtask.Index, Host: x.Host, TaskManager: x.TaskManager,
				Since: time.UnixMilli(r.SinceMs).UTC(), DurationMS: int64(r.DurationMs),
				Call: r.Call, Stack: r.Stack, Server: r.Server, Error: r.Error, Awaits: awaitedNames[r.Awaits],
			})
		}
	case !running && f.now.Sub(x.Since) >= changeAfter:
		f.changing = append(f.changing, f.wait(changeKinds[x.State], x, x.Since))
	case !running || !reported:
		f.active[x.Subtask.Vertex] = true
	case s.Reported.Sub(s.Moved) < stillAfter || s.Yielded.Before(s.Reported):
		f.active[x.Subtask.Vertex] = true
		f.loaded = f.loaded || s.Rate((*weirpb.Counters).GetBusyMs) > 500
	case s.Backpressured:
		f.backpressured = append(f.backpressured, x.Subtask)
	}
}

var awaitedNames = map[weirpb.Awaited]string{
	weirpb.Awaited_AWAITED_SOURCE_COMMIT:  api.AwaitsSourceCommit,
	weirpb.Awaited_AWAITED_ROW_CORRECTION: api.AwaitsRowCorrection,
}

var changeKinds = map[execgraph.ExecutionState]string{
	execgraph.Deploying: api.KindDeploying, execgraph.Initializing: api.KindInitializing, execgraph.Canceling: api.KindCanceling,
}

func (f *waitFinder) wait(kind string, x *execgraph.Execution, since time.Time) api.Wait {
	uid := f.g.Job().VertexUID(x.Subtask.Vertex)
	return api.Wait{
		Kind: kind, UID: job.OwnerOf(uid), Subtask: x.Subtask.Index, Host: x.Host, TaskManager: x.TaskManager,
		Since: since.UTC(), DurationMS: f.now.Sub(since).Milliseconds(),
	}
}

func (f *waitFinder) startingWorkers() (all []api.Wait) {
	for _, id := range slices.Sorted(maps.Keys(f.g.Slots())) {
		w, ok := f.g.WorkerOn(id)
		if w.Since.IsZero() { // an earlier leader has started it
			_, w.Since = f.g.State()
		}
		if waited := f.now.Sub(w.Since); ok && !w.Ready && waited >= stillAfter {
			all = append(all, api.Wait{
				Kind: api.KindStartingWorker, Host: w.Host, TaskManager: id, Since: w.Since.UTC(), DurationMS: waited.Milliseconds(),
			})
		}
	}
	return all
}

// stillRegions returns the waits in regions where no subtask works: the subtasks that can't pass on
// their records, or else those that a checkpoint waits for. In a job without load, the latter count even if
// records move, because its results wait for that checkpoint.
func (f *waitFinder) stillRegions(parts partsFunc) (all []api.Wait) {
	active := map[int]bool{}
	for v := range f.active {
		active[f.g.RegionOf(v)] = true
	}
	// Back pressure spreads upstream, so the last vertex that has it is next to the cause.
	last := map[int]job.VertexID{}
	for _, id := range f.backpressured {
		last[f.g.RegionOf(id.Vertex)] = id.Vertex
	}
	for _, id := range f.backpressured {
		if region := f.g.RegionOf(id.Vertex); !active[region] && last[region] == id.Vertex {
			x, _ := f.g.Execution(id)
			s, _ := f.recent.Subtask(id, x.Attempt)
			all = append(all, f.wait(api.KindOutput, &x, s.Moved))
		}
	}
	if len(all) > 0 || f.checkpoints.pending.IsZero() || f.now.Sub(f.checkpoints.pending) < ackAfter {
		return all
	}
	for _, p := range parts(f.checkpoints.id) {
		if x, ok := f.g.Execution(p.Subtask); ok && p.AckedAt.IsZero() && !(f.loaded && active[f.g.RegionOf(p.Subtask.Vertex)]) {
			all = append(all, f.wait(api.KindAck, &x, f.checkpoints.pending))
		}
	}
	return all
}

// oneEach returns one wait for each key, the longest first. It keeps the longest wait of a key,
// preferring those with a stack or an error.
func oneEach(all []api.Wait, key func(api.Wait) string) []api.Wait {
	slices.SortStableFunc(all, func(a, b api.Wait) int {
		return cmp.Or(cmp.Compare(key(a), key(b)), trueFirst(a.Error != "", b.Error != ""),
			trueFirst(a.Stack != "", b.Stack != ""), a.Since.Compare(b.Since))
	})
	all = slices.CompactFunc(all, func(a, b api.Wait) bool { return key(a) == key(b) })
	slices.SortStableFunc(all, func(a, b api.Wait) int { return a.Since.Compare(b.Since) })
	return all
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// kindName returns the kind of an operator as the REST API has it.
func kindName(k metapb.OperatorKind) string {
	return strings.ToLower(strings.TrimPrefix(k.String(), "OPERATOR_KIND_"))
}
