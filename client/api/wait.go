package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/base/advice"
)

// These are the kinds of a Wait for a store. Its Server is the store's address, and it has no UID.
const (
	KindCheckpointStore = "checkpoint-store"
	KindHAStore         = "ha-store"
)

// These are the kinds of a Wait for a worker. It has no UID.
const (
	KindStartingWorker = "starting-worker"
	KindSilentWorker   = "silent-worker" // its reports have stopped coming
)

// These are the kinds of a Wait for a subtask. Its UID is that of the first operator of the chain.
const (
	KindDeploying    = "deploying"
	KindInitializing = "initializing"
	KindCanceling    = "canceling"
	KindOutput       = "output" // it can't pass on records, although no subtask is busy
	KindAck          = "ack"    // a checkpoint waits for it, although its pipeline is not busy
)

// These are the values of Wait.Awaits.
const (
	AwaitsSourceCommit  = "source-commit"  // the sink's source is inside a load or a transaction
	AwaitsRowCorrection = "row-correction" // a table has refused a row
)

// LongCall is the time after which a call of any operator is a Wait, and has a stack.
const LongCall = 30 * time.Second

// CallState is the Call of an operator that waits for Weir's own access to its state.
const CallState = "State"

// Wait describes something that a job has been waiting for for some seconds: a store, a worker, a
// subtask, or an operator that is blocked in one call or keeps getting errors from its server.
type Wait struct {
	UID     string `json:"uid"`     // of the operator
	Kind    string `json:"kind"`    // source, transform or sink for an operator; else another Kind constant
	Subtask int    `json:"subtask"` // the one that is described, if several wait
	// Call is the method that has not returned: Open, Poll, Process (any function for a record), OnTimer,
	// Request (that of an asynchronous operator), Write, Prepare (or Snapshot), Commit, Close or CallState.
	// It is "" if the operator is not blocked, and tries again in the background.
	Call       string    `json:"call,omitempty"`
	Since      time.Time `json:"since"`
	DurationMS int64     `json:"duration"`
	Server     string    `json:"server,omitempty"` // "" if the operator does not tell
	Error      string    `json:"error,omitempty"`  // the last one; "" if the server just does not respond
	// Awaits is an Awaits constant if a sink of whole transactions waits for its input and not for a
	// server. Server then says the same in words.
	Awaits string `json:"awaits,omitempty"`
	// Host and TaskManager tell where the job waits. TaskManager is "" if the leader waits.
	Host        string `json:"host,omitempty"`
	TaskManager string `json:"taskmanager-id,omitempty"`
	// Stack is the stack trace of a call that has lasted for 30 s, with the user's frame first.
	Stack string `json:"stack,omitempty"`
}

// External reports whether w is about an operator that waits for another system.
func (w *Wait) External() bool {
	if w.UID == "" || w.Call == CallState {
		return false
	}
	return w.Kind == KindSink || w.Kind == KindSource && w.Call == "Open" || w.Server != "" || w.Error != ""
}

// place returns the host of w, with its process.
func (w *Wait) place() string {
	process := "the leading JobManager"
	if w.TaskManager != "" {
		process = "TaskManager " + w.TaskManager
	}
	if w.Host == "" {
		return process
	}
	return fmt.Sprintf("host %s (%s)", w.Host, process)
}

// explain returns what waits for what, and where to look for the reason.
func (w *Wait) explain() (what, hint string) {
	subtask := fmt.Sprintf("%s on %s", subtaskName(w.UID, w.Subtask), w.place())
	store := func(name string) string {
		return fmt.Sprintf("The job has been waiting for the %s on %s", strings.TrimSpace(name+" "+w.Server), w.place())
	}
	switch w.Kind {
	case KindCheckpointStore:
		return store("checkpoint store"), "Look at whether that host can reach the store and write to it."
	case KindHAStore:
		return store("HA store"), "No checkpoint completes and nothing is deployed until the store takes writes."
	case KindStartingWorker:
		return "The job has been waiting for its worker to start on " + w.place(),
			"The TaskManager fetches the program, and runs it until it has built the job."
	case KindSilentWorker:
		return "The job has been waiting for a report from its worker on " + w.place(),
			"The process may be stopped, cut off, or short of CPU or memory."
	case KindDeploying:
		return "The job has been waiting for the deployment of " + subtask, "The worker opens the checkpoint store first."
	case KindInitializing:
		return "The job has been waiting for the start of " + subtask, "It restores its state and opens its operators."
	case KindCanceling:
		return "The job has been waiting for the cancellation of " + subtask, "Its worker is killed if it does not end."
	case KindOutput:
		return fmt.Sprintf("Subtask %s has been waiting to pass on its records", subtask),
			"No subtask behind it is busy: look at the network between the hosts, and at asynchronous calls."
	case KindAck:
		return "A checkpoint has been waiting for " + subtask,
			"The subtask waits for a barrier from its inputs, or writes its state to its disk and the checkpoint store."
	}
	who := cmp.Or(map[string]string{KindSink: "Sink", KindSource: "Source"}[w.Kind], "Operator") + " " + w.UID
	switch {
	case w.Call == CallState:
		return fmt.Sprintf("Subtask %s has been waiting for its state", subtask),
			"Weir is reading or writing it: look at the disk of that host, and at the checkpoint store."
	case w.Call != "" && !w.External():
		return fmt.Sprintf("%s has been inside one call of %s in subtask %d on %s", who, w.Call, w.Subtask, w.place()),
			"The job is waiting for it to return. The stack shows where it is."
	}
	what = who + " has been waiting"
	if w.Server != "" {
		what += " for " + w.Server
	}
	switch w.Awaits {
	case AwaitsSourceCommit:
		return what, "The sink publishes when the job has processed the load or the transaction."
	case AwaitsRowCorrection:
		return what, "Correct the row at the source, or let the table accept it. The sink then publishes all changes together."
	}
	if w.Call != "" && w.Call != "Request" {
		hint = fmt.Sprintf("The call of %s in subtask %d has not returned, and no checkpoint completes until it does. ", w.Call, w.Subtask)
	}
	return what, hint + "Look at the other system: whether it runs, can be reached, lets the job in, and waits for a lock."
}

// sentence says who waits for whom, where, since when, and why.
func (w *Wait) sentence() string {
	text, _ := w.explain()
	text += " since " + clock(w.Since)
	if w.External() && w.Host != "" {
		text += " on host " + w.Host
	}
	text += fmt.Sprintf(" (%v)", (time.Duration(w.DurationMS) * time.Millisecond).Round(time.Second))
	if w.Error != "" {
		text += ": " + strings.Join(strings.Fields(w.Error), " ")
	}
	return strings.TrimSuffix(text, ".") + "."
}

// shownWaits is the number of waits in the detail of a Limit. A job may have one for each host.
const shownWaits = 4

// sentences describes the first waits, each after a space, and counts the others.
func sentences(waits []Wait) (text string) {
	for i := range waits {
		if i == shownWaits {
			return text + fmt.Sprintf(" Further waits: %d.", len(waits)-i)
		}
		text += " " + waits[i].sentence()
	}
	return text
}

func clock(t time.Time) string { return t.UTC().Format(time.DateTime) + " UTC" }

// stateSince says since when the job has been in its state, if that is known.
func (j *Job) stateSince() string {
	i := slices.IndexFunc(j.States, func(s StateSince) bool { return s.State == j.State })
	if i < 0 {
		return ""
	}
	return fmt.Sprintf("It has been %s since %s.", j.State, clock(j.States[i].Since))
}

// waitLimit describes the first of f.Waits. It also names the others, and a series of failures.
func (f *Flow) waitLimit(series []Failure) Limit {
	w := &f.Waits[0]
	v := Limit{Cause: CauseWaiting, Text: w.sentence(), Command: advice.Logs(f.ID).Command}
	for i := range f.Operators {
		if o := &f.Operators[i]; slices.ContainsFunc(o.Operators, func(op Operator) bool { return op.UID == w.UID }) {
			v.UID = o.UID
		}
	}
	_, v.Detail = w.explain()
	v.Detail += sentences(f.Waits[1:])
	switch {
	case len(series) > 0:
		failing := f.failingLimit(series, nil)
		v.Detail += " " + failing.Text + " " + failing.Detail
	case f.Slots != nil:
		v.Detail += " " + f.notRunningLimit().Text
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
func (f *Flow) failingLimit(series []Failure, waits []Wait) Limit {
	cause, _, _ := strings.Cut(series[0].Cause, "\n")
	v := Limit{
		Cause: CauseFailing, Command: advice.Events(f.ID).Command,
		Text:   fmt.Sprintf("This job keeps failing: %d failures since %s.", len(series), clock(series[len(series)-1].Time)),
		Detail: fmt.Sprintf("The last one, at %s UTC: %s.", series[0].Time.UTC().Format(time.TimeOnly), strings.TrimSuffix(cause, ".")),
	}
	v.Detail += sentences(waits)
	if f.Slots != nil {
		v.Detail += " " + f.notRunningLimit().Text
	}
	return v
}
