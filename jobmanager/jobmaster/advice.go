package jobmaster

import (
	"fmt"
	"math"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// This file computes the parallelism that a measured load requires. It is pure. docs/autoscaling.md
// describes the rules for users.

// load is the measured load of a vertex over one window. Busy and back-pressured times are
// fractions between 0 and 1.
type load struct {
	parallelism    int
	in, out        float64 // records per second, summed over all subtasks
	busy, maxBusy  float64 // busy time: the average, and that of the busiest subtask
	backpressured  float64 // back-pressured time of the worst subtask
	reportsLag     bool    // the vertex is a source that reports its number of unread records
	lag, lagGrowth float64 // unread records, and their increase per second
}

const (
	// maxDemand caps the rate planned for a source, as a multiple of its current rate. Without it,
	// one measurement of a large lag could ask for hundreds of subtasks.
	maxDemand = 4
	// backpressureThreshold is the back-pressured time at which a vertex counts as waiting for its
	// consumers. Checkpoints alone cause less.
	backpressureThreshold = 0.1
	// saturated is the busy time at which a subtask counts as fully loaded.
	saturated = 0.9
	// skewed is the factor by which a saturated subtask must be busier than the average of its
	// vertex for the load to count as skewed. Adding subtasks does not help against skew.
	skewed = 2
	// minGain is the fraction of the expected throughput gain that a scale-up must achieve. If it
	// achieves less, the vertex is not scaled up again.
	minGain = 0.1
)

// advise returns the recommended parallelism for each vertex of g. The map smaller has an entry for
// each vertex that is still saturated after a scale-up: the load that the vertex had before that
// scale-up.
func advise(cfg job.Autoscaling, g *job.Graph, loads []load, smaller map[job.VertexID]load) []api.Advice {
	all := make([]api.Advice, len(loads))
	demands := make([]float64, len(loads))   // factor by which a vertex's rate would grow if the job kept up
	pressures := make([]float64, len(loads)) // highest back pressure at or upstream of a vertex
	for _, v := range g.Vertices {
		l := loads[v.ID]
		pressure, demand := l.backpressured, 1.0
		var sent, wanted float64
		// Counters are per vertex, not per edge, so each producer is weighted by its total output.
		for _, e := range v.Inputs {
			from := g.Edges[e].From
			sent, wanted = sent+loads[from].out, wanted+loads[from].out*demands[from]
			pressure = max(pressure, pressures[from])
		}
		if g.Head(v.ID).Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE {
			demand = l.sourceDemand(cfg)
		} else if sent > 0 {
			demand = wanted / sent
		}
		a := api.Advice{
			UID: g.VertexUID(v.ID), Parallelism: v.Parallelism, Advised: v.Parallelism, Utilization: l.busy * demand,
		}
		// Scale down only if the busiest subtask has spare time, both now and while catching up.
		peak := l.maxBusy * max(1, demand)
		switch {
		case a.Utilization > cfg.High:
			a.Advised, a.Reason = l.scaleUp(cfg, a.Utilization, smaller[v.ID])
		case peak < cfg.Low:
			a.Advised, a.Reason = l.scaleDown(cfg, peak, pressure)
		}
		if a.Advised != v.Parallelism && (v.Hidden || g.Head(v.ID).Parallelism != 0) {
			a.Advised, a.Reason = v.Parallelism, "the program sets its parallelism"
		}
		all[v.ID], demands[v.ID], pressures[v.ID] = a, demand, pressure
	}
	equalizeForwardEdges(g, all)
	return all
}

// sourceDemand returns the rate at which a source should read, as a multiple of its current rate.
func (l load) sourceDemand(cfg job.Autoscaling) float64 {
	switch {
	case l.reportsLag && l.in > 0:
		rate := max(0, l.in+l.lagGrowth)
		if cfg.CatchUp > 0 {
			rate += l.lag / cfg.CatchUp.Seconds()
		}
		return min(rate/l.in, maxDemand)
	case l.backpressured >= backpressureThreshold:
		// The source has a backlog of unknown size. Try up to twice the current rate.
		return 1 + l.backpressured
	}
	return 1
}

// subtasksFor returns the parallelism that brings the given utilization to cfg.Target.
func (l load) subtasksFor(cfg job.Autoscaling, utilization float64) int {
	// The epsilon keeps a rounding error from adding a subtask.
	return int(math.Ceil(float64(l.parallelism)*utilization/cfg.Target - 1e-9))
}

// scaleUp returns the parallelism for an overloaded vertex, and the reason to show to users. The
// parallelism is unchanged if more subtasks are unlikely to help.
func (l load) scaleUp(cfg job.Autoscaling, utilization float64, smaller load) (parallelism int, reason string) {
	switch {
	case l.in == 0:
		return l.parallelism, "it is busy and takes no records, so the effect of more subtasks is not known"
	case l.parallelism >= cfg.Max:
		return l.parallelism, "it needs more subtasks than job.autoscaler.vertex.max-parallelism allows"
	case l.maxBusy >= saturated && l.maxBusy >= skewed*l.busy:
		return l.parallelism, "few of its subtasks have most of the work, so more of them would not help"
	case smaller.in > 0 && l.in/smaller.in-1 < minGain*(float64(l.parallelism)/float64(smaller.parallelism)-1):
		return l.parallelism, fmt.Sprintf(
			"it is hardly faster with %d subtasks than with %d, so something else limits it", l.parallelism,
			smaller.parallelism)
	}
	return min(l.subtasksFor(cfg, utilization), cfg.Max),
		fmt.Sprintf("it needs %.0f %% of its time to keep up", 100*utilization)
}

// scaleDown returns the parallelism for an underused vertex, and the reason to show to users.
func (l load) scaleDown(cfg job.Autoscaling, peak, pressure float64) (parallelism int, reason string) {
	// Shrink by at most half: with more state per subtask, subtasks may be slower than measured.
	n := max(l.subtasksFor(cfg, peak), (l.parallelism+1)/2, cfg.Min)
	switch {
	case n >= l.parallelism:
		return l.parallelism, ""
	case pressure >= backpressureThreshold:
		return l.parallelism, "under back pressure its busy time does not show what it needs"
	}
	return n, fmt.Sprintf("its busiest subtask needs %.0f %% of its time", 100*peak)
}

// equalizeForwardEdges raises the advice for vertices that are connected by forward edges to the
// highest parallelism advised for any of them. With different parallelisms, a forward edge would
// become a rebalance, and records would lose their order. Edges with the Provisional flag are
// skipped: the program gave their ends different parallelisms, so these may scale separately.
func equalizeForwardEdges(g *job.Graph, all []api.Advice) {
	for changed := true; changed; {
		changed = false
		for _, e := range g.Edges {
			low, high := &all[e.From], &all[e.To]
			if low.Advised > high.Advised {
				low, high = high, low
			}
			if e.Distribution == metapb.Distribution_DISTRIBUTION_FORWARD && !e.Provisional &&
				low.Advised != high.Advised {
				low.Advised, low.Reason, changed = high.Advised,
					"it has the parallelism of "+high.UID+", so that records keep their order", true
			}
		}
	}
}
