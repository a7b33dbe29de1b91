package lineage

import (
	"slices"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// This file decides what a job's manifest says about its lineage, and how long the manifest is needed.

// History returns the entries of l for a manifest, with those of the given jobs that have ended and
// that l has not recorded yet. l may be nil.
func History(l *metapb.Lineage, jobs []*ha.JobState, plan func(*metapb.JobRecord) *metapb.Plan) []*metapb.Publication {
	all := slices.Clone(l.GetPublished())
	for _, s := range jobs {
		if s.Result != nil && historyOf(all)[s.Record.JobId] == nil {
			all = append(all, publicationOf(s, plan))
		}
	}
	return all
}

// Successor returns the job that takes the place of a job of l that has ended, or "". l may be nil.
func Successor(l *metapb.Lineage, job string) string {
	switch u := InProgress(l); {
	case u.GetOldJob() == job:
		return u.NewJob
	case u.GetNewJob() == job && u.Phase == metapb.Upgrade_PHASE_ROLLBACK:
		return RestartID(u)
	case l.GetJobId() != job:
		return l.GetJobId()
	}
	return ""
}

// OnlySavepoint returns the savepoint with the last state of the ended job s, if s has taken it and has
// kept no checkpoint, as after a stop. Otherwise it returns "".
func OnlySavepoint(s *ha.JobState) string {
	left, _ := LastState(s) // an error means that the job left no state
	if len(s.Pointers) > 0 || left.Path == s.Record.RestoreFrom {
		return ""
	}
	return left.Path
}

// Superseded returns the ended jobs whose last state is no longer the newest once the job rec has a
// checkpoint. These are its predecessor, and the job from whose last state weir run -s has started it,
// unless that job is installed.
func (t Table) Superseded(rec *metapb.JobRecord, ended map[job.ID]*ha.JobState) (all []*ha.JobState) {
	jobs := t.Of(rec.JobId).GetJobs()
	for _, id := range slices.Backward(jobs[:max(0, slices.Index(jobs, rec.JobId))]) {
		if s := ended[job.ID(id)]; s != nil && s.Checkpointed() {
			all = append(all, s)
			break
		}
	}
	id := originOf(rec).GetJobId()
	if s := ended[job.ID(id)]; s != nil && !slices.Contains(jobs, id) && OnlySavepoint(s) == rec.RestoreFrom &&
		t.Of(id).GetInstallName() == "" && !job.IsDrill(rec.Name) {
		all = append(all, s)
	}
	return all
}
