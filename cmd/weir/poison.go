package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/oldtext"
)

const (
	// maxShownBytes limits a record's key, value and content in a table.
	maxShownBytes = 1000
	carefulLine   = "careful, one record at a time, to find the record that the job fails at"
)

var lineEnd = regexp.MustCompile(`\r\n?|\n`)

// whyNotSkipped returns the reason why j.Poison is not skipped automatically, or "".
func whyNotSkipped(j *api.Job) string {
	switch {
	case j.Poison.NotSkipped != nil:
		return *j.Poison.NotSkipped
	case j.LastFailure != nil:
		return oldtext.NotSkipped(j.LastFailure.Cause)
	}
	return ""
}

// addPoisonData replaces j.Poison by the version with key and content, if the token may see them.
func addPoisonData(ctx context.Context, cl *client.Client, j *api.Job) (denied bool, err error) {
	if j.Poison == nil {
		return false, nil
	}
	p, err := cl.Poison(ctx, j.ID)
	switch {
	case errors.Is(err, api.ErrDenied):
		return true, nil
	case errors.Is(err, api.ErrNotFound): // the job has just passed the record
		j.Poison = nil
	case err != nil:
		return false, err
	default:
		j.Poison = &p
	}
	return false, nil
}

// searchLine says how to find the record that a failed job has not named, or why that is not
// possible. It returns "" for other jobs, and if the cluster does not tell.
func searchLine(ctx context.Context, cl *client.Client, j *api.Job) string {
	if j.Poison != nil || j.State != api.StateFailed || j.LastFailure == nil || j.LastFailure.Task == "" {
		return ""
	}
	_, err := cl.Poison(ctx, j.ID)
	e, ok := errors.AsType[*api.Error](err)
	if err != nil && !errors.Is(err, api.ErrNotFound) {
		return ""
	}
	if ok && len(e.Hints) > 0 && e.Hints[0] != advice.Describe(j.ID).String() {
		return printable(e.Hints[0])
	}
	return fmt.Sprintf("if an operator has failed, Weir looks for the record when you %v", advice.StartAgain(j.ID))
}

// poisonRows returns the rows of `weir describe` about poison records. denied tells that the token
// may not see key and content. search is the result of searchLine.
func poisonRows(j *api.Job, denied bool, search string) (rows [][]string) {
	if p := j.Poison; p != nil {
		rows = recordRows("poison record", p)
		if denied {
			rows = append(rows, []string{"  content", "needs a token with the right operate, as does the key"})
		}
		if why := whyNotSkipped(j); why != "" {
			rows = append(rows, []string{"  note", printable(why)})
		}
		if p.Source == nil {
			rows = append(rows, []string{"  can't skip", untracedLine(p)})
		}
		for _, line := range waysOut(p) {
			rows = append(rows, []string{"  way out", line})
		}
	} else if j.Careful {
		rows = append(rows, []string{"replay", carefulLine})
	} else if search != "" {
		rows = append(rows, []string{"poison record", "none is named; " + search})
	}
	if j.Skipped > 0 {
		rows = append(rows, []string{"skipped", advice.ListSkips(j.ID).For(plural(j.Skipped, "record")).String()})
	}
	return rows
}

// recordRows returns table rows for a record. The first has the given label.
func recordRows(label string, p *api.PoisonRecord) [][]string {
	rows := [][]string{{label, crashLine(p)}}
	if p.Key != "" {
		rows = append(rows, []string{"  key", excerpt(p.Key, int64(len(p.Key)))})
	}
	if p.Value != "" {
		rows = append(rows, []string{"  value", excerpt(p.Value, int64(len(p.Value)))})
	}
	if s := p.Source; s != nil {
		rows = append(rows, []string{"  position", positionLine(s)})
		if len(s.Content) > 0 {
			rows = append(rows, []string{"  content", excerpt(string(s.Content), s.Size)})
		}
		if n := len(lineEnd.FindAllIndex(bytes.TrimRight(s.Content, "\r\n"), -1)); n > 0 && s.Line > 0 {
			count := fmt.Sprint(n + 1)
			if int64(len(s.Content)) < s.Size {
				count = "at least " + count
			}
			rows = append(rows, []string{"  lines", count + ", which a skip drops together; a stray quote may have joined several rows"})
		}
		if s.InFlightTo != "" {
			rows = append(rows, []string{"  in flight", printable(fmt.Sprintf(
				"a skip drops it only on its way to %q; %q and the operators before it have processed it, and their state and other results stay",
				s.InFlightTo, s.UID))})
		}
		if p.Stateful {
			rows = append(rows, []string{"  note", "the cause may be the key's state rather than this record"})
		}
	}
	return rows
}

// crashes has the words for the values of api.PoisonRecord.Kind.
var crashes = map[string]string{
	"error": "returns an error", "panic": "panics", "decode": "can't decode it", "exit": "ends the process",
	"out-of-memory": "runs out of memory", "hang": "does not return",
}

// crashLine says which subtask fails at the record, and how.
func crashLine(p *api.PoisonRecord) string {
	how, ok := crashes[p.Kind]
	if !ok {
		how = "fails: " + p.Kind
	}
	return printable(fmt.Sprintf("%s[%d] %s", p.Operator, p.Subtask, how))
}

func positionLine(s *api.SourceRecord) string {
	if s.InFlightTo != "" {
		return printable("from " + s.UID + " to " + s.InFlightTo + ", " + s.Position)
	}
	return printable("source " + s.UID + ", " + s.Position)
}

// excerpt returns the beginning of users' data for a terminal. size is the length of the whole, of
// which text may be only a prefix.
func excerpt(text string, size int64) string {
	if n := maxShownBytes; len(text) > n {
		for n > maxShownBytes-utf8.UTFMax && !utf8.RuneStart(text[n]) {
			n--
		}
		text = text[:n]
	}
	if int64(len(text)) < size {
		return printable(text) + "… (" + config.FormatSize(uint64(size)) + " in all)"
	}
	return printable(text)
}

func untracedLine(p *api.PoisonRecord) string {
	return "the failure can't be traced to one source record: " + printable(p.Untraced)
}

// waysOut returns the JobManager's advice about p as lines.
func waysOut(p *api.PoisonRecord) (lines []string) {
	if p.Advice == nil {
		return nil
	}
	for _, h := range *p.Advice {
		lines = append(lines, printable(advice.Hint(h).String()))
	}
	return lines
}

// poisonHints returns a line about j.Poison and the commands to type next, without users' data. It
// returns nil if no record is named.
func poisonHints(j *api.Job) []string {
	p := j.Poison
	if p == nil {
		return nil
	}
	what := crashLine(p) + ", but " + untracedLine(p)
	if p.Source != nil {
		where := "at "
		if p.Source.InFlightTo != "" {
			where = "" // the position itself says that the record is in flight
		}
		what = fmt.Sprintf("poison record %s%s; %s", where, positionLine(p.Source), crashLine(p))
	}
	return append([]string{what, advice.Describe(j.ID).For("show it").String()}, waysOut(p)...)
}
