package jobmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/internal/statecheck"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// The binary and the plan of an ended job are kept as long as its HA metadata, so the job can be
// started again. It then runs as a new job, because a job id is accepted only once (I6).

// StartAgain implements rest.Cluster.
func (a API) StartAgain(ctx context.Context, id job.ID, r api.StartRequest) (api.Submitted, error) {
	start := a.startAgain
	//lint:ignore SA1019 released clients send it
	if r.Follow {
		start = a.startStandby
	} else if r.Recovery != nil {
		start = a.startRecovered
	}
	submitted, err := start(ctx, id, r)
	return submitted, apiError(err)
}

// startAgain submits a new job that continues the ended job with the given id.
func (a API) startAgain(ctx context.Context, id job.ID, r api.StartRequest) (api.Submitted, error) {
	request := requestOf(id, r)
	last, err := a.m.awaitCleanUp(ctx, id)
	if errors.Is(err, api.ErrConflict) && !request.Chosen && !request.Replaces {
		// A user may repeat a start command that selects the job by name. The name then resolves to
		// the job that the first command started, which is still running. Return that job instead
		// of a conflict.
		continues, _ := ask(ctx, a.m, func(d *Dispatcher, respond func(bool, error)) {
			l := d.lineages.table.Of(string(id))
			respond(l.GetJobId() == string(id) && l.Id != l.JobId, nil)
		})
		if continues {
			return api.Submitted{JobID: string(id), Existing: true}, nil
		}
	}
	if err != nil {
		return api.Submitted{}, a.checkStopHint(ctx, err, id, r)
	}
	a.m.awaitNewest(ctx, func(t lineage.Table) *metapb.Lineage { return t.Of(string(id)) })
	if r.Restore, err = a.chooseRestore(ctx, last, r); err != nil {
		return api.Submitted{}, a.withWayOut(ctx, err, last, r.Restore)
	}
	request.From(last, r.Restore.Path)
	p, err := a.prepareContinuation(ctx, last.Record, r, nil)
	if err != nil {
		return api.Submitted{}, err
	}
	defer p.release()
	submitted, err := a.m.submit(ctx, p.Submission, request)
	if err != nil && !request.Chosen && !request.Replaces {
		return api.Submitted{}, a.withWayOut(ctx, err, last, r.Restore)
	}
	if err != nil || submitted.Existing {
		return submitted, err
	}
	warnings := p.dropped
	if request.Replaces {
		warnings = append(p.notes, warnings...)
	}
	if request.Replaces && !request.Chosen {
		warnings = append(warnings, a.diverted(ctx, last.Record, p.Plan, submitted.JobID)...)
	}
	if d := a.m.leader(); d != nil {
		d.logWarnings(job.ID(submitted.JobID), warnings)
	}
	submitted.Warnings = append(submitted.Warnings, warnings...)
	return submitted, nil
}

func requestOf(id job.ID, r api.StartRequest) lineage.Request {
	return lineage.Request{After: string(id), Chosen: r.WithoutState || r.Restore.Path != "", Replaces: r.Upload != "" || r.Args != nil}
}

// isWhole reports whether there is a snapshot at path, with all its files.
func isWhole(ctx context.Context, path string) bool {
	src := submission.SnapshotSource{Path: path}
	return path != "" && src.CheckFiles(ctx, &metapb.JobRecord{}) == nil
}

// CheckStart implements rest.Cluster.
func (a API) CheckStart(ctx context.Context, id job.ID, r api.StartRequest) (api.StartCheck, error) {
	check := a.checkStart
	if r.Recovery != nil {
		check = a.checkRecovered
	}
	c, err := check(ctx, id, r)
	return c, apiError(err)
}

// checkStart performs the checks of startAgain without starting a job. The job to be continued may
// still be running, in which case its newest checkpoint is checked.
func (a API) checkStart(ctx context.Context, id job.ID, r api.StartRequest) (c api.StartCheck, _ error) {
	d := a.m.leader()
	if d == nil {
		return c, ErrNotLeader
	}
	request := requestOf(id, r)
	last, unpin, err := d.stateToCheck(ctx, request)
	if err != nil {
		return c, err
	}
	defer unpin()
	if r.Restore, err = a.chooseRestore(ctx, last, r); err != nil {
		return c, err
	}
	// Clear the cached plan, so that a check always runs the program to get a fresh one.
	a.m.lastPlan.Store(nil)
	r.ID = cmp.Or(r.ID, randomHex(16))
	p, err := a.prepareContinuation(ctx, last.Record, r, nil)
	if err != nil {
		return c, err
	}
	defer p.release()
	rec, g, err := a.m.submissions.Prepare(ctx, p.Submission)
	if err != nil {
		return c, err
	}
	// Refuse the program if some TaskManagers are too old for it. Otherwise an upgrade would stop
	// the running job, and the new job might never get slots.
	if older := d.oldTaskManagersWarning(p.Plan); older != "" {
		return c, api.NewError(api.ErrIncompatible, "VERSION_MISMATCH", older, advice.TaskManagers().String())
	}
	s := newStart(rec, g, string(id))
	s.WithoutState = r.WithoutState
	switch {
	case last.Result == nil && r.WithoutState:
		s.Stops = true
	case last.Result == nil && !request.Chosen: // the check asks about an upgrade
		s.Replaces = last
		s.Stops = true
	case last.Result != nil && !request.Replaces: // clients of release 0.1 check a program during its upgrade
		request.Record = rec
		request.From(last, r.Restore.Path)
		s.Request = &request
	}
	c, err = d.check(ctx, s, r.Restore)
	c.Params = history.ParamNames(p.Plan)
	if request.Chosen {
		c.Notices = s.Unchecked()
	}
	if c.Possible && c.From != "" {
		d.post(func(d *Dispatcher) { d.prefetchBinary(id, p.BinarySHA256) })
	}
	return c, err
}

// stateToCheck returns the state of the job that r continues. If the check needs the job's newest
// checkpoint, the job keeps that until unpin is called.
func (d *Dispatcher) stateToCheck(ctx context.Context, r lineage.Request) (_ *ha.JobState, unpin func(), _ error) {
	id := job.ID(r.After)
	d.manager.awaitNewest(ctx, func(t lineage.Table) *metapb.Lineage { return t.Of(r.After) })
	if !r.Chosen {
		return d.pinLatestState(ctx, id)
	}
	s, err := d.status(ctx, id)
	return s.JobState, func() {}, err
}

// check decides s, and returns the verdict as the REST API shows it.
func (d *Dispatcher) check(ctx context.Context, s *start, from api.Restore) (api.StartCheck, error) {
	if s.Request != nil {
		// The call waits until the lineage has the end of its job. The verdict has any refusal.
		_, _ = d.admit(ctx, *s.Request)
	}
	err := d.gather(ctx, s, from)
	defer s.release()
	if err != nil {
		return api.StartCheck{}, err
	}
	c := cmp.Or(s.report, &statecheck.Report{Operators: []statecheck.Operator{}}).View()
	c.From = s.Record.RestoreFrom
	v, err := d.decide(ctx, s)
	refusal, refused := errors.AsType[*api.Error](err)
	switch {
	case v.Existing != "":
		c.Warnings = append(c.Warnings, fmt.Sprintf("job %s continues job %s already, so no job would be started", v.Existing, s.After))
	case err == nil:
		c.Warnings = append([]string{}, v.AllWarnings()...)
	case err == s.Snapshot.Incompatible: // the report has the problems
	case !refused || err == s.Snapshot.Damage:
		return api.StartCheck{}, err
	default:
		c.Possible = false
		c.Problems = append(c.Problems, refusal.Code+": "+refusal.Error())
		c.Hints = append(c.Hints, refusal.Hints...)
	}
	return c, nil
}

// continuation is the submission of a job that continues another job.
type continuation struct {
	Submission
	notes   []string // messages for the user about what the new program inherits
	dropped []string // messages about settings that are not inherited
	release func()   // allows the binary to be deleted again
}

// prepareContinuation builds the submission of a job that continues an old job. The parameter
// before is the old job's metadata. Entries of params override the values that the old job read
// with Env.Param.
func (a API) prepareContinuation(
	ctx context.Context, before *metapb.JobRecord, r api.StartRequest, params map[string]string,
) (p continuation, err error) {
	p.Submission = Submission{
		ID: job.ID(r.ID), BinarySHA256: before.BinarySha256, Restore: r.Restore, Changed: r.Settings,
	}
	if before.RunId != "" { // the id of an upgrade's job is derived from that of the old job
		p.RunID = randomHex(16)
	}
	program := &weirpb.MakePlan{Name: before.Name, Args: r.Args}
	if r.Upload != "" {
		u, err := a.findUpload(ctx, r.Upload)
		if err != nil {
			return p, err
		}
		p.BinarySHA256, program.Name = u.Sha256, u.Name
	}
	p.release = func() {}
	if p.BinarySHA256 != nil {
		if p.release, err = a.m.holdObject(p.BinarySHA256); err != nil {
			return p, fmt.Errorf("binary of job %s: %w", before.JobId, err)
		}
	}
	err = a.m.submissions.ReusePlan(&p.Submission, before)
	oldPlan, replaces := p.Plan, r.Upload != "" || r.Args != nil || len(params) > 0
	if err == nil && replaces {
		program.BinarySha256, program.Params = p.BinarySHA256, lineage.Params(oldPlan, params)
		err = a.replan(ctx, &p.Submission, program)
	}
	if err != nil {
		p.release()
		return p, err
	}
	p.Rescaled, p.notes = lineage.Inherit(before, oldPlan, p.Plan, r.Settings[config.Parallelism.Key])
	p.notes = append(p.notes, lineage.ChangedParams(oldPlan, p.Plan, params)...)
	p.Settings = submission.SettingsForRestart(before, r.Upload != "")
	// A request that sets job.install.revision describes the job's settings completely, so the old
	// job's settings are not inherited, except for the parallelism.
	if r.Settings[config.InstallRevision.Key] != "" {
		maps.DeleteFunc(p.Settings, func(key, _ string) bool { return key != config.Parallelism.Key })
	} else if replaces || slices.ContainsFunc(slices.Collect(maps.Keys(r.Settings)), func(key string) bool { return !config.ForOneStart(key) }) {
		// A setting that holds for one start does not make the job another revision.
		delete(p.Settings, config.InstallRevision.Key)
	}
	if d := a.m.leader(); d != nil {
		var own map[string]string
		if own, p.dropped, err = d.ownFolders(ctx, before); err != nil {
			p.release()
			return p, err
		}
		if len(own) > 0 { // later jobs inherit them, like settings that the user has typed
			maps.Copy(own, r.Settings)
			r.Settings, p.Changed = own, own
		}
	}
	maps.Copy(p.Settings, r.Settings)
	return p, nil
}

// chooseRestore returns the snapshot that the new job starts from: the one that r names, or else
// the newest one of the ended job.
func (a API) chooseRestore(ctx context.Context, ended *ha.JobState, r api.StartRequest) (api.Restore, error) {
	asked := r.Restore
	switch {
	case r.WithoutState && asked.Path != "":
		return asked, api.NewError(api.ErrInvalid, "BAD_REQUEST",
			"the request names a snapshot, and asks for a start without state")
	case r.WithoutState || asked.Path != "":
		return asked, nil
	}
	last, err := lineage.LastState(ended)
	if err != nil || last.Path == "" {
		return asked, err
	}
	last = a.m.orEqualCheckpoint(ctx, ended, last)
	last.Mode, last.AllowNonRestored = cmp.Or(asked.Mode, last.Mode), asked.AllowNonRestored || last.AllowNonRestored
	if len(asked.MapUIDs) > 0 {
		last.MapUIDs = asked.MapUIDs
	}
	return last, nil
}

// orEqualCheckpoint returns from, the last state of the job s. If that is a savepoint that can't be
// read any more, and the job that has taken it has retained the equal checkpoint, it returns that.
func (m *JobManager) orEqualCheckpoint(ctx context.Context, s *ha.JobState, from api.Restore) api.Restore {
	equal, mode := lineage.EqualCheckpoint(s, from.Path), from.Mode
	if id := s.Record.RestorePoint.GetJobId(); id != "" && from.Path == s.Record.RestoreFrom {
		if f, err := m.findJob(ctx, job.ID(id)); err == nil && f.ended != nil {
			equal, mode = lineage.EqualCheckpoint(f.ended, from.Path), "" // s may claim only the savepoint
		}
	}
	if equal != "" && !isWhole(ctx, from.Path) && isWhole(ctx, equal) {
		from.Path, from.Mode = equal, mode
	}
	return from
}

// replan replaces the plan of s with the plan that program produces.
func (a API) replan(ctx context.Context, s *Submission, program *weirpb.MakePlan) error {
	if program.BinarySha256 == nil {
		return api.NewError(api.ErrConflict, "LOCAL_MODE", "a cluster in local mode runs one program only")
	}
	if program.Args == nil {
		program.Args = s.Plan.Args
	}
	plan, err := a.m.makePlanCached(ctx, program)
	if err != nil {
		return err
	}
	return s.DecodePlan(plan)
}
