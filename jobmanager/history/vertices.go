package history

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
)

// Planned returns the REST view of a job that has not been submitted. It has only the name and the
// visible vertices, without subtasks.
func Planned(g *job.Graph) *api.Job {
	j := &api.Job{Name: g.Plan.Name, Vertices: []api.Vertex{}}
	for _, v := range g.Vertices {
		if !v.Hidden {
			j.Vertices = append(j.Vertices, vertex(g, v))
		}
	}
	return j
}

// Subtasks returns the number of subtasks in xs, and the number in the whole job. It does not count
// the vertices of split enumerators, which are hidden from users.
func Subtasks(g *job.Graph, xs []execgraph.Execution) (n, of int) {
	for _, x := range xs {
		if !g.Vertices[x.Subtask.Vertex].Hidden {
			n++
		}
	}
	for _, v := range g.Vertices {
		if !v.Hidden {
			of += v.Parallelism
		}
	}
	return n, of
}

// vertex converts v to its REST representation, without subtasks.
func vertex(g *job.Graph, v job.Vertex) api.Vertex {
	out := api.Vertex{ID: int(v.ID), UID: g.VertexUID(v.ID), Name: g.VertexName(v.ID), Parallelism: v.Parallelism}
	uids := map[int]string{}
	for _, i := range v.Operators {
		op := g.Plan.Operators[i]
		o := api.Operator{
			UID: op.Uid, Name: op.Name, Kind: kindName(op.Kind), View: viewName(op.View),
		}
		if len(uids) > 0 { // a chained operator has one input
			o.From = uids[int(op.Inputs[0].From)]
		}
		uids[i] = op.Uid
		out.Operators = append(out.Operators, o)
	}
	for _, i := range v.Inputs {
		e := g.Edges[i]
		if g.Vertices[e.From].Hidden {
			continue
		}
		out.Inputs = append(out.Inputs, api.Input{
			Vertex: int(e.From), From: g.Plan.Operators[e.FromOperator].Uid,
			Distribution: distributions[e.Distribution],
		})
	}
	return out
}

// viewName returns api.Operator.View. It leaves out the details that the plan has for upgrades.
func viewName(view string) string {
	for _, name := range []string{job.ViewTable, job.ViewFilter, job.ViewMap, job.ViewJoin, job.ViewLeftJoin, job.ViewGroup} {
		if strings.HasPrefix(view, name) {
			return name
		}
	}
	return ""
}

var distributions = map[metapb.Distribution]string{
	metapb.Distribution_DISTRIBUTION_FORWARD: "forward", metapb.Distribution_DISTRIBUTION_HASH: "hash",
	metapb.Distribution_DISTRIBUTION_REBALANCE: "rebalance", metapb.Distribution_DISTRIBUTION_BROADCAST: "broadcast",
	metapb.Distribution_DISTRIBUTION_DIRECT: "custom",
}

// subtask converts the attempt x to its REST representation.
func subtask(now time.Time, x execgraph.Execution, recent *stats.Recent) api.Subtask {
	s := api.Subtask{
		Index: x.Subtask.Index, State: x.State.String(), Since: x.Since, TaskManagerID: x.TaskManager,
		Host: x.Host, WorkerPID: int(x.PID), WorkerProtocol: int(x.Protocol), TaskManagerPID: int(x.HostPID),
		AttemptNumber: x.Number, Address: x.Data,
	}
	if x.Attempt == (job.Attempt{}) {
		return s
	}
	s.Attempt, s.Metrics = x.Attempt.String(), metricsOf(now, recent, x.Subtask, x.Attempt)
	s.Past = &api.SubtaskPast{States: make([]api.StateSince, 0, 5)} // enough for a normal life cycle
	for state, at := range x.States {
		if !at.IsZero() {
			s.Past.States = append(s.Past.States, api.StateSince{
				State: execgraph.ExecutionState(state).String(), Since: at,
			})
		}
	}
	return s
}

// attemptHistory limits the ended attempts that are kept per subtask, as in Flink. maxAttempts
// limits them for the whole job.
const (
	attemptHistory = 16
	maxAttempts    = 4000
)

// AttemptsEnded adds attempts that are being replaced to the history, with their last metrics.
func (h *History) AttemptsEnded(xs []execgraph.Execution, recent *stats.Recent) {
	if h.attempts == nil {
		h.attempts, h.late = map[job.SubtaskID][]api.Subtask{}, map[job.VertexID]uint64{}
		h.losses = map[job.VertexID][]api.Loss{}
	}
	for _, x := range xs {
		s := subtask(x.Since, x, recent)
		h.late[x.Subtask.Vertex] += s.LateRecords()
		h.losses[x.Subtask.Vertex] = addLosses(h.losses[x.Subtask.Vertex], x, recent)
		h.attempts[x.Subtask] = append([]api.Subtask{s}, h.attempts[x.Subtask]...) // copy: views share the old slice
	}
	limit := max(1, min(attemptHistory, maxAttempts/len(h.attempts)))
	for id, all := range h.attempts {
		h.attempts[id] = all[:min(len(all), limit)]
	}
}

// hasEnded reports whether AttemptsEnded was already called for s, the current attempt of a
// subtask.
func (h *History) hasEnded(id job.SubtaskID, s *api.Subtask) bool {
	ended := h.attempts[id]
	return len(ended) > 0 && ended[0].Attempt == s.Attempt
}

// StateChanged records that the job has entered a state.
func (h *History) StateChanged(state string, at time.Time) {
	if h.states == nil {
		h.states = map[string]time.Time{}
	}
	h.states[state] = at.UTC()
	if api.Terminal(state) {
		h.RescaleEnds(api.RescaleJobEnded, at)
	}
}

// fillStates adds the state changes that happened under this leader to j.States, which already
// holds those from the HA metadata.
func (h *History) fillStates(j *api.Job) {
	for state, at := range h.states {
		if !slices.ContainsFunc(j.States, func(s api.StateSince) bool { return s.State == state }) {
			j.States = append(j.States, api.StateSince{State: state, Since: at})
		}
	}
	slices.SortFunc(j.States, func(a, b api.StateSince) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.State, b.State))
	})
}
