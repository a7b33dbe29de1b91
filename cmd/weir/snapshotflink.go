package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/savepoint"
)

// readsFlink adds the flags for Flink's snapshots to a command whose first argument is a snapshot.
// If that is Flink's, the command calls f instead of its RunE.
func (c *cli) readsFlink(cmd *cobra.Command, f func(ctx context.Context, args []string, o checkpoint.Options) error) *cobra.Command {
	var o checkpoint.Options
	cmd.Flags().BoolVar(&o.FollowAbsolute, "follow-absolute", false,
		"read files that a checkpoint of Flink names outside of its job's folder")
	own := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := c.prepareLocation(args[0])
		if err != nil {
			return err
		}
		if !checkpoint.Is(cmd.Context(), path) {
			return own(cmd, args)
		}
		args[0] = path
		return snapshotError(f(cmd.Context(), args, o))
	}
	return cmd
}

func (c *cli) flinkDescribe(ctx context.Context, args []string, o checkpoint.Options) error {
	s, err := checkpoint.Open(ctx, args[0], o)
	if err != nil {
		return err
	}
	defer s.Close()
	d := s.Describe()
	if done, err := c.printStructured(d, []string{d.Location}); done {
		return err
	}
	c.printTable([][]string{
		{"snapshot", d.Location}, {"type", d.Type + ", of Flink"},
		{"checkpoint", fmt.Sprintf("%d, %s", d.CheckpointID, d.Kind)}, sizeRow(d.Description), {"needs", printable(needsOf(d.Description))},
	})
	rows := [][]string{{"OPERATOR", "PARALLELISM", "STATE", "KIND", "TYPE", "ENTRIES", "SIZE"}}
	var unreadable []string
	for _, name := range d.MasterStates {
		unreadable = append(unreadable, fmt.Sprintf("the state of the master hook %q, which only the hook's own code can read", name))
	}
	for _, op := range d.Operators {
		name := op.UID
		if op.UID == op.ID && op.Name != "" {
			name += fmt.Sprintf(" (%.40s)", op.Name)
		}
		rows = append(rows, []string{printable(name), strconv.Itoa(op.Parallelism), "", "", keyOf(op.Operator), "", config.FormatSize(uint64(op.Bytes))})
		if op.Unreadable != "" {
			unreadable = append(unreadable, op.Unreadable)
		}
		for _, st := range op.States {
			if st.NamespaceType != "" {
				st.Type = strings.TrimSpace(st.Type + " in " + st.NamespaceType)
			}
			st.Name = printable(st.Name)
			rows = append(rows, stateRow(st.State))
			if st.Unreadable != "" && !strings.HasSuffix(op.Unreadable, st.Unreadable) {
				unreadable = append(unreadable, fmt.Sprintf("operator %q, state %q: %s", op.UID, st.Name, st.Unreadable))
			}
		}
	}
	fmt.Fprintln(c.stdout)
	c.printTable(rows)
	if len(unreadable) > 0 {
		fmt.Fprintln(c.stdout, "\nCAN'T BE READ")
	}
	for _, line := range unreadable {
		fmt.Fprintln(c.stdout, printable(line))
	}
	if s.Version < 5 {
		c.say("Flink before 2.0 stores only the hash of each uid; commands accept the uid, too")
	}
	return nil
}

func (c *cli) flinkState(ctx context.Context, path, uid, name, key string, o checkpoint.Options) error {
	s, err := checkpoint.Open(ctx, path, o)
	if err != nil {
		return err
	}
	defer s.Close()
	op := s.Operator(uid)
	if op == nil {
		return failure(exitNotFound, "OPERATOR_NOT_FOUND",
			fmt.Sprintf("snapshot %s: no operator has the uid or id %q", path, uid), advice.DescribeSnapshot(path).String())
	}
	var names []string
	if op.HasCoordinator {
		names = append(names, checkpoint.CoordinatorState)
	}
	for _, st := range op.States {
		names = append(names, printable(st.Name))
	}
	if name != "" && !slices.Contains(names, printable(name)) {
		if op.Unreadable != nil {
			return op.Unreadable // which may hide the state
		}
		return stateNotFound(uid, name, names)
	}
	err = c.writeEntries(func(write func(checkpoint.Shown) error) error { return op.Show(ctx, name, key, write) })
	if err == nil && op.Unreadable != nil {
		c.say("warning: " + op.Unreadable.Error())
	}
	return err
}

// flinkVerifyOutput is verifyOutput for a snapshot of Flink.
type flinkVerifyOutput struct {
	verifyOutput
	Engine   string   `json:"engine"`
	Warnings []string `json:"warnings"` // the limits of the check
}

func (c *cli) flinkVerify(ctx context.Context, args []string, o checkpoint.Options) error {
	found, err := checkpoint.Verify(ctx, args[0], o)
	if err != nil {
		return err
	}
	v := flinkVerifyOutput{Engine: "flink", Warnings: []string{
		"Flink's canonical files have no checksums, nor have those of the heap or _metadata: a changed value that still decodes goes unnoticed",
	}}
	if found.Raw > 0 {
		v.Warnings = append(v.Warnings, fmt.Sprintf("%d of %d entries can't be decoded, so only their lengths were checked",
			found.Raw, found.Entries))
	}
	v.Location, v.Intact, v.Files, v.Bytes, v.Problems = found.Location, len(found.Problems) == 0, found.Files, found.Bytes, []api.FileProblem{}
	failed := &exitError{Exit: exitIncompatible, Code: "SNAPSHOT_FOREIGN", Lines: []string{fmt.Sprintf("snapshot %s can't be verified completely", v.Location)}}
	for i, p := range found.Problems {
		v.Problems = append(v.Problems, api.FileProblem{Operator: p.Operator, Subtask: p.Subtask, File: p.File, Error: p.Err.Error()})
		if !errors.Is(p.Err, savepoint.ErrForeign) {
			failed.Code, failed.Lines[0] = "SNAPSHOT_DAMAGED", fmt.Sprintf("snapshot %s is damaged", v.Location)
		}
		if i < maxProblems {
			failed.Lines = append(failed.Lines, printable(p.Err.Error()))
		} else if i == maxProblems {
			failed.Lines = append(failed.Lines, fmt.Sprintf("and %d more; -o json has all", len(found.Problems)-maxProblems))
		}
	}
	if _, err := c.printStructured(v, []string{v.Location}); err != nil {
		return err
	}
	if !v.Intact {
		return failed
	}
	c.say(fmt.Sprintf("snapshot %s is intact as far as can be told: %d files, %s, %d entries",
		v.Location, v.Files, config.FormatSize(uint64(v.Bytes)), found.Entries))
	for _, w := range v.Warnings {
		c.say("warning: " + w)
	}
	return nil
}
