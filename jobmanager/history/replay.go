package history

import (
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// Replay tracks how many records the sources of a job have read. After a restart it computes how
// many records are read a second time. It also detects when the job produces its first result, and
// when the sources have caught up with their positions from before the failure. Like the workers'
// reports, its counts start at 0 for each attempt. The zero value is ready to use.
type Replay struct {
	sources map[job.VertexID]*source
	// barriers holds how many records each source subtask had read at a checkpoint's barrier. It
	// covers the last completed checkpoint and the pending ones.
	barriers map[stream.CheckpointID]map[job.SubtaskID]uint64

	// State of the last restart after a failure.
	noResult bool      // no result has been produced since the restart
	behind   bool      // the job has not caught up
	reached  time.Time // when the slowest source caught up
}

// source holds the read progress of one source vertex.
type source struct {
	known bool                // true if this leader deployed the current attempts
	from  stream.CheckpointID // the checkpoint that these attempts restored; 0 if none
	at    map[int]progress    // progress of the current attempts, by subtask
	sum   uint64              // records read by all current attempts together
	goal  uint64              // the sum at which the source has caught up; 0 if none

	ended map[int]total // final counts by subtask; nil while the attempts run
	whole bool          // true if the map ended has an entry for every subtask
}

// total is the number of records that an attempt has read.
type total struct {
	certain uint64 // the last reported count
	likely  uint64 // certain, plus an estimate of what a lost process read after its last report
}

// progress is the last report of a subtask.
type progress struct {
	when    time.Time
	records uint64
	rate    float64 // records per second since the previous report
}

// of returns the state of vertex v, creating it if necessary. It returns nil if v is not a source.
func (r *Replay) of(g *job.Graph, v job.VertexID) *source {
	if int(v) >= len(g.Vertices) || g.Head(v).Kind != metapb.OperatorKind_OPERATOR_KIND_SOURCE {
		return nil
	}
	if r.sources == nil {
		r.sources, r.barriers = map[job.VertexID]*source{}, map[stream.CheckpointID]map[job.SubtaskID]uint64{}
	}
	if r.sources[v] == nil {
		r.sources[v] = &source{at: map[int]progress{}}
	}
	return r.sources[v]
}

// Acked records how many records a subtask had read at the barrier of a checkpoint. records is nil
// if the subtask has not reported the number.
func (r *Replay) Acked(g *job.Graph, id stream.CheckpointID, s job.SubtaskID, records *uint64) {
	if records == nil || r.of(g, s.Vertex) == nil {
		return
	}
	if r.barriers[id] == nil {
		r.barriers[id] = map[job.SubtaskID]uint64{}
	}
	r.barriers[id][s] = *records
}

// Completed drops the counts of checkpoints older than id, because the job restarts from the newest
// checkpoint.
func (r *Replay) Completed(id stream.CheckpointID) {
	maps.DeleteFunc(r.barriers, func(old stream.CheckpointID, _ map[job.SubtaskID]uint64) bool { return old < id })
}

// Failed drops the counts of a failed checkpoint.
func (r *Replay) Failed(id stream.CheckpointID) { delete(r.barriers, id) }

// Reported processes the counters that the current attempt x has reported. It returns true if they
// show the job's first result since a restart.
func (r *Replay) Reported(now time.Time, g *job.Graph, x *execgraph.Execution, c *weirpb.Counters) (result bool) {
	if r.noResult && c.RecordsIn > 0 && isLast(g, x.Subtask.Vertex) {
		r.noResult, result = false, true
	}
	s := r.of(g, x.Subtask.Vertex)
	if s == nil || s.ended != nil {
		return result
	}
	before, ok := s.at[x.Subtask.Index]
	if !ok {
		before.when = x.States[execgraph.TaskRunning]
	}
	next, more := progress{now, c.RecordsIn, before.rate}, c.RecordsIn-min(before.records, c.RecordsIn)
	took := now.Sub(before.when)
	if !before.when.IsZero() && took > 0 {
		next.rate = float64(more) / took.Seconds()
	}
	s.at[x.Subtask.Index] = next
	missing := s.goal - min(s.sum, s.goal)
	s.sum += more
	// If the source caught up between the last two reports, interpolate the time.
	if missing > 0 && more >= missing {
		at := now
		if next.rate > 0 {
			at = before.when.Add(time.Duration(float64(missing) / next.rate * float64(time.Second)))
		}
		if at.After(r.reached) {
			r.reached = at
		}
	}
	return result
}

// isLast reports whether a vertex contains a sink or has no downstream vertex.
func isLast(g *job.Graph, v job.VertexID) bool {
	at := &g.Vertices[v]
	return len(at.Outputs) == 0 || slices.ContainsFunc(at.Operators, func(o int) bool {
		return g.Plan.Operators[o].Kind == metapb.OperatorKind_OPERATOR_KIND_SINK
	})
}

// reportInterval is the time between two reports of a worker.
const reportInterval = time.Second

// Ended records the final counts of attempts that are about to be replaced. The function lost
// reports whether an attempt's process was lost, in which case the attempt's last report is out of
// date.
func (r *Replay) Ended(
	g *job.Graph, xs []execgraph.Execution, recent *stats.Recent, lost func(*execgraph.Execution) bool,
) {
	for i := range xs {
		x := &xs[i]
		s := r.of(g, x.Subtask.Vertex)
		if s == nil {
			continue
		}
		if s.ended == nil {
			s.ended = map[int]total{}
		}
		if now, ok := recent.Subtask(x.Subtask, x.Attempt); ok {
			n := total{now.Counters.RecordsIn, now.Counters.RecordsIn}
			if last, ok := s.at[x.Subtask.Index]; ok && lost(x) {
				n.likely += uint64(last.rate * min(reportInterval, max(0, x.Since.Sub(last.when))).Seconds())
			}
			s.ended[x.Subtask.Index] = n
		} else if x.States[execgraph.TaskRunning].IsZero() { // the attempt never ran
			s.ended[x.Subtask.Index] = total{}
		}
		s.whole = len(s.ended) == g.Vertices[x.Subtask.Vertex].Parallelism
	}
}

// Deployed records that the attempts xs start from the given checkpoint. The parameter recovers is
// true if they restart after a failure.
//
// The first result is the number of records that the sources will read again, or nil if that is
// unknown. The second result lists, for each subtask, the record counts at which it should send a
// report immediately. These reports give the precise times of the job's first result and of its
// catching up.
func (r *Replay) Deployed(
	g *job.Graph, xs []job.Execution, from stream.CheckpointID, recovers bool,
) (again *uint64, report map[job.SubtaskID][]uint64) {
	report = map[job.SubtaskID][]uint64{}
	sum, known, seen := uint64(0), true, map[job.VertexID]bool{}
	for _, x := range xs {
		v := x.Subtask.Vertex
		if recovers && isLast(g, v) {
			report[x.Subtask] = []uint64{1}
		}
		s := r.of(g, v)
		if s == nil || seen[v] {
			continue
		}
		seen[v] = true
		n, ok := s.countReplayed(v, from, r.barriers[from])
		for i, records := range n.each {
			if recovers && i < g.Vertices[v].Parallelism && records > 0 {
				id := job.SubtaskID{Vertex: v, Index: i}
				report[id] = append(report[id], records)
			}
		}
		sum, known = sum+n.likely, known && ok
		*s = source{known: true, from: from, at: map[int]progress{}, goal: n.certain}
	}
	r.noResult, r.behind, r.reached = recovers, recovers, time.Time{}
	if !known {
		return nil, report
	}
	return &sum, report
}

// replayed counts the records that a source reads again.
type replayed struct {
	total
	// each is the count per subtask, assuming that all subtasks keep their splits.
	each map[int]uint64
}

// countReplayed returns how many records the source reads again when it restarts from the given
// checkpoint. barriers holds how many records each subtask had read at that checkpoint. ok is false
// if the number is unknown.
func (s *source) countReplayed(
	v job.VertexID, from stream.CheckpointID, barriers map[job.SubtaskID]uint64,
) (n replayed, ok bool) {
	if !s.whole {
		return n, false
	}
	n.each = map[int]uint64{}
	before := uint64(0)
	for i, read := range s.ended {
		at := uint64(0)
		// If the ended attempts were themselves restored from this checkpoint, they read all their
		// records after it. Otherwise they took part in it, so use their count at its barrier.
		if !s.known || from != s.from {
			if at, ok = barriers[job.SubtaskID{Vertex: v, Index: i}]; !ok {
				return replayed{}, false
			}
		}
		before += at
		n.each[i] = max(read.certain, at) - at
		n.certain += max(read.certain, at)
		n.likely += max(read.likely, at)
	}
	// The ended attempts may have failed before catching up. In that case earlier attempts had read
	// further, up to s.goal.
	n.certain, n.likely = max(n.certain, s.goal)-before, max(n.likely, s.goal)-before
	return n, true
}

// CaughtUp returns the time at which all sources reached the positions they had before the last
// failure. ok is true only once per restart. Call it only while all subtasks are running.
func (r *Replay) CaughtUp(now time.Time) (at time.Time, ok bool) {
	if !r.behind {
		return at, false
	}
	for _, s := range r.sources {
		if s.sum < s.goal || s.ended != nil {
			return at, false
		}
	}
	r.behind = false
	if r.reached.IsZero() { // there was nothing to read again
		r.reached = now
	}
	return r.reached, true
}
