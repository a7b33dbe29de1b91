package jobmaster

import (
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// autoscaler is a state machine without I/O that decides when a job is measured and rescaled. Its
// state is not persisted, so after a change of leader it starts over with a cooldown.
//
//		all subtasks run ──Cooldown──▶ readings are kept ──Window──▶ advice on each reading
//	      ▲──────────── a subtask is redeployed, or a rescale is requested ───────┘
type autoscaler struct {
	cfg      job.Autoscaling
	since    time.Time // when the cooldown began
	waitedAt time.Time // when a sink has last reported a wait
	last     reading
	readings []reading    // oldest first; only the first may be older than the window
	advice   []api.Advice // by vertex; nil until a window is measured
	surplus  map[job.VertexID]surplus
	loads    []load // loads of the last full window; kept across rescales
	// beforeScaleUp holds the load that a vertex had before its last scale-up, if the vertex is
	// still saturated.
	beforeScaleUp map[job.VertexID]load
}

// reading is the autoscaler's input: the job's counters at one point in time.
type reading struct {
	at            time.Time  // set by Step
	graph, wanted *job.Graph // the graph at its current and at its desired parallelism
	subtasks      [][]totals // by vertex and index; nil unless all have started
	operating     bool       // a savepoint, stop or rescale is in progress
}

// totals holds the cumulative counters of one attempt.
type totals struct {
	attempt                   job.Attempt
	finished                  bool
	in, out                   float64 // records
	busy, idle, backpressured float64 // seconds
	reportsLag                bool
	lag                       float64 // records
}

// surplus describes a vertex that has more subtasks than it needs. It records when that began, and
// the highest parallelism that the vertex has needed since.
type surplus struct {
	since  time.Time
	needed int
}

func newAutoscaler(cfg job.Autoscaling) *autoscaler {
	return &autoscaler{cfg: cfg, surplus: map[job.VertexID]surplus{}, beforeScaleUp: map[job.VertexID]load{}}
}

// interval returns the time between two readings. It is at least a second, because subtasks report
// once a second.
func (a *autoscaler) interval() time.Duration { return max(time.Second, a.cfg.Window/12) }

// Step adds a reading and returns the vertices to rescale now.
func (a *autoscaler) Step(now time.Time, r reading) map[job.VertexID]api.Advice {
	r.at = now
	if r.subtasks == nil || !sameAttempts(a.last, r) {
		a.coolDown(now)
	}
	a.last = r
	if r.subtasks == nil || now.Sub(a.since) < a.cfg.Cooldown {
		return nil
	}
	a.readings = append(a.readings, r)
	for len(a.readings) > 1 && now.Sub(a.readings[1].at) >= a.cfg.Window {
		a.readings = slices.Delete(a.readings, 0, 1)
	}
	loads := loadsBetween(a.readings[0], r)
	if loads == nil || now.Sub(a.readings[0].at) < a.cfg.Window || now.Sub(a.waitedAt) < waitLasts {
		a.advice = nil
		clear(a.surplus)
		return nil
	}
	a.trackScaleUps(loads)
	a.advice = advise(a.cfg, r.graph, loads, a.beforeScaleUp)
	changes := a.dueChanges(now, r.wanted)
	if len(changes) == 0 || !a.cfg.Acts || r.operating {
		return nil
	}
	a.coolDown(now) // also if the rescale later fails or finds no slots
	return changes
}

// waitLasts is how long the report of a wait counts. It is repeated every second.
const waitLasts = 3 * time.Second

// SinkWaits notes that a sink has been waiting for another system for d. That looks like load, but
// more subtasks would only wait, too. So there is no advice meanwhile. If the wait distorts the
// window, the measurement starts over. Shorter ones may be the normal commits of a sink.
func (a *autoscaler) SinkWaits(now time.Time, d time.Duration, failing bool) {
	a.waitedAt, a.advice = now, nil
	if failing || d >= a.cfg.Window/4 {
		a.coolDown(now)
	}
}

func (a *autoscaler) coolDown(now time.Time) {
	a.since, a.readings, a.advice = now, nil, nil
	clear(a.surplus)
}

func sameAttempts(a, b reading) bool {
	return slices.EqualFunc(a.subtasks, b.subtasks, func(a, b []totals) bool {
		return slices.EqualFunc(a, b, func(a, b totals) bool { return a.attempt == b.attempt })
	})
}

// trackScaleUps remembers the load that each saturated vertex had before its last scale-up, so that
// advise can tell whether the scale-up helped.
func (a *autoscaler) trackScaleUps(loads []load) {
	for v, before := range a.loads {
		switch l := loads[v]; {
		case l.maxBusy < saturated || l.parallelism < before.parallelism:
			delete(a.beforeScaleUp, job.VertexID(v))
		case l.parallelism > before.parallelism && before.maxBusy >= saturated:
			a.beforeScaleUp[job.VertexID(v)] = before
		}
	}
	a.loads = loads
}

// dueChanges returns the advice to act on now. A scale-up is due immediately, and a scale-down once
// it has been advised for ScaleDownAfter.
func (a *autoscaler) dueChanges(now time.Time, wanted *job.Graph) map[job.VertexID]api.Advice {
	changes := map[job.VertexID]api.Advice{}
	for _, v := range wanted.Vertices {
		advice := a.advice[v.ID]
		if advice.Advised > v.Parallelism {
			changes[v.ID] = advice
		}
		if advice.Advised >= v.Parallelism {
			delete(a.surplus, v.ID)
			continue
		}
		s, known := a.surplus[v.ID]
		if !known {
			s.since = now
		}
		// Apply the configured minimum parallelism here too, because a job that lacks slots may be
		// running below that minimum.
		s.needed = max(s.needed, advice.Advised, a.cfg.Min)
		a.surplus[v.ID] = s
		if advice.Advised = s.needed; s.needed < v.Parallelism && now.Sub(s.since) >= a.cfg.ScaleDownAfter {
			changes[v.ID] = advice
		}
	}
	return changes
}

// loadsBetween computes the load of each vertex from two readings of the same attempts. It returns
// nil if any subtask has not reported between them.
func loadsBetween(first, last reading) []load {
	loads := make([]load, len(last.subtasks))
	for v, subtasks := range last.subtasks {
		l := &loads[v]
		l.parallelism = len(subtasks)
		for i, to := range subtasks {
			if to.finished {
				continue
			}
			from := first.subtasks[v][i]
			busy, backpressured := max(0, to.busy-from.busy), max(0, to.backpressured-from.backpressured)
			// Measure the interval by the subtask's own clock, because reports may arrive late.
			seconds := busy + backpressured + max(0, to.idle-from.idle)
			if seconds == 0 {
				return nil
			}
			l.in += (to.in - from.in) / seconds
			l.out += (to.out - from.out) / seconds
			l.busy += busy / seconds / float64(len(subtasks))
			l.maxBusy, l.backpressured = max(l.maxBusy, busy/seconds), max(l.backpressured, backpressured/seconds)
			l.reportsLag = l.reportsLag || to.reportsLag
			l.lag += to.lag
			l.lagGrowth += (to.lag - from.lag) / seconds
		}
	}
	return loads
}
