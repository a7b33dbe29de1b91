package jobmanager

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// This file gives a recovered job the program and the settings in its manifest.

// program returns the request for the plan of the uploaded binary u.
func (v *recoverer) program(u *metapb.Upload) *weirpb.MakePlan {
	m := v.manifest
	params := map[string]string{}
	for _, name := range m.EmptyParams {
		params[name] = ""
	}
	maps.Copy(params, v.asked.Recovery.Params)
	program := &weirpb.MakePlan{
		Name: m.Job.Name, BinarySha256: u.Sha256, Args: m.Args, Params: lineage.Params(&metapb.Plan{}, params),
	}
	if v.asked.Args != nil {
		program.Args = v.asked.Args
	}
	return program
}

// submission has a TaskManager plan the program, and returns the submission of the job that continues
// the job of the manifest. The notes are for the user.
func (v *recoverer) submission(ctx context.Context, program *weirpb.MakePlan) (s Submission, notes []string, _ error) {
	m, r := v.manifest, v.asked
	s = Submission{ID: job.ID(r.ID), BinarySHA256: program.BinarySha256, Restore: r.Restore, Changed: r.Settings, Rescaled: m.Job}
	s.Restore.Mode = api.RestoreNoClaim // the program may set another
	plan, err := v.m.makePlanCached(ctx, program)
	if err == nil {
		err = s.DecodePlan(plan)
	}
	if err == nil { // before the program checks the sinks' targets
		err = v.m.submissions.CheckVersion(s.Plan)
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
	s.Changed, notes = v.folders(s.Plan)
	maps.Copy(s.Changed, r.Settings)
	settings, dropped, err := recoveredSettings(m, s.Plan, s.Changed)
	s.Settings = settings
	if !slices.Equal(program.Args, m.Args) || len(r.Settings) > 0 {
		delete(s.Settings, config.InstallRevision.Key)
	}
	if v.drill {
		delete(s.Settings, config.InstallName.Key)
	}
	return s, append(notes, dropped...), err
}

// folders returns the folders that the job gets instead of the cluster's: those that the lineage was
// given when it last ran here, and one for savepoints if the job has had one and would have none.
func (v *recoverer) folders(plan *metapb.Plan) (_ map[string]string, notes []string) {
	own := map[string]string{}
	if v.newest != nil {
		for _, s := range v.newest.Record.Config {
			if config.IsSharedFolder(s.Key) && s.Origin == config.OriginSubmission && v.d.ownsFolder(s.Value) {
				own[s.Key] = s.Value
			}
		}
	}
	key := config.SavepointDir.Key
	cluster, _ := v.m.clusterSettings() // the submission reports an error
	byProgram := slices.ContainsFunc(slices.Concat(plan.Config, plan.Defaults), func(s *metapb.Setting) bool { return s.Key == key })
	if manifest.Setting(v.manifest, key) != "" && !byProgram && cmp.Or(v.asked.Settings[key], own[key], cluster.SavepointDir) == "" {
		own[key] = objstore.Join(v.m.storage(), "savepoints")
		notes = append(notes, fmt.Sprintf("this cluster has no %s, so the job's savepoints go to %s", key, own[key]))
	}
	return own, notes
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
