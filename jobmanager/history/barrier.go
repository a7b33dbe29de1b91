package history

import (
	"cmp"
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

// Barrier returns where the barrier of a checkpoint in progress is, or nil if all subtasks have acked.
// It uses only acks and counters, which the programs of all releases send.
func (h *History) Barrier(now time.Time, id stream.CheckpointID, parts []coordinator.PartInfo,
	g *execgraph.Graph, recent *stats.Recent) *api.Barrier {
	missing, acked := map[job.VertexID][]job.SubtaskID{}, map[job.VertexID]time.Time{}
	for _, p := range parts {
		if v := p.Subtask.Vertex; p.AckedAt.IsZero() {
			missing[v] = append(missing[v], p.Subtask)
		} else if p.AckedAt.After(acked[v]) {
			acked[v] = p.AckedAt
		}
	}
	for _, v := range g.Job().Vertices {
		if len(missing[v.ID]) == 0 {
			continue
		}
		since := h.triggeredAt(id)
		for _, e := range v.Inputs {
			if at := acked[g.Job().Edges[e].From]; at.After(since) {
				since = at
			}
		}
		b := queues{g, recent}.longest(missing[v.ID])
		b.TimersOf = queues{g, recent}.firing(v.ID, missing)
		b.Checkpoint, b.DurationMS = uint64(id), now.Sub(cmp.Or(since, now)).Milliseconds()
		return b
	}
	return nil
}

// triggeredAt returns when a checkpoint in progress was triggered, or zero.
func (h *History) triggeredAt(id stream.CheckpointID) time.Time {
	for _, c := range h.checkpoints {
		if c.inProgress && c.view().ID == uint64(id) {
			return c.view().TriggeredAt
		}
	}
	return time.Time{}
}

// queues estimates the records in flight from the counters of subtasks.
type queues struct {
	g      *execgraph.Graph
	recent *stats.Recent
}

// longest describes the subtask with the most queued work. All subtasks belong to one vertex.
func (q queues) longest(subtasks []job.SubtaskID) (longest *api.Barrier) {
	uid, perBuffer := q.g.Job().VertexUID(subtasks[0].Vertex), q.recordsPerBuffer(subtasks[0].Vertex)
	for _, id := range subtasks {
		x, _ := q.g.Execution(id)
		b := &api.Barrier{UID: job.OwnerOf(uid), Subtask: id.Index, Host: x.Host, TaskManager: x.TaskManager}
		if s, ok := q.recent.Subtask(id, x.Attempt); ok {
			b.QueuedRecords = uint64(perBuffer * float64(s.Counters.QueuedIn))
			if rate := s.Rate((*weirpb.Counters).GetRecordsIn); rate > 0 {
				b.QueuedMS = int64(1000 * float64(b.QueuedRecords) / rate)
			}
		}
		if longest == nil || cmp.Or(trueFirst(stuck(longest), stuck(b)), cmp.Compare(b.QueuedMS, longest.QueuedMS)) > 0 {
			longest = b
		}
	}
	return longest
}

// firing returns the uid of the operator whose due timers keep the barrier at vertex v, or "". Such an
// operator takes no records, so it also stops the vertices before it. missing has the subtasks without an ack.
func (q queues) firing(v job.VertexID, missing map[job.VertexID][]job.SubtaskID) string {
	g, blocked := q.g.Job(), false
	for _, id := range missing[v] {
		x, _ := q.g.Execution(id)
		s, ok := q.recent.Subtask(id, x.Attempt)
		if ok && s.Counters.TimersDue {
			return g.VertexUID(v)
		}
		blocked = blocked || ok && s.Counters.ChannelsFull > 0
	}
	delete(missing, v) // several paths may lead to v
	if !blocked {
		return ""
	}
	for _, e := range g.Vertices[v].Outputs {
		if uid := q.firing(g.Edges[e].To, missing); uid != "" {
			return uid
		}
	}
	return ""
}

// stuck reports whether b's subtask has records queued, and takes none.
func stuck(b *api.Barrier) bool { return b.QueuedRecords > 0 && b.QueuedMS == 0 }

// recordsPerBuffer returns how many records are in flight to a vertex for each buffer in its input
// queues, or 0 if that is unknown. It compares what was sent with what was processed. Producers count
// all their outputs together. Where that spoils the comparison, it returns the mean size of the buffers so far.
func (q queues) recordsPerBuffer(v job.VertexID) float64 {
	g := q.g.Job()
	sent, exact := 0.0, true
	for _, i := range g.Vertices[v].Inputs {
		e := g.Edges[i]
		if g.Vertices[e.From].Hidden { // an enumerator sends splits
			return 0
		}
		sent += q.sum(e.From, (*weirpb.Counters).GetRecordsOut)
		exact = exact && len(g.Vertices[e.From].Outputs) == 1 && e.Distribution != metapb.Distribution_DISTRIBUTION_BROADCAST
	}
	processed := q.sum(v, (*weirpb.Counters).GetRecordsIn)
	queued := q.sum(v, func(c *weirpb.Counters) uint64 { return uint64(c.QueuedIn) })
	if exact && sent > processed && queued > 0 {
		return (sent - processed) / queued
	}
	buffers := q.sum(v, (*weirpb.Counters).GetBuffersIn)
	if buffers == 0 { // the vertex is still processing restored records, which nobody counts
		return 0
	}
	return min(stream.MaxBatch, processed/buffers)
}

// sum adds up a counter of the current attempts of a vertex.
func (q queues) sum(v job.VertexID, of func(*weirpb.Counters) uint64) (sum float64) {
	for i := range q.g.Job().Vertices[v].Parallelism {
		id := job.SubtaskID{Vertex: v, Index: i}
		x, _ := q.g.Execution(id)
		if s, ok := q.recent.Subtask(id, x.Attempt); ok {
			sum += float64(of(s.Counters))
		}
	}
	return sum
}
