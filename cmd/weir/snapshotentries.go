package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/snapshot/entries"
	"github.com/weirstream/weir/savepoint"
)

// keyForm tells how the value of a flag for a key is written.
const keyForm = "a string as it is, anything else as JSON"

// entryFlags adds the flags that select entries.
func entryFlags(cmd *cobra.Command, q *api.EntryQuery) {
	cmd.Flags().StringVar(&q.Operator, "operator", "", "the `UID` of the operator")
	cmd.Flags().StringVar(&q.State, "state", "", "the `NAME` of the state")
	cmd.Flags().StringVar(&q.Key, "key", "", "the `KEY`: "+keyForm)
	// An empty value usually comes from a variable that is not set, and must not select everything.
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		for _, name := range []string{"operator", "state", "key", "map-key"} {
			if f := cmd.Flags().Lookup(name); f != nil && f.Changed && f.Value.String() == "" {
				if !strings.HasSuffix(name, "key") {
					return usage("--" + name + " is empty")
				}
				return usage("--"+name+" is empty", "write the empty string as a key like this: --"+name+` '""'`)
			}
		}
		return nil
	}
}

func (c *cli) snapshotDiffCommand() *cobra.Command {
	var q api.EntryQuery
	var each bool
	cmd := &cobra.Command{
		Use: "diff PATH PATH", Short: "Compare two snapshots: operators, states, sizes, shared files, or entries",
		Long: `Compare two snapshots. With --entries, show each entry that was added (+), changed (~) or removed (-), with its
old and its new value, and the start of its TTL if that has changed. The program is not needed, and the state may
be larger than memory.`,
		Example: "  weir snapshot diff /data/chk-7 /data/chk-8\n  weir snapshot diff /data/chk-7 /data/chk-8 --entries --operator count --state total",
		Args:    exactArgs("PATH", "PATH"),
		RunE: c.withPaths(func(ctx context.Context, args []string) error {
			switch {
			case each:
				return c.snapshotDiffEntries(ctx, args[0], args[1], q)
			case q != api.EntryQuery{}:
				return usage("--operator, --state and --key select entries", "add --entries")
			}
			return c.snapshotDiff(ctx, args[0], args[1])
		}),
	}
	cmd.Flags().BoolVar(&each, "entries", false, "compare keys and values")
	entryFlags(cmd, &q)
	return cmd
}

func (c *cli) snapshotDiffEntries(ctx context.Context, from, to string, q api.EntryQuery) error {
	w := bufio.NewWriter(c.stdout)
	out, counts := &entryWriter{w: w, form: c.output}, map[string]int64{}
	err := entries.Diff(ctx, from, to, q, func(d api.EntryChange) error {
		counts[d.Change]++
		return out.put(changeOutputOf(d), func() string { return changeLine(d) })
	})
	if err == nil {
		err = out.end()
	}
	if err := cmp.Or(err, w.Flush()); err != nil {
		return snapshotError(err)
	}
	c.say(fmt.Sprintf("%d added, %d changed, %d removed", counts[savepoint.Added], counts[savepoint.Changed], counts[savepoint.Removed]))
	return nil
}

// placeLine formats the place of an entry as entryLine does.
func placeLine(p api.EntryPlace) string {
	line := p.State
	for _, k := range []string{p.Key, p.MapKey} {
		if k != "" {
			line += "[" + k + "]"
		}
	}
	if p.Time != nil {
		line += " at " + p.Time.UTC().Format(time.RFC3339Nano)
	}
	return line
}

func changeLine(d api.EntryChange) string {
	sign := map[string]string{savepoint.Added: "+ ", savepoint.Changed: "~ ", savepoint.Removed: "- "}[d.Change]
	line := sign + d.Operator + " " + placeLine(d.EntryPlace)
	switch value := cmp.Or(d.From, d.To); {
	case d.FromWritten != nil || d.ToWritten != nil:
		if d.From != d.To {
			value += " -> " + d.To
		}
		return line + " = " + value + ", TTL from " + writtenAt(d.FromWritten) + " -> " + writtenAt(d.ToWritten)
	case d.Change == savepoint.Changed:
		return line + " = " + d.From + " -> " + d.To
	case value != "":
		return line + " = " + value
	}
	return line
}

func writtenAt(t *time.Time) string {
	if t == nil {
		return "none"
	}
	return t.UTC().Format(time.RFC3339Nano)
}

// embedded is a key or a value of package api. Structured output has the JSON itself instead of a
// string that contains it, unless the JobManager has cut it.
type embedded string

// MarshalJSON implements json.Marshaler.
func (e embedded) MarshalJSON() ([]byte, error) {
	if json.Valid([]byte(e)) {
		return []byte(e), nil
	}
	return json.Marshal(string(e))
}

// entryOutput is the structured output for an api.EntryChange, an api.KeyEntry or an api.KeySize.
type entryOutput struct {
	Operator string     `json:"operator,omitempty"`
	Change   string     `json:"change,omitempty"`
	State    string     `json:"state"`
	Key      embedded   `json:"key,omitempty"`
	MapKey   embedded   `json:"map-key,omitempty"`
	Time     *time.Time `json:"time,omitempty"`
	Value    embedded   `json:"value,omitempty"`
	From     embedded   `json:"from,omitempty"`
	To       embedded   `json:"to,omitempty"`
	Bytes    int64      `json:"bytes,omitempty"`
	Entries  int64      `json:"entries,omitempty"`

	FromWritten *time.Time `json:"from-written,omitempty"`
	ToWritten   *time.Time `json:"to-written,omitempty"`
}

func entryOutputOf(p api.EntryPlace, value string) entryOutput {
	return entryOutput{State: p.State, Key: embedded(p.Key), MapKey: embedded(p.MapKey), Time: p.Time, Value: embedded(value)}
}

func changeOutputOf(d api.EntryChange) entryOutput {
	o := entryOutputOf(d.EntryPlace, "")
	o.Operator, o.Change, o.From, o.To = d.Operator, d.Change, embedded(d.From), embedded(d.To)
	o.FromWritten, o.ToWritten = d.FromWritten, d.ToWritten
	return o
}

func (c *cli) snapshotLargest(ctx context.Context, path string, q api.EntryQuery) error {
	keys, err := entries.Largest(ctx, path, q)
	if err != nil {
		return snapshotError(err)
	}
	views, names := []entryOutput{}, []string{}
	rows := [][]string{{"SIZE", "ENTRIES", "OPERATOR", "STATE", "KEY"}}
	for _, k := range keys {
		views = append(views, entryOutput{Operator: k.Operator, State: k.State, Key: embedded(k.Key), Bytes: k.Bytes, Entries: k.Entries})
		names = append(names, k.Key)
		rows = append(rows, []string{
			config.FormatSize(uint64(k.Bytes)), strconv.FormatInt(k.Entries, 10), printable(k.Operator), printable(k.State), k.Key,
		})
	}
	if done, err := c.printStructured(views, names); done {
		return err
	}
	if len(keys) == 0 {
		c.say("no keys")
	} else {
		c.printTable(rows)
	}
	return nil
}

func (c *cli) snapshotHistoryCommand() *cobra.Command {
	var q api.EntryQuery
	cmd := &cobra.Command{
		Use: "history JOB|DIR", Short: "Show the state of one key in each retained snapshot, oldest first",
		Long: `Show the state of one key in each retained snapshot, oldest first. For a JOB, the JobManager reads its
checkpoints and savepoints and those of the jobs that it continues. For a DIR, which has a slash in it, this
command reads all snapshots below that folder. Only the blocks with the key are read.`,
		Example: "  weir snapshot history orders --operator count --key ann\n  weir snapshot history /backup/weir --operator count --state total --key ann -o json",
		Args:    exactArgs("JOB|DIR"), ValidArgsFunction: c.completeJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if q.Operator == "" || q.Key == "" {
				return usage("a history needs --operator and --key")
			}
			read := c.historyOfJob
			if strings.Contains(args[0], "/") || args[0] == "." || args[0] == ".." {
				read = c.historyOfFolder
			}
			h, err := read(cmd.Context(), args[0], q)
			if err != nil {
				return snapshotError(err)
			}
			if h.Incomplete != "" {
				c.warn(h.Incomplete)
			}
			return c.printHistory(h.Snapshots)
		},
	}
	entryFlags(cmd, &q)
	return cmd
}

func (c *cli) historyOfJob(ctx context.Context, ref string, q api.EntryQuery) (api.KeyHistory, error) {
	cl, j, err := c.findJob(ctx, ref)
	if st, statErr := os.Stat(ref); err != nil && statErr == nil && st.IsDir() {
		return c.historyOfFolder(ctx, ref, q)
	} else if err != nil {
		return api.KeyHistory{}, err
	}
	q.Limit = 1000 // the most that a JobManager allows
	return cl.KeyHistory(ctx, j.ID, q)
}

func (c *cli) historyOfFolder(ctx context.Context, dir string, q api.EntryQuery) (h api.KeyHistory, err error) {
	if dir, err = c.prepareLocation(dir); err != nil {
		return h, err
	}
	snapshots, err := entries.Below(ctx, dir)
	if errors.Is(err, os.ErrNotExist) {
		return h, failure(exitNotFound, "NO_FOLDER", fmt.Sprintf("there is no folder %s", dir))
	} else if err != nil {
		return h, err
	}
	err = entries.History(ctx, snapshots, q, func(v api.KeyVersion) error {
		h.Snapshots = append(h.Snapshots, v)
		return nil
	})
	slices.Reverse(h.Snapshots)
	return h, err
}

// versionOutput is the structured output for an api.KeyVersion.
type versionOutput struct {
	api.KeyVersion
	Entries []entryOutput `json:"entries"`
}

func (c *cli) printHistory(versions []api.KeyVersion) error {
	views, names := []versionOutput{}, []string{}
	for _, v := range versions {
		view := versionOutput{v, []entryOutput{}}
		for _, e := range v.Entries {
			view.Entries = append(view.Entries, entryOutputOf(e.EntryPlace, e.Value))
		}
		views, names = append(views, view), append(names, printable(v.Path))
	}
	if done, err := c.printStructured(views, names); done {
		return err
	}
	if len(versions) == 0 {
		c.say("no snapshots")
	}
	shown := false // whether there is a readable snapshot above
	for _, v := range versions {
		var lines []string
		for _, e := range v.Entries {
			lines = append(lines, strings.TrimSuffix(placeLine(e.EntryPlace)+" = "+e.Value, " = "))
		}
		switch {
		case v.Problem != "":
			lines = []string{"can't be read: " + v.Problem}
		case shown && !v.Changed:
			lines = []string{"unchanged"}
		case v.More > 0:
			lines = append(lines, fmt.Sprintf("and %d more", v.More))
		case len(lines) == 0:
			lines = []string{"no state"}
		}
		head := v.Path
		if shown = shown || v.Problem == ""; v.Type != "" {
			head = fmt.Sprintf("%s  %s %d  %s", formatTime(v.TakenAt), v.Type, v.Checkpoint, v.Path)
		}
		fmt.Fprintln(c.stdout, printable(head))
		for _, line := range lines {
			fmt.Fprintln(c.stdout, "  "+printable(line))
		}
	}
	return nil
}
