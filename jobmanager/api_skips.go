package jobmanager

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/diagnosis"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// SkippedFolder is the folder below execution.checkpointing.dir that has the skipped records.
const SkippedFolder = jobmaster.SkippedFolder

// loadSkips reads the skips from the HA store, and deletes those whose lineage no longer exists.
func (d *Dispatcher) loadSkips(ctx context.Context) error {
	all, err := d.jobs.Skips(ctx)
	d.skips = map[string]*jobmaster.Skips{}
	for id, persisted := range all {
		if d.lineages.table[id] != nil {
			d.skips[id] = jobmaster.NewSkips(d.common, id, persisted)
		} else if err := ha.UntilKnown(ctx, func() error { return d.jobs.DeleteSkips(ctx, id) }); err != nil {
			return err
		}
	}
	return err
}

// skipsOf returns the skips of a job's lineage.
func (d *Dispatcher) skipsOf(id job.ID) *jobmaster.Skips {
	l := d.lineages.table.Of(string(id))
	if l == nil {
		return jobmaster.NewSkips(d.common, string(id), nil)
	}
	if d.skips[l.Id] == nil {
		d.skips[l.Id] = jobmaster.NewSkips(d.common, l.Id, nil)
	}
	return d.skips[l.Id]
}

// forgetSkips deletes the skips of a deleted lineage from the HA store. The records stay in their
// folder.
func (d *Dispatcher) forgetSkips(lineage string) {
	s := d.skips[lineage]
	if delete(d.skips, lineage); s == nil || s.Count() == 0 {
		return
	}
	d.loop.Go("forget skips", func(ctx context.Context) event {
		if err := d.jobs.DeleteSkips(ctx, lineage); err != nil { // the next leader deletes them
			d.log.Warn("cannot delete the skips of expired jobs", "lineage", lineage, "cause", err)
		}
		return func(*Dispatcher) {}
	})
}

// inheritedDiagnosis returns the diagnosis with which a new job begins. It is nil unless the job
// runs the program of a FAILED job again.
func (d *Dispatcher) inheritedDiagnosis(s *ha.JobState) *metapb.Diagnosis {
	jobs := d.lineages.table.Of(string(s.ID)).GetJobs()
	i := slices.Index(jobs, string(s.ID))
	if i < 1 || s.Incarnation != nil {
		return nil
	}
	before := d.jobTable.endedState(job.ID(jobs[i-1]))
	if before == nil || before.Result.State != api.StateFailed ||
		!bytes.Equal(before.Record.BinarySha256, s.Record.BinarySha256) {
		return nil
	}
	return diagnosis.Inherit(before.Diagnosis, d.skipsOf(s.ID).Named(before) != before.Diagnosis.GetNamed())
}

// skipsOfJob returns the skips of a job's lineage, and the job's folder for skipped records.
func (a API) skipsOfJob(ctx context.Context, id job.ID) (_ *jobmaster.Skips, folder string, _ error) {
	f, err := a.m.findJob(ctx, id)
	if err != nil {
		return nil, "", apiError(err)
	}
	settings, err := submission.SettingsOfRecord(f.accepted())
	return f.skips, f.skips.Folder(settings.CheckpointDir), err
}

// Poison implements rest.Cluster. It returns nil if no record is named. If a start of a failed job
// would not name one either, it returns an error whose hint is the reason.
func (a API) Poison(ctx context.Context, id job.ID) (*api.PoisonRecord, error) {
	// The answer for a job that has just failed needs its final state. After an error its JobMaster answers.
	brief, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	_, _ = a.m.awaitCleanUp(brief, id)
	p, f, err := askMaster(ctx, a.m, id, func(m *jobmaster.Master) (*metapb.Poison, error) { return m.Poison(ctx) })
	if err != nil {
		return nil, apiError(err)
	}
	if f.ended != nil {
		p = f.skips.Named(f.ended)
		if p == nil && f.ended.Result.State == api.StateFailed {
			if why := a.whyNoSearch(ctx, f.ended); why != "" {
				return nil, api.NewError(api.ErrNotFound, "NO_POISON_RECORD", fmt.Sprintf("job %s is not known to fail at a record", id), why)
			}
		}
		if f.view.Poison == nil || f.view.Poison.Advice == nil {
			return diagnosis.View(p, true), nil
		}
	}
	v := diagnosis.Advised(string(id), a.planOf(ctx, id), p, true)
	if timer := p.GetRecord().GetTimer(); timer != nil {
		d := a.m.leader()
		if d == nil {
			return nil, apiError(ErrNotLeader)
		}
		s, err := d.status(ctx, id)
		if err != nil {
			return nil, apiError(err)
		}
		if path := editableSnapshot(s.JobState); path != "" {
			*v.Advice = append(*v.Advice, api.Hint(advice.DeleteKey(string(id), path, timer.Uid, timer.Key, s.Result != nil)))
		}
	}
	return v, nil
}

// editableSnapshot returns the path of a job's newest state, if it outlasts a cancel and fits the job's
// program as it is. Otherwise it returns "".
func editableSnapshot(s *ha.JobState) string {
	from, err := lineage.LastState(s)
	settings, settingsErr := submission.SettingsOfRecord(s.Record)
	if err != nil || settingsErr != nil || from.AllowNonRestored || len(from.MapUIDs) > 0 ||
		s.Result == nil && settings.DeletesOnCancellation() {
		return ""
	}
	return from.Path
}

// maxReason limits the bytes of the reason for a skip, which is kept in the HA store.
const maxReason = 500

// Skip implements rest.Cluster.
func (a API) Skip(ctx context.Context, id job.ID, r api.SkipRequest, by string) (api.SkippedRecord, error) {
	if len(r.Reason) > maxReason || !utf8.ValidString(r.Reason) {
		return api.SkippedRecord{}, api.NewError(api.ErrInvalid, "BAD_REQUEST",
			fmt.Sprintf("the reason for a skip must be text of at most %d bytes", maxReason))
	}
	k, f, err := askMaster(ctx, a.m, id, func(m *jobmaster.Master) (*metapb.Skip, error) { return m.Skip(ctx, r, by) })
	if err == nil && f.ended != nil {
		k, err = a.skipForEnded(ctx, f, r, by)
	}
	if err != nil {
		return api.SkippedRecord{}, apiError(err)
	}
	v := jobmaster.ViewOfSkip(k)
	v.Warning = diagnosis.SkipWarning(a.planOf(ctx, id), k.Poison.Record.Source)
	return v, nil
}

// planOf returns the plan of a job, or nil if it can't be read.
func (a API) planOf(ctx context.Context, id job.ID) *metapb.Plan {
	f, err := a.m.findJob(ctx, id)
	if err != nil {
		return nil
	}
	if f.master != nil {
		return f.master.Plan()
	}
	plan, err := a.m.loadPlan(f.accepted())
	if err != nil {
		return nil
	}
	return plan
}

// skipForEnded persists the skip of the record that an ended job has named, for the job that will
// continue it.
func (a API) skipForEnded(ctx context.Context, f jobLookup, r api.SkipRequest, by string) (*metapb.Skip, error) {
	d, id := a.m.leader(), f.ended.ID
	if d == nil {
		return nil, ErrNotLeader
	}
	if earlier := f.skips.Find(r.ID); earlier != nil {
		return earlier, nil
	}
	newest, err := askLeader(ctx, d, func(d *Dispatcher, respond func(string, error)) {
		respond(d.lineages.table.Of(string(id)).GetJobId(), nil)
	})
	if err != nil {
		return nil, err
	}
	if newest != string(id) {
		return nil, api.NewError(api.ErrConflict, "JOB_REPLACED",
			fmt.Sprintf("job %s has ended, and job %s has taken its place", id, newest), advice.Describe(newest).String())
	}
	named := f.skips.Named(f.ended)
	if named == nil && f.ended.Result.State == api.StateFailed {
		return nil, api.NewError(api.ErrConflict, "NO_POISON_RECORD",
			fmt.Sprintf("job %s has failed, and names no record that is not skipped yet", id),
			advice.Describe(string(id)).For("to see the failure").String(),
			cmp.Or(a.whyNoSearch(ctx, f.ended), fmt.Sprintf("Weir looks for the record when you %v", advice.StartAgain(string(id)))))
	}
	p, err := diagnosis.MaySkip(string(id), &metapb.Diagnosis{Named: named}, r.ID)
	if err != nil {
		return nil, err
	}
	_, folder, err := a.skipsOfJob(ctx, id)
	if err != nil {
		return nil, err
	}
	// The write must end with a known outcome even if the client disconnects.
	k, added, err := f.skips.Add(d.ctx, &metapb.Skip{
		Poison: p, JobId: string(id), SkippedAtMs: time.Now().UnixMilli(), By: by, Reason: r.Reason, Folder: folder,
	})
	if added {
		d.events.Append(id, jobmaster.EventOfSkip(k, a.planOf(ctx, id)))
	}
	return k, err
}

// Skips implements rest.Cluster. The records are without users' data, and the oldest comes first.
func (a API) Skips(ctx context.Context, id job.ID) ([]api.SkippedRecord, error) {
	s, folder, err := a.skipsOfJob(ctx, id)
	if err != nil {
		return nil, err
	}
	return s.List(ctx, folder)
}

// SkippedRecord implements rest.Cluster. The record has all of its content if it is Stored.
func (a API) SkippedRecord(ctx context.Context, id job.ID, record string) (api.SkippedRecord, error) {
	s, folder, err := a.skipsOfJob(ctx, id)
	if err != nil {
		return api.SkippedRecord{}, err
	}
	return s.Read(ctx, folder, record)
}
