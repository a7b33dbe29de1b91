package jobmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// Submit implements rest.Cluster.
func (a API) Submit(ctx context.Context, s *api.Submission) (api.Submitted, error) {
	if !a.m.Leads() {
		return api.Submitted{}, apiError(ErrNotLeader)
	}
	if s.GOARCH != "" && s.GOARCH != runtime.GOARCH {
		return api.Submitted{}, api.NewError(api.ErrInvalid, "WRONG_ARCHITECTURE",
			fmt.Sprintf("the job binary is built for %s, this cluster runs on %s", s.GOARCH, runtime.GOARCH),
			"build it with GOARCH="+runtime.GOARCH+", or give the folder of its package")
	}
	sub := Submission{ID: job.ID(s.ID), BinarySHA256: s.BinarySHA256[:], Settings: s.Settings, Restore: s.Restore}
	if !s.RandomID {
		sub.RunID = randomHex(16)
	}
	if err := sub.DecodePlan(s.Plan); err != nil {
		return api.Submitted{}, err
	}
	defer a.m.objects.Acquire(s.BinarySHA256[:])()
	switch err := a.m.objects.Put(s.Binary, s.BinarySHA256); {
	case errors.Is(err, submission.ErrDigest):
		return api.Submitted{}, api.NewError(api.ErrInvalid, "BAD_SUBMISSION",
			"submission: the binary does not match its declared SHA-256; it was damaged in transit")
	case err != nil:
		return api.Submitted{}, err
	}
	submitted, err := a.m.run(ctx, sub)
	submitted.StartedFrom = "" // reported only by StartAgain
	return submitted, apiError(err)
}

// Cancel implements rest.Cluster.
func (a API) Cancel(ctx context.Context, id job.ID) error { return apiError(a.m.Cancel(ctx, id)) }

// Jobs implements rest.Cluster.
func (a API) Jobs(ctx context.Context) ([]*api.Job, error) {
	_, v, err := a.readCluster(ctx)
	if err != nil {
		return nil, apiError(err)
	}
	all := v.ended
	for _, m := range v.masters {
		j, err := viewOf(ctx, m)
		if err != nil {
			return nil, apiError(err)
		}
		all = append(all, j)
	}
	slices.SortFunc(all, func(a, b *api.Job) int { return b.SubmittedAt.Compare(a.SubmittedAt) })
	return all, apiError(a.addUpgrades(ctx, all))
}

// Job implements rest.Cluster.
func (a API) Job(ctx context.Context, id job.ID) (*api.Job, error) {
	v, f, err := askMaster(ctx, a.m, id, func(m *jobmaster.Master) (*api.Job, error) { return m.View(ctx) })
	jobs := []*api.Job{cmp.Or(v, f.view)}
	if err == nil {
		err = a.addUpgrades(ctx, jobs)
	}
	if err != nil {
		return nil, apiError(err)
	}
	return a.m.withStoreWarning(jobs[0]), nil
}

// addUpgrades sets the Upgrade field of each job that took part in its lineage's last upgrade,
// and lets the way back of a replaced job cancel the lineage's newest job.
// Other requests share the *api.Job values, so it replaces the affected elements of jobs with
// copies instead of modifying them.
func (a API) addUpgrades(ctx context.Context, jobs []*api.Job) error {
	var replaced []string // a job that runs is the newest of its lineage
	for _, j := range jobs {
		if j.KeptState != nil && api.Terminal(j.State) {
			replaced = append(replaced, j.ID)
		}
	}
	changed, err := ask(ctx, a.m, func(d *Dispatcher, respond func(map[string]lineageFields, error)) {
		byJob := map[string]lineageFields{}
		for _, l := range d.lineages.table {
			if u := lineage.Last(l); u != nil {
				f := lineageFields{upgraded: l} // a lineage is never modified
				byJob[u.OldJob], byJob[u.NewJob], byJob[lineage.RestartID(u)] = f, f, f
			}
		}
		for _, id := range replaced {
			if l := d.lineages.table.Of(id); l != nil {
				byJob[id] = lineageFields{byJob[id].upgraded, lineage.KeptInLineage(l, id, d.jobTable.endedState(job.ID(id)))}
			}
		}
		respond(byJob, nil)
	})
	for i, j := range jobs {
		f, found := changed[j.ID]
		if !found {
			continue
		}
		jobs[i] = new(*j)
		jobs[i].KeptState = cmp.Or(f.kept, j.KeptState)
		if l := f.upgraded; l != nil {
			jobs[i].Upgrade = lineage.View(l, lineage.Last(l))
			jobs[i].OperationWaits = lineage.ExplainWaits(time.Now(), lineage.Last(l), j.OperationWaits)
		}
	}
	return err
}

// lineageFields is what the view of a job needs from its lineage. Either field may be nil.
type lineageFields struct {
	upgraded *metapb.Lineage // if the job took part in its last upgrade
	kept     *api.KeptState
}

// viewOf returns the REST view of a job. It works even if the job's JobMaster m has just exited.
func viewOf(ctx context.Context, m *jobmaster.Master) (*api.Job, error) {
	v, err := m.View(ctx)
	if !errors.Is(err, jobmaster.ErrStopped) {
		return v, err
	}
	if err := awaitMaster(ctx, m); err != nil {
		return nil, err
	}
	return history.Ended(m.Last(), time.Now()), nil
}

// JobSettings implements rest.Cluster.
func (a API) JobSettings(ctx context.Context, id job.ID) ([]api.Setting, error) {
	f, err := a.m.findJob(ctx, id)
	if err != nil {
		return nil, apiError(err)
	}
	return submission.ViewOfSettings(f.accepted()), nil
}

// BinaryOf implements rest.Cluster.
func (a API) BinaryOf(ctx context.Context, id job.ID) ([]byte, error) {
	f, err := a.m.findJob(ctx, id)
	if err != nil {
		return nil, apiError(err)
	}
	return f.accepted().BinarySha256, nil
}

// CheckpointConfig implements rest.Cluster.
func (a API) CheckpointConfig(ctx context.Context, id job.ID) (api.CheckpointConfig, error) {
	f, err := a.m.findJob(ctx, id)
	if err != nil {
		return api.CheckpointConfig{}, apiError(err)
	}
	var rec *metapb.JobRecord
	if f.ended != nil {
		rec = f.ended.Record
	} else {
		rec = f.master.Accepted()
	}
	s, err := submission.SettingsOfRecord(rec)
	if err != nil {
		return api.CheckpointConfig{}, err
	}
	return s.CheckpointConfig(), nil
}

// CheckpointDetails implements rest.Cluster.
func (a API) CheckpointDetails(ctx context.Context, id job.ID, checkpoint uint64) (*api.CheckpointDetails, error) {
	d, f, err := askMaster(ctx, a.m, id, func(m *jobmaster.Master) (*api.CheckpointDetails, error) {
		return m.Details(ctx, checkpoint)
	})
	switch {
	case err != nil:
		return nil, apiError(err)
	case d != nil:
		return d, nil
	case f.view != nil:
		for _, c := range slices.Concat(f.view.Checkpoints.History, f.view.Checkpoints.Older) {
			if c.ID == checkpoint {
				return &api.CheckpointDetails{Checkpoint: c, Vertices: []api.CheckpointVertex{}}, nil
			}
		}
	}
	return nil, api.NewError(api.ErrNotFound, "CHECKPOINT_NOT_FOUND",
		fmt.Sprintf("the history of job %s does not have checkpoint %d", id, checkpoint))
}
