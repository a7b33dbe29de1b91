package recovery

import (
	"cmp"

	"github.com/weirstream/weir/proto/metapb"
)

// Branches finds the jobs of a lineage that are not on the way to a snapshot of the job id. It returns
// the run id of that job. abandoned has the run ids of those other jobs, each with that of the last
// job on the way that it descends from. A job whose descent is not certain is left out. Of several
// entries for a job, the first one counts, unless only a later one has an origin.
func Branches(id string, entries []*metapb.Publication) (run string, abandoned map[string]string) {
	jobs := map[string]*metapb.Publication{}
	for _, p := range entries {
		if known := jobs[p.JobId]; known == nil || known.Origin == nil && p.Origin != nil {
			jobs[p.JobId] = p
		}
	}
	runOf := func(id string) string { return cmp.Or(jobs[id].GetRunId(), id) }
	// The origin of a merged entry is that of an earlier job, so it is not followed.
	parentOf := func(id string) string {
		if jobs[id].GetMerged() > 0 {
			return ""
		}
		return jobs[id].GetOrigin().GetJobId()
	}
	onTheWay := map[string]bool{}
	for at := id; at != "" && !onTheWay[at]; at = parentOf(at) {
		onTheWay[at] = true
	}
	abandoned = map[string]string{}
	for other := range jobs {
		at := other
		for steps := 0; at != "" && !onTheWay[at] && steps < len(jobs); steps++ {
			at = parentOf(at)
		}
		if at != other && onTheWay[at] {
			abandoned[runOf(other)] = runOf(at)
		}
	}
	return runOf(id), abandoned
}
