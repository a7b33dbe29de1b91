package jobmanager

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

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
	return m.submitOrCheck(ctx, s, r, false)
}

// checkSubmit returns the refusal or the warnings that submit would return, and starts nothing. The
// response has a job id only if that job exists.
func (m *JobManager) checkSubmit(ctx context.Context, s Submission, r lineage.Request) (api.Submitted, error) {
	return m.submitOrCheck(ctx, s, r, true)
}

func (m *JobManager) submitOrCheck(ctx context.Context, s Submission, r lineage.Request, check bool) (api.Submitted, error) {
	d := m.leader()
	if d == nil {
		return api.Submitted{}, ErrNotLeader
	}
	if s.ID == "" {
		s.ID = job.ID(randomHex(16))
	} else if f, err := m.findJob(ctx, s.ID); err == nil { // a repeated submission
		return acceptedResponse(f.accepted()), checkSameProgram(f.accepted(),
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
	r.Record = rec
	a, err := d.admit(ctx, r)
	if err != nil || a.Existing != "" {
		return existingJobResponse(a, rec), err
	}
	warnings, err := d.checkSurroundings(ctx, s, r)
	if err != nil {
		return api.Submitted{}, err
	}
	next := newStart(rec, g, r.After)
	next.Request = &r
	next.WithoutState = r.Chosen && r.Snapshot == ""
	err = d.gather(ctx, next, s.Restore)
	defer next.release()
	if err != nil {
		return api.Submitted{}, err
	}
	if name := s.Settings[config.InstallName.Key]; name != "" && r.After == "" && r.Recovery == nil {
		warnings = append(d.installedBeside(ctx, rec, name), warnings...)
	}
	v, err := d.decide(ctx, next) // a job that is refused must not leave its plan in the store
	if err != nil || v.Existing != "" {
		return existingJobResponse(v.Admission, rec), err
	}
	if check {
		return api.Submitted{
			StartedFrom: rec.RestoreFrom, RepeatedJobs: v.Record.RepeatedJobs, Warnings: append(v.AllWarnings(), warnings...),
		}, nil
	}
	if err := m.submissions.StorePlan(s, rec); err != nil {
		return api.Submitted{}, err
	}
	v, err = d.accept(ctx, next, warnings)
	if err != nil || v.Existing != "" {
		return existingJobResponse(v.Admission, rec), err
	}
	return acceptedResponse(v.Record), nil
}

// admit checks the lineage before the snapshot is read. If another job has already continued from the
// snapshot, the snapshot may have been deleted, and reading it would give a misleading error.
func (d *Dispatcher) admit(ctx context.Context, r lineage.Request) (lineage.Admission, error) {
	return askLeader(ctx, d, func(d *Dispatcher, respond func(lineage.Admission, error)) {
		var a lineage.Admission
		d.changeLineage(func() (_ change, err error) {
			a, err = d.lineages.table.Admit(r, d.jobTable.endedStates())
			return change{}, err
		}, func(err error) { respond(a, err) })
	})
}

// checkSurroundings compares a submission with the running jobs and the TaskManagers.
func (d *Dispatcher) checkSurroundings(ctx context.Context, s Submission, r lineage.Request) (warnings []string, err error) {
	if name := s.Settings[config.InstallName.Key]; name != "" && r.After == "" {
		warnings, err = d.checkNotRunning(ctx, s.Plan, r.Record.Name, name, r.Recovery == nil)
	}
	warnings = append(warnings, d.oldTaskManagersWarning(s.Plan), d.manager.submissions.EncryptionWarning(s.Plan))
	return slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), err
}

// accept decides s in its turn among the changes of lineages, and persists the job with its lineage.
// The job's entry has the given warnings and those of the verdict, so that they outlive this leader.
func (d *Dispatcher) accept(ctx context.Context, s *start, warnings []string) (lineage.Verdict, error) {
	id := job.ID(s.Record.JobId)
	// The transaction may succeed even if the client disconnects. Ignore the cancellation of ctx,
	// so that the snapshot stays protected from deletion until the outcome is known.
	return askLeader(context.WithoutCancel(ctx), d, func(d *Dispatcher, respond func(lineage.Verdict, error)) {
		var v lineage.Verdict
		d.changeLineage(func() (_ change, err error) {
			switch e := d.jobTable.get(id); e.phase {
			case jobAdopting, jobRunning, jobEnded:
				v.Record = e.accepted()
				return change{}, checkSameProgram(v.Record, s.Record)
			case jobBroken:
				return change{}, brokenJobError(id, e.cause)
			}
			v, err = d.verdict(s)
			if v.Record != nil {
				v.Record.Warnings = slices.Concat(v.Warnings, warnings)
			}
			return change{Lineage: v.Lineage, Job: v.Record}, err
		}, func(err error) { respond(v, err) })
	})
}

// acceptedResponse returns the response to the submission of the job rec.
func acceptedResponse(rec *metapb.JobRecord) api.Submitted {
	s := api.Submitted{JobID: rec.JobId, StartedFrom: rec.RestoreFrom, RepeatedJobs: rec.RepeatedJobs}
	if rec.RepeatWarning != "" {
		s.Warnings = []string{fmt.Sprintf("%s; %v", rec.RepeatWarning, advice.CancelUnintended(rec.JobId))}
	}
	s.Warnings = append(s.Warnings, rec.Warnings...)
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
