package history

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/weirpb"
)

const (
	// shownWarnings is the number of warnings in the view of a job. Its event log has all.
	shownWarnings = 5
	// knownWarnings is the number of warnings that are recognized when a TaskManager repeats them.
	knownWarnings = 1000
)

// warnings holds the recent warnings of a job.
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
	if slices.ContainsFunc(all.recent, same) || !all.limit.Allow(now, w) {
		return e, false
	}
	if w.Notice {
		e.Type = api.EventNotice
		all.notices = append(all.notices, e)
		return e, true
	}
	e.Text = text()
	h.AddWarning(e)
	return e, true
}

// AddWarning adds a warning to those in the view of the job.
func (h *History) AddWarning(e api.Event) {
	all := &h.warnings
	all.recent = append(all.recent[max(0, len(all.recent)+1-knownWarnings):], e)
}

// newest returns the warnings for the view of a job, newest first.
func (w *warnings) newest() []api.Event {
	all := slices.Clone(w.recent[max(0, len(w.recent)-shownWarnings):])
	slices.Reverse(all)
	return all
}
