package minicluster

import (
	"context"
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager"
	"github.com/weirstream/weir/proto/metapb"
)

// Run runs one job on a new cluster and returns its result. When ctx ends, the job is cancelled,
// and its result is CANCELED.
func Run(ctx context.Context, o Options, plan *metapb.Plan, settings map[string]string) (*metapb.JobResult, error) {
	if o.Slots == 0 {
		n, err := jobmanager.SlotsNeeded(o.Settings, plan, settings)
		if err != nil {
			return nil, err
		}
		o.Slots = n
	}
	c, err := Start(o)
	if err != nil {
		return nil, err
	}
	r, err := c.runJob(ctx, plan, settings)
	if cerr := c.Close(); err == nil && cerr != nil {
		err = fmt.Errorf("stop local mode: %w", cerr)
	}
	return r, err
}

func (c *Cluster) runJob(
	ctx context.Context, plan *metapb.Plan, settings map[string]string,
) (*metapb.JobResult, error) {
	id, warnings, err := c.SubmitFrom(ctx, plan, settings, api.Restore{})
	if err != nil {
		return nil, err
	}
	for _, w := range warnings {
		if c.o.OnWarning != nil {
			c.o.OnWarning(w)
		}
	}
	bg := context.WithoutCancel(ctx)
	r, err := c.manager.Wait(ctx, id)
	if err != nil && ctx.Err() != nil {
		if err = c.manager.Cancel(bg, id); err == nil {
			r, err = c.manager.Wait(bg, id)
		}
	}
	if err != nil || c.o.OnWarning == nil {
		return r, err
	}
	j, err := c.manager.API().Job(bg, id)
	if err != nil {
		return nil, fmt.Errorf("count late records: %w", err)
	}
	for _, v := range j.Vertices {
		if v.LateRecords > 0 {
			c.o.OnWarning(fmt.Sprintf("%q has dropped %d late records; allow more delay in EventTime, or keep them with LateTo",
				v.UID, v.LateRecords))
		}
		for _, l := range v.Losses {
			c.o.OnWarning(l.Text)
		}
	}
	return r, nil
}

// Wait waits until a job has ended.
func (c *Cluster) Wait(ctx context.Context, id job.ID) (*metapb.JobResult, error) {
	return c.manager.Wait(ctx, id)
}
