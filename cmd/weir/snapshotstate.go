package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/stream"
)

func (c *cli) snapshotStateCommand() *cobra.Command {
	var name, key, groups string
	var largest int
	cmd := &cobra.Command{
		Use: "state PATH UID", Short: "Show the state of an operator in a snapshot",
		Long: `Show the state of an operator in a snapshot, one entry a line. The program is not needed, and the state may
be larger than memory. With --largest, show the keys that have the most state; UID may then be left out.`,
		Example: "  weir snapshot state /backup/weir/savepoint-0123ab-4f2a count --key ann\n  weir snapshot state /data/chk-7 count --state total -o jsonl\n  weir snapshot state /data/chk-7 --largest 10",
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("largest") {
				if largest < 1 || cmd.Flags().Changed("key") || groups != "" {
					return usage("--largest needs a number from 1 on, and takes no --key or --key-groups")
				} else if len(args) == 1 {
					return nil
				}
			}
			return exactArgs("PATH", "UID")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := c.prepareLocation(args[0])
			if err != nil {
				return err
			}
			if largest > 0 {
				return c.snapshotLargest(cmd.Context(), path, api.EntryQuery{Operator: strings.Join(args[1:], ""), State: name, Limit: largest})
			}
			return c.snapshotState(cmd.Context(), path, args[1], name, key, groups)
		},
	}
	cmd.Flags().StringVar(&name, "state", "", "show only the state with this `NAME`")
	cmd.Flags().StringVar(&key, "key", "", "show only entries of this `KEY`: "+keyForm)
	cmd.Flags().StringVar(&groups, "key-groups", "", "show only entries in these `RANGES` of key groups, such as 7,120-123")
	cmd.Flags().IntVar(&largest, "largest", 0, "show the `N` keys with the most bytes in one state")
	return c.readsFlink(cmd, func(ctx context.Context, args []string, o checkpoint.Options) error {
		if largest > 0 || groups != "" {
			return usage("--largest and --key-groups read only snapshots of Weir")
		}
		return c.flinkState(ctx, args[0], args[1], name, key, o)
	})
}

// snapshotState streams the state entries of operator uid to stdout. name, key and groups are
// optional filters.
func (c *cli) snapshotState(ctx context.Context, path, uid, name, key, groups string) error {
	ranges, err := snapshot.ParseGroups(groups)
	if err != nil && groups != "" {
		return usage("--key-groups: " + err.Error())
	}
	s, err := savepoint.Open(ctx, path)
	if err != nil {
		return snapshotError(err)
	}
	defer s.Close()
	r, err := s.Operator(uid)
	if err != nil {
		return failure(exitNotFound, "OPERATOR_NOT_FOUND", firstLine(err.Error()), advice.DescribeSnapshot(path).String())
	}
	if err := checkStateExists(s, uid, name); err != nil {
		return err
	}
	return snapshotError(c.writeEntries(func(write func(checkpoint.Shown) error) error {
		return r.Show(ctx, name, key, func(s savepoint.Shown) error {
			if groups != "" && (s.KeyGroup == nil || !snapshot.AnyContains(ranges, stream.KeyGroup(*s.KeyGroup))) {
				return nil
			}
			return write(checkpoint.Shown{Shown: s})
		})
	}))
}

// writeEntries prints the entries that show passes to write, also those before an error.
func (c *cli) writeEntries(show func(write func(checkpoint.Shown) error) error) error {
	w := bufio.NewWriter(c.stdout)
	e := &entryWriter{w: w, form: c.output}
	err := show(e.write)
	if err == nil {
		err = e.end()
	}
	if err := cmp.Or(err, w.Flush()); err != nil {
		return err
	}
	if e.n == 0 {
		c.say("no entries")
	}
	return nil
}

// checkStateExists returns an error if name is not empty and the operator has no state with that
// name.
func checkStateExists(s *savepoint.Snapshot, uid, name string) error {
	var names []string
	for _, o := range s.Describe().Operators {
		for _, st := range o.States {
			if o.UID == uid {
				names = append(names, st.Name)
			}
		}
	}
	if name == "" || slices.Contains(names, name) {
		return nil
	}
	return stateNotFound(uid, name, names)
}

func stateNotFound(uid, name string, names []string) error {
	hint := "it has " + strings.Join(names, ", ")
	if near := config.Nearest(name, names); near != "" {
		hint = "did you mean --state " + near + "?"
	}
	return failure(exitNotFound, "STATE_NOT_FOUND", fmt.Sprintf("operator %q has no state %q", uid, name), hint)
}

// entryWriter writes state entries one at a time, because they may not all fit into memory.
type entryWriter struct {
	w    io.Writer
	form string // value of -o
	n    int
}

func (e *entryWriter) write(s checkpoint.Shown) error {
	return e.put(s, func() string { return entryLine(s) })
}

// put writes s, or its line if no structured output was requested.
func (e *entryWriter) put(s any, line func() string) (err error) {
	e.n++
	switch e.form {
	case "json":
		before := ",\n"
		if e.n == 1 {
			before = "[\n"
		}
		b, err := json.Marshal(s)
		if err == nil {
			_, err = fmt.Fprintf(e.w, "%s  %s", before, b)
		}
		return err
	case "jsonl":
		return writeJSON(e.w, s, "")
	case "yaml":
		if e.n > 1 {
			if _, err := io.WriteString(e.w, "---\n"); err != nil {
				return err
			}
		}
		return writeYAML(e.w, s)
	}
	_, err = fmt.Fprintln(e.w, printable(line()))
	return err
}

// end closes the JSON array.
func (e *entryWriter) end() error {
	if e.form != "json" {
		return nil
	}
	text := "\n]\n"
	if e.n == 0 {
		text = "[]\n"
	}
	_, err := io.WriteString(e.w, text)
	return err
}

// entryLine formats an entry for display: state[key][namespace][map key] = value.
func entryLine(s checkpoint.Shown) string {
	line := s.State
	for _, k := range []any{s.Key, s.Namespace, s.MapKey} {
		if k != nil {
			line += "[" + compact(k) + "]"
		}
	}
	switch {
	case s.Time != nil:
		line += " at " + s.Time.UTC().Format(time.RFC3339Nano)
	case s.Position != nil:
		line += " = " + compact(s.Position)
	case s.Value != nil:
		line += " = " + compact(s.Value)
	}
	if s.KeyGroup == nil {
		line += fmt.Sprintf("  (subtask %d)", s.Subtask)
	}
	return line
}

// compact returns v as JSON on one line.
func compact(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Sprint(v)
	}
	return string(b)
}
