package jobmanager

import (
	"context"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/submission"
)

// LineageSnapshots implements rest.Cluster.
func (a API) LineageSnapshots(ctx context.Context, id job.ID) (api.Snapshots, error) {
	if _, err := a.m.findJob(ctx, id); err != nil {
		return api.Snapshots{}, apiError(err)
	}
	jobs, err := ask(ctx, a.m, func(d *Dispatcher, respond func([]string, error)) {
		l := d.lineages.table.Of(string(id))
		respond(append([]string{string(id), l.GetId()}, l.GetJobs()...), nil)
	})
	if err != nil {
		return api.Snapshots{}, apiError(err)
	}
	// A damaged snapshot does not tell its job, and an edited one has none.
	var known []string
	for _, id := range jobs[2:] {
		switch f, err := a.m.findJob(ctx, job.ID(id)); {
		case err != nil: // it has just left the job history
		case f.ended != nil:
			known = append(known, submission.ReferencedSnapshots(f.ended.Record, f.ended.Pointers, f.ended.Operations)...)
		default:
			paths, err := snapshotsOf(ctx, f.master)
			if err != nil {
				return api.Snapshots{}, apiError(err)
			}
			known = append(known, paths...)
		}
	}
	all, err := a.Snapshots(ctx)
	all.Snapshots = slices.DeleteFunc(all.Snapshots, func(s api.Snapshot) bool {
		return (s.JobID == "" || !slices.Contains(jobs, s.JobID)) && !submission.Lists(s.Path, known, nil)
	})
	return all, err
}
