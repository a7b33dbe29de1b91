package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/advice"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/exit"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/internal/oldtext"
	"github.com/weirstream/weir/internal/recovery"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/statebackend/objstore"
)

// recoverFlags holds the flags and arguments of `weir recover`.
type recoverFlags struct {
	run          runFlags
	settings     map[string]string // of -D and -p
	start, again bool
	drill        bool
	names        []string
	args         []string // nil keeps the job's arguments
}

// recovered is a line of the output of `weir recover`.
type recovered struct {
	*recovery.Lineage
	AgeMS int64 `json:"age-ms,omitempty"` // of the snapshot
	// Started is the job that continues the lineage on the cluster. Existing is set if it was there before.
	Started  string `json:"started,omitempty"`
	Existing bool   `json:"existing,omitempty"`
}

func (c *cli) recoverCommand() *cobra.Command {
	var f recoverFlags
	cmd := &cobra.Command{
		Use: "recover PATH [LINEAGE...] [-- args]", Short: "List or start the jobs in a replica of a cluster's folder",
		Long: `List the lineages in a replica of a cluster's storage folder or checkpoint folder. Each comes with its
newest snapshot that is whole in the replica, that snapshot's age, and the sinks that would publish results
again. The command reads every byte of those snapshots, needs no cluster, and never changes the replica.

With --start, the cluster starts the lineages that were running, or those that are named by id or name.
The jobs get their programs, arguments, settings and install names, and this cluster's folders. Make sure
first that the first site no longer runs them. A lineage that the cluster already has is not started again.

With --drill, each job is called drill:NAME, and gets a lineage of its own and no install name. Nothing
continues from its state unless you name the job, and a later --start is not affected.

Variables that a program reads with Env.Param must be set for this command. Arguments after -- replace
those of the one lineage that is named.`,
		Example: "  weir recover s3://standby/weir\n  weir recover --start s3://standby/weir\n" +
			"  weir recover --drill /replica/weir orders -- --output /drill/orders",
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, words []string) error {
			if dash := cmd.ArgsLenAtDash(); dash >= 0 {
				words, f.args = words[:dash], append([]string{}, words[dash:]...)
			}
			if len(words) == 0 {
				return exactArgs("PATH")(cmd, words)
			}
			f.names, f.start = words[1:], f.start || f.drill
			return c.recover(cmd.Context(), words[0], f)
		},
	}
	f.run.addSettings(cmd.Flags())
	cmd.Flags().BoolVar(&f.start, "start", false, "start the lineages on the cluster")
	cmd.Flags().BoolVar(&f.again, "again", false, "with --start: also start a lineage that has run on this cluster and has ended")
	cmd.Flags().BoolVar(&f.drill, "drill", false, "start the lineages as a drill, apart from their lineages and install names")
	return cmd
}

// check rejects conflicting flags.
func (f recoverFlags) check() error {
	switch {
	case !f.start && (f.again || f.args != nil || len(f.settings) > 0):
		return usage("--again, -D, -p and arguments of the program need --start")
	case f.drill && f.settings[config.Name.Key] != "":
		return usage("a drill is called " + job.DrillPrefix + "NAME, so -D " + config.Name.Key + " does not apply")
	case f.args != nil && len(f.names) != 1:
		return usage("arguments after -- are for one program: name its lineage after PATH")
	}
	for key := range f.settings {
		if config.IsStart(key) {
			return usage("a recovery chooses the snapshot and how it is restored, so -D " + key + " does not apply")
		}
	}
	return nil
}

// flags returns the flags that start a lineage in the way that f does.
func (f recoverFlags) flags() []string {
	flags := []string{"--start"}
	if f.drill {
		flags[0] = "--drill"
	}
	if f.again {
		flags = append(flags, "--again")
	}
	for _, key := range slices.Sorted(maps.Keys(f.settings)) {
		flags = append(flags, "-D", key+"="+f.settings[key])
	}
	return flags
}

// recover implements `weir recover`.
func (c *cli) recover(ctx context.Context, root string, f recoverFlags) error {
	var err error
	if f.settings, err = c.jobSettings(f.run); err == nil {
		err = f.check()
	}
	if err != nil {
		return err
	}
	if root, err = c.prepareLocation(root); err != nil {
		return err
	}
	all, err := findLineages(ctx, root, f)
	if err != nil {
		return err
	}
	var failed error
	if f.start {
		failed = c.startRecovered(ctx, root, all, f)
	}
	if err := c.printRecovered(all, f.start); err != nil {
		return err
	}
	return failed
}

// findLineages returns the lineages in a replica that f names, or all of them.
func findLineages(ctx context.Context, root string, f recoverFlags) (all []recovered, _ error) {
	replica, err := recovery.Scan(ctx, root)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, failure(exitNotFound, "REPLICA_NOT_FOUND", objstore.Redact(root)+" does not exist")
	} else if err != nil {
		return nil, err
	}
	matches := map[string][]string{}
	found, err := replica.Lineages(ctx, func(l *recovery.Lineage) bool {
		wanted := len(f.names) == 0
		for _, name := range f.names {
			if name == l.Name || len(name) >= minLineagePrefix && (strings.HasPrefix(l.ID, name) || strings.HasPrefix(l.Job, name)) {
				if wanted = true; !slices.Contains(matches[name], l.ID) {
					matches[name] = append(matches[name], l.ID)
				}
			}
		}
		return wanted
	})
	if err != nil {
		return nil, err
	}
	for _, name := range f.names {
		switch ids := matches[name]; {
		case len(ids) == 0:
			return nil, failure(exitNotFound, "LINEAGE_NOT_FOUND", fmt.Sprintf("%s has no lineage %q", root, name),
				advice.ListReplica(root).String())
		case len(ids) > 1 && f.start:
			return nil, usage(fmt.Sprintf("%d lineages are called %q: give the id of one", len(ids), name),
				advice.ListReplica(root, name).String())
		}
	}
	if len(found) == 0 {
		return nil, failure(exitNotFound, "LINEAGE_NOT_FOUND", root+" has no checkpoint folder of a job that is not a drill",
			"give the replica of high-availability.storageDir, or of "+config.CheckpointDir.Key)
	}
	for _, l := range found {
		r := recovered{Lineage: l}
		if l.Snapshot != "" {
			r.AgeMS = max(1, time.Since(l.TakenAt).Milliseconds())
		}
		all = append(all, r)
	}
	return all, nil
}

// minLineagePrefix is the number of characters from which a word may be the beginning of an id.
const minLineagePrefix = 6

// startRecovered starts the lineages that were running or are named. One that fails does not stop the
// others; the result is then an error with the exit code of the first failure. A lineage that is
// not named, and not known to have been running, is a failure only if no other one runs.
func (c *cli) startRecovered(ctx context.Context, root string, all []recovered, f recoverFlags) error {
	cl, err := c.connect()
	if err != nil {
		return err
	}
	known, err := cl.Lineages(ctx)
	if err != nil {
		return err
	}
	code, failures, unknown := exitOK, 0, 0
	for i := range all {
		r := &all[i]
		if len(f.names) == 0 && api.Terminal(r.State) {
			continue
		}
		err := c.continueLineage(ctx, cl, known, root, r, f)
		switch own, ok := errors.AsType[*exitError](err); {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case ok && len(f.names) == 0 && r.State == recovery.StateUnknown:
			c.say(printableLines(fmt.Sprintf("warning: lineage %s (%q) is not started: %s", r.ID, r.Name,
				strings.Join(slices.Concat(own.Lines, own.Hints), "\n  "))))
			unknown++
		case err != nil:
			c.say(fmt.Sprintf("lineage %s (%q) is not started", r.ID, r.Name))
			if failed := c.reportError(err); failures == 0 {
				code = failed
			}
			failures++
		}
	}
	if failures > 0 {
		return failure(code, "NOT_RECOVERED", plural(failures, "lineage")+" could not be started",
			"the command can be repeated: it starts no lineage twice")
	}
	if unknown > 0 && !slices.ContainsFunc(all, func(r recovered) bool { return r.Started != "" }) {
		return failure(exitConflict, "NOT_RECOVERED", "no lineage is known to have been running, so none is started")
	}
	return nil
}

// continueLineage starts a lineage unless the cluster has continued it already. known has the cluster's
// lineages. The cluster checks that too, but only when everything that a start needs has been supplied.
func (c *cli) continueLineage(
	ctx context.Context, cl *client.Client, known []api.Lineage, root string, r *recovered, f recoverFlags,
) error {
	i := slices.IndexFunc(known, func(l api.Lineage) bool { return l.ID == r.ID || slices.Contains(l.Jobs, r.Job) })
	if i < 0 || f.drill {
		return c.startLineage(ctx, cl, root, r, f)
	}
	switch j, err := cl.Job(ctx, known[i].Job); {
	case err != nil:
		return err
	case j.Held && r.Snapshot != "" && r.Problem != "": // the cluster has the program
		submitted, err := cl.Start(ctx, j.ID, api.StartRequest{
			ID: lineage.DerivedID(j.ID, "recover"), Args: f.args, Settings: f.settings,
			Restore: api.Restore{Path: r.Snapshot, Mode: api.RestoreNoClaim},
		})
		if err == nil {
			r.Problem = ""
			c.sayRecovered(ctx, cl, r, submitted)
		}
		return err
	case j.Held, f.again && api.Terminal(j.State):
		return c.startLineage(ctx, cl, root, r, f)
	case j.State == api.StateCanceled || j.State == api.StateFailed:
		return failure(exitConflict, "JOB_ENDED", fmt.Sprintf("it has run on this cluster, as job %s, which is %s", j.ID, j.State),
			advice.Lines(advice.StartAgain(j.ID), advice.RecoverAfterDrill(j.ID, advice.HasEnded, root, r.ID))...)
	default:
		c.sayRecovered(ctx, cl, r, api.Submitted{JobID: j.ID, Existing: true})
		return nil
	}
}

// sayRecovered notes the job that continues a lineage, and tells the user.
func (c *cli) sayRecovered(ctx context.Context, cl *client.Client, r *recovered, submitted api.Submitted) {
	name := r.Name // which may be an install name, by which commands do not find a job
	if j, err := cl.Job(ctx, submitted.JobID); err == nil {
		name = j.Name
	}
	if r.Started, r.Existing = submitted.JobID, submitted.Existing; r.Existing {
		c.sayAccepted(name, submitted)
		return
	}
	c.say(fmt.Sprintf("job %q is submitted: %s; it continues from %s", name, r.Started, printable(r.Snapshot)))
	repeats := r.Warning()
	if submitted.RepeatedJobs == nil { // JobManagers of earlier releases send only the warning
		submitted.RepeatedJobs = oldtext.RepeatedJobs(submitted.Warnings)
	}
	if slices.Contains(submitted.RepeatedJobs, r.Job) {
		repeats = "" // the cluster has held that job
	}
	for _, w := range slices.Concat([]string{repeats, r.Doubt}, submitted.Warnings) {
		if w != "" {
			c.say("warning: " + printable(w))
		}
	}
	c.say(advice.AwaitRecovered(r.Started).String())
}

// startLineage uploads the program of a lineage and starts it.
func (c *cli) startLineage(ctx context.Context, cl *client.Client, root string, r *recovered, f recoverFlags) error {
	switch {
	case r.Problem != "" && r.Snapshot != "" && f.drill: // a job that the user submits would not be a drill
		return failure(exitNotFound, "NO_PROGRAM", printable(r.Problem))
	case r.Problem != "" && r.Snapshot != "":
		return failure(exitNotFound, "NO_PROGRAM", printable(r.Problem), r.runByHand(f.args))
	case r.Problem != "":
		return failure(exitNotFound, "NO_WHOLE_SNAPSHOT", r.Problem,
			advice.ListReplica("-o", "json", root, r.ID).For("see what is missing").String())
	case r.State == recovery.StateUnknown && len(f.names) == 0:
		return failure(exitConflict, "STATE_UNKNOWN", "it is not known whether it was running: "+strings.Join(r.Notes, "; "),
			advice.RecoverLineage("if it was", root, r.ID, f.flags()...).String())
	}
	id, request, err := r.Request(f.args, func(name string) (string, bool) {
		value, set := c.params([]string{name})[name]
		return value, set
	})
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == recovery.ArgumentsWithheld {
		return failure(exitUsage, e.Code, e.Error(), advice.RecoverWithPasswords(root, r.ID, r.Args, f.flags()...).String())
	} else if err != nil {
		return err
	}
	if request.Upload, err = uploadRecovered(ctx, cl, r.Lineage); err != nil {
		return err
	}
	defer func() {
		if err := cl.DeleteUpload(context.WithoutCancel(ctx), request.Upload); err != nil && !errors.Is(err, api.ErrNotFound) {
			c.warn("the uploaded program is left on the cluster, as " + request.Upload + ": " + firstLine(err.Error()))
		}
	}()
	request.Settings, request.Recovery.Again = f.settings, f.again
	if f.drill {
		request.Settings = map[string]string{config.Name.Key: job.DrillPrefix + r.Name}
		maps.Copy(request.Settings, f.settings)
	}
	submitted, err := cl.Start(ctx, id, request)
	if err == nil {
		c.sayRecovered(ctx, cl, r, submitted)
	}
	return err
}

// runByHand returns the hint for a lineage that has a snapshot and no program. typed has the arguments
// that the user has given. They may contain a password, so the hint does not repeat them.
func (r *recovered) runByHand(typed []string) string {
	args := r.Args
	if typed != nil || r.ArgsWithheld {
		args = nil
	}
	return advice.RunFromReplica(r.Snapshot, args).String()
}

// uploadRecovered uploads the binary of a lineage. A TaskManager plans it, so it never runs on this machine.
func uploadRecovered(ctx context.Context, cl *client.Client, l *recovery.Lineage) (id string, _ error) {
	file, err := os.CreateTemp("", "weir-recover-")
	if err != nil {
		return "", fmt.Errorf("make file for the program: %w", err)
	}
	defer os.Remove(file.Name())
	if err := errors.Join(l.CopyProgram(ctx, file), file.Close()); err != nil {
		return "", fmt.Errorf("copy program %s: %w", l.Program, err)
	}
	return cl.Upload(ctx, file.Name(), "recover-"+l.ID, nil)
}

// printRecovered prints the lineages. After a start, -o name prints the jobs instead of the lineages.
func (c *cli) printRecovered(all []recovered, started bool) error {
	var names []string
	rows := [][]string{{"LINEAGE", "NAME", "STATE", "AGE", "REPEATS", "SNAPSHOT"}}
	for _, r := range all {
		age := "-"
		if r.Snapshot != "" {
			age = formatMillis(r.AgeMS)
		}
		rows = append(rows, []string{
			r.ID, printable(orDash(r.Name)), r.State, age, printable(orDash(strings.Join(r.Sinks, ","))), printable(orDash(r.Snapshot)),
		})
		if !started {
			names = append(names, r.ID)
		} else if r.Started != "" {
			names = append(names, r.Started)
		}
	}
	if done, err := c.printStructured(all, names); done {
		return err
	}
	c.printTable(rows)
	for _, r := range all {
		notes := slices.Concat([]string{r.Problem, r.Doubt}, r.Notes)
		if r.Problem != "" && r.Snapshot != "" && !started && !api.Terminal(r.State) {
			notes = append(notes, r.runByHand(nil))
		}
		if len(r.PassedOver) > 0 {
			notes = append(notes, fmt.Sprintf("%s is passed over: %s", r.PassedOver[0].Snapshot, r.PassedOver[0].Problem))
		}
		if len(r.Params) > 0 && !started {
			notes = append(notes, "a start needs the variables "+strings.Join(r.Params, ", "))
		}
		if r.ArgsWithheld && !started {
			notes = append(notes, "a start needs the arguments, with passwords in place of ***: "+exit.Quote(r.Args...))
		}
		for _, n := range notes {
			if n != "" {
				c.say(fmt.Sprintf("notice: %s: %s", r.ID, firstLine(n)))
			}
		}
	}
	return nil
}
