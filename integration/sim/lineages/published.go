package lineages

import (
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
)

// sinkPlan shows package lineage the transactional sink that is part of the only operator of plan.
var sinkPlan = &metapb.Plan{Operators: []*metapb.Operator{
	{Uid: "sink", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Commits: true},
}}

func sinkPlanOf(*metapb.JobRecord) *metapb.Plan { return sinkPlan }

// retire persists what remains of a lineage that is about to be deleted.
func (w *world) retire(id string) {
	if x, _ := w.retired.Retire(w.lineages[id]); x != nil { // a run has too few lineages to evict one
		w.retired[id] = x
	}
}

func (l *leader) activeStates() (all []*ha.JobState) {
	for _, id := range keys(l.masters) {
		all = append(all, l.status(id))
	}
	return all
}

// repeats models Dispatcher.repeats.
func (l *leader) repeats(rec *metapb.JobRecord, continued *metapb.Lineage, seen []*ha.JobState) string {
	c := lineage.Cluster{Lineages: l.table, Retired: l.retired, Plan: sinkPlanOf}
	c.State = func(id string) *ha.JobState {
		m := l.masters[id]
		if m == nil {
			return l.ended[job.ID(id)]
		}
		if i := slices.IndexFunc(seen, func(s *ha.JobState) bool { return s != nil && s.ID == job.ID(id) }); i >= 0 {
			return seen[i]
		}
		return &ha.JobState{ID: job.ID(id), Record: m.core.Record()}
	}
	warning, _ := c.Repeats(rec, sinkPlan, continued)
	return warning
}

// orEqualCheckpoint replaces a savepoint of the job s that is gone with the equal checkpoint.
func (l *leader) orEqualCheckpoint(s *ha.JobState, from api.Restore) api.Restore {
	if equal := lineage.EqualCheckpoint(s, from.Path); equal != "" {
		if s, err := l.open(from.Path); err != nil || !l.whole(s, from.Path) {
			from.Path = equal
		}
	}
	return from
}

// follows reports whether c is earlier, or was computed from it. Each cut follows nil.
func (c *cut) follows(earlier *cut) bool {
	for ; c != nil && c != earlier; c = c.previous {
	}
	return c == earlier
}

// branchedAt returns when the first job was started that leads to f and not to the cut c.
func (f *facts) branchedAt(c *cut) time.Duration {
	for f.origin != nil && !slices.ContainsFunc(f.origin.by.cuts, c.follows) {
		f = f.origin.by
	}
	return f.startedAt
}

// checkAnnounced checks the warning of a job that is being accepted (I57). It judges by the cuts
// that the sinks have published, and knows nothing of checkpoint ids.
func (w *world) checkAnnounced(rec *metapb.JobRecord, in intent) {
	f := w.facts[rec.JobId]
	if w.release || f.output == nil || f.origin == nil && rec.RestoreFrom != "" { // another cluster has deleted it
		return
	}
	var from *cut
	if f.origin != nil {
		from = f.origin.cut
	}
	var repeated *cut // a published result that the job would publish again
	possible := false // a job has published, or may publish, a result that the state does not cover
	for _, other := range values(w.facts) {
		if other == f || other.output == nil {
			continue
		}
		// The job stands in for the replaced one, whatever its state is. Elsewhere it repeats only
		// the results that were computed from its state.
		replaced := other.id == in.replaces || other.id == in.after
		cuts := other.cuts
		if other.held && other.original != nil { // the job runs on at the first site
			cuts = other.original.cuts
		}
		uncovered := slices.DeleteFunc(slices.Clone(cuts), from.follows)
		for _, c := range uncovered {
			if c.published && (replaced || from != nil && c.follows(from)) && w.traceable(c, from) {
				repeated = c
			}
		}
		// An ordinary continuation is not told about branches that the user has left before.
		old := in.after != "" && from != nil && from.by.id == in.after && !replaced && other.branchedAt(from).Milliseconds() < f.origin.metadata.TriggeredAtMs
		// The leader may have seen a job running that has ended since.
		s := w.jobs[other.id]
		runs := s != nil && s.Result == nil || !replaced && (w.leader.masters[other.id] != nil || other.endedAt >= in.since)
		possible = possible || other.held || !old && (len(uncovered) > 0 || runs)
	}
	switch warned := rec.RepeatWarning != ""; {
	case repeated != nil && !warned:
		w.fail("I57", "%s repeats record %d of %s without a warning", f.id, repeated.position, repeated.by.id)
	case warned && !possible:
		w.fail("I57", "%s repeats nothing, and is told: %s", f.id, rec.RepeatWarning)
	case repeated != nil:
		w.Counts["announced-repeats"]++
	case !warned && from != nil:
		w.Counts["silent-continuations"]++
	}
}

// traceable reports whether a cluster can know that c was computed from the cut from. Release 0.1
// has recorded only the path of the snapshot that a job started from, and has forgotten jobs.
// A cluster does not know the jobs of another one.
func (w *world) traceable(c, from *cut) bool {
	for ; c != nil && c != from; c = c.previous {
		if w.facts[c.by.id] == nil || c.by.unknown || c.by.released && c.previous != nil && c.previous.by != c.by {
			return false
		}
	}
	return true
}
