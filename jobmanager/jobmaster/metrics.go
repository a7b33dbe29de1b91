package jobmaster

import (
	"context"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/stats"
)

// Metrics returns the job's metrics. If subtasks is set, it includes those of each subtask.
func (m *Master) Metrics(ctx context.Context, subtasks bool) (*stats.Running, error) {
	return callLoop(ctx, m, func(m *Master, respond func(*stats.Running, error)) {
		respond(m.metrics(subtasks), nil)
	})
}

func (m *Master) metrics(subtasks bool) *stats.Running {
	state, since := m.graph.State()
	r := &stats.Running{
		Job:   stats.NewJob(string(m.id), m.core.Record().Name, m.core.Record().Config, m.graph.Job()),
		State: state.String(), Since: since, Restarts: m.graph.Restarts(), Rescales: m.rescales,
		Recoveries: m.recoveries.Figures, RestoredAt: m.restoredAt, Skipped: m.o.Skips.Count(),
		Integrity: m.integrityMetrics(), Copies: measureCopies(m.copies()),
	}
	if s := m.schedule; s != nil && m.state.Result == nil {
		r.SavepointInterval, r.SavepointAt = time.Duration(s.IntervalMS)*time.Millisecond, s.Since
		if s.NewestAt != nil {
			r.SavepointAt = *s.NewestAt
		}
	}
	if wanted, free, ok := m.graph.WantsSlots(); ok {
		r.MissingSlots = max(0, wanted-free)
	}
	for _, a := range m.advice() {
		r.Advice = append(r.Advice, stats.Advice{
			UID: a.UID, Parallelism: a.Parallelism, Advised: a.Advised, Utilization: a.Utilization,
		})
	}
	measureWaits(r, m.waits())
	m.history.Measure(r, m.state.Pointers)
	if subtasks {
		for _, id := range r.Graph.Subtasks() {
			x, _ := m.graph.Execution(id)
			if s, ok := m.recent.Subtask(id, x.Attempt); ok {
				if s.Stale(m.loop.Now()) {
					s.ClearRates()
				}
				r.Subtasks = append(r.Subtasks, s)
			}
		}
	}
	return r
}

// measureCopies returns the metrics of a job's standby copies, or nil if c is nil.
func measureCopies(c *api.Copies) *stats.Copies {
	if c == nil {
		return nil
	}
	s := &stats.Copies{
		Behind: time.Duration(c.BehindMS) * time.Millisecond, RemainingBytes: c.RemainingBytes, Uncovered: map[string]string{},
	}
	for _, h := range c.Uncovered {
		s.Uncovered[h.Host] = h.Reason
	}
	return s
}
