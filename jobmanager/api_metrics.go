package jobmanager

import (
	"context"
	"errors"
	"net"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/proto/metapb"
)

// Metrics implements rest.Cluster.
func (a API) Metrics(ctx context.Context) (*stats.JobManager, error) {
	m := a.m
	f := &stats.JobManager{
		Version: m.cfg.Version, Process: m.process.Read(), Refused: m.refused.Count(), Store: m.timedStore.took.Read(),
		StoreFailures: m.timedStore.failures.Load(),
	}
	if problem := m.storeProblem.Load(); problem != nil {
		f.StoreProblem = *problem != nil
	}
	if f.Process.LimitBytes == 0 {
		f.Process.LimitBytes = uint64(m.memory)
	}
	f.Host, _, _ = net.SplitHostPort(m.cfg.Self.RpcAddress)
	d := m.leader()
	if d == nil {
		return f, nil
	}
	f.Leads, f.Epoch = true, d.epoch()
	type view struct {
		*stats.Cluster
		masters []*jobmaster.Master
	}
	v, err := ask(ctx, m, func(d *Dispatcher, respond func(view, error)) {
		v := view{masters: d.jobTable.masters(), Cluster: &stats.Cluster{
			TaskManagers: len(d.taskManagers()), Slots: d.pool.Total(), FreeSlots: d.pool.Free(),
			WantedSlots: d.slotsWanted(), Unreplaced: d.unreplaced(),
		}}
		for _, s := range d.jobTable.endedStates() {
			switch s.Result.GetState() {
			case api.StateFinished:
				v.Finished++
			case api.StateCanceled:
				v.Canceled++
			case api.StateFailed:
				v.Failed++
			}
		}
		respond(v, nil)
	})
	if errors.Is(err, ErrNotLeader) { // the leadership has just ended
		f.Leads = false
		return f, nil
	}
	if err != nil {
		return nil, apiError(err)
	}
	for _, master := range v.masters {
		switch r, err := master.Metrics(ctx, false); {
		case err == nil:
			v.Jobs = append(v.Jobs, *r)
		case !errors.Is(err, jobmaster.ErrStopped): // ErrStopped means that the job has just ended
			return nil, apiError(err)
		}
	}
	f.Cluster = v.Cluster
	return f, nil
}

// unreplaced returns the FAILED jobs that nothing has replaced. They follow from the HA metadata, so
// a new leader reports the same. An installed job is reported even after it has left the job list.
func (d *Dispatcher) unreplaced() (all []stats.Job) {
	var running []*metapb.JobRecord
	for _, m := range d.jobTable.masters() {
		running = append(running, m.Accepted())
	}
	for _, rec := range d.lineages.table.Failed(d.jobTable.endedStates(), running) {
		j := stats.NewJob(rec.JobId, rec.Name, rec.Config, nil)
		if j.Installed != "" || !d.jobTable.get(job.ID(j.ID)).expired {
			all = append(all, j)
		}
	}
	return all
}

// JobMetrics implements rest.Cluster.
func (a API) JobMetrics(ctx context.Context, id job.ID, subtasks bool) (*stats.Running, error) {
	r, _, err := askMaster(ctx, a.m, id, func(m *jobmaster.Master) (*stats.Running, error) {
		return m.Metrics(ctx, subtasks)
	})
	return r, apiError(err)
}

// TaskManagerMetrics implements rest.Cluster.
func (a API) TaskManagerMetrics(context.Context) ([]stats.Host, error) {
	d := a.m.leader()
	if d == nil {
		return nil, apiError(ErrNotLeader)
	}
	var all []stats.Host
	for _, tm := range d.taskManagers() {
		if p := tm.Process(); p != nil {
			all = append(all, stats.Host{TaskManager: tm.ID(), Process: p})
		}
	}
	return all, nil
}
