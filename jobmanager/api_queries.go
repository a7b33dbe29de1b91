package jobmanager

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/lineage"
)

// This file finds the job of a state query, by its id or by its name.

// QueryState implements rest.Cluster.
func (a API) QueryState(ctx context.Context, ref string, q api.StateQuery) (*api.StateValue, error) {
	if id := job.ID(ref); id.Validate() == nil {
		v, err := a.queryJob(ctx, id, q)
		return v, apiError(err)
	}
	for {
		id, err := a.jobNamed(ctx, ref)
		if err != nil {
			return nil, apiError(err)
		}
		// A job that has ended meanwhile is not found again, but its successor may be.
		if v, err := a.queryJob(ctx, id, q); !errors.Is(err, ErrEnded) {
			return v, apiError(err)
		}
	}
}

func (a API) queryJob(ctx context.Context, id job.ID, q api.StateQuery) (*api.StateValue, error) {
	v, f, err := askMaster(ctx, a.m, id, func(m *jobmaster.Master) (*api.StateValue, error) {
		return m.QueryState(ctx, q)
	})
	if err == nil && v == nil {
		err = fmt.Errorf("%w: job %s is %s", ErrEnded, id, f.ended.Result.State)
	}
	return v, err
}

// jobNamed returns the job of that name that has not ended. Like client.Find, it passes over the
// standby of a blue/green upgrade. It takes no prefix, whose meaning would change with other jobs.
func (a API) jobNamed(ctx context.Context, name string) (job.ID, error) {
	masters, err := ask(ctx, a.m, func(d *Dispatcher, respond func([]*jobmaster.Master, error)) {
		respond(d.mastersNamed(name))
	})
	if err != nil {
		return "", err
	}
	if len(masters) == 1 { // a view takes much longer than a query
		return masters[0].ID(), nil
	}
	var ids []string
	for _, m := range masters {
		j, err := viewOf(ctx, m)
		if err != nil {
			return "", err
		}
		if !api.Terminal(j.State) && (j.Follows == nil || j.Follows.Switched) {
			ids = append(ids, j.ID)
		}
	}
	switch len(ids) {
	case 0:
		return "", betweenJobsError(name)
	case 1:
		return job.ID(ids[0]), nil
	}
	return "", api.NewError(api.ErrInvalid, "JOB_AMBIGUOUS", fmt.Sprintf("%.80q matches %d jobs; give an id", name, len(ids)), ids...)
}

// mastersNamed returns the JobMasters of the jobs with a name, or an error that says why there is none.
func (d *Dispatcher) mastersNamed(name string) (masters []*jobmaster.Master, err error) {
	for _, m := range d.jobTable.masters() {
		if m.Accepted().Name == name {
			masters = append(masters, m)
		}
	}
	if len(masters) > 0 {
		return masters, nil
	}
	for _, l := range d.lineages.table {
		if u := lineage.InProgress(l); u != nil && d.jobTable.get(job.ID(u.OldJob)).accepted().GetName() == name {
			return nil, betweenJobsError(name)
		}
	}
	ended := false
	for id, e := range d.jobTable.byID {
		switch {
		case e.state == nil || e.state.Record.GetName() != name:
		case e.phase == jobBroken:
			return nil, brokenJobError(id, e.cause)
		default:
			ended = true
		}
	}
	if ended {
		return nil, fmt.Errorf("%w: no job called %.80q is running", ErrEnded, name)
	}
	return nil, api.NewError(api.ErrNotFound, "JOB_NOT_FOUND", fmt.Sprintf("no job is called %.80q", name), advice.List().String())
}

func betweenJobsError(name string) error {
	return api.NewError(api.ErrConflict, "STATE_UNAVAILABLE",
		fmt.Sprintf("job %.80q has stopped, and no other has taken its place yet", name), "try again when the job is RUNNING")
}
