package jobmanager

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
)

// Lineages implements rest.Cluster.
func (a API) Lineages(ctx context.Context) (api.Lineages, error) {
	all, err := ask(ctx, a.m, func(d *Dispatcher, respond func(api.Lineages, error)) {
		all := api.Lineages{Lineages: []api.Lineage{}}
		for _, id := range slices.Sorted(maps.Keys(d.lineages.table)) {
			l := d.lineages.table[id]
			// The job may have ended without this being persisted in the lineage yet.
			if s := d.jobTable.endedState(job.ID(l.JobId)); s != nil && l.State == "" {
				l = lineage.Ended(l, s)
			}
			all.Lineages = append(all.Lineages, api.Lineage{
				ID: l.Id, Name: l.InstallName, Revision: l.InstallRevision, Job: l.JobId, State: l.State,
				Snapshot: l.Snapshot,
				Jobs:     l.Jobs, Upgrade: lineage.View(l, lineage.Last(l)),
			})
		}
		respond(all, nil)
	})
	return all, apiError(err)
}

// Uninstall implements rest.Cluster.
func (a API) Uninstall(ctx context.Context, id string) error {
	a.m.awaitNewest(ctx, func(t lineage.Table) *metapb.Lineage { return t[id] })
	_, err := ask(ctx, a.m, func(d *Dispatcher, respond func(done, error)) {
		d.changeLineage(func() (c change, err error) {
			if l := d.lineages.table[id]; l != nil {
				c.Lineage, err = lineage.Uninstalled(l, d.jobTable.get(job.ID(l.JobId)).accepted())
				return c, err
			}
			return c, api.NewError(api.ErrNotFound, "LINEAGE_NOT_FOUND", fmt.Sprintf("there is no lineage %.80q", id),
				"GET /lineages lists them")
		}, func(err error) {
			d.forgetOld()
			d.collect()
			respond(done{}, err)
		})
	})
	return apiError(err)
}
