package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/internal/snapshot/entries"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// editFlags are the flags of `weir snapshot edit`.
type editFlags struct {
	api.EntryQuery
	mapKey, set, at string
	delete, regroup bool
	skipDamaged     bool
	move            position.Target
}

func (c *cli) snapshotEditCommand() *cobra.Command {
	var f editFlags
	cmd := &cobra.Command{
		Use: "edit PATH TO", Short: "Write a savepoint in which a key is set or deleted, or a source is moved",
		Long: `Write a copy of a snapshot with one change as a savepoint into the new folder TO. The original is not changed, and
the program is not needed. End the job first, edit its last snapshot, and then continue with weir start JOB -s TO.

--set replaces a value, a whole list, an entry of a map (--map-key) or an entry of a broadcast state. Write the JSON as
weir snapshot state shows it, with all fields. --delete without --state removes the key from all states of the operator,
with its timers and windows. --offset and --time move a source.

--regroup repairs a snapshot in which weir snapshot verify finds entries in a wrong key group. It moves them to their
keys, and unites lists, maps and timers. If a key then has two values, the second is written to TO.displaced.jsonl.`,
		Example: `  weir snapshot edit /data/chk-7 /backup/fixed --operator accounts --state balance --key ann --set '{"Cents":1200}'
  weir snapshot edit /data/chk-7 /backup/fixed --operator accounts --key ann --delete
  weir snapshot edit /data/chk-7 /backup/fixed --operator payments --time 2025-03-01T02:00:00Z`,
		Args: exactArgs("PATH", "TO"),
	}
	cmd.RunE = c.withPaths(func(ctx context.Context, args []string) error {
		e, err := f.edit(args[0], cmd.Flags().Changed)
		if err != nil {
			return err
		}
		done, err := e.Write(ctx, args[0], args[1])
		if err != nil {
			return snapshotError(err)
		}
		return c.printEdit(ctx, done)
	})
	entryFlags(cmd, &f.EntryQuery)
	cmd.Flags().StringVar(&f.mapKey, "map-key", "", "the `KEY` within a map: "+keyForm)
	cmd.Flags().StringVar(&f.set, "set", "", "set the key to this `JSON`")
	cmd.Flags().BoolVar(&f.delete, "delete", false, "delete the key")
	cmd.Flags().StringVar(&f.move.Split, "split", "", "the `NAME` of the source's partition or file, as weir snapshot state shows it")
	cmd.Flags().Int64Var(&f.move.Offset, "offset", 0, "continue the source at offset `N`")
	cmd.Flags().StringVar(&f.at, "time", "", "continue the source at this `TIME` (RFC 3339)")
	cmd.Flags().BoolVar(&f.regroup, "regroup", false, "move all entries to the key groups of their keys")
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() != "bool" {
			f.Value = &onceValue{Value: f.Value}
		}
	})
	addSkipDamaged(cmd.Flags(), &f.skipDamaged)
	return cmd
}

// onceValue is the value of a flag of `weir snapshot edit`, which must not be repeated.
type onceValue struct {
	pflag.Value
	given bool
}

// Set implements pflag.Value.
func (v *onceValue) Set(text string) error {
	if v.given {
		return errors.New("the flag is repeated, but an edit makes one change; for another one, edit its result")
	}
	v.given = true
	return v.Value.Set(text)
}

// edit returns the edit that the flags describe for the snapshot at path. given reports whether a flag was typed.
func (f editFlags) edit(path string, given func(name string) bool) (e entries.Edit, err error) {
	e = entries.Edit{Operator: f.Operator, State: f.State, Key: f.Key, MapKey: f.mapKey, Now: time.Now(), SkipDamaged: f.skipDamaged}
	actions := 0
	for _, is := range []bool{given("set"), f.delete, given("offset"), given("time")} {
		if is {
			actions++
		}
	}
	switch moves := given("offset") || given("time"); {
	case f.regroup && (actions > 0 || f.Operator+f.State+f.Key+f.mapKey+f.move.Split != ""):
		return e, usage("--regroup repairs all operators, and makes no other change; for another one, edit its result")
	case f.regroup:
		e.Regroup = true
	case f.Operator == "":
		return e, usage("an edit needs --operator", advice.DescribeSnapshot(path).For("to see the operators").String())
	case actions != 1:
		return e, usage("an edit needs exactly one of --set, --delete, --offset and --time")
	case moves && f.State+f.Key+f.mapKey != "":
		return e, usage("--offset and --time move a source, which has no --state, --key or --map-key")
	case moves:
		e.Move = &f.move
	case f.Key == "" || given("split"):
		return e, usage("--set and --delete need --key, and take no --split")
	case given("set"):
		e.Value = append([]byte{}, f.set...)
	}
	if given("time") {
		if e.Move.Time, err = time.Parse(time.RFC3339Nano, f.at); err != nil || e.Move.Time.IsZero() {
			return e, usage(fmt.Sprintf("--time %.60q is not a time with a zone", f.at), "write it like 2025-03-01T02:00:00Z")
		}
	}
	return e, nil
}

// editOutput is the structured output of `weir snapshot edit`.
type editOutput struct {
	Location string          `json:"location"`
	Changes  []entryOutput   `json:"changes"`
	More     int64           `json:"more,omitempty"` // number of further entries that were deleted
	Moves    []string        `json:"moves,omitempty"`
	Lost     []snapshot.Lost `json:"lost,omitempty"`

	Regrouped   int    `json:"regrouped,omitempty"`    // number of entries that were moved to their key groups
	DisplacedAt string `json:"displaced-at,omitempty"` // the file with the entries in Changes
}

func (c *cli) printEdit(ctx context.Context, e entries.Edited) error {
	out := editOutput{Location: e.Savepoint.Location, Changes: []entryOutput{}, More: e.More, Moves: e.Moves, Lost: e.Lost}
	out.Regrouped, out.DisplacedAt = e.Regrouped, e.DisplacedAt
	var lines []string
	for _, d := range append(e.Changes, e.Displaced...) {
		out.Changes, lines = append(out.Changes, changeOutputOf(d)), append(lines, changeLine(d))
	}
	if e.More > 0 {
		lines = append(lines, fmt.Sprintf("- and %d more", e.More))
	}
	done, err := c.printStructured(out, []string{out.Location})
	for _, line := range append(lines, e.Moves...) {
		if !done {
			fmt.Fprintln(c.stdout, printable(line))
		}
	}
	if e.Regrouped > 0 {
		c.say(fmt.Sprintf("entries that were moved to the key groups of their keys: %d", e.Regrouped))
	}
	if e.DisplacedAt != "" {
		c.warn(printable(fmt.Sprintf("entries that only the program could combine with the value that their key has: %d; they are not in the savepoint, but in %s",
			len(e.Displaced), e.DisplacedAt)))
		c.say(printable(combineHint(out.Location, e.Displaced[0]).String()))
	}
	c.warnOfLost("the savepoint", e.Lost)
	c.sayContinue(ctx, e.Original, out.Location)
	return err
}

// combineHint says how a displaced entry gets into the savepoint at location.
func combineHint(location string, d api.EntryChange) advice.Hint {
	if strings.HasPrefix(d.State, "weir.") { // an edit refuses the states of windows and joins
		return advice.Remedy("to apply those of windows and joins, change their rows in an export of the savepoint, and import it")
	}
	return advice.SetCombined(location, d.Operator, d.State, d.Key, d.MapKey)
}

// sayContinue says how a job continues from the savepoint at location, which is original with
// changes, and warns of what it will then process or publish again.
func (c *cli) sayContinue(ctx context.Context, original savepoint.Description, location string) {
	var inFlight int
	for _, o := range original.Operators {
		inFlight += int(o.InFlight)
	}
	if inFlight > 0 {
		c.warn(fmt.Sprintf("the snapshot has %s in flight, which the job will process after the edit", plural(inFlight, "record")))
	}
	if later := laterResults(ctx, original); later != "" {
		c.warn(printable(later) + ": what it has published since then will be published again; to avoid that, end the job and edit its last snapshot")
	}
	// A name stands for the newest job of a lineage, so typing the command twice starts no second job.
	job := cmp.Or(original.JobName, "JOB")
	wrote := "wrote " + location
	if original.ClusterID != "" { // otherwise no job has taken it
		wrote += fmt.Sprintf(", from checkpoint %d of job %s", original.CheckpointID, original.JobID)
	}
	c.say(printable(wrote))
	// savepoint.Create writes a seed with these values, and edits keep them.
	if original.ClusterID == "" && original.CheckpointID == 1 && original.DurationMs == 0 && original.Kind == stream.SavepointBarrier.String() {
		c.sayStart(location, nil)
		return
	}
	c.say(printable(advice.StartFromChanged(job, location).String()))
}

// laterResults says why the job may have published results after it took snapshot d, or returns "".
// A cluster starts a job from any snapshot that the user names.
func laterResults(ctx context.Context, d savepoint.Description) string {
	if d.ClusterID != "" && d.Kind == stream.SavepointBarrier.String() {
		return "unless it was cancelled with this savepoint, the job has continued after it"
	}
	if d.SelfContained {
		return ""
	}
	all, _ := savepoint.List(ctx, objstore.Parent(d.Location)) // this is only advice
	for i := len(all) - 1; i >= 0; i-- {
		if all[i].JobID == d.JobID && all[i].CheckpointID > d.CheckpointID {
			return "the job has a newer checkpoint, " + all[i].Location
		}
	}
	return ""
}
