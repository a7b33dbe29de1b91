package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/advice"
)

// These are the kinds of a Wait for a store. Its Server is the store's address, and it has no UID.
const (
	KindCheckpointStore = "checkpoint-store"
	KindHAStore         = "ha-store"
)

// Wait describes an operator that has been waiting for another system for some seconds: it is blocked
// in one call, or it keeps getting errors from its server.
type Wait struct {
	UID     string `json:"uid"`     // of the operator
	Kind    string `json:"kind"`    // source, transform or sink
	Subtask int    `json:"subtask"` // the one that is described, if several wait
	// Call is the method that has not returned: Open, Write, Prepare or Commit. It is "" if the
	// operator is not blocked, and tries again in the background.
	Call       string    `json:"call,omitempty"`
	Since      time.Time `json:"since"`
	DurationMS int64     `json:"duration"`
	Server     string    `json:"server,omitempty"` // "" if the operator does not tell
	Error      string    `json:"error,omitempty"`  // the last one; "" if the server just does not respond
	// Host and TaskManager tell where the job waits. TaskManager is "" if the leader waits.
	Host        string `json:"host,omitempty"`
	TaskManager string `json:"taskmanager-id,omitempty"`
	// Stack is the stack trace of a call that has lasted for 30 s, with the user's frame first.
	Stack string `json:"stack,omitempty"`
}

// sentence says who waits for whom, since when, and why.
func (w *Wait) sentence() string {
	who := map[string]string{KindSink: "Sink", KindSource: "Source"}[w.Kind]
	text := fmt.Sprintf("%s %s has been waiting", cmp.Or(who, "Operator"), w.UID)
	if w.Server != "" {
		text += " for " + w.Server
	}
	text += fmt.Sprintf(" since %s (%v)", clock(w.Since), (time.Duration(w.DurationMS) * time.Millisecond).Round(time.Second))
	if w.Error != "" {
		text += ": " + strings.Join(strings.Fields(w.Error), " ")
	}
	return strings.TrimSuffix(text, ".") + "."
}

func clock(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// waitLimit describes the first of f.Waits, and names the others.
func (f *Flow) waitLimit() Limit {
	w := &f.Waits[0]
	v := Limit{Cause: CauseWaiting, Text: w.sentence(), Command: advice.Logs(f.ID).Command}
	for i := range f.Operators {
		if o := &f.Operators[i]; slices.ContainsFunc(o.Operators, func(op Operator) bool { return op.UID == w.UID }) {
			v.UID = o.UID
		}
	}
	if w.Call != "" {
		v.Detail = fmt.Sprintf("The call of %s in subtask %d has not returned, and no checkpoint completes until it does. ", w.Call, w.Subtask)
	}
	v.Detail += "Look at the other system: whether it runs, can be reached, lets the job in, and holds a lock."
	for i := range f.Waits[1:] {
		v.Detail += " " + f.Waits[i+1].sentence()
	}
	return v
}

// Thresholds of keepsFailing.
const (
	// failureSeries is the number of failures from which a job keeps failing.
	failureSeries = 3
	// maxFailureGap is the longest time between two failures of a series. It is longer than the default
	// timeout of checkpoints, after which a blocked job fails.
	maxFailureGap = 15 * time.Minute
	// keptFailures is the length of a full Job.Failures.
	keptFailures = 16
	// minCalm is the shortest time without a failure that ends a series.
	minCalm = 10 * time.Second
)

// incidents returns the job's failures, newest first. Of several regions that have failed together it
// keeps the last.
func (j *Job) incidents() (all []Failure) {
	var tasks []string // of the last entry of all
	for _, f := range j.Failures {
		together := len(all) > 0 && all[len(all)-1].Time.Sub(f.Time) < time.Second
		if !together || slices.Contains(tasks, f.Task) && !f.Time.Equal(all[len(all)-1].Time) {
			all, tasks = append(all, f), nil
		}
		tasks = append(tasks, f.Task)
	}
	return all
}

// keepsFailing returns the series of failures that the job is in, newest first, or nil. A series has
// ended when the job has run twice as long as it did between the last failures. If the job made no
// progress between them, two checkpoints end it too: the second shows that the first was committed.
func (j *Job) keepsFailing(now time.Time) []Failure {
	all, n := j.incidents(), 1
	for n < len(all) && all[n-1].Time.Sub(all[n].Time) <= maxFailureGap {
		n++
	}
	// The failures of many regions may have pushed the earlier ones of the series out of the list.
	cutOff := len(j.Failures) >= keptFailures && n == len(all) && j.Restarts >= failureSeries
	if n < failureSeries && !(cutOff && n > 1) || Terminal(j.State) {
		return nil
	}
	if j.State == StateRestarting {
		return all[:n]
	}
	last, completed := all[0].Time, 0
	for i := range j.Checkpoints.History {
		if c := &j.Checkpoints.History[i]; c.Status == CheckpointCompleted && c.TriggeredAt.After(last) {
			completed++
		}
	}
	from := j.Checkpoints.RestoredFrom
	stalled := from == nil || from.TriggeredAt.Before(all[1].Time)
	gap := max(last.Sub(all[1].Time), all[1].Time.Sub(all[min(2, n-1)].Time))
	if stalled && completed >= 2 || now.Sub(last) > max(2*gap, minCalm) {
		return nil
	}
	return all[:n]
}

// failingLimit describes a series of failures, and what the job waits for now.
func (f *Flow) failingLimit(series []Failure) Limit {
	cause, _, _ := strings.Cut(series[0].Cause, "\n")
	v := Limit{
		Cause: CauseFailing, Command: advice.Events(f.ID).Command,
		Text:   fmt.Sprintf("This job keeps failing: %d failures since %s.", len(series), clock(series[len(series)-1].Time)),
		Detail: fmt.Sprintf("The last one, at %s UTC: %s.", series[0].Time.UTC().Format(time.TimeOnly), strings.TrimSuffix(cause, ".")),
	}
	for i := range f.Waits {
		v.Detail += " " + f.Waits[i].sentence()
	}
	if f.Slots != nil {
		v.Detail += " " + f.notRunningLimit().Text
	}
	return v
}
