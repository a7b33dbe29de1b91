package jobmaster

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
)

// autoscale passes the job's current counters to the autoscaler, and schedules its own next call.
// If the autoscaler asks for a rescale, that runs like a rescale that a client has requested: it is
// persisted as an operation, so the next leader can finish it.
func (m *Master) autoscale() {
	m.loop.After(m.scaler.interval(), (*Master).autoscale)
	g := m.graph.Job()
	changes := m.scaler.Step(m.loop.Now(), reading{
		graph: g, wanted: m.graph.Wanted(), subtasks: m.totals(),
		operating: m.core.Operations.BusyForClient() || m.core.Following() || m.coord.Unrestorable(),
	})
	if len(changes) == 0 {
		return
	}
	// Setting Fewer lets the job run even if it gets fewer slots than requested. It takes the rest
	// when they become free. Nobody waits for the rescale, so its preload has no deadline.
	rec := &metapb.Operation{
		Kind: metapb.Operation_KIND_RESCALE, TriggerId: rand.Text(), By: "the autoscaler", Fewer: true, FetchTimeoutMs: -1,
	}
	var lines []string
	for _, v := range slices.Sorted(maps.Keys(changes)) {
		a := changes[v]
		lines = append(lines, fmt.Sprintf("%s from %d to %d: %s", a.UID, m.graph.Wanted().Vertices[v].Parallelism,
			a.Advised, cmp.Or(a.Reason, "it does not need the slots that it waits for")))
		// An earlier rescale may have set this vertex's parallelism under the uid of a chained
		// operator other than the first. Override such settings too.
		for _, op := range g.Vertices[v].Operators {
			uid := g.Plan.Operators[op].Uid
			if uid == a.UID || slices.ContainsFunc(m.core.Record().Parallelism, func(p *metapb.OperatorParallelism) bool {
				return p.Uid == uid
			}) {
				rec.Parallelism = append(rec.Parallelism, &metapb.OperatorParallelism{
					Uid: uid, Parallelism: uint32(a.Advised),
				})
			}
		}
	}
	why := strings.Join(lines, "; ")
	m.log.Info("the autoscaler asks for a rescale", "cause", why)
	m.logEvent(api.Event{Type: api.EventAutoscale, Text: why})
	m.core.Send(operations.Requested{Operation: rec, Request: m.requests.Add(func(err error) {
		if err != nil {
			m.log.Warn("the autoscaler's rescale could not start; the job will be measured again", "cause", err)
		}
	})})
}

// totals returns the counters of all subtasks. It returns nil unless the job is running and every
// subtask has reported or finished. The counters of a careful replay say nothing about the load.
func (m *Master) totals() [][]totals {
	if state, _ := m.graph.State(); state != execgraph.Running || m.core.Ending() != "" || m.core.Cancelled() || m.core.Careful() {
		return nil
	}
	all := make([][]totals, len(m.graph.Job().Vertices))
	for _, id := range m.graph.Job().Subtasks() {
		x, _ := m.graph.Execution(id)
		s, reported := m.recent.Subtask(id, x.Attempt)
		if x.State != execgraph.TaskFinished && (x.State != execgraph.TaskRunning || !reported) {
			return nil
		}
		c := s.Counters
		t := totals{
			attempt: x.Attempt, finished: x.State == execgraph.TaskFinished, in: float64(c.GetRecordsIn()),
			out: float64(c.GetRecordsOut()), busy: float64(c.GetBusyMs()) / 1000, idle: float64(c.GetIdleMs()) / 1000,
			backpressured: float64(c.GetBackpressuredMs()) / 1000,
		}
		for _, u := range c.GetUser() {
			if u.Name == api.PendingCounter {
				t.reportsLag, t.lag = true, float64(u.Value)
			}
		}
		all[id.Vertex] = append(all[id.Vertex], t)
	}
	return all
}

// advice returns the advice for the vertices that are not hidden. It is empty if the job was
// rescaled since the last reading.
func (m *Master) advice() []api.Advice {
	all := []api.Advice{}
	for i, a := range m.scaler.advice {
		switch v := m.graph.Job().Vertices[i]; {
		case v.Parallelism != a.Parallelism:
			return all[:0]
		case !v.Hidden:
			all = append(all, a)
		}
	}
	return all
}

// autoscaling returns the autoscaler's advice as the REST API shows it.
func (m *Master) autoscaling() *api.Autoscaling {
	cfg := m.settings.Autoscaling
	v := &api.Autoscaling{Acts: cfg.Acts, Operators: m.advice()}
	var changes []string
	for _, a := range v.Operators {
		if a.Advised != a.Parallelism {
			changes = append(changes, fmt.Sprintf("%s=%d", a.UID, a.Advised))
		}
	}
	switch {
	case len(v.Operators) == 0:
		v.Text = fmt.Sprintf("The autoscaler has advice when the job has run undisturbed for %v.",
			cfg.Cooldown+cfg.Window)
	case len(changes) == 0:
		v.Text = "The autoscaler advises no other parallelism."
	case cfg.Acts:
		v.Text = fmt.Sprintf("The autoscaler will rescale the job: up when there are slots, "+
			"down when the load has been low for %v.", cfg.ScaleDownAfter)
	default:
		v.Text, v.Command = "The autoscaler advises another parallelism.",
			advice.RescaleAsAdvised(string(m.id), changes...).Command
	}
	return v
}
