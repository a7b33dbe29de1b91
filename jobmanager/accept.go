package jobmanager

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// A lineage is a chain of jobs that continue each other through upgrades and restarts. Every job is
// accepted in the same transaction that updates its lineage. Lineage changes are decided and
// persisted one at a time, so each decision sees the result of the previous one.

// Submission describes a job that a client wants to run.
type Submission = submission.Submission

// ErrRefused is wrapped by the errors for jobs that can't be run as submitted.
var ErrRefused = submission.ErrRefused

// Submit persists a job and starts it. The warnings are meant to be shown to the user.
func (m *JobManager) Submit(ctx context.Context, s Submission) (id job.ID, warnings []string, err error) {
	submitted, err := m.submit(ctx, s, lineage.Request{})
	return job.ID(submitted.JobID), submitted.Warnings, err
}

// submit is like Submit, but the new job may continue an earlier job, which r names. The caller
// leaves r.Record empty; submit sets it to the new job's metadata.
func (m *JobManager) submit(ctx context.Context, s Submission, r lineage.Request) (api.Submitted, error) {
	d := m.leader()
	if d == nil {
		return api.Submitted{}, ErrNotLeader
	}
	if s.ID == "" {
		s.ID = job.ID(randomHex(16))
	} else if f, err := m.findJob(ctx, s.ID); err == nil { // a repeated submission
		return acceptedResponse(f.accepted(), nil), checkSameProgram(f.accepted(),
			&metapb.JobRecord{PlanSha256: s.PlanSHA256(), BinarySha256: s.BinarySHA256})
	}
	if r.After == "" {
		if err := s.AsNewJob(); err != nil {
			return api.Submitted{}, err
		}
	}
	rec, g, err := m.submissions.Prepare(ctx, s)
	if err != nil {
		return api.Submitted{}, err
	}
	// Check the lineage before reading the snapshot. If another job has already continued from the
	// snapshot, the snapshot may have been deleted, and reading it would give a misleading error.
	r.Record = rec
	a, err := askLeader(ctx, d, func(d *Dispatcher, respond func(lineage.Admission, error)) {
		var a lineage.Admission
		d.changeLineage(func() (_ change, err error) {
			a, err = d.lineages.table.Admit(r, d.jobTable.endedStates())
			return change{}, err
		}, func(err error) { respond(a, err) })
	})
	if err != nil || a.Existing != "" {
		return existingJobResponse(a, rec), err
	}
	var beside []string
	if name := s.Settings[config.InstallName.Key]; name != "" && r.After == "" {
		if beside, err = d.checkNotRunning(ctx, s.Plan, rec.Name, name, r.Recovery == nil); err != nil {
			return api.Submitted{}, err
		}
	}
	warnings, losses, release, err := d.startFrom(ctx, s.Restore, rec, g)
	if err == nil && r.Chosen && r.Snapshot == "" {
		losses, err = d.checkWithoutState(ctx, job.ID(r.After), rec)
	}
	if name := s.Settings[config.InstallName.Key]; err == nil && name != "" && r.After == "" && r.Recovery == nil {
		losses = append(losses, d.installedBeside(ctx, rec, name)...)
	}
	if warnings = slices.Concat(warnings, losses, beside); err == nil {
		err = m.submissions.StorePlan(s, rec)
	}
	if err != nil {
		release()
		return api.Submitted{}, err
	}
	a, err = d.accept(ctx, r, s.Plan)
	release()
	if err != nil || a.Existing != "" {
		return existingJobResponse(a, rec), err
	}
	d.logLosses(s.ID, losses)
	return acceptedResponse(a.Record, append(warnings,
		a.Warning, d.oldTaskManagersWarning(s.Plan), m.submissions.EncryptionWarning(s.Plan))), nil
}

// accept admits the job r.Record, which has the given plan, and persists it with its lineage.
func (d *Dispatcher) accept(ctx context.Context, r lineage.Request, plan *metapb.Plan) (lineage.Admission, error) {
	rec, id := r.Record, job.ID(r.Record.JobId)
	var seen []*ha.JobState
	if rec.RestoreFrom != "" || r.After != "" {
		seen = d.activeStates(ctx)
	}
	// The transaction may succeed even if the client disconnects. Ignore the cancellation of ctx,
	// so that the snapshot stays protected from deletion until the outcome is known.
	return askLeader(context.WithoutCancel(ctx), d, func(d *Dispatcher, respond func(lineage.Admission, error)) {
		var a lineage.Admission
		d.changeLineage(func() (_ change, err error) {
			switch e := d.jobTable.get(id); e.phase {
			case jobAdopting, jobRunning, jobEnded:
				a.Record = e.accepted()
				return change{}, checkSameProgram(a.Record, rec)
			case jobBroken:
				return change{}, brokenJobError(id, e.cause)
			}
			if a, err = d.lineages.table.Admit(r, d.jobTable.endedStates()); a.Record != nil {
				a.Record.RepeatWarning, a.Record.RepeatedJobs = d.repeats(a.Record, plan, d.lineages.table.Continued(r), seen)
			}
			return change{lineage: a.Lineage, job: a.Record}, err
		}, func(err error) { respond(a, err) })
	})
}

// acceptedResponse returns the response to the submission of the job rec. It omits empty warnings.
func acceptedResponse(rec *metapb.JobRecord, warnings []string) api.Submitted {
	s := api.Submitted{JobID: rec.JobId, StartedFrom: rec.RestoreFrom, RepeatedJobs: rec.RepeatedJobs}
	if rec.RepeatWarning != "" {
		s.Warnings = []string{fmt.Sprintf("%s; %v", rec.RepeatWarning, advice.CancelUnintended(rec.JobId))}
	}
	s.Warnings = append(s.Warnings, slices.DeleteFunc(warnings, func(w string) bool { return w == "" })...)
	return s
}

// existingJobResponse returns the response to a submission that starts no new job, because the job
// a.Existing already does what was requested. rec describes the submitted job.
func existingJobResponse(a lineage.Admission, rec *metapb.JobRecord) api.Submitted {
	return api.Submitted{JobID: a.Existing, Existing: a.Existing != "" && a.Existing != rec.JobId}
}

// checkSameProgram handles a submission whose job id is already in use. An id is accepted only once
// (I6), so the submission succeeds only if it repeats the accepted one: it must have the same plan
// and binary.
func checkSameProgram(accepted, asked *metapb.JobRecord) error {
	if bytes.Equal(accepted.PlanSha256, asked.PlanSha256) && bytes.Equal(accepted.BinarySha256, asked.BinarySha256) {
		return nil
	}
	return api.NewError(api.ErrConflict, "JOB_ID_USED",
		fmt.Sprintf("job %s already exists with another program, or with other arguments", accepted.JobId),
		"submit this job with a different id")
}

// lineages holds the cluster's lineages and the queue of changes to them. It is owned by the
// dispatcher's loop.
type lineages struct {
	table   lineage.Table // the persisted lineages
	retired lineage.Table // what remains of those whose jobs have all left the job history
	queue   []pendingChange
	writing bool
	next    *metapb.Lineage // the lineage that is being persisted; may be nil
	// upgraders holds the upgrader of each upgrade in progress, keyed by lineage id.
	upgraders map[string]*upgrader
	// schedules holds the timers and the requests of scheduled savepoints, keyed by lineage id.
	schedules map[string]*schedule
}

// keeps reports whether a lineage still needs the job (see lineage.Keeps). It also considers the
// change that is being persisted, because that change may begin an upgrade.
func (l *lineages) keeps(job string) bool {
	return lineage.Keeps(l.table.Of(job), job) || slices.Contains(l.next.GetJobs(), job) && lineage.Keeps(l.next, job)
}

// change describes one transaction on a lineage. The zero value changes nothing.
type change struct {
	lineage *metapb.Lineage
	job     *metapb.JobRecord // a job to accept in the same transaction; may be nil
	// delete is the id of a lineage to delete. If it is set, the other fields are nil.
	delete string
	// retired is what remains of that lineage, or nil, and evict has the ids of the retired lineages
	// that make room for it. nextChange sets both.
	retired *metapb.Lineage
	evict   []string
}

// remove applies a persisted change that deletes a lineage.
func (l *lineages) remove(c change) {
	delete(l.table, c.delete)
	for _, id := range c.evict {
		delete(l.retired, id)
	}
	if c.retired != nil {
		l.retired[c.delete] = c.retired
	}
}

// pendingChange is a queued call of changeLineage.
type pendingChange struct {
	decide func() (change, error)
	done   func(error)
}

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
	for _, l := range retired {
		d.lineages.retired[l.Id] = l
	}
	known := map[string]bool{}
	for _, s := range d.initial {
		known[string(s.ID)] = true
	}
	for _, l := range all {
		id, c := l.Id, change{delete: l.Id}
		c.retired, c.evict = d.lineages.retired.Retire(l)
		for _, j := range l.Jobs {
			if l != nil && !known[j] {
				l = lineage.Without(l, j)
			}
		}
		if l != nil {
			d.lineages.table[id] = l
		} else if err := d.persist(ctx, c); err != nil {
			return err
		} else {
			d.lineages.remove(c)
		}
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
	d.lineages.queue = append(d.lineages.queue, pendingChange{decide, done})
	d.nextChange()
}

// nextChange processes the queue until it is empty or a change has to be written.
func (d *Dispatcher) nextChange() {
	for l := &d.lineages; !l.writing && len(l.queue) > 0; {
		p := l.queue[0]
		l.queue = l.queue[1:]
		c, err := p.decide()
		if err != nil || c.lineage == nil && c.delete == "" {
			p.done(err)
			continue
		}
		c.retired, c.evict = l.retired.Retire(l.table[c.delete])
		l.writing, l.next = true, c.lineage
		d.loop.Go("persist lineage", func(ctx context.Context) event {
			err := d.persist(ctx, c)
			return func(d *Dispatcher) {
				err := d.applyChange(c, err)
				l.writing, l.next = false, nil
				p.done(err)
				d.nextChange()
			}
		})
	}
}

// persist writes c to the HA store and retries until the outcome is known. Giving up earlier could
// leave an accepted job without a JobMaster until the next leader takes over.
func (d *Dispatcher) persist(ctx context.Context, c change) error {
	if c.retired != nil {
		return ha.UntilKnown(ctx, func() error { return d.jobs.RetireLineage(ctx, c.retired, c.evict) })
	}
	if c.delete != "" {
		return ha.UntilKnown(ctx, func() error { return d.jobs.DeleteLineage(ctx, c.delete) })
	}
	conflict := ha.UntilKnown(ctx, func() error { return d.jobs.PutLineage(ctx, c.lineage, c.job) })
	if c.job == nil || !errors.Is(conflict, ha.ErrConflict) {
		return conflict
	}
	// A conflict means that the job id is taken. Either an earlier try of this transaction was
	// applied after all, or the id belongs to an old job whose metadata has been deleted.
	return ha.UntilKnown(ctx, func() error {
		switch s, err := d.jobs.Get(ctx, job.ID(c.job.JobId)); {
		case errors.Is(err, ha.ErrNotFound), err == nil && s.Record.SubmittedAtMs != c.job.SubmittedAtMs:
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
	if c.delete != "" {
		d.lineages.remove(c)
		d.forgetSkips(c.delete)
		return nil
	}
	d.lineages.table[c.lineage.Id] = c.lineage
	if c.job != nil {
		id, s := job.ID(c.job.JobId), &ha.JobState{ID: job.ID(c.job.JobId), Record: c.job}
		d.log.Info("job accepted", "job", string(id), "name", c.job.Name)
		d.scheduleGuard(guardDelay)
		d.events.Append(id, api.Event{Time: time.Now().UTC(), Type: api.EventAccepted, Text: c.job.Name})
		if w := c.job.RepeatWarning; w != "" {
			d.logLosses(id, []string{w})
		}
		if err = d.startMaster(s); err != nil {
			err = fmt.Errorf("%w: %w", errNotStarted, err)
		}
	}
	d.resume(c.lineage)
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
	d.lineages.queue = slices.Insert(d.lineages.queue, 0, pendingChange{func() (change, error) {
		return change{lineage: d.withEnds(d.lineages.table[l.Id])}, nil
	}, func(err error) {
		if err != nil {
			d.log.Warn("the end of a job is not persisted in its lineage yet; trying again", "job", l.JobId,
				"cause", err)
			d.loop.After(startRetry, func(d *Dispatcher) { d.resume(d.lineages.table[l.Id]) })
			return
		}
		d.forgetOld() // the lineage has kept the job until now
	}})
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

// checkNotRunning is called before a program is installed, that is, submitted with the setting
// job.install.name. It returns an error if the same program already runs with the same arguments as
// an ordinary job, because both jobs would publish the same results. A running job that only has
// the same name causes a warning. jobName is the new job's name, which may differ from the plan's.
// first is set for a first installation, which can start from a snapshot of the user's choice.
func (d *Dispatcher) checkNotRunning(
	ctx context.Context, plan *metapb.Plan, jobName, name string, first bool,
) (warnings []string, _ error) {
	return askLeader(ctx, d, func(d *Dispatcher, respond func([]string, error)) {
		for _, m := range d.jobTable.masters() {
			id, other := m.ID(), m.Plan()
			otherName := cmp.Or(m.Settings().Setting(config.Name.Key), other.Name)
			same := other.Name == plan.Name || otherName == jobName
			if d.lineages.table.Of(string(id)).GetInstallName() != "" || !same && otherName != name {
				continue
			}
			select {
			case <-m.HasResult():
				continue
			default:
			}
			if same && slices.Equal(other.Args, plan.Args) &&
				slices.EqualFunc(other.Params, plan.Params, func(a, b *metapb.Setting) bool {
					return proto.Equal(a, b)
				}) {
				hints := advice.Lines(advice.UpgradeFromLastState(string(id), "to replace its program without installing it"))
				if first {
					hints = append(hints, advice.InstallInPlace(string(id), m.Settings().SavepointDir).String())
				}
				respond(nil, api.NewError(api.ErrConflict, "JOB_RUNS",
					fmt.Sprintf("job %s runs %q with the same arguments and is not installed as %q, "+
						"so results would be published twice", id, otherName, name), hints...))
				return
			}
			warnings = append(warnings,
				fmt.Sprintf("job %s is called %q too and is not installed: it continues to run beside the new one", id,
					otherName))
		}
		respond(warnings, nil)
	})
}
