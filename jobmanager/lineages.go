package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
)

// A lineage is a chain of jobs that continue each other through upgrades and restarts. Every job is
// accepted in the same transaction that updates its lineage. Lineage changes are decided and
// persisted one at a time, so each decision sees the result of the previous one.

// lineages holds the cluster's lineages and the queue of changes to them. It is owned by the
// dispatcher's loop.
type lineages struct {
	table   lineage.Table  // the persisted lineages
	retired lineage.Table  // what remains of those whose jobs have all left the job history
	queue   *lineage.Queue // updates table and retired
	// upgraders holds the upgrader of each upgrade in progress, keyed by lineage id.
	upgraders map[string]*upgrader
	// schedules holds the timers and the requests of scheduled savepoints, keyed by lineage id.
	schedules map[string]*schedule
}

type change = lineage.Change

// loadLineages reads the lineages from the HA store and creates one for each job that has none. It
// deletes lineages whose jobs no longer exist.
func (d *Dispatcher) loadLineages(ctx context.Context) error {
	all, err := d.jobs.Lineages(ctx)
	if err != nil {
		return err
	}
	retired, err := d.jobs.RetiredLineages(ctx)
	if err != nil {
		return err
	}
	d.lineages = lineages{
		table: lineage.Table{}, retired: lineage.Table{}, upgraders: map[string]*upgrader{}, schedules: map[string]*schedule{},
	}
	d.lineages.queue = lineage.NewQueue(d.lineages.table, d.lineages.retired)
	for _, l := range retired {
		d.lineages.retired[l.Id] = l
	}
	known := map[string]bool{}
	for _, s := range d.initial {
		known[string(s.ID)] = true
	}
	for _, l := range all {
		c, deletes := d.lineages.queue.Load(l, func(id string) bool { return known[id] })
		if !deletes {
			continue
		}
		if err := d.persist(ctx, c); err != nil {
			return err
		}
		d.lineages.queue.Apply(c)
	}
	readable := slices.DeleteFunc(slices.Clone(d.initial), func(s *ha.JobState) bool { return s.Problem != nil })
	for _, l := range d.lineages.table.Adopt(time.Now(), readable) {
		if err := ha.UntilKnown(ctx, func() error { return d.jobs.PutLineage(ctx, l, nil) }); err != nil {
			return err
		}
		d.lineages.table[l.Id] = l
	}
	return nil
}

// changeLineage queues a change. Once all earlier changes are persisted, it calls decide, persists
// the change that decide returns, and calls done with the outcome.
func (d *Dispatcher) changeLineage(decide func() (change, error), done func(error)) {
	d.lineages.queue.Add(decide, done)
	d.nextChange()
}

// nextChange processes the queue until it is empty or a change has to be written.
func (d *Dispatcher) nextChange() {
	c, write := d.lineages.queue.Next()
	if !write {
		return
	}
	d.loop.Go("persist lineage", func(ctx context.Context) event {
		err := d.persist(ctx, c)
		return func(d *Dispatcher) {
			d.lineages.queue.Done(d.applyChange(c, err))
			d.nextChange()
		}
	})
}

// persist writes c to the HA store and retries until the outcome is known. Giving up earlier could
// leave an accepted job without a JobMaster until the next leader takes over.
func (d *Dispatcher) persist(ctx context.Context, c change) error {
	if c.Retired != nil {
		return ha.UntilKnown(ctx, func() error { return d.jobs.RetireLineage(ctx, c.Retired, c.Evict) })
	}
	if c.Delete != "" {
		return ha.UntilKnown(ctx, func() error { return d.jobs.DeleteLineage(ctx, c.Delete) })
	}
	conflict := ha.UntilKnown(ctx, func() error { return d.jobs.PutLineage(ctx, c.Lineage, c.Job) })
	if c.Job == nil || !errors.Is(conflict, ha.ErrConflict) {
		return conflict
	}
	// A conflict means that the job id is taken. Either an earlier try of this transaction was
	// applied after all, or the id belongs to an old job whose metadata has been deleted.
	return ha.UntilKnown(ctx, func() error {
		switch s, err := d.jobs.Get(ctx, job.ID(c.Job.JobId)); {
		case errors.Is(err, ha.ErrNotFound), err == nil && s.Record.SubmittedAtMs != c.Job.SubmittedAtMs:
			return conflict
		case s == nil:
			return fmt.Errorf("%w: %w", ha.ErrUnknown, err)
		default:
			return err
		}
	})
}

// applyChange is called after the attempt to persist c, with the result in err. On success it
// updates the in-memory table and starts the change's job and upgrade, if any.
func (d *Dispatcher) applyChange(c change, err error) error {
	if errors.Is(err, ha.ErrFenced) {
		d.leadershipLost()
	}
	if err != nil {
		return err
	}
	d.lineages.queue.Apply(c)
	if c.Delete != "" {
		d.forgetSkips(c.Delete)
		return nil
	}
	if c.Job != nil {
		id, s := job.ID(c.Job.JobId), &ha.JobState{ID: job.ID(c.Job.JobId), Record: c.Job}
		d.log.Info("job accepted", "job", string(id), "name", c.Job.Name)
		d.scheduleGuard(guardDelay)
		d.events.Append(id, api.Event{Time: time.Now().UTC(), Type: api.EventAccepted, Text: c.Job.Name})
		d.logWarnings(id, lineage.WarningsOf(c.Job))
		if err = d.startMaster(s); err != nil {
			err = fmt.Errorf("%w: %w", errNotStarted, err)
		}
	}
	d.resume(c.Lineage)
	return err
}

var errNotStarted = errors.New("the job is accepted and can't be started yet; the JobManager tries again")

// resume does the outstanding work of a lineage: it starts the upgrader if an upgrade is in
// progress, and persists the end of each job once that job is cleaned up.
func (d *Dispatcher) resume(l *metapb.Lineage) {
	if l == nil {
		return
	}
	d.keepSlots(l)
	if u := lineage.InProgress(l); u != nil && d.lineages.upgraders[l.Id] == nil {
		d.startUpgrade(l.Id, u)
	}
	d.runSchedule(l.Id)
	if d.withEnds(l) == nil {
		return
	}
	// Put this change at the head of the queue, so that no request is decided as if the job were
	// still running.
	d.lineages.queue.AddFirst(func() (change, error) {
		return change{Lineage: d.withEnds(d.lineages.table[l.Id])}, nil
	}, func(err error) {
		if err != nil {
			d.log.Warn("the end of a job is not persisted in its lineage yet; trying again", "job", l.JobId,
				"cause", err)
			d.loop.After(startRetry, func(d *Dispatcher) { d.resume(d.lineages.table[l.Id]) })
			return
		}
		d.forgetOld() // the lineage has kept the job until now
	})
	d.nextChange()
}

// awaitNewest waits briefly for the clean-up of a lineage's newest job if that job has just ended,
// because the lineage counts as running until the clean-up is complete. The function which selects
// the lineage.
func (m *JobManager) awaitNewest(ctx context.Context, which func(lineage.Table) *metapb.Lineage) {
	id, err := ask(ctx, m, func(d *Dispatcher, respond func(job.ID, error)) {
		respond(job.ID(which(d.lineages.table).GetJobId()), nil)
	})
	if err == nil && id != "" {
		// The error can be ignored. Either the job is still running, so there is no clean-up to
		// wait for, or the caller's request is going to fail anyway.
		_, _ = m.awaitCleanUp(ctx, id)
	}
}
