package lineage

import (
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
)

// Outdated reports whether the job s has ended because its program is too old, and no job continues it
// yet. records has the entries of the cluster's jobs. A job of another lineage continues s too if it has
// started from the state of s with the same arguments, because both would publish the same results.
func (t Table) Outdated(s *ha.JobState, records map[string]*metapb.JobRecord) bool {
	if !s.Result.GetOutdated() {
		return false
	}
	l := t.Of(s.Record.JobId)
	if l.GetJobId() != s.Record.JobId {
		return false
	}
	left, _ := LastState(s) // an error means that the job left no state
	for id, rec := range records {
		from := rec.GetRestoreFrom()
		if from == "" || from != left.Path && rec.RestorePoint.GetJobId() != s.Record.JobId {
			continue
		}
		// A plan that is stored separately is not read, and counts as equal.
		same := rec.Plan == nil || s.Record.Plan == nil || sameArguments(rec.Plan, s.Record.Plan)
		if same && !job.IsDrill(rec.Name) && t.Of(id) != l {
			return false
		}
	}
	return true
}

// outdatedProtections returns the protections of the states that wait for a rebuilt program.
func (t Table) outdatedProtections(jobs []retention.Job) (all []retention.Protection) {
	records := make(map[string]*metapb.JobRecord, len(jobs))
	for _, j := range jobs {
		records[j.Record.JobId] = j.Record
	}
	for _, j := range jobs {
		if !t.Outdated(j.JobState, records) {
			continue
		}
		if left, _ := LastState(j.JobState); left.Path != "" { // an error means that the job left no state
			all = append(all, retention.Protection{Job: j.Record.JobId, Snapshot: left.Path, Outdated: true})
		}
	}
	return all
}
