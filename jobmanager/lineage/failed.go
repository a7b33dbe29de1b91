package lineage

import (
	"maps"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// Failed returns the FAILED jobs among ended that nothing has replaced, sorted by id. A job is
// replaced by the next one of its lineage. An installed job also is by `weir uninstall`, and any
// other by a job of the same name that is submitted after its end. running has the jobs that have
// not ended.
func (t Table) Failed(ended map[job.ID]*ha.JobState, running []*metapb.JobRecord) (failed []*metapb.JobRecord) {
	submitted := map[string]int64{} // time of the last submission, by job name
	for _, rec := range running {
		submitted[rec.Name] = max(submitted[rec.Name], rec.SubmittedAtMs)
	}
	for _, s := range ended {
		submitted[s.Record.Name] = max(submitted[s.Record.Name], s.Record.SubmittedAtMs)
	}
	for _, id := range slices.Sorted(maps.Keys(ended)) {
		s := ended[id]
		if s.Result.GetState() != api.StateFailed {
			continue
		}
		l := t.Of(string(id))
		if l.GetJobId() == string(id) && (l.InstallName != "" ||
			setting(s.Record, config.InstallName) == "" && submitted[s.Record.Name] <= s.Result.EndedAtMs) {
			failed = append(failed, s.Record)
		}
	}
	return failed
}
