package lineage

import (
	"slices"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// lastFailure returns the job's last subtask failure, or nil. It skips failures that the cluster
// caused, such as a change of leader.
func lastFailure(s *ha.JobState) *metapb.FailureRecord {
	for _, f := range slices.Backward(s.Failures) {
		if f.Task != "" {
			return f
		}
	}
	return nil
}

// sinceCheckpoint returns the job's subtask failures since its last checkpoint.
func sinceCheckpoint(s *ha.JobState) []*metapb.FailureRecord {
	n := len(s.Pointers)
	return slices.DeleteFunc(slices.Clone(s.Failures), func(f *metapb.FailureRecord) bool {
		return f.Task == "" || n > 0 && f.TimeMs <= s.Pointers[n-1].CompletedAtMs-s.Pointers[n-1].DurationMs
	})
}

// failing reports whether a subtask of the job has failed since its last checkpoint.
func failing(s *ha.JobState) bool { return len(sinceCheckpoint(s)) > 0 }

// rollbackIsFutile reports whether the new job has failed, but going back would not give a running job
// either: the old program has failed from the same state in the same operator. A worker may have been
// killed, so its end must have been repeated. The new job also stays if it names a record while the old
// one keeps failing, because only the newest job can skip a record.
func (s step) rollbackIsFutile() bool {
	f, old := lastFailure(s.New), sinceCheckpoint(s.Old)
	if f == nil || s.u.WithoutState || !s.u.Cancel && !s.u.OldEnded {
		return false
	}
	uid := f.GetUid() // "" for the end of a worker
	if uid != "" && slices.ContainsFunc(old, func(o *metapb.FailureRecord) bool { return o.GetUid() == uid }) {
		return true
	}
	if s.New.Diagnosis.GetNamed() == nil {
		old = slices.DeleteFunc(old, func(o *metapb.FailureRecord) bool { return o.GetUid() != uid })
	}
	return len(old) > 1 || len(old) == 1 && old[0].Fatal
}
