package lineages

import (
	"path"
	"time"

	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
)

// This file takes scheduled savepoints, as package lineage decides, and has the oracle's checks of
// their deletion.

// runSchedule starts the routine that takes the savepoints of a lineage while it has a running job.
func (l *leader) runSchedule(id string) {
	if l.savepoints.Interval == 0 || l.scheduling[id] || l.table[id] == nil {
		return
	}
	l.scheduling[id] = true
	l.run(func() {
		for l.stepSchedule(id) {
		}
		delete(l.scheduling, id)
	})
}

// stepSchedule performs the next step of a schedule, and reports whether there may be another.
func (l *leader) stepSchedule(id string) (more bool) {
	if e := lineage.Pending(l.table[id]); e != nil {
		l.takeScheduled(id, e)
		return true
	}
	var due time.Time
	_ = l.changeLineage(false, func(c *change) error { // it can't fail
		x := l.table[id]
		m := l.masters[x.GetJobId()]
		if m == nil || m.state.Result != nil || !l.faulty {
			return nil
		}
		p := l.savepoints
		p.Submitted = time.UnixMilli(m.core.Record().SubmittedAtMs)
		c.Lineage, due = lineage.Due(l.clock(), x, p)
		if !due.IsZero() && !due.After(l.clock()) {
			trigger := l.newID("scheduled")
			c.Lineage = lineage.Scheduled(x, trigger, l.storage+"/sp/"+trigger)
			l.scheduled[trigger] = &scheduledSavepoint{lineage: id, at: l.now}
		}
		more = c.Lineage != nil || !due.IsZero()
		return nil
	})
	if due.After(l.clock()) {
		l.sleep(due.Sub(l.clock()))
	}
	return more
}

func (l *leader) takeScheduled(id string, e *metapb.ScheduledSavepoint) {
	for {
		s := l.status(e.JobId)
		request, over := lineage.NextForPending(e, s)
		if over {
			_ = l.changeLineage(false, func(c *change) error { // it can't fail
				c.Lineage = lineage.WithOutcome(l.clock(), l.table[id], s, l.savepoints.Keep)
				return nil
			})
			l.collect()
			return
		}
		if m := l.masters[e.JobId]; m != nil && request != nil {
			_ = m.operate(request) // a job refuses it while it is being stopped
		}
		l.sleep(500 * time.Millisecond)
	}
}

func (l *leader) updateSchedules(expire, unlist []string) {
	for more := len(expire)+len(unlist) > 0; more; {
		_ = l.changeLineage(false, func(c *change) error { // it can't fail
			c.Lineage = l.table.Collected(expire, unlist)
			more = c.Lineage != nil
			return nil
		})
	}
}

// scheduledSavepoint holds the oracle's knowledge about a savepoint of a schedule.
type scheduledSavepoint struct {
	lineage     string
	at          time.Duration
	written     bool
	completedBy int // the number of the site that has completed it, or 0
}

// hasExpired reports whether s is a scheduled savepoint that has failed, or has enough successors.
func (w *world) hasExpired(s *snapshot) bool {
	own := w.scheduled[path.Base(s.path)]
	if own == nil {
		return false
	}
	w.Counts["expired-savepoints"]++
	newer := 0
	for _, other := range w.scheduled {
		if other.lineage == own.lineage && other.at > own.at && other.written {
			newer++
		}
	}
	// The HA metadata may have been copied before the original has completed the savepoint.
	return newer >= w.savepoints.Keep || own.completedBy == 0 || w.replica && own.completedBy != w.number
}
