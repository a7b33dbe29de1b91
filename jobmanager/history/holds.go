package history

import (
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
)

// Holds returns the operators that hold sources now, with the progress of the sources that they await.
func Holds(g *execgraph.Graph, recent *stats.Recent) (all []api.Hold) {
	graph := g.Job()
	uids := func(operators []int) (uids []string) {
		for _, i := range operators {
			uids = append(uids, graph.Plan.Operators[i].Uid)
		}
		return uids
	}
	for _, h := range graph.SourceDependencies {
		v, holds := api.Hold{UID: graph.Plan.Operators[h.Operator].Uid, Held: uids(h.Held), Awaited: uids(h.Awaited)}, false
		for id, c := range recent.Now {
			if x, ok := g.Execution(id); !ok || x.Attempt != (job.Attempt{Epoch: c.Epoch, N: c.Attempt}) {
				continue
			}
			holds = holds || slices.Contains(c.HeldFor, uint32(h.Operator))
			if slices.Contains(h.Awaited, graph.Vertices[id.Vertex].Operators[0]) {
				v.Records += c.RecordsIn
			}
		}
		if holds {
			all = append(all, v)
		}
	}
	return all
}
