package jobmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/internal/manifest"
	"github.com/weirstream/weir/internal/recovery"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Each job has a manifest and its binary beside its checkpoints (package manifest). This file writes
// them, starts jobs from those of another cluster, and warns of jobs that start beside them.

// writeManifest implements jobmaster.Options.WriteManifest.
func (d *Dispatcher) writeManifest(ctx context.Context, folder objstore.Store, m *metapb.Manifest) error {
	id, sum := m.Job.JobId, m.Job.BinarySha256
	l, err := askLeader(ctx, d, func(d *Dispatcher, respond func(*metapb.Lineage, error)) {
		respond(d.lineages.table.Of(id), nil)
	})
	if err != nil {
		return err
	}
	m.Lineage = cmp.Or(l.GetId(), id)
	m.EarlierJobs = l.GetJobs()[:max(0, slices.Index(l.GetJobs(), id))]
	if u := lineage.InProgress(l); m.State != "" && u.GetOldJob() == id {
		m.Successor = u.NewJob
	} else if m.State != "" && l.GetJobId() != id {
		m.Successor = l.GetJobId()
	}
	if err := manifest.Write(ctx, folder, m); err != nil || m.State != "" && m.LastCheckpoint == 0 {
		return err
	}
	err = d.manager.objects.CopyTo(ctx, sum, folder, manifest.ProgramName(sum))
	if errors.Is(err, submission.ErrNoObject) { // a retry would not find it either
		d.log.Warn("the job's binary is missing, so it can't be recovered from a replica", "job", id, "cause", err)
		err = nil
	}
	if err == nil && m.State == "" {
		err = d.endContinued(ctx, m)
	}
	return err
}

// endContinued writes an end into the manifests of the jobs that the job of m continues, if it was started
// by a recovery or releases a held job. No JobMaster has seen those jobs end, so they would look running
// once the manifests of their successors are deleted. Only the job's own checkpoint folder is written to.
func (d *Dispatcher) endContinued(ctx context.Context, m *metapb.Manifest) error {
	continues, err := askLeader(ctx, d, func(d *Dispatcher, respond func(bool, error)) {
		continues := d.lineages.table[m.Lineage].GetRecoveredJob() == m.Job.JobId
		if n := len(m.EarlierJobs); n > 0 {
			s := d.jobTable.endedState(job.ID(m.EarlierJobs[n-1]))
			continues = continues || s != nil && s.Result.GetHeld()
		}
		respond(continues, nil)
	})
	dir := submission.LocateSnapshot(manifest.Setting(m, config.CheckpointDir.Key))
	if err != nil || !continues || !d.ownsFolder(dir) {
		return err
	}
	replica, err := recovery.Scan(ctx, dir)
	if err != nil {
		return err
	}
	for _, id := range replica.Unended(m.Lineage) {
		active, err := askLeader(ctx, d, func(d *Dispatcher, respond func(bool, error)) {
			respond(d.jobTable.get(job.ID(id)).master != nil, nil)
		})
		if err == nil && !active && id != m.Job.JobId {
			err = manifest.End(ctx, objstore.Join(dir, id), api.StateCanceled, m.Job.JobId)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ownsFolder reports whether the cluster may change what other jobs have left in a checkpoint folder. In a
// copy of the storage folder, that excludes folders outside of it, and links that lead to the original's.
func (d *Dispatcher) ownsFolder(dir string) bool {
	if !d.location.GetMoved() {
		return true
	}
	if !objstore.IsLocal(dir) {
		_, below := ha.Below(dir, d.manager.storage())
		return below
	}
	resolved, err := filepath.EvalSymlinks(dir)
	return err == nil && d.inside(resolved)
}

// diverted returns the warning of lineage.Diverted, if any, for the job next, which has the plan and
// continues the job old.
func (a API) diverted(ctx context.Context, old *metapb.JobRecord, plan *metapb.Plan, next string) []string {
	// After an error the start fails too, or has happened under a leader that can't answer any more.
	w, _ := ask(ctx, a.m, func(d *Dispatcher, respond func(string, error)) {
		l := d.lineages.table.Of(old.JobId)
		if l.GetChangedArgs() == "" {
			respond("", nil)
			return
		}
		respond(lineage.Diverted(l, old, d.planOf(old).GetArgs(), plan.Args, next), nil)
	})
	if w == "" {
		return nil
	}
	return []string{w}
}

// startRecovered submits a job that continues the job id of another cluster, or of an HA store that was
// lost. If the request gives the job the name of a drill, it gets neither the lineage nor the install name.
func (a API) startRecovered(ctx context.Context, id job.ID, r api.StartRequest) (api.Submitted, error) {
	d := a.m.leader()
	if d == nil {
		return api.Submitted{}, ErrNotLeader
	}
	m, skips, err := readRecovery(ctx, id, r)
	if err != nil {
		return api.Submitted{}, err
	}
	request := lineage.Recovery{Lineage: m.Lineage, Again: r.Recovery.Again, From: objstore.Parent(r.Recovery.Folder)}
	request.Elsewhere = []*metapb.Publication{{JobId: m.Job.JobId, RunId: m.Job.RunId, Elsewhere: true, Held: m.State == ""}}
	if job.IsDrill(r.Settings[config.Name.Key]) {
		// The drills of a lineage are a lineage of their own, so only one runs at a time.
		request.Lineage, request.Again = lineage.DerivedID(m.Lineage, "drill"), true
	}
	a.m.awaitNewest(ctx, func(t lineage.Table) *metapb.Lineage { return t[request.Lineage] })
	existing, err := askLeader(ctx, d, func(d *Dispatcher, respond func(string, error)) {
		respond(d.lineages.table.Recovered(request, d.jobTable.endedStates()), nil)
	})
	if err != nil || existing != "" {
		return api.Submitted{JobID: existing, Existing: existing != r.ID}, err
	}
	u, err := a.findUpload(ctx, r.Upload)
	if err != nil {
		return api.Submitted{}, err
	}
	release, err := a.m.holdObject(u.Sha256)
	if err != nil {
		return api.Submitted{}, fmt.Errorf("uploaded binary %s: %w", u.Id, err)
	}
	defer release()
	s, notes, err := a.recoveredSubmission(ctx, m, u, r)
	if err != nil {
		return api.Submitted{}, err
	}
	request.Args = s.Plan.Args
	request.Changed = !job.IsDrill(r.Settings[config.Name.Key]) && !slices.Equal(manifest.HidePasswords(s.Plan.Args), m.Args)
	chosen, err := submission.SettingsOf(a.m.cfg.Settings, s.Plan, s.Settings, a.m.cfg.Storage)
	if err != nil {
		return api.Submitted{}, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	// The skips are persisted first, so that the job obeys them from its first deployment. If no job is
	// accepted, the next leader deletes them.
	own, err := askLeader(ctx, d, func(d *Dispatcher, respond func(*jobmaster.Skips, error)) {
		if d.skips[request.Lineage] == nil {
			d.skips[request.Lineage] = jobmaster.NewSkips(d.common, request.Lineage, nil)
		}
		respond(d.skips[request.Lineage], nil)
	})
	if err == nil {
		err = own.Import(d.ctx, skips, own.Folder(chosen.CheckpointDir))
	}
	if err != nil {
		return api.Submitted{}, err
	}
	submitted, err := a.m.submit(ctx, s, lineage.Request{Recovery: &request})
	if !submitted.Existing {
		submitted.Warnings = append(submitted.Warnings, notes...)
	}
	return submitted, err
}

// readRecovery checks a request with a Recovery. It returns the manifest of the job id, and the skips of
// its lineage.
func readRecovery(ctx context.Context, id job.ID, r api.StartRequest) (*metapb.Manifest, []*metapb.Skip, error) {
	if r.Upload == "" || r.Restore.Path == "" || r.WithoutState || cmp.Or(r.Restore.Mode, api.RestoreNoClaim) != api.RestoreNoClaim {
		return nil, nil, api.NewError(api.ErrInvalid, "BAD_REQUEST",
			"a recovery needs an uploaded binary and a snapshot, with restore mode "+api.RestoreNoClaim)
	}
	m, err := manifest.Read(ctx, r.Recovery.Folder)
	newest := m
	if err == nil && r.Recovery.NewestFolder != "" {
		newest, err = manifest.Read(ctx, r.Recovery.NewestFolder)
	}
	if err != nil {
		return nil, nil, api.NewError(api.ErrInvalid, "MANIFEST_UNREADABLE", "the JobManager can't "+err.Error(),
			"the JobManager and the TaskManagers must be able to read the replica at the path that the command is given")
	}
	if m.Job.JobId != string(id) || newest.Lineage != m.Lineage {
		return nil, nil, api.NewError(api.ErrInvalid, "BAD_REQUEST",
			fmt.Sprintf("the folders of the recovery are not those of job %s and its lineage", id))
	}
	if e := recovery.CheckSupplied(m, r.Args, r.Recovery.Params); e != nil {
		return nil, nil, e
	}
	return m, newest.Skips, nil
}

// recoveredSubmission has a TaskManager plan the program u, and returns the submission of the job that
// continues the job of m. The notes are for the user.
func (a API) recoveredSubmission(
	ctx context.Context, m *metapb.Manifest, u *metapb.Upload, r api.StartRequest,
) (s Submission, notes []string, _ error) {
	s = Submission{ID: job.ID(r.ID), BinarySHA256: u.Sha256, Restore: r.Restore, Changed: r.Settings, Rescaled: m.Job}
	s.Restore.Mode = api.RestoreNoClaim // the program may set another
	params := map[string]string{}
	for _, name := range m.EmptyParams {
		params[name] = ""
	}
	maps.Copy(params, r.Recovery.Params)
	program := &weirpb.MakePlan{
		Name: m.Job.Name, BinarySha256: u.Sha256, Args: m.Args, Params: lineage.Params(&metapb.Plan{}, params),
	}
	if r.Args != nil {
		program.Args = r.Args
	}
	plan, err := a.m.makePlanCached(ctx, program)
	if err == nil {
		err = s.DecodePlan(plan)
	}
	if err != nil {
		return s, nil, err
	}
	if r.Settings[config.Parallelism.Key] != "" {
		m.Job.JobParallelism = 0
	}
	m.Job.Parallelism = slices.DeleteFunc(m.Job.Parallelism, func(p *metapb.OperatorParallelism) bool {
		return !slices.ContainsFunc(s.Plan.Operators, func(op *metapb.Operator) bool { return op.Uid == p.Uid })
	})
	s.Settings, notes, err = recoveredSettings(m, s.Plan, r.Settings)
	if !slices.Equal(program.Args, m.Args) || len(r.Settings) > 0 {
		delete(s.Settings, config.InstallRevision.Key)
	}
	if job.IsDrill(r.Settings[config.Name.Key]) {
		delete(s.Settings, config.InstallName.Key)
	}
	return s, notes, err
}

// recoveredSettings returns the settings of the job of m without its folders, which are at the first
// site, and with those that the user has typed.
func recoveredSettings(m *metapb.Manifest, plan *metapb.Plan, typed map[string]string) (_ map[string]string, notes []string, _ error) {
	settings := submission.SettingsForRestart(m.Job, false)
	for _, old := range m.Job.Config {
		if old.Key == config.CheckpointStorage.Key && old.Origin != config.OriginSubmission {
			delete(settings, old.Key) // it depends on the cluster's folders
		}
		if !config.IsSharedFolder(old.Key) {
			continue
		}
		delete(settings, old.Key)
		if old.Value == "" {
			continue
		}
		if err := checkFolder(old, plan, typed[old.Key]); err != nil {
			return nil, nil, err
		}
		if old.Origin == config.OriginSubmission && typed[old.Key] == "" {
			notes = append(notes, fmt.Sprintf("%s was %s at the first site; the job has this cluster's value",
				old.Key, old.Value))
		}
	}
	maps.Copy(settings, typed)
	return settings, notes, nil
}

// checkFolder refuses a program that would use the first site's folder old, unless typed, the value of -D,
// overrides or confirms it. Env.Set takes precedence over -D, so such a folder can only be confirmed.
func checkFolder(old *metapb.Setting, plan *metapb.Plan, typed string) error {
	same := func(s *metapb.Setting) bool {
		at, err := objstore.Locate(s.Value)
		return s.Key == old.Key && err == nil && at == submission.LocateSnapshot(old.Value)
	}
	var hint advice.Hint
	switch {
	case slices.ContainsFunc(plan.Config, same) && (typed == "" || !same(&metapb.Setting{Key: old.Key, Value: typed})):
		hint = advice.ChooseRecoveryFolder("-D can't override it; if this cluster may write there, confirm it", old.Key, old.Value)
	case slices.ContainsFunc(plan.Defaults, same) && typed == "":
		hint = advice.ChooseRecoveryFolder("otherwise choose a folder, or confirm that one", old.Key, "DIR")
	default:
		return nil
	}
	return api.NewError(api.ErrConflict, "FOLDER_OF_FIRST_SITE",
		fmt.Sprintf("the program sets %s to %s, as it did at the first site", old.Key, old.Value),
		"if an argument sets it, name the lineage and give other arguments after --", hint.String())
}

// besideTimeout limits the search of installedBeside, so that a slow store does not fail a submission.
const besideTimeout = 10 * time.Second

// installedBeside returns a warning if the job rec is installed under a name that a job has had which this
// cluster does not know, and that job has left state in the same checkpoint folder. That is so after the
// HA store was lost.
func (d *Dispatcher) installedBeside(ctx context.Context, rec *metapb.JobRecord, name string) []string {
	settings, err := submission.SettingsOfRecord(rec)
	if err != nil {
		return nil // Prepare has parsed them
	}
	limited, cancel := context.WithTimeout(ctx, besideTimeout)
	defer cancel()
	replica, err := recovery.Scan(limited, settings.CheckpointDir)
	var left *recovery.Left
	if err == nil {
		left, err = replica.Installed(limited, name, rec, func(id string) bool {
			_, err := d.manager.findJob(ctx, job.ID(id))
			return !errors.Is(err, ErrNoJob)
		})
	}
	switch {
	case err != nil && !errors.Is(err, objstore.ErrNotFound):
		return []string{fmt.Sprintf("it is not known whether an earlier job of this name has left state in %s: %s",
			settings.CheckpointDir, strings.ReplaceAll(err.Error(), "\n", "; "))}
	case left != nil:
		return []string{left.Warning(name, rec.JobId)}
	}
	return nil
}
