package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/history"
)

// maxEvents limits the number of events in one response.
const maxEvents = 10_000

// Events implements rest.Cluster.
func (a API) Events(ctx context.Context, id job.ID, after uint64, limit int) (*api.Events, error) {
	d := a.m.leader()
	if d == nil {
		return nil, apiError(ErrNotLeader)
	}
	if err := a.m.checkMount(); err != nil {
		return nil, err
	}
	d.events.Flush(ctx)
	all, err := history.ReadEvents(a.m.cfg.Storage, a.m.cfg.ClusterID, id, after, min(max(1, limit), maxEvents))
	if err != nil {
		all, err = []api.Event{}, a.logReadError(ctx, id, err)
	}
	return &api.Events{Events: all}, err
}

// Recoveries implements rest.Cluster.
func (a API) Recoveries(ctx context.Context, id job.ID) (*api.Recoveries, error) {
	if !a.m.Leads() {
		return nil, apiError(ErrNotLeader)
	}
	if err := a.m.checkMount(); err != nil {
		return nil, err
	}
	all, err := history.ReadRecoveries(a.m.cfg.Storage, a.m.cfg.ClusterID, id)
	if err != nil {
		all, err = []api.Recovery{}, a.logReadError(ctx, id, err)
	}
	return &api.Recoveries{Recoveries: all}, err
}

// metricsRetention is how far back a job's sampled metrics can be queried. The log keeps them for
// at least this long.
const metricsRetention = 24 * time.Hour

// Figures implements rest.Cluster.
func (a API) Figures(ctx context.Context, id job.ID, since time.Time) (*api.FiguresOfJob, error) {
	d := a.m.leader()
	if d == nil {
		return nil, apiError(ErrNotLeader)
	}
	if err := a.m.checkMount(); err != nil {
		return nil, err
	}
	d.events.Flush(ctx)
	if oldest := time.Now().Add(-metricsRetention); since.Before(oldest) {
		since = oldest
	}
	all, err := history.ReadFigures(a.m.cfg.Storage, a.m.cfg.ClusterID, id, since)
	if err != nil {
		all, err = []api.Figures{}, a.logReadError(ctx, id, err)
	}
	return &api.FiguresOfJob{Figures: all}, err
}

// logReadError converts an error from reading a job's log to the error for the client. It returns
// nil if the job exists but has no log yet.
func (a API) logReadError(ctx context.Context, id job.ID, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		// The job may have just been accepted, or may come from a version that wrote no logs.
		_, err = a.m.findJob(ctx, id)
		return apiError(err)
	}
	return fmt.Errorf("log of job %s: %w", id, err)
}
