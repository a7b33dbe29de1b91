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
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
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
	if r.Recovery != nil {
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
	p, err := a.prepareContinuation(ctx, last.Record, r, nil)
	if err != nil {
		return api.Submitted{}, err
	}
	defer p.release()
	submitted, err := a.m.submit(ctx, p.Submission, p.factsOfStart(last, r, request))
	if r.Upload == "" {
		err = withRebuild(err, last, request.Chosen)
	}
	if err != nil && !request.Chosen && !request.Replaces {
		return api.Submitted{}, a.withWayOut(ctx, err, last, r.Restore)
	}
	return submitted, err
}

// factsOfStart returns what r says about the job that continues the job last. request is the result of
// requestOf, and r.Restore that of chooseRestore. If last has not ended, the facts are those of a forecast.
func (p continuation) factsOfStart(last *ha.JobState, r api.StartRequest, request lineage.Request) lineage.Facts {
	f := lineage.Facts{
		Kind: lineage.ByStart, After: request.After, Chosen: request.Chosen, WithoutState: r.WithoutState,
		Installs: r.Settings[config.InstallName.Key] != "", MovedFolders: p.movedFolders,
	}
	if request.Replaces {
		f.Inherited = p.inherited
	}
	runs := last.Result == nil
	if r.WithoutState || runs && !request.Chosen {
		f.Replaces, f.Stops = last, runs
	}
	if runs && request.Replaces { // only an upgrade replaces the program of a running job
		f.Kind = lineage.ByUpgrade
	}
	if !runs {
		request.From(last, r.Restore.Path)
		f.Request = &request
	}
	return f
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

// checkStart decides the start of startAgain, and starts no job. The job to be continued may still be
// running, in which case its newest checkpoint is checked.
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
	s, err := a.m.newStart(ctx, p.Submission, p.factsOfStart(last, r, request))
	if r.Upload == "" {
		err = withRebuild(err, last, request.Chosen)
	}
	if err != nil {
		return c, err
	}
	defer s.release()
	s.DryRun = true
	if last.Result == nil && !request.Chosen {
		s.depth = listFiles
	}
	v, err := d.decide(ctx, s)
	if c, err = viewOfCheck(s, v, err); err != nil {
		return c, err
	}
	if c.Possible && c.From != "" {
		d.post(func(d *Dispatcher) { d.prefetchBinary(id, p.BinarySHA256) })
	}
	return c, nil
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

// viewOfCheck returns the result of decide as the response to a check. A refusal becomes a problem.
func viewOfCheck(s *start, v lineage.Verdict, err error) (api.StartCheck, error) {
	c := cmp.Or(s.Snapshot.Report, &statecheck.Report{Operators: []statecheck.Operator{}}).View()
	c.From = cmp.Or(s.Record.RestoreFrom, s.from.Path)
	c.Params = history.ParamNames(s.Plan)
	refusal, refused := errors.AsType[*api.Error](err)
	switch {
	case v.Existing != "":
		c.Warnings = append(c.Warnings, fmt.Sprintf("job %s continues job %s already, so no job would be started", v.Existing, s.After))
	case err == nil:
		c.Warnings = append([]string{}, v.Warnings()...)
		c.Notices = v.Notices()
	case !refused, err == s.unread, err == s.Snapshot.Damage: // the snapshot can't be read
		return api.StartCheck{}, err
	case refusal.Code != lineage.Incompatible: // otherwise the report has the problems
		lineage.AddRefusal(&c, refusal)
	}
	return c, nil
}

// continuation is the submission of a job that continues another job.
type continuation struct {
	Submission
	inherited, movedFolders []string // see lineage.Facts
	release                 func()   // allows the binary to be deleted again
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
		if p.release, err = a.m.acquireObject(p.BinarySHA256); err != nil {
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
	p.Rescaled, p.inherited = lineage.Inherit(before, oldPlan, p.Plan, r.Settings[config.Parallelism.Key])
	p.inherited = append(p.inherited, lineage.ChangedParams(oldPlan, p.Plan, params)...)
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
		if own, p.movedFolders, err = d.ownFolders(ctx, before); err != nil {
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
