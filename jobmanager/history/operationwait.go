package history

import (
	"cmp"
	"fmt"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// WaitingOperation is an operation that waits for its checkpoint. At most one of its barriers is set.
type WaitingOperation struct {
	Job       job.ID
	Operation *metapb.Operation
	Kind      string // the name of Operation.Kind
	Progress  api.OperationProgress

	Current *api.Barrier // of the attempt in progress
	Last    *api.Barrier // of the previous attempt
	Ahead   *api.Barrier // of another checkpoint, which has to end first
}

// View returns the wait as the REST API shows it.
func (w *WaitingOperation) View(now time.Time) *api.OperationWait {
	o := w.Operation
	v := &api.OperationWait{
		ID: o.TriggerId, Kind: w.Kind, DurationMS: now.UnixMilli() - o.RequestedAtMs, Barrier: cmp.Or(w.Current, w.Last, w.Ahead),
	}
	v.Text = fmt.Sprintf("The %s has been waiting for %v.", w.Kind, wholeSeconds(v.DurationMS)) + w.attemptText(now) + w.barrierText()
	if o.Kind == metapb.Operation_KIND_STOP && !o.LeaveTimers && w.Current != nil && w.Current.TimersOf != "" {
		v.Text += " A stop waits for all of them, because it publishes their results; a savepoint does not."
	}
	switch {
	case o.Kind == metapb.Operation_KIND_SAVEPOINT, o.Kind == metapb.Operation_KIND_CANCEL:
		v.Advice = []api.Hint{api.Hint(advice.Withdraw("savepoint", string(w.Job), o.TriggerId))}
	case o.Kind == metapb.Operation_KIND_STOP && !o.Drain:
		v.Advice = []api.Hint{api.Hint(advice.Withdraw("stop", string(w.Job), o.TriggerId))}
	}
	return v
}

func (w *WaitingOperation) attemptText(now time.Time) string {
	switch p := w.Progress; {
	case p.NextAttemptAt != nil:
		return fmt.Sprintf(" It gives way to checkpoints, and attempt %d begins in %v.",
			p.Attempt+1, wholeSeconds(p.NextAttemptAt.Sub(now).Milliseconds()))
	case p.Attempt > 1 && w.Current != nil:
		return fmt.Sprintf(" This is attempt %d.", p.Attempt)
	}
	return ""
}

func (w *WaitingOperation) barrierText() string {
	switch {
	case w.Current != nil:
		return " Its barrier is at " + barrierPlace(w.Current)
	case w.Last != nil:
		return " Its barrier was last at " + barrierPlace(w.Last)
	case w.Ahead != nil:
		return fmt.Sprintf(" It follows checkpoint %d, whose barrier is at %s", w.Ahead.Checkpoint, barrierPlace(w.Ahead))
	case w.Progress.Subtasks > 0:
		return " Its barrier has passed all subtasks, and the checkpoint is being stored."
	case w.Operation.Drain:
		return " Its barrier starts when all records in flight are processed, and all timers have fired."
	}
	return " Its barrier has not started."
}

// barrierPlace ends a sentence with the place of a barrier, and what is before it.
func barrierPlace(b *api.Barrier) string {
	text := fmt.Sprintf("%s[%d] on host %s (for %v)", b.UID, b.Subtask, b.Host, wholeSeconds(b.DurationMS))
	if b.TimersOf != "" { // the queue says nothing about their number
		return text + fmt.Sprintf(", and waits for the windows or timers of %q that are due.", b.TimersOf)
	}
	if b.QueuedRecords > 0 {
		text += fmt.Sprintf(", with a queue of about %d records", b.QueuedRecords)
	}
	if b.QueuedMS > 0 {
		text += fmt.Sprintf(", or %v of work", wholeSeconds(b.QueuedMS))
	}
	return text + "."
}

// wholeSeconds rounds milliseconds to seconds, but not to less than one.
func wholeSeconds(ms int64) time.Duration {
	return max(time.Second, (time.Duration(ms) * time.Millisecond).Round(time.Second))
}
