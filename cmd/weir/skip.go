package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
)

func (c *cli) skipCommand() *cobra.Command {
	var r api.SkipRequest
	var list bool
	var file string
	cmd := &cobra.Command{
		Use: "skip JOB", Short: "Skip the record that a job fails at",
		Long: `Skip the record that a job fails at, which weir describe shows. The job restarts from its last checkpoint,
and its source stores this one record and drops it before any operator. A record that the checkpoint has in
flight between two operators is stored and dropped there. A FAILED job is started again.

With --id, no other record is skipped, so the command is safe to repeat. Without it, the command skips
the record that the job fails at now, and prints it.`,
		Example: "  weir describe orders && weir skip orders --reason 'amount is not a number'\n" +
			"  weir skip orders --list\n  weir skip orders --export skipped.jsonl",
		Args: exactArgs("JOB"), ValidArgsFunction: c.completeJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			given := cmd.Flags().Changed
			switch {
			case given("id") && r.ID == "", given("export") && file == "": // such as an unset variable of a script
				return usage("--id and --export can't be empty", advice.Help("skip").String())
			case list && file != "", (list || file != "") && (given("id") || given("reason")):
				return usage("--list and --export skip nothing, and take no other flag", advice.Help("skip").String())
			}
			ctx := cmd.Context()
			cl, j, err := c.findJob(ctx, args[0])
			if err != nil {
				return err
			}
			before, err := cl.Skips(ctx, j.ID)
			switch {
			case err != nil:
				return err
			case list:
				return c.listSkips(before)
			case file != "":
				return c.exportSkips(ctx, cl, j, before, file)
			}
			c.sayTarget("skip", j)
			return c.skip(ctx, cl, j, before, r)
		},
	}
	cmd.Flags().StringVar(&r.ID, "id", "", "skip only the record with this `ID`, as weir describe shows it")
	cmd.Flags().StringVar(&r.Reason, "reason", "", "`TEXT` to store with the skipped record; all who may read the job see it")
	cmd.Flags().BoolVar(&list, "list", false, "list the skipped records instead")
	cmd.Flags().StringVar(&file, "export", "",
		"write the skipped records with their contents to `FILE` instead, as JSON lines; - is stdout")
	return cmd
}

// skipOutput is what `weir skip -o json` prints.
type skipOutput struct {
	api.SkippedRecord
	Started string `json:"started-job,omitempty"` // the job that continues a FAILED one
}

// skip implements `weir skip`. before lists the records that are skipped already.
func (c *cli) skip(ctx context.Context, cl *client.Client, j *api.Job, before []api.SkippedRecord, r api.SkipRequest) error {
	unseen := r.ID == ""
	if unseen {
		p, err := cl.Poison(ctx, j.ID)
		switch {
		case errors.Is(err, api.ErrNotFound):
			// A request without an id skips nothing, and the refusal says why no record is named.
		case err != nil:
			return err
		case p.Source == nil:
			return untracedError(&p)
		}
		r.ID = p.ID
	}
	skipped, err := cl.Skip(ctx, j.ID, r)
	if e := (*api.Error)(nil); errors.As(err, &e) && len(before) > 0 {
		e.Hints = slices.Insert(e.Hints, 0, "skipped before: "+skipLine(before[len(before)-1]))
	}
	if err != nil {
		return err
	}
	out := skipOutput{SkippedRecord: skipped}
	if whole, err := cl.SkippedRecord(ctx, j.ID, skipped.ID); err == nil {
		out.SkippedRecord = whole
	} else {
		c.warn("the record is skipped, but its content can't be read: " + firstLine(err.Error()))
	}
	if skipped.Warning != "" {
		out.Warning = skipped.Warning
		c.warn(printable(skipped.Warning))
	}
	repeated := slices.ContainsFunc(before, func(s api.SkippedRecord) bool { return s.ID == r.ID })
	switch {
	case repeated:
		c.say("this record was skipped before, at " + formatTime(skipped.SkippedAt) + " UTC; no other one is skipped")
	case unseen && len(before) > 0 && !before[len(before)-1].Automatic:
		c.warn(fmt.Sprintf("this is another record than the one skipped before (%s); %s are skipped now",
			skipLine(before[len(before)-1]), plural(len(before)+1, "record")))
	}
	// The record is printed even if the start fails, because it is skipped.
	out.Started, err = c.continueAfterSkip(ctx, cl, j.ID, skipped, repeated)
	if done, printErr := c.printStructured(out, []string{out.ID}); done {
		return errors.Join(err, printErr)
	}
	c.printTable(append(recordRows("skipped", &out.PoisonRecord), []string{"  id", out.ID}))
	return err
}

// continueAfterSkip starts the job with this id again if it has failed at the skipped record, and
// returns the id of the new job. Otherwise it says what happens next, and returns "".
func (c *cli) continueAfterSkip(ctx context.Context, cl *client.Client, id string, skipped api.SkippedRecord,
	repeated bool) (string, error) {
	var j *api.Job
	err := c.watch(ctx, cl, id, func(now *api.Job) (bool, error) {
		j = now
		return j.State != api.StateFailing, nil
	})
	if err != nil {
		return "", err
	}
	other := j.Poison != nil && j.Poison.ID != skipped.ID
	switch {
	case other:
		c.say(advice.Describe(id).For("the job fails elsewhere now").String())
		return "", nil
	case repeated && (j.State != api.StateFailed || skipped.Job != id):
		return "", nil
	case !api.Terminal(j.State):
		c.say(fmt.Sprintf("job %q continues from its last checkpoint without this record", j.Name))
		return "", nil
	case j.State != api.StateFailed:
		c.say(fmt.Sprintf("job %q is %s; to continue without this record, %v", j.Name, j.State, advice.StartAgain(id)))
		return "", nil
	}
	submitted, err := cl.Start(ctx, id, api.StartRequest{})
	if err != nil {
		hints := advice.Lines(advice.StartAgain(id))
		if errors.Is(err, api.ErrDenied) {
			hints[0] = "with a token that may, " + hints[0]
		} else if errors.Is(err, api.ErrConflict) { // the same start would be refused again
			hints = advice.Lines(advice.Describe(id))
		}
		return "", failure(exitFailed, "NOT_STARTED",
			fmt.Sprintf("the record is skipped, but job %q is FAILED and was not started again: %v", j.Name, err), hints...)
	}
	c.sayStartedFrom(submitted)
	c.sayAccepted(j.Name, submitted)
	return submitted.JobID, nil
}

// untracedError returns the refusal for a failure that has no source record.
func untracedError(p *api.PoisonRecord) error {
	what := crashLine(p)
	if p.Key != "" {
		what += " at key " + excerpt(p.Key, int64(len(p.Key)))
	}
	return failure(exitConflict, "RECORD_UNTRACED",
		fmt.Sprintf("nothing is skipped: %s, but %s", what, untracedLine(p)), waysOut(p)...)
}

func skipLine(s api.SkippedRecord) string {
	return fmt.Sprintf("%s, at %s UTC", positionLine(s.Source), formatTime(s.SkippedAt))
}

// listSkips implements `weir skip --list`.
func (c *cli) listSkips(all []api.SkippedRecord) error {
	var names []string
	rows := [][]string{{"ID", "SKIPPED AT", "BY", "POSITION", "SIZE", "STORED", "FAILURE", "REASON"}}
	for _, s := range all {
		by := orDash(printable(s.By))
		if s.Automatic {
			by = "(automatic)"
		}
		stored := "not yet"
		if s.Stored {
			stored = "yes"
		}
		names, rows = append(names, s.ID), append(rows, []string{
			s.ID, formatTime(s.SkippedAt), by, positionLine(s.Source), config.FormatSize(uint64(s.Source.Size)),
			stored, crashLine(&s.PoisonRecord), orDash(printable(s.Reason)),
		})
	}
	if done, err := c.printStructured(all, names); done {
		return err
	}
	if len(all) == 0 {
		c.say("no record is skipped")
		return nil
	}
	c.printTable(rows)
	return nil
}

// exportedRecord is a line of `weir skip --export`. The record's bytes are in Text if they are
// UTF-8, and otherwise in Bytes. The web UI writes the same lines.
type exportedRecord struct {
	api.SkippedRecord
	Text  *string `json:"content,omitempty"`
	Bytes []byte  `json:"content-base64,omitempty"`
	// Truncated is set if only the first bytes are known, because the source has not stored the record.
	Truncated bool `json:"truncated,omitempty"`
}

// exportSkips implements `weir skip --export`. A file is only written once all records are read.
func (c *cli) exportSkips(ctx context.Context, cl *client.Client, j *api.Job, all []api.SkippedRecord, file string) error {
	var lines bytes.Buffer
	var w io.Writer = &lines
	if file == "-" {
		w = c.stdout
	}
	for _, listed := range all {
		s, err := cl.SkippedRecord(ctx, j.ID, listed.ID)
		if err != nil {
			return err
		}
		content := s.Source.Content
		s.Source.Content = nil
		line := exportedRecord{SkippedRecord: s, Bytes: content, Truncated: int64(len(content)) < s.Source.Size}
		if utf8.Valid(content) {
			text := string(content)
			line.Text, line.Bytes = &text, nil
		}
		if line.Truncated {
			c.warn(fmt.Sprintf("record %s has only %d of its %d bytes; the job stores all when it reads the record again",
				s.ID, len(content), s.Source.Size))
		}
		if err := writeJSON(w, line, ""); err != nil {
			return err
		}
	}
	if file == "-" {
		return nil
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return usage(printable(file)+" exists, and is not overwritten", "name another file, or - for stdout")
	}
	if err == nil {
		_, err = lines.WriteTo(f)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		return fmt.Errorf("export skipped records: %w", err)
	}
	c.say(fmt.Sprintf("%s written to %s", plural(len(all), "record"), file))
	return nil
}
