package task

import (
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/barriercore"
)

// Timers that are due fire before the next record. In three situations records come first:
//
//   - The barrier of a savepoint, or of another checkpoint that was asked for, waits behind them.
//     One watermark can make hours of timers due, and such a barrier may not overtake the records.
//   - After a restore, the timers are still being loaded.
//   - After a rescale, a key group is ahead of the subtask (keygroups.go), and the old subtask had not
//     fired all of the group's timers. They fire when the subtask's watermark reaches them.
//
// For a record that is on time, that is the same as if the watermark had come a little later. But an
// operator may conclude from a late record that a timer has fired, and emit an update which that
// timer would then repeat, or add the record to a window that has closed.
// So the due timers of a late record's key fire first (I65).

// refillPause is how long timers wait for further records while they are deferred. Producers need a
// moment to fill a channel again, and a slow timer for each empty channel would keep it small.
const refillPause = 50 * time.Millisecond

// dueTimers is the state of a subtask whose records may come before timers that are due.
type dueTimers struct {
	ignored    func(at int64) bool // see WindowTimers.IgnoresDueTimers; may be nil
	processing bool                // the last slice of processing-time timers has left some that are due

	// Of the batch that is being processed; see watchKeys.
	own     int64 // the subtask's watermark
	outcome recordOutcome
	first   table.Timer // with afterTimer
}

// recordOutcome says what happens to the last record that the operator has got.
type recordOutcome uint8

const (
	processed    recordOutcome = iota
	afterTimer                 // it is processed again after dueTimers.first
	afterLoading               // it is processed again when the timers up to its watermark have been loaded
)

// deferTimers handles the command DeferTimers.
func (t *Task) deferTimers(id stream.CheckpointID) error {
	if t.time.timers == nil {
		return nil
	}
	err := t.stepBarriers(barriercore.Event{Kind: barriercore.DeferTimers, ID: id})
	time.AfterFunc(barriercore.MaxTimerWait, t.attend) // a slice of slow timers takes longer
	return err
}

// timersDue reports whether a watermark waits for timers that are due.
func (t *Task) timersDue() bool {
	if t.time.timers == nil || t.rt.Watermark <= t.time.passed || t.phase == initializing || t.phase.over() {
		return false
	}
	next, ok := t.time.timers.Next()
	return ok && next <= t.rt.Watermark
}

// firesTimers reports whether event-time or processing-time timers keep the subtask from its records.
func (t *Task) firesTimers() bool {
	return t.time.due.processing && t.phase == running || t.timersDue()
}

// stepToBarrier takes the next records or event from the gate although timers are due. If the barrier
// is delayed elsewhere, one timer fires instead.
func (t *Task) stepToBarrier() (progress bool, wait time.Duration, err error) {
	if progress, _, err = t.head.step(); progress || err != nil {
		return progress, 0, err
	}
	if wait = t.refillWait(); wait > 0 {
		return false, wait, nil
	}
	t.rt.Attention.Store(true) // it ends the slice after one timer
	progress, err = t.advanceTime()
	return progress, 0, err
}

// refillWait returns how long deferred timers still wait for further records.
func (t *Task) refillWait() time.Duration { return refillPause - t.rt.Turn.Sub(t.time.activeAt) }

// watchKeys prepares for a batch. It reports whether the batch needs selectKey, and then unwatchKeys.
func (t *Task) watchKeys() bool {
	e := &t.time
	e.due.outcome = processed
	if len(e.groups) == 0 && (t.rt.Watermark == e.passed || e.timers == nil) {
		return false
	}
	e.due.own = t.rt.Watermark
	t.chain[0].setup.WatchKeys(t.selectKey)
	return true
}

// selectKey gives the operator the watermark of a record's key. It reports whether the record may be
// processed now; if not, the batch is interrupted.
func (t *Task) selectKey(hash uint64) bool {
	e, due := &t.time, &t.time.due
	at := e.groups.watermark(hash, due.own)
	t.rt.Watermark = at
	onTime := t.rt.Time == operator.NoTime || t.rt.Time-e.lag > at
	if onTime || at == e.passed || e.timers == nil || due.ignored != nil && due.ignored(t.rt.Time) {
		return true
	}
	if t.awaitTimers(at) < at {
		due.outcome = afterLoading
	} else if first, ok := t.backend.Store().DueOfKey(e.timers, hash, at); ok {
		due.outcome, due.first = afterTimer, first
	} else {
		return true
	}
	t.rt.Attention.Store(true)
	return false
}

// unwatchKeys undoes watchKeys. next is the index of the first record that the operator has not got.
// It returns the index at which the batch continues.
func (t *Task) unwatchKeys(next int) (int, error) {
	due := &t.time.due
	t.chain[0].setup.WatchKeys(nil)
	t.rt.Watermark = due.own
	switch due.outcome {
	case processed:
		return next, nil
	case afterLoading:
		return next - 1, nil
	}
	t.doing(0, inTimer)
	t.rt.Operator = 0
	return next - 1, t.fireTimer(due.first, operator.EventTimeDomain)
}
