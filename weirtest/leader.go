package weirtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
)

// KillLeader kills the leading JobManager, and returns when a new one has been elected and has
// taken the job over. The JobManager is stopped in the same process, but hands nothing over: the
// new one knows only what was persisted, and what the TaskManagers report. A running job continues
// without a restart, and its pending checkpoints are aborted.
//
// The job may be in any state, and may have ended. After KillTaskManager, KillLeader first waits
// for the job to be deployed again, provided that there are enough slots, so that Result.Restarts
// counts that restart. Any other restart that the kill interrupts may go uncounted, and a job that
// ends during the kill may lose its counters, as in production.
func (j *Job) KillLeader() {
	j.t.Helper()
	before := j.await("the restart", true, func(v *api.Job) bool { return !j.restartPending(v) })
	if err := j.cluster.ReplaceJobManager(); err != nil {
		j.t.Fatalf("kill the leader: %v", err)
	}
	j.awaitTakeover()
	if api.Terminal(before.State) {
		j.final = before
	}
}

// restartPending reports whether the job has the slots to restart after KillTaskManager, but has
// not persisted its next incarnation yet. The number of restarts is persisted with the incarnation.
func (j *Job) restartPending(v *api.Job) bool {
	if j.killed == 0 || v.Incarnation > j.killed || api.Terminal(v.State) {
		return false
	}
	return len(j.liveTaskManagers())*j.slots >= v.Parallelism
}

// liveTaskManagers returns the ids of the TaskManagers that have not been killed.
func (j *Job) liveTaskManagers() []string {
	var ids []string
	for i := range j.tms {
		if id := j.cluster.TaskManagerID(i); id != "" {
			ids = append(ids, id)
		}
	}
	return ids
}

// awaitTakeover waits until the JobManager has taken over. Unlike await, it needs no leader.
func (j *Job) awaitTakeover() {
	j.t.Helper()
	j.awaitCluster("the new leader", j.checkTakeover)
}

// awaitCluster waits until check returns nil.
func (j *Job) awaitCluster(what string, check func(context.Context) error) {
	j.t.Helper()
	ctx, cancel := j.context()
	defer cancel()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		err := check(ctx)
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			j.t.Fatalf("wait for %s: not within %v: %v", what, waitTimeout, err)
		}
	}
}

// checkTakeover returns nil if the JobManager leads, has taken the job over, and knows all
// TaskManagers, including the idle ones that a rescale needs. Otherwise it returns what is missing.
func (j *Job) checkTakeover(ctx context.Context) error {
	a := j.cluster.JobManager().API()
	// The takeover report lists the job only once the leader responds to requests for it.
	if _, err := a.Job(ctx, j.id); err != nil {
		return fmt.Errorf("ask for the job: %w", err)
	}
	leader, err := a.Leader(ctx)
	if err != nil {
		return fmt.Errorf("ask for the leader: %w", err)
	}
	// There is no report if the job has ended or was never deployed.
	if leader.Takeover != nil && leader.Takeover.Open > 0 {
		return errors.New("the job has not been taken over")
	}
	return j.checkRegistered(ctx)
}

// checkRegistered returns nil if the JobManager leads, and knows all TaskManagers.
func (j *Job) checkRegistered(ctx context.Context) error {
	registered, err := j.cluster.JobManager().API().TaskManagers(ctx)
	if err != nil {
		return fmt.Errorf("list TaskManagers: %w", err)
	}
	for _, id := range j.liveTaskManagers() {
		if !slices.ContainsFunc(registered, func(tm api.TaskManager) bool { return tm.ID == id }) {
			return fmt.Errorf("TaskManager %s has not registered", id)
		}
	}
	return nil
}
