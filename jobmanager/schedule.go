package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// This file takes scheduled savepoints, as package lineage decides. The collector deletes them.

// schedule is what a lineage's schedule waits for. At most one of its fields is set.
type schedule struct {
	timer  *loop.Timer // fires when the next savepoint is due
	taking bool        // a goroutine waits for the pending savepoint, or its outcome is being persisted
}

// runSchedule does the work that is due for the schedule of a lineage. It is called after each change
// of the lineage.
func (d *Dispatcher) runSchedule(id string) {
	l := d.lineages.table[id]
	if m := d.jobTable.get(job.ID(l.GetJobId())).master; m != nil && policyOf(m).Interval > 0 {
		view := lineage.ViewOfSchedule(l, policyOf(m))
		view.Warning = statecheck.SlotNotice(nil, m.Plan(), "").String()
		m.ShowSchedule(view)
	} else if l.GetSchedule() == nil {
		return
	}
	d.changeLineage(func() (change, error) { return d.stepSchedule(id), nil }, func(err error) {
		if err != nil {
			d.log.Warn("cannot schedule a savepoint; trying again", "lineage", id, "cause", err)
			d.loop.After(startRetry, func(d *Dispatcher) { d.runSchedule(id) })
		}
	})
}

func policyOf(m *jobmaster.Master) lineage.Policy {
	s := m.Settings()
	return lineage.Policy{
		Interval: s.SavepointInterval, Keep: s.SavepointRetention, Folder: s.SavepointDir,
		Submitted: time.UnixMilli(m.Accepted().SubmittedAtMs),
	}
}

// stepSchedule returns the next change of a lineage's schedule, or begins to wait for it.
func (d *Dispatcher) stepSchedule(id string) (none change) {
	if s := d.lineages.schedules[id]; s != nil {
		if s.taking {
			return none
		}
		s.timer.Stop()
		delete(d.lineages.schedules, id)
	}
	l := d.lineages.table[id]
	if e := lineage.Pending(l); e != nil {
		d.takeScheduled(id, e)
		return none
	}
	m := d.jobTable.get(job.ID(l.GetJobId())).master
	if m == nil {
		return none
	}
	select {
	case <-m.HasResult():
		return none
	default:
	}
	now, p := d.loop.Now(), policyOf(m)
	changed, at := lineage.Due(now, l, p)
	switch {
	case at.IsZero():
		return change{Lineage: changed}
	case at.After(now):
		d.lineages.schedules[id] = &schedule{timer: d.loop.After(at.Sub(now), func(d *Dispatcher) { d.runSchedule(id) })}
		return none
	}
	// The name tells those who list the folder without a cluster that the savepoint is scheduled.
	trigger := "scheduled-" + randomHex(6)
	path := objstore.Join(submission.LocateSnapshot(p.Folder), fmt.Sprintf("savepoint-%.6s-%s", m.ID(), trigger))
	return change{Lineage: lineage.Scheduled(l, trigger, path)}
}

// takeScheduled takes the pending savepoint e of a lineage, and persists its outcome.
func (d *Dispatcher) takeScheduled(id string, e *metapb.ScheduledSavepoint) {
	d.lineages.schedules[id] = &schedule{taking: true}
	d.loop.Go("scheduled savepoint", func(ctx context.Context) event {
		s, err := d.awaitScheduled(ctx, e)
		var settings submission.Settings
		if s != nil {
			settings, err = submission.SettingsOfRecord(s.Record)
		}
		return func(d *Dispatcher) {
			d.changeLineage(func() (c change, _ error) {
				if l := d.lineages.table[id]; err == nil && lineage.Pending(l).GetTriggerId() == e.TriggerId {
					c.Lineage = lineage.WithOutcome(d.loop.Now(), l, s, settings.SavepointRetention)
				}
				return c, err
			}, func(err error) {
				again := func(d *Dispatcher) {
					delete(d.lineages.schedules, id)
					d.runSchedule(id)
					d.collect()
				}
				if err == nil {
					again(d)
					return
				}
				d.log.Warn("the outcome of a scheduled savepoint is not persisted yet; trying again", "job", e.JobId,
					"cause", err)
				d.loop.After(startRetry, again)
			})
		}
	})
}

// awaitScheduled requests the savepoint e unless its job has the operation already, and waits for the
// outcome. It returns the job's state at that time, or nil if the job is unknown. It fails only if
// the leadership ends.
func (d *Dispatcher) awaitScheduled(ctx context.Context, e *metapb.ScheduledSavepoint) (*ha.JobState, error) {
	id := job.ID(e.JobId)
	for pause := (backoff.Backoff{Initial: 50 * time.Millisecond, Max: time.Second}); ; {
		entry, err := askLeader(ctx, d, func(d *Dispatcher, respond func(jobEntry, error)) {
			respond(*d.jobTable.get(id), nil)
		})
		if err != nil {
			return nil, err
		}
		s := entry.state
		if entry.master != nil {
			status, err := statusOf(ctx, entry.master)
			if err != nil {
				return nil, err
			}
			s = status.JobState
		}
		switch request, over := lineage.NextForPending(e, s); {
		case entry.phase == jobBroken:
		case over:
			return s, nil
		case request != nil && entry.master != nil:
			// A job refuses the request while it is being stopped. If the stop fails, a later
			// request succeeds.
			if err := entry.master.Operate(ctx, request); err != nil && !errors.Is(err, ErrRunning) && !errors.Is(err, ErrEnded) {
				d.log.Warn("cannot request a scheduled savepoint; trying again", "job", e.JobId, "cause", err)
				pause.Raise(startRetry)
			}
		}
		if err := pause.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

// updateSchedules persists that the scheduled savepoints at the paths in expire have expired, and
// that those in unlist are gone or no longer the cluster's.
func (d *Dispatcher) updateSchedules(ctx context.Context, expire, unlist []string) error {
	for more := len(expire)+len(unlist) > 0; more; {
		var err error
		more, err = askLeader(ctx, d, func(d *Dispatcher, respond func(bool, error)) {
			var c change
			d.changeLineage(func() (change, error) {
				c.Lineage = d.lineages.table.Collected(expire, unlist)
				return c, nil
			}, func(err error) { respond(c.Lineage != nil, err) })
		})
		if err != nil {
			return err
		}
	}
	return nil
}
