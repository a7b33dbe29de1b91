package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/internal/snapshot/tables"
	"github.com/weirstream/weir/savepoint"
)

// tablesMemory is the soft limit of the heap during an export or import, in bytes. Without one, Go
// lets garbage grow as large as the buffers of the sort and of Parquet's pages.
const tablesMemory = 384 << 20

func (c *cli) snapshotExportCommand() *cobra.Command {
	var format string
	var o tables.ExportOptions
	cmd := &cobra.Command{
		Use: "export [flags] PATH DIR", Short: "Write the states of a snapshot to files in Parquet or JSON lines",
		Long: `Write each state of a snapshot as a file to the new folder DIR, with a column for the key and for each
field. Query or change the files with DuckDB or pandas; weir snapshot import writes a new savepoint from
them. The program is not needed, and the state may be larger than memory.`,
		Example: "  weir snapshot export /backup/weir/savepoint-0123ab-4f2a exported\n" +
			"  weir snapshot export /data/chk-7 exported --operator accounts --state balance --format jsonl",
		Args: exactArgs("PATH", "DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkPathsGiven(cmd, args); err != nil {
				return err
			}
			if o.Format = tables.Format(format); o.Format != tables.Parquet && o.Format != tables.JSONLines {
				return usage(fmt.Sprintf("--format %s is not parquet or jsonl", format))
			}
			return c.withPaths(func(ctx context.Context, paths []string) error {
				return c.snapshotExport(ctx, paths[0], paths[1], o)
			})(cmd, args)
		},
	}
	cmd.Flags().StringVar(&format, "format", string(tables.Parquet), "the `FORMAT` of the files: parquet or jsonl")
	addSelection(cmd.Flags(), &o.Selection)
	addSkipDamaged(cmd.Flags(), &o.SkipDamaged)
	return cmd
}

func addSelection(fl *pflag.FlagSet, s *tables.Selection) {
	fl.StringArrayVar(&s.Operators, "operator", nil, "only the states of the operator with this `UID`; may be repeated")
	fl.StringArrayVar(&s.States, "state", nil, "only the states with this `NAME`; may be repeated")
}

// limitMemory sets tablesMemory, unless the user has set a limit. Call the result in the end.
func limitMemory() (restore func()) {
	was := debug.SetMemoryLimit(-1)
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(tablesMemory)
	}
	return func() { debug.SetMemoryLimit(was) }
}

// cancelOnSignal returns a context that the first signal ends, so that a command can delete what it
// has written. A second signal ends the process.
func cancelOnSignal(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

// tablesError is snapshotError for the errors of package tables.
func tablesError(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return failure(exitFailed, "INTERRUPTED", "the command was interrupted, and has left nothing behind", "run the same command again")
	case errors.Is(err, tables.ErrRefused):
		return failure(exitIncompatible, "TABLE_REFUSED", printable(err.Error()))
	case errors.Is(err, tables.ErrNoState):
		return failure(exitNotFound, "STATE_NOT_FOUND", printable(err.Error()))
	}
	return snapshotError(err)
}

// snapshotExport implements `weir snapshot export`.
func (c *cli) snapshotExport(ctx context.Context, from, to string, o tables.ExportOptions) error {
	defer limitMemory()()
	ctx, stop := cancelOnSignal(ctx)
	defer stop()
	m, err := tables.Export(ctx, from, to, o)
	if err != nil {
		return tablesError(ctx, err)
	}
	rows, files := [][]string{{"OPERATOR", "STATE", "ROWS", "FILE", "COLUMNS"}}, []string{}
	for _, t := range m.Tables {
		files = append(files, strings.TrimSuffix(to, "/")+"/"+t.File)
		rows = append(rows, []string{
			printable(t.Operator), printable(t.State), strconv.FormatInt(t.Rows, 10), t.File, printable(strings.Join(t.Columns, ", ")),
		})
		if t.Schema != nil {
			c.say(fmt.Sprintf("warning: %s has more rows of state %q, in an older version that only the program can convert", t.File, t.State))
		}
	}
	c.warnOfLost("the export", m.Lost)
	if done, err := c.printStructured(m, files); done {
		return err
	}
	c.printTable(rows)
	if m.Whole || !o.SkipDamaged { // otherwise the import would need the damaged files for the other states
		c.say(printable(advice.ImportTables(to, snapshot.DescribeLost(m.Lost)).String()))
	}
	return nil
}

func isSnapshot(ctx context.Context, path string) bool {
	s, err := savepoint.Open(ctx, path)
	return err == nil && s.Close() == nil
}

// importTables implements `weir snapshot import` for tables. program is empty, or has the program
// and its arguments.
func (c *cli) importTables(ctx context.Context, f *importFlags, from, to string, program []string) (err error) {
	if isSnapshot(ctx, from) {
		return usage(printable(from) + " is a snapshot of Weir already")
	} else if f.options.Check && isSnapshot(ctx, to) {
		return snapshotError(fmt.Errorf("%w: %s contains a snapshot", savepoint.ErrTarget, to))
	}
	o := tables.Options{Selection: f.tables}
	if f.base != "" {
		if o.Base, err = c.prepareLocation(string(f.base)); err != nil {
			return err
		}
	}
	if len(program) > 0 {
		if o.Plan, err = c.localPlan(ctx, program[0], program[1:]); err != nil || o.Plan == nil {
			return err
		}
	}
	if f.options.Check { // only sorting finds duplicate keys
		dir, err := os.MkdirTemp("", "weir-import-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		to = filepath.Join(dir, "savepoint")
	}
	defer limitMemory()()
	r, err := tables.Import(ctx, from, to, o)
	if err != nil {
		return tablesError(ctx, err)
	}
	c.warnOfLost("unless you have added their rows, the savepoint", r.Lost)
	names := []string{r.Location}
	if f.options.Check {
		r.Location, names = "", nil
	} else if r.Original != nil {
		defer c.sayContinue(ctx, *r.Original, r.Location) // its warnings also follow structured output
	}
	if done, err := c.printStructured(r, names); done {
		return err
	}
	rows := [][]string{{"OPERATOR", "STATE", "ROWS", "EXPORTED", "FILE"}}
	for _, t := range r.Tables {
		exported, files := "-", t.Files[0]
		if t.Exported != nil {
			exported = strconv.FormatInt(*t.Exported, 10)
		}
		if len(t.Files) > 1 {
			files += fmt.Sprintf(" and %d more", len(t.Files)-1)
		}
		rows = append(rows, []string{printable(t.Operator), printable(t.State), strconv.FormatInt(t.Rows, 10), exported, printable(files)})
	}
	if c.printTable(rows); r.Base != "" {
		c.say("all other states are those of " + printable(r.Base))
	}
	if f.options.Check {
		c.say("the files can be imported")
	} else if r.Original == nil {
		c.sayStart(r.Location, program)
	}
	return nil
}
