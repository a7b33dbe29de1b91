package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// taskmanagers.Placement decides which TaskManagers may receive tasks. This file persists its
// exclusions, which are the drained TaskManagers and the blocked hosts. It does not move subtasks
// off an excluded TaskManager; each job does that itself (see package execgraph).

// exclusions holds the Placement state machine and tracks the writing of its exclusions to the HA
// store. It is owned by the dispatcher's loop.
type exclusions struct {
	core    *taskmanagers.Placement
	timer   *loop.Timer
	latest  *metapb.Exclusions // the next version to persist; nil if there is none
	writing bool
	waiting []func(error) // called once latest is persisted
	// offers is a copy of the pool's offers that JobMasters may read.
	offers atomic.Pointer[[]taskmanagers.Offer]
}

// loadExclusions reads the exclusions that an earlier leader persisted. A damaged entry is logged
// and ignored, because it must not keep jobs from running.
func (d *Dispatcher) loadExclusions(ctx context.Context) error {
	x, err := d.jobs.Exclusions(ctx)
	if errors.Is(err, ha.ErrDamaged) {
		d.log.Error("cannot read the list of drained TaskManagers and blocked hosts; all of them get tasks",
			"cause", err)
		err = nil
	}
	d.excluded.core = taskmanagers.NewPlacement(d.manager.cfg.Blocklist, time.Now(), x)
	return err
}

// stepPlacement passes e to the Placement and applies the resulting effects. The caller must call
// grant afterwards.
func (d *Dispatcher) stepPlacement(e taskmanagers.PlacementEvent) {
	x := &d.excluded
	for _, f := range x.core.Step(time.Now(), e, nil) {
		switch f := f.(type) {
		case taskmanagers.Place:
			d.pool.Place(f)
		case taskmanagers.BlockJob:
			d.pool.Block(f.Job, f.Blocks)
			d.log.Info("the hosts that are blocked for a job have changed", "job", string(f.Job), "blocks", fmt.Sprint(f.Blocks))
		case taskmanagers.PersistExclusions:
			x.latest = f.Exclusions
			d.persistExclusions()
		case taskmanagers.Blocked:
			d.log.Warn("host is blocked: it gets tasks only if no other slots are free", "host", f.Name,
				"cause", f.Reason, "until", time.UnixMilli(f.UntilMs).UTC())
		case taskmanagers.PlacementTimer:
			if x.timer != nil {
				x.timer.Stop()
			}
			if x.timer = nil; !f.At.IsZero() {
				x.timer = d.loop.After(time.Until(f.At), (*Dispatcher).placementDue)
			}
		}
	}
}

// publishOffers updates the result of offers.
func (d *Dispatcher) publishOffers() {
	all := d.pool.Offers()
	if d.manager.cfg.Blocklist.Failures <= 0 { // no failure moves a job
		for i := range all {
			all[i].Free = 0
		}
	}
	d.excluded.offers.Store(&all)
}

// offers returns the TaskManagers to which a job that fails could move. Any goroutine may call it.
func (d *Dispatcher) offers() []taskmanagers.Offer {
	if all := d.excluded.offers.Load(); all != nil {
		return *all
	}
	return nil
}

func (d *Dispatcher) placementDue() {
	d.stepPlacement(taskmanagers.PlacementTick{})
	d.grant()
}

// persistExclusions writes the latest exclusions to the HA store. Only one write runs at a time, so
// that an older version can't overwrite a newer one.
func (d *Dispatcher) persistExclusions() {
	x := &d.excluded
	if x.writing || x.latest == nil {
		return
	}
	rec, waiting := x.latest, x.waiting
	x.writing = d.loop.Go("persist exclusions", func(ctx context.Context) event {
		err := ha.UntilKnown(ctx, func() error { return d.jobs.PutExclusions(ctx, rec) })
		return func(d *Dispatcher) { d.exclusionsPersisted(waiting, err) }
	})
	if x.writing {
		x.latest, x.waiting = nil, nil
	}
}

// exclusionsPersisted responds to the requests that waited for a write, and starts the next write.
func (d *Dispatcher) exclusionsPersisted(waiting []func(error), err error) {
	x := &d.excluded
	if x.writing = false; err != nil {
		d.log.Warn("cannot persist the list of drained TaskManagers and blocked hosts", "cause", err)
	}
	if errors.Is(err, ha.ErrFenced) {
		d.leadershipLost()
	}
	respondAll(waiting, err)
	// If there is nothing new to write, the requests that arrived during the write changed nothing,
	// so they are complete too.
	if x.latest == nil {
		respondAll(x.waiting, err)
		x.waiting = nil
	}
	d.persistExclusions()
}

func respondAll(waiting []func(error), err error) {
	for _, respond := range waiting {
		respond(err)
	}
}

// exclude applies a drain or unblock request, and calls respond once the result is persisted.
func (d *Dispatcher) exclude(change taskmanagers.PlacementEvent, respond func(error)) {
	if err := d.checkExclusion(change); err != nil {
		respond(err)
		return
	}
	x := &d.excluded
	x.waiting = append(x.waiting, respond)
	if d.stepPlacement(change); x.latest == nil && !x.writing { // nothing changed
		respondAll(x.waiting, nil)
		x.waiting = nil
	}
	d.grant()
}

// checkExclusion returns an error if change names an unknown TaskManager, or a host that is not
// blocked.
func (d *Dispatcher) checkExclusion(change taskmanagers.PlacementEvent) error {
	now := d.excluded.core.Exclusions()
	has := func(all []*metapb.Exclusion, name string) bool {
		return slices.ContainsFunc(all, func(x *metapb.Exclusion) bool { return x.Name == name })
	}
	switch e := change.(type) {
	case taskmanagers.Drain:
		if d.taskManager(e.TaskManager) == nil && !has(now.Drained, e.TaskManager) {
			return d.notRegistered(e.TaskManager)
		}
	case taskmanagers.Unblock:
		forJob := slices.ContainsFunc(now.JobBlocks, func(b *metapb.JobBlock) bool { return taskmanagers.Concerns(b, e.Host) })
		if !forJob && !has(now.Blocked, e.Host) {
			return api.NewError(api.ErrNotFound, "HOST_NOT_BLOCKED", fmt.Sprintf("host %.80q is not blocked", e.Host))
		}
	}
	return nil
}

// standing returns the placement status of a TaskManager as the REST API reports it.
func (d *Dispatcher) standing(id string) string {
	switch st := d.excluded.core.Standing(id); {
	case st == taskmanagers.Avoided:
		return api.TaskManagerBlocked
	case st == taskmanagers.Closed && len(d.pool.On(id)) > 0:
		return api.TaskManagerDraining
	case st == taskmanagers.Closed:
		return api.TaskManagerDrained
	}
	return api.TaskManagerOpen
}

// sendDrainStatus tells a TaskManager that drains itself whether to keep waiting. Such a drain is
// not persisted: the TaskManager announces it to each leader, so it ends with the process.
func (d *Dispatcher) sendDrainStatus(id string) {
	d.command(id, &weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_DrainStatus{DrainStatus: &weirpb.DrainStatus{
		Drained: d.standing(id) == api.TaskManagerDrained, NoTarget: !d.excluded.core.AnyOpen(),
	}}})
}
