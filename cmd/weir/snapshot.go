package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
)

func (c *cli) snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Inspect, copy and delete savepoints and retained checkpoints",
		Long: `Inspect, copy and delete savepoints and retained checkpoints. PATH is the folder of a snapshot
or its _metadata, and must be readable from here. Only delete, and history for a job, need a cluster.
describe, state and verify also read the savepoints and retained checkpoints of Flink.`,
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error { return unknownCommand(cmd, args) }
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	cmd.AddCommand(
		&cobra.Command{
			Use: "list DIR", Short: "List the snapshots below a folder, oldest first", Args: exactArgs("DIR"),
			RunE: c.withPaths(func(ctx context.Context, args []string) error { return c.snapshotList(ctx, args[0]) }),
		},
		c.readsFlink(&cobra.Command{
			Use: "describe PATH", Short: "Show the content of a snapshot", Args: exactArgs("PATH"),
			RunE: c.withPaths(func(ctx context.Context, args []string) error { return c.snapshotDescribe(ctx, args[0]) }),
		}, c.flinkDescribe),
		c.readsFlink(&cobra.Command{
			Use: "verify PATH", Short: "Read every byte of a snapshot; exit code 0 only if it is intact",
			Args: exactArgs("PATH"),
			RunE: c.withPaths(func(ctx context.Context, args []string) error { return c.snapshotVerify(ctx, args[0]) }),
		}, c.flinkVerify),
		c.snapshotDiffCommand(), c.snapshotHistoryCommand(), c.snapshotEditCommand(),
		c.snapshotStateCommand(), c.snapshotExportCommand(), c.snapshotImportCommand(), c.snapshotCopyCommand(), c.snapshotDeleteCommand(),
	)
	return cmd
}

// withPaths returns a RunE function that passes each argument through prepareLocation and then
// calls f.
func (c *cli) withPaths(f func(ctx context.Context, paths []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		for i, a := range args {
			path, err := c.prepareLocation(a)
			if err != nil {
				return err
			}
			args[i] = path
		}
		err := f(cmd.Context(), args)
		c.reportDamage(cmd.Context(), err, args)
		return err
	}
}

// snapshotError attaches an error code and an exit code to an error of package savepoint.
func snapshotError(err error) error {
	for _, k := range []struct {
		err  error
		exit int
		code string
	}{
		{savepoint.ErrNotFound, exitNotFound, "SNAPSHOT_NOT_FOUND"},
		{savepoint.ErrNewer, exitIncompatible, "SNAPSHOT_NEWER"},
		{savepoint.ErrDamaged, exitIncompatible, "SNAPSHOT_DAMAGED"},
		{savepoint.ErrForeign, exitIncompatible, "SNAPSHOT_FOREIGN"},
		{savepoint.ErrTarget, exitConflict, "TARGET_FOLDER"},
	} {
		if errors.Is(err, k.err) {
			lines := strings.Split(err.Error(), "\n")
			if damage, ok := errors.AsType[*snapshot.Salvageable](err); ok {
				lines = append(lines, advice.SkipDamaged(snapshot.DescribeLost(damage.Lost)).String())
			}
			return &exitError{Exit: k.exit, Code: k.code, Lines: lines}
		}
	}
	return err
}

func (c *cli) snapshotList(ctx context.Context, dir string) error {
	all, err := savepoint.List(ctx, dir)
	if errors.Is(err, os.ErrNotExist) {
		return failure(exitNotFound, "NO_FOLDER", fmt.Sprintf("there is no folder %s", dir))
	}
	if err != nil {
		return snapshotError(err)
	}
	views, names := []savepoint.Description{}, []string{}
	for _, l := range all {
		if l.Err != nil {
			c.say("warning: " + firstLine(l.Err.Error()))
			continue
		}
		views, names = append(views, l.Description), append(names, l.Location)
	}
	if done, err := c.printStructured(views, names); done {
		return err
	}
	if len(views) == 0 {
		c.say("no snapshots in " + dir)
		return nil
	}
	rows := [][]string{{"TYPE", "JOB", "CHECKPOINT", "TAKEN", "SIZE", "PATH"}}
	for _, d := range views {
		rows = append(rows, []string{
			d.Type, orDash(d.JobName), strconv.FormatUint(d.CheckpointID, 10), formatTime(d.TriggeredAt),
			config.FormatSize(uint64(d.Bytes)), d.Location,
		})
	}
	c.printTable(rows)
	return nil
}

func (c *cli) snapshotDescribe(ctx context.Context, path string) error {
	d, err := savepoint.Describe(ctx, path)
	if err != nil {
		return snapshotError(err)
	}
	if done, err := c.printStructured(d, []string{d.Location}); done {
		return err
	}
	c.printTable([][]string{
		{"snapshot", d.Location}, {"type", d.Type}, {"job", fmt.Sprintf("%s %s", d.JobName, d.JobID)},
		{
			"checkpoint",
			fmt.Sprintf("%d, %s, taken %s UTC in %s", d.CheckpointID, d.Kind, formatTime(d.TriggeredAt),
				formatMillis(d.DurationMs)),
		},
		sizeRow(d), {"needs", needsOf(d)},
	})
	if len(d.Operators) == 0 {
		return nil
	}
	fmt.Fprintln(c.stdout)
	rows := [][]string{{"OPERATOR", "PARALLELISM", "STATE", "KIND", "TYPE", "ENTRIES", "SIZE"}}
	for _, o := range d.Operators {
		rows = append(rows, []string{
			o.UID, strconv.Itoa(o.Parallelism), "", "", keyOf(o), strconv.FormatUint(o.Entries, 10),
			config.FormatSize(uint64(o.Bytes)),
		})
		for _, s := range o.States {
			rows = append(rows, stateRow(s))
		}
	}
	c.printTable(rows)
	return nil
}

func sizeRow(d savepoint.Description) []string {
	return []string{"size", fmt.Sprintf("%s in %d files, _metadata %s, format %d", config.FormatSize(uint64(d.Bytes)),
		d.Files, config.FormatSize(uint64(d.MetadataBytes)), d.FormatVersion)}
}

func needsOf(d savepoint.Description) string {
	if d.SelfContained {
		return "only its own folder; it can be moved"
	}
	return cmp.Or(strings.Join(d.RefersTo, ", "), "nothing")
}

func stateRow(s savepoint.State) []string {
	entries := ""
	if s.Entries > 0 {
		entries = strconv.Itoa(s.Entries)
	}
	return []string{"", "", s.Name, s.Kind, s.Type, entries}
}

func keyOf(o savepoint.Operator) string {
	if o.KeyType == "" {
		return ""
	}
	return "key " + o.KeyType
}

// verifyOutput is the structured output of `weir snapshot verify`.
type verifyOutput struct {
	Location string `json:"location"`
	api.Verification
}

// maxProblems limits the number of problems in the error message. -o json lists all of them.
const maxProblems = 4

func (c *cli) snapshotVerify(ctx context.Context, path string) error {
	found, err := savepoint.Verify(ctx, path)
	if err != nil {
		return snapshotError(err)
	}
	v := verifyOutput{
		found.Location, history.Verification(submission.VerificationResult(found, len(found.Problems)), uint64(found.Bytes)),
	}
	lines := []string{fmt.Sprintf("snapshot %s is damaged: %d of %d files", v.Location, len(v.Problems), v.Files)}
	misplaced := slices.ContainsFunc(found.Problems, func(p *savepoint.Problem) bool { return errors.Is(p, statebackend.ErrMisplaced) })
	if misplaced {
		lines[0] = fmt.Sprintf("snapshot %s can't be restored: it has entries in a wrong key group", v.Location)
	}
	for i, p := range v.Problems {
		switch {
		case i < maxProblems && misplaced:
			lines = append(lines, fmt.Sprintf("operator %q, subtask %d: %s", p.Operator, p.Subtask, firstLine(p.Error)))
		case i < maxProblems:
			lines = append(lines,
				fmt.Sprintf("operator %q, subtask %d, %s: %s", p.Operator, p.Subtask, cmp.Or(p.File, "run "+p.Run), p.Error))
		case i == maxProblems:
			lines = append(lines, fmt.Sprintf("and %d more; -o json has all", len(v.Problems)-maxProblems))
		}
	}
	if _, err := c.printStructured(v, []string{v.Location}); err != nil {
		return err
	}
	if misplaced { // not SNAPSHOT_DAMAGED, for which a running job is told to write its files again
		return &exitError{Exit: exitIncompatible, Code: "ENTRIES_MISPLACED", Lines: append(lines, advice.Regroup(v.Location).String())}
	}
	if !v.Intact {
		if !slices.ContainsFunc(found.Problems, func(p *savepoint.Problem) bool { return !(*snapshot.Problem)(p).InRun() }) {
			lines = append(lines, advice.ExportWhole(v.Location).String())
		}
		return &exitError{Exit: exitIncompatible, Code: "SNAPSHOT_DAMAGED", Lines: lines}
	}
	c.say(fmt.Sprintf("snapshot %s is intact: %d files, %s", v.Location, v.Files, config.FormatSize(uint64(v.Bytes))))
	return nil
}

func (c *cli) snapshotDiff(ctx context.Context, from, to string) error {
	d, err := savepoint.Diff(ctx, from, to)
	if err != nil {
		return snapshotError(err)
	}
	if done, err := c.printStructured(d, []string{d.From, d.To}); done {
		return err
	}
	share := func(s savepoint.Share) string {
		return fmt.Sprintf("%s in %d files", config.FormatSize(uint64(s.Bytes)), s.Files)
	}
	c.printTable([][]string{
		{"from", d.From}, {"to", d.To}, {"in both", share(d.Both)}, {"only in from", share(d.OnlyFrom)},
		{"only in to", share(d.OnlyTo)},
	})
	if len(d.Operators) == 0 {
		return nil
	}
	fmt.Fprintln(c.stdout)
	rows := [][]string{{"OPERATOR", "STATE", "CHANGE", "FROM", "TO"}}
	for _, o := range d.Operators {
		rows = append(rows, []string{o.UID, "", o.Change, operatorCell(o.From), operatorCell(o.To)})
		for _, s := range o.States {
			rows = append(rows, []string{"", s.Name, s.Change, stateCell(s.From), stateCell(s.To)})
		}
	}
	c.printTable(rows)
	return nil
}

func operatorCell(o *savepoint.Operator) string {
	if o == nil {
		return "-"
	}
	return fmt.Sprintf("%s, %d entries, parallelism %d", config.FormatSize(uint64(o.Bytes)), o.Entries, o.Parallelism)
}

func stateCell(s *savepoint.State) string {
	if s == nil {
		return "-"
	}
	cell := s.Kind + " " + s.Type
	if s.Entries > 0 {
		cell += fmt.Sprintf(", %d entries", s.Entries)
	}
	return cell
}

func (c *cli) snapshotCopyCommand() *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "copy PATH TO", Short: "Copy a snapshot into a new folder that can be moved",
		Long: `Copy a snapshot, with all files that it needs, into the new folder TO, which can be moved. Every byte is
verified. The folder is the only line on stdout.`,
		Args: exactArgs("PATH", "TO"),
		RunE: c.withPaths(func(ctx context.Context, args []string) error {
			typed, err := parseFormat(format)
			if err != nil {
				return err
			}
			kind := metapb.SnapshotType_SNAPSHOT_TYPE_CANONICAL
			if typed == api.FormatNative {
				kind = metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE
			}
			began := time.Now()
			d, err := savepoint.Copy(ctx, args[0], args[1], kind)
			if err != nil {
				return snapshotError(err)
			}
			c.say(fmt.Sprintf("copied %s in %d files after %s", config.FormatSize(uint64(d.Bytes)), d.Files, elapsed(began)))
			if done, err := c.printStructured(d, []string{d.Location}); done {
				return err
			}
			fmt.Fprintln(c.stdout, d.Location)
			return nil
		}),
	}
	cmd.Flags().StringVar(&format, "type", "",
		"canonical (default): merged, without overwritten entries; native: the files of the checkpoint as they are, faster")
	return cmd
}

func (c *cli) snapshotDeleteCommand() *cobra.Command {
	var yes, offline bool
	cmd := &cobra.Command{
		Use: "delete PATH", Short: "Delete a savepoint or a retained checkpoint",
		Long: `Delete a savepoint or a retained checkpoint. The cluster refuses if a job needs it. With --offline
the cluster is not asked: make sure yourself that no job needs the snapshot.`,
		Args: exactArgs("PATH"),
		RunE: c.withPaths(func(ctx context.Context, args []string) error {
			if !yes {
				if err := c.confirm("delete " + args[0] + "?"); err != nil {
					return err
				}
			}
			if !offline {
				return c.dispose(ctx, operationFlags{}, args[0])
			}
			d, err := savepoint.Delete(ctx, args[0])
			if err != nil {
				return snapshotError(err)
			}
			c.say(fmt.Sprintf("deleted %s: %s in %d files", d.Location, config.FormatSize(uint64(d.Bytes)), d.Files))
			_, err = c.printStructured(d, []string{d.Location})
			return err
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&offline, "offline", false, "delete without asking the cluster if a job needs the snapshot")
	return cmd
}

// confirm asks the user a yes/no question, and returns an error unless the reply is yes. Without a
// terminal, the error suggests --yes.
func (c *cli) confirm(question string) error {
	f, ok := c.stdin.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return usage("can't ask for confirmation without a terminal", "--yes")
	}
	fmt.Fprint(c.stderr, question+" [y/N] ")
	reply, err := bufio.NewReader(f).ReadString('\n')
	if err != nil || !strings.HasPrefix(strings.ToLower(strings.TrimSpace(reply)), "y") {
		return failure(exitFailed, "NOT_CONFIRMED", "nothing was deleted")
	}
	return nil
}

// prepareLocation prepares a path or URL that this process will read itself, and returns it in
// absolute form. For an object store, it also configures the store's client from the environment
// and the configuration file.
func (c *cli) prepareLocation(path string) (string, error) {
	path, err := absoluteFolder(path)
	if err != nil || objstore.IsLocal(path) {
		return path, err
	}
	e, err := c.resolve(nil, &daemonFlags{})
	if err != nil {
		return "", err
	}
	return path, stores.Use(e.Given())
}
