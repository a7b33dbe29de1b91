package task

import (
	"cmp"
	"slices"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/exchange"
)

const (
	// copySlice is the number of frozen entries that are copied out in one call. That takes about 50 µs, as long as a
	// batch of records, so copying at most halves the throughput.
	copySlice = 4096
	// maxCopying is the longest time for copying in one turn: a quarter of the stall that a checkpoint may cause.
	maxCopying = 5 * time.Millisecond
	// timerSlice is the number of timers that fire in one turn, the same as that of records.
	timerSlice = stream.MaxBatch
)

// loop calls turn until the attempt has ended.
func (t *Task) loop() error {
	var progress bool
	var wait time.Duration
	turn := func() (err error) {
		progress, wait, err = t.turn()
		if err == nil && !t.phase.over() && !t.cancelled() {
			var started bool
			started, err = t.retryWaitingBarrier()
			progress = progress || started
		}
		return err
	}
	for {
		err := t.inTurn(turn)
		if err != nil || t.phase.over() || t.cancelled() {
			return err
		}
		t.rt.Operator = operator.NoOperator
		if !progress {
			t.sleep(wait)
			if t.rt.Strayed() { // checked before the next barrier
				return t.failed()
			}
		}
	}
}

// turn does at most one slice of each kind of work. If there was no work, wait is the time until the next turn; 0:
// until a wake-up.
func (t *Task) turn() (progress bool, wait time.Duration, err error) {
	t.beginTurn(t.o.Now())
	if t.rt.Attention.Load() {
		t.rt.Attention.Store(false)
		if err := t.lookUp(); err != nil || t.phase.over() || t.cancelled() {
			return false, 0, err
		}
	}
	t.meter.due(t)
	busy := t.backend != nil && t.advance()
	busy = t.advanceAsyncs() || busy
	busy = t.stepBacklog() || busy
	busy = t.serveQuery() || busy
	if t.phase != ended && t.mustWait() {
		stepped, err := t.stepEvents()
		if err == nil {
			err = t.failed()
		}
		return busy || stepped, t.flushDue(), err
	}
	var timerWait, headWait time.Duration
	progress, t.atKey = busy, true
	if t.time.tickIsDue(t.rt.Turn) || t.outrunsWatermark() {
		if err := t.tick(); err != nil {
			return false, 0, err
		}
	}
	if t.time.merged > t.rt.Watermark {
		t.advanceWatermark()
	}
	if t.phase != ended && t.mustAdvanceTime() { // timers fire before the next record
		progress, wait, err = t.stepTime()
		return progress || busy, earlier(wait, t.flushDue()), err
	}
	if t.draining() && t.phase != expiring && t.phase != ending {
		return busy, t.flushDue(), t.failed()
	}
	switch t.phase {
	case running:
		var fired bool
		if fired, timerWait, err = t.fire(); err != nil {
			return false, 0, err
		}
		if progress = t.sweepTable() || progress || fired; t.rt.Attention.Load() {
			break
		}
		fallthrough
	case ended:
		var stepped bool
		if stepped, headWait, err = t.head.step(); err != nil {
			return false, 0, err
		}
		progress = stepped || t.backlog.inputPaused() || progress
	case expiring:
		var stepped bool
		if stepped, err = t.expire(); err != nil {
			return false, 0, err
		}
		progress = progress || stepped
	case ending:
		var stepped bool
		if stepped, err = t.endStep(); err != nil {
			return false, 0, err
		}
		progress = progress || stepped
	}
	if err := t.failed(); err != nil {
		return false, 0, err
	}
	if progress {
		t.flushDue()
		return true, 0, nil
	}
	wait, err = t.pause()
	for i := 0; err == nil && i < len(t.outputs); i++ { // the input pauses, so batches will not fill soon
		wait = earlier(wait, exchange.Pause(t.outputs[i], t.rt.Turn))
	}
	return false, earlier(earlier(timerWait, headWait), wait), err
}

// stepTime does the work of a turn while event-time timers may be due.
func (t *Task) stepTime() (progress bool, wait time.Duration, err error) {
	if t.timersDue() && t.barriers.DefersTimers(t.clock()) {
		progress, wait, err = t.stepToBarrier()
	} else {
		progress, err = t.advanceTime()
	}
	return progress, wait, cmp.Or(err, t.failed())
}

// beginTurn sets the times that operators and state use until the next turn.
func (t *Task) beginTurn(now time.Time) {
	t.lastTurn, t.rt.Turn = now.Sub(t.rt.Turn), now
	t.throughput.Add(now, int(t.meter.own.in-t.measured))
	t.measured = t.meter.own.in
	t.monitor.begins(callWrite)
	if t.backend != nil {
		t.backend.Store().SetTime(now.UnixMilli())
	}
	t.time.suspended = slices.DeleteFunc(t.time.suspended, resumeCombining)
}

// earlier returns the shorter of two waits, where 0 means for ever.
func earlier(a, b time.Duration) time.Duration {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// failed returns the error that user code or a state handle has reported to Runtime.Fail.
func (t *Task) failed() error {
	_, err := t.rt.Err()
	return err
}

// sourcePaused reports whether the source waits for other sources, whose event time is far behind.
func (t *Task) sourcePaused() bool { return t.time.ahead && t.phase == running && !t.isDrained() }

// mustWait reports whether this turn may handle only barriers. It also updates t.overdraft.
func (t *Task) mustWait() bool {
	wait := !t.asyncRoom() || t.backlog.full() || t.backend != nil && t.backend.Full() || t.sourcePaused()
	full := !t.outputRoom()
	if !full {
		t.overdraft.limit = 0
	}
	t.overdraft.active = full && !wait && t.mayOverdraw()
	t.time.stalled = t.time.stalled || wait || full || t.reader != nil && t.reader.Paused()
	return wait || full && !t.overdraft.active
}

// room reports whether the outputs and asynchronous operators have room for another batch of records.
func (t *Task) room() bool { return t.asyncRoom() && t.outputRoom() }

func (t *Task) asyncRoom() bool {
	for _, a := range t.asyncs {
		if !a.Room() {
			return false
		}
	}
	return true
}

func (t *Task) outputRoom() bool {
	for _, o := range t.outputs {
		if !o.Room() {
			return false
		}
	}
	return true
}

// advanceAsyncs makes asynchronous operators emit the results that have arrived, unless a stop barrier has passed.
func (t *Task) advanceAsyncs() (progress bool) {
	if len(t.asyncs) == 0 || t.stopped() || !t.outputRoom() && !t.mayOverdraw() {
		return false
	}
	t.atKey = false
	for _, in := range slices.Backward(t.chain) {
		if in.async != nil {
			t.doing(in.number, inAsync)
			progress = in.async.Advance() || progress
		}
	}
	return progress
}

func (t *Task) flushDue() (wait time.Duration) {
	for _, o := range t.outputs {
		wait = earlier(wait, o.FlushDue(t.rt.Turn))
	}
	return wait
}

// sleep waits for a wake-up, but not longer than wait if that is not 0.
func (t *Task) sleep(wait time.Duration) {
	t.monitor.begins(noCall)
	t.meter.sleeps(t)
	defer t.meter.wakes(t)
	if wait <= 0 {
		<-t.wake
		return
	}
	t.timer.Reset(wait)
	select {
	case <-t.wake:
	case <-t.timer.C:
	}
}

// fire fires due processing-time timers, a slice of them. wait is the time until the next timer; 0: there is none.
func (t *Task) fire() (fired bool, wait time.Duration, err error) {
	// A subtask that had ended has dropped its timers, and consumers that have ended take no records.
	if t.timers == nil || t.stopped() || t.chain[0].restored.Ended && !t.fed {
		return false, 0, nil
	}
	now, slice := t.rt.Turn.UnixMilli(), timerSlice
	if next, ok := t.timers.Next(); ok && next <= now && t.barriers.DefersTimers(t.clock()) {
		if wait := t.refillWait(); wait > 0 { // as in stepToBarrier
			return false, wait, nil
		}
		slice = 1
	}
	for range slice {
		d, ok := t.timers.Due(now)
		if !ok {
			break
		}
		if !fired {
			t.doing(0, inTimer)
		}
		fired = true
		t.rt.Operator, t.rt.Time = 0, operator.NoTime
		if err := t.fireTimer(d, operator.ProcessingTime); err != nil {
			return true, 0, err
		}
		if t.rt.Attention.Load() {
			break
		}
	}
	next, ok := t.timers.Next()
	if t.time.due.processing = fired && ok && next <= now; ok {
		wait = max(time.UnixMilli(next).Sub(t.rt.Turn), time.Microsecond)
	}
	return fired, wait, nil
}

func (t *Task) broadcast(e stream.Event) {
	for _, o := range t.outputs {
		o.Broadcast(e)
	}
}
