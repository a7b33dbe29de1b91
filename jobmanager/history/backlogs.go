package history

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
)

// NoteBacklog notes whether the newest barrier of x has passed the backlog of a join.
func (h *History) NoteBacklog(x job.Execution, passed bool) {
	if !passed {
		delete(h.backlogs, x.Subtask)
		return
	}
	if h.backlogs == nil {
		h.backlogs = map[job.SubtaskID]job.Attempt{}
	}
	h.backlogs[x.Subtask] = x.Attempt
}

// blameBacklog names the join that a sink of whole transactions waits for, if there is one. The sink
// can't tell that from a load or a large transaction.
func (h *History) blameBacklog(g *execgraph.Graph, w *api.Wait) {
	if w.Awaits != api.AwaitsSourceCommit || len(h.backlogs) == 0 {
		return
	}
	graph := g.Job()
	feeds := upstreamOf(graph.Plan, w.UID)
	for _, id := range graph.Subtasks() {
		x, _ := g.Execution(id)
		attempt, passed := h.backlogs[id]
		if passed && attempt == x.Attempt && feeds[graph.Vertices[id.Vertex].Operators[0]] {
			w.Error = fmt.Sprintf("subtask %d of join %q is joining a changed row with its many partners, "+
				"and the sink's tables stay as they are until that ends", id.Index, job.OwnerOf(graph.VertexUID(id.Vertex)))
			return
		}
	}
}

// upstreamOf reports for each operator of a plan whether it is the operator uid, or its records lead there.
func upstreamOf(plan *metapb.Plan, uid string) []bool {
	feeds := make([]bool, len(plan.Operators))
	for i, op := range slices.Backward(plan.Operators) {
		if feeds[i] = feeds[i] || op.Uid == uid; feeds[i] {
			for _, in := range op.Inputs {
				feeds[in.From] = true
			}
		}
	}
	return feeds
}
