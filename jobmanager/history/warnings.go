package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/internal/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/weirpb"
)

const (
	// shownWarnings is the number of warnings in the view of a job. Its event log has all.
	shownWarnings = 5
	// knownWarnings is the number of warnings that are recognized when a TaskManager repeats them.
	knownWarnings = 1000
)

// warnings holds the recent warnings of a job's operators.
type warnings struct {
	limit   stats.WarningLimit
	recent  []api.Event // newest last
	notices []api.Event
}

// Warned adds a warning or notice to the history, and returns its entry for the event log. ok is false if the
// warning is known already, or beyond the limit of its operator.
func (h *History) Warned(now time.Time, w *weirpb.Warning) (e api.Event, ok bool) {
	all := &h.warnings
	text := func() string { return fmt.Sprintf("%s[%d]: %s", w.Uid, w.Subtask, w.Text) }
	e = api.Event{Type: api.EventWarning, Time: time.Unix(0, w.TimeNs).UTC(), Text: text()}
	same := func(o api.Event) bool { return o.Time.Equal(e.Time) && o.Text == e.Text }
	if slices.ContainsFunc(all.recent, same) || !all.limit.Admit(now, w) {
		return e, false
	}
	if w.Notice {
		e.Type = api.EventNotice
		all.notices = append(all.notices, e)
		return e, true
	}
	e.Text = text()
	all.recent = append(all.recent[max(0, len(all.recent)+1-knownWarnings):], e)
	return e, true
}

// newest returns the warnings for the view of a job, newest first.
func (w *warnings) newest() []api.Event {
	all := slices.Clone(w.recent[max(0, len(w.recent)-shownWarnings):])
	slices.Reverse(all)
	return all
}

// Waits returns one entry for each operator that waits for another system: sinks first, and then the
// longest wait first. An entry describes the subtask that has waited longest, preferring those with
// an error.
func Waits(g *execgraph.Graph, recent *stats.Recent) (all []api.Wait) {
	for id, c := range recent.Now {
		if len(c.Waits) == 0 {
			continue
		}
		x, ok := g.Execution(id)
		if !ok || x.Attempt != (job.Attempt{Epoch: c.Epoch, N: c.Attempt}) ||
			x.State == execgraph.TaskFinished || x.State == execgraph.TaskCanceled || x.State == execgraph.TaskFailed {
			continue
		}
		for _, w := range c.Waits {
			all = append(all, api.Wait{
				UID: w.Uid, Kind: strings.ToLower(strings.TrimPrefix(w.Kind.String(), "OPERATOR_KIND_")), Subtask: id.Index,
				Call: w.Call, Since: time.UnixMilli(w.SinceMs).UTC(), DurationMS: int64(w.DurationMs), Server: w.Server, Error: w.Error,
			})
		}
	}
	first := func(a, b bool) int { return cmp.Compare(boolRank(b), boolRank(a)) }
	slices.SortFunc(all, func(a, b api.Wait) int {
		return cmp.Or(cmp.Compare(a.UID, b.UID), first(a.Error != "", b.Error != ""), a.Since.Compare(b.Since), cmp.Compare(a.Subtask, b.Subtask))
	})
	all = slices.CompactFunc(all, func(a, b api.Wait) bool { return a.UID == b.UID })
	slices.SortStableFunc(all, func(a, b api.Wait) int {
		return cmp.Or(first(a.Kind == api.KindSink, b.Kind == api.KindSink), a.Since.Compare(b.Since))
	})
	return all
}

func boolRank(b bool) int {
	if b {
		return 1
	}
	return 0
}
