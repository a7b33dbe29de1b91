package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/jobbinary"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

func (c *cli) checkCommand() *cobra.Command {
	var f runFlags
	var program programFlags
	cmd := &cobra.Command{
		Use:   "check -s PATH [flags] PKG|BINARY [[--] args]",
		Short: "Check if a program can be started from a snapshot",
		Long: `Check if a program can be started from a snapshot, and show how it uses each state:

  mapped        as it is
  migrated      converted when it is read
  new           starts empty
  dropped       deleted, as -n allows
  unmapped      belongs to an operator that the program does not have
  incompatible  can't be read by the program

Exit code 5 if the program can't be started. The check needs no cluster, reads only _metadata,
and lists the snapshot's files to see that none is missing or has the wrong size.`,
		Example: "  weir check -s /backup/weir/savepoint-0123ab-4f2a ./orders",
		RunE: func(cmd *cobra.Command, words []string) error {
			target, args, err := program.target(cmd, words)
			switch {
			case err != nil:
				return err
			case f.restore.path == "":
				return usage(cmd.CommandPath()+" needs a snapshot: -s PATH", cmd.UseLine())
			}
			return c.check(cmd.Context(), f, target, args)
		},
	}
	fl := cmd.Flags()
	fl.VarP(&f.restore.path, "fromSavepoint", "s", "savepoint or retained checkpoint at `PATH`: its folder or its _metadata")
	fl.StringVarP(&f.parallelism, "parallelism", "p", "", "parallelism of the program (default: that of the snapshot's job)")
	fl.StringArrayVarP(&f.settings, "define", "D", nil, "`setting` of the job, as key=value; may be repeated")
	f.restore.addState(fl)
	program.add(fl)
	return cmd
}

// localPlan builds the job program for this machine if necessary, and runs it to obtain its plan
// (the description of its operators). The plan is nil if args made the program print its help.
func (c *cli) localPlan(ctx context.Context, target string, args []string) (*metapb.Plan, error) {
	if err := jobbinary.CheckTarget(target); err != nil {
		return nil, err
	}
	p, err := jobbinary.Prepare(ctx, target, runtime.GOARCH, c.say)
	if err != nil {
		return nil, err
	}
	defer p.Remove()
	plan, _, err := p.Plan(ctx, args, c.environ, c.stdout, c.say)
	return plan, err
}

// check implements `weir check`: it compares a snapshot with a program, and prints how the program
// would use each state.
func (c *cli) check(ctx context.Context, f runFlags, target string, args []string) error {
	request, err := f.restore.request()
	if err != nil {
		return err
	}
	typed, err := c.jobSettings(f)
	if err != nil {
		return err
	}
	if _, err := c.prepareLocation(request.Path); err != nil {
		return err
	}
	m, err := readMetadata(ctx, request)
	if err != nil {
		return err
	}
	plan, err := c.localPlan(ctx, target, args)
	if err != nil || plan == nil {
		return err
	}
	if err := checkMapped(plan, request); err != nil {
		return err
	}
	return c.compare(m, plan, request, typed)
}

// settingsFor resolves the settings of a job with this plan. typed holds those from the command line. If
// neither typed nor the program sets a parallelism, the job gets the highest one in the snapshot m.
func settingsFor(m *metapb.CheckpointMetadata, plan *metapb.Plan, typed map[string]string) (*config.Effective, error) {
	widest := uint32(1)
	for _, op := range m.Operators {
		widest = max(widest, op.Parallelism)
	}
	cluster, err := config.Resolve(config.Layer{
		Origin: "snapshot", Values: map[string]string{config.Parallelism.Key: fmt.Sprint(widest)},
	})
	if err != nil {
		return nil, settingError(err)
	}
	e, err := config.ResolveJob(plan, typed, cluster)
	if err != nil {
		return nil, settingError(err)
	}
	return e, nil
}

// compare prints how the program with the given plan would use the state in the snapshot m, and what
// the rules of a start find without a cluster. It returns an error if the start would be refused.
func (c *cli) compare(m *metapb.CheckpointMetadata, plan *metapb.Plan, request api.Restore, typed map[string]string) error {
	if err := restore.MapUIDs(m, uidMappings(request)); err != nil {
		return restoreError(err)
	}
	settings, err := settingsFor(m, plan, typed)
	if err != nil {
		return err
	}
	g, err := job.NewGraph(plan, settings.Get(config.Parallelism))
	if err != nil {
		return failure(exitFailed, "BAD_PLAN", fmt.Sprintf("the program's plan is not valid: %v", err))
	}
	rec := &metapb.JobRecord{
		Name: config.JobName(plan, typed), Config: settings.JobSettings(), AllowNonRestored: request.AllowNonRestored,
		UidMap: uidMappings(request),
	}
	(&submission.SnapshotSource{Path: request.Path, Metadata: m}).SetAsOrigin(rec)
	report := statecheck.Check(m, plan, statecheck.Options{
		AllowNonRestored: rec.AllowNonRestored, Graph: g, Reload: submission.Reloaded(rec), TypeOrder: submission.TypeOrder(rec),
	})
	v, err := lineage.DecideOffline(rec, plan, lineage.Snapshot{Path: request.Path, Metadata: m, Report: report})
	check := report.View()
	if refusal, ok := errors.AsType[*api.Error](err); ok && report.Restorable {
		lineage.AddRefusal(&check, refusal)
		report.Restorable, report.Reason = false, check.Problems[0]
	} else if err == nil {
		check.Warnings = v.Warnings()
		report.Warnings = append([]string{}, check.Warnings...)
	}
	return c.printCheck(check, report,
		fmt.Sprintf("%s can be started from checkpoint %d of job %q", plan.Name, report.Checkpoint, report.JobName))
}

// printCheck prints the result of a compatibility check as a table. If -o selects a structured
// format, it prints the value view instead.
//
// If the program can't start from the snapshot, printCheck returns an error. Otherwise it ends with
// a line that begins with the text in verdict and gives the sizes of the restored and dropped
// state.
func (c *cli) printCheck(check api.StartCheck, view any, verdict string) error {
	for _, w := range check.Warnings {
		c.warn(w)
	}
	var names []string
	for _, op := range check.Operators {
		names = append(names, op.UID)
	}
	if done, err := c.printStructured(view, names); err != nil {
		return err
	} else if !done {
		c.printCheckTable(check.Operators)
	}
	if err := statecheck.Refusal(check.Problems); err != nil {
		return failure(exitIncompatible, "SNAPSHOT_INCOMPATIBLE", err.Error(), check.Hints...)
	}
	dropped := config.FormatSize(check.Dropped) + " dropped"
	// check.Dropped does not count fields that the program has removed from a state's type, because
	// their size is unknown. If such fields are the only loss, "0 dropped" would mislead, so refer
	// to the warnings instead.
	if lost := (&statecheck.Report{Operators: check.Operators}).Lost(); check.Dropped == 0 && len(lost) > 0 {
		dropped = "but not all of it: see the warnings"
	}
	if check.From == "" && len(check.Operators) == 0 { // there is no snapshot whose size could be told
		c.say(verdict)
		return nil
	}
	c.say(fmt.Sprintf("%s: %s of state are restored, %s", verdict, config.FormatSize(check.Bytes), dropped))
	return nil
}

// readMetadata reads the metadata of the snapshot at r.Path. Unless r.AllowNonRestored is set, it
// returns an error if files of the snapshot are missing.
func readMetadata(ctx context.Context, r api.Restore) (*metapb.CheckpointMetadata, error) {
	s, err := savepoint.Open(ctx, r.Path)
	if err != nil {
		return nil, snapshotError(err)
	}
	// The JobManager also skips the check for missing files if AllowNonRestored is set.
	if !r.AllowNonRestored {
		err = s.CheckFiles(ctx)
	}
	if err := errors.Join(err, s.Close()); err != nil {
		return nil, snapshotError(err)
	}
	return proto.CloneOf(s.Metadata()), nil
}

// uidMappings converts the --map-uid pairs to their proto form, sorted by the old uid.
func uidMappings(r api.Restore) (all []*metapb.UIDMapping) {
	for from, to := range r.MapUIDs {
		all = append(all, &metapb.UIDMapping{From: from, To: to})
	}
	slices.SortFunc(all, func(a, b *metapb.UIDMapping) int { return strings.Compare(a.From, b.From) })
	return all
}

// restoreError attaches an exit code to an error of package restore.
func restoreError(err error) error {
	if errors.Is(err, restore.ErrIncompatible) {
		return failure(exitIncompatible, "SNAPSHOT_INCOMPATIBLE", err.Error())
	}
	return err
}

// printCheckTable prints the verdict for each operator and each of its states.
func (c *cli) printCheckTable(operators []statecheck.Operator) {
	rows := [][]string{{"OPERATOR", "STATE", "KIND", "VERDICT", "SIZE", "WHY"}}
	for _, op := range operators {
		rows = append(rows, []string{op.UID, "", "", string(op.Verdict), config.FormatSize(op.Bytes), op.Detail})
		for _, s := range op.States {
			rows = append(rows, []string{"", s.Name, s.Kind, string(s.Verdict), "", s.Detail})
		}
	}
	c.printTable(rows)
}
