package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/proto/metapb"
)

// leaderLookupTimeout limits how long a request waits for the HA store to report the leader. It is
// short because probes of /readyz time out soon afterwards.
const leaderLookupTimeout = 2 * time.Second

// Leader implements rest.Cluster.
func (a API) Leader(ctx context.Context) (api.Leader, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderLookupTimeout)
	defer cancel()
	r, epoch, err := a.m.Leader(ctx)
	if d := a.m.leader(); d != nil && errors.Is(err, context.DeadlineExceeded) {
		r, epoch, err = a.m.cfg.Self, d.lead.Epoch(), nil // it still has its lease, and can say what jobs wait for
	}
	switch {
	case errors.Is(err, ha.ErrNotFound):
		return api.Leader{}, api.NewError(api.ErrUnavailable, "NO_LEADER", "no JobManager leads at the moment",
			"try again in a moment")
	case err != nil:
		return api.Leader{}, api.NewError(api.ErrUnavailable, "NO_STORE", "the leader is unknown: "+err.Error(),
			fmt.Sprintf("%s/readyz?verbose shows which check fails", a.m.cfg.Self.RestAddress))
	}
	l := api.Leader{RESTAddress: r.RestAddress, RPCAddress: r.RpcAddress, Epoch: uint64(epoch)}
	if d := a.m.leader(); d != nil && r.Process == a.m.cfg.Self.Process {
		l.Self, l.Takeover, l.AwaitsTaskManagers = true, d.takeover.view(), d.awaitsTaskManagers()
	}
	return l, nil
}

// JobManagers implements rest.Cluster.
func (a API) JobManagers() []string {
	if all := a.m.peers.Load(); all != nil {
		return *all
	}
	return nil
}

// Ready implements rest.Cluster.
func (a API) Ready(ctx context.Context) []api.Check {
	folder := api.Check{Name: "high-availability.storageDir", OK: true}
	if err := a.m.checkStorage(ctx, leaderLookupTimeout); err != nil {
		folder.OK, folder.Detail = false, err.Error()
	}
	ctx, cancel := context.WithTimeout(ctx, leaderLookupTimeout)
	defer cancel()
	r, _, err := a.m.Leader(ctx)
	store := api.Check{Name: "high-availability store", OK: err == nil || errors.Is(err, ha.ErrNotFound)}
	leader := api.Check{Name: "leader", OK: err == nil}
	switch {
	case !store.OK:
		store.Detail, leader.Detail = err.Error(), "not known"
	case err != nil:
		leader.Detail = "there is no leader"
	case !a.m.Leads():
		leader.Detail = "standing by for " + r.RestAddress
	}
	if advice := a.m.storeProblem.Load(); store.OK && advice != nil && *advice != nil {
		store.OK, store.Detail = !errors.Is(*advice, ha.ErrFull), (*advice).Error()
	}
	return []api.Check{store, folder, leader}
}

// clusterView is a copy of the dispatcher's state, for use outside its loop.
type clusterView struct {
	masters   []*jobmaster.Master
	ended     []*api.Job
	total     int               // all slots
	free      int               // free slots
	wanted    int               // slots that the cluster should have
	freeOn    map[string]int    // free slots by TaskManager id
	standing  map[string]string // placement status by TaskManager id
	blocked   []*metapb.Exclusion
	jobBlocks []*metapb.JobBlock
}

// view copies the dispatcher's state. It must be called on the loop.
func (d *Dispatcher) view() clusterView {
	v := clusterView{
		total: d.pool.Total(), free: d.pool.Free(), wanted: d.slotsWanted(), freeOn: map[string]int{},
		standing: map[string]string{}, blocked: d.excluded.core.Exclusions().Blocked, masters: d.jobTable.masters(),
		jobBlocks: d.excluded.core.ConfirmedJobBlocks(),
	}
	for _, e := range d.jobTable.byID {
		if e.phase == jobEnded && !e.expired {
			v.ended = append(v.ended, d.endedView(e))
		}
	}
	for _, tm := range d.taskManagers() {
		v.freeOn[tm.ID()] = max(0, d.pool.FreeOn(tm.ID()))
		v.standing[tm.ID()] = d.standing(tm.ID())
	}
	return v
}

// readCluster returns the leader's dispatcher and a copy of its state.
func (a API) readCluster(ctx context.Context) (*Dispatcher, clusterView, error) {
	d := a.m.leader()
	if d == nil {
		return nil, clusterView{}, ErrNotLeader
	}
	v, err := ask(ctx, a.m, func(d *Dispatcher, respond func(clusterView, error)) { respond(d.view(), nil) })
	return d, v, err
}

// Overview implements rest.Cluster.
func (a API) Overview(ctx context.Context) (api.Overview, error) {
	d, v, err := a.readCluster(ctx)
	if err != nil {
		return api.Overview{}, apiError(err)
	}
	o := api.Overview{
		TaskManagers: len(d.taskManagers()), SlotsTotal: v.total, SlotsAvailable: v.free, SlotsWanted: v.wanted,
		JobsRunning:  len(v.masters),
		FlinkVersion: a.m.cfg.Version, WeirVersion: a.m.cfg.Version, ClusterID: a.m.cfg.ClusterID,
		GOARCH:          runtime.GOARCH,
		RefusedRequests: a.m.refused.Count(),
	}
	for id, standing := range v.standing {
		if standing == api.TaskManagerBlocked {
			o.TaskManagersBlocked++
			o.SlotsBlocked += v.freeOn[id]
		}
	}
	for _, j := range v.ended {
		switch j.State {
		case api.StateFinished:
			o.JobsFinished++
		case api.StateCanceled:
			o.JobsCancelled++
		case api.StateFailed:
			o.JobsFailed++
		}
	}
	return o, nil
}
