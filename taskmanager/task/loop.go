package task

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/align"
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
		if t.held != nil && err == nil && !t.phase.over() && !t.cancelled() {
			var started bool
			started, err = t.startHeld()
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
	if t.time.due(t.rt.Turn) || t.outrunsWatermark() {
		if err := t.tick(); err != nil {
			return false, 0, err
		}
	}
	if t.time.merged > t.rt.Watermark {
		t.advanceWatermark()
	}
	if t.phase != ended && t.mustAdvanceTime() { // timers fire before the next record
		if progress, err = t.advanceTime(); err == nil {
			err = t.failed()
		}
		return progress || busy, t.flushDue(), err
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
		progress = progress || stepped
	case expiring:
		if !t.timersLeft() {
			t.phase.to(ending)
		}
		progress = progress || t.phase == ending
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
	wait := !t.asyncRoom() || t.backend != nil && t.backend.Full() || t.sourcePaused()
	full := !t.outputRoom()
	if !full {
		t.overdraft.limit = 0
	}
	t.overdraft.active = full && !wait && t.mayOverdraw()
	t.time.stalled = t.time.stalled || wait || full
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
	if len(t.asyncs) == 0 || t.silent != 0 || !t.outputRoom() && !t.mayOverdraw() {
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

// lookUp handles errors, commands and barriers that may overtake, after Attention was raised.
func (t *Task) lookUp() error {
	if err := t.failed(); err != nil {
		return err
	}
	for _, c := range t.mail.take() {
		if t.cancelled() {
			return nil
		}
		if err := t.command(c); err != nil || t.phase.over() {
			return err
		}
	}
	t.doing(0, "")
	return t.checkOvertaking()
}

func (t *Task) command(c Command) error {
	t.atKey = false
	t.doing(0, "")
	switch c.Kind {
	case Inject:
		if t.phase == ending {
			t.delayed = append(t.delayed, c)
			return nil
		}
		if t.gate != nil {
			return fmt.Errorf("barrier %v was injected, but this subtask has inputs, which bring its barriers", c.Barrier.ID)
		}
		t.head.finishBatch()
		if err := t.failed(); err != nil {
			return err
		}
		c.Barrier.Age += t.o.Now().Sub(c.posted)
		return t.align(align.Event{Kind: align.BarrierInjected, Channel: align.Local, Barrier: c.Barrier})
	case Abort:
		return t.cancelBarriers(cmp.Or(c.First, c.ID), c.ID, c.Reason)
	case LeaderLost:
		return t.leaderLost()
	case LeaderFound:
		t.leaderless = false
		return nil
	case Completed:
		return t.completed(c)
	case finished:
		return t.written(c)
	case stored:
		return t.channelsStored(c)
	case Drain:
		return t.drain()
	case Repair:
		if t.backend != nil {
			t.backend.Repair(c.Runs)
		}
		return nil
	case AlignTime:
		return t.alignTime(c.Groups)
	case Query:
		t.queries = append(t.queries, c)
		return nil
	case Fail:
		// After the job's last checkpoint, subtasks only commit. Another worker may have finished that, and
		// closed its connections, before its handshake with this one was complete.
		if t.o.Terminal && errors.As(c.Err, new(*exchange.PeerError)) {
			return nil
		}
		return c.Err
	case EndCareful:
		t.endCareful()
		return nil
	case Cancel:
		return nil // Post has cancelled the context
	}
	panic(fmt.Sprintf("weir: BUG: %v", c.Kind))
}

// completed commits, and finishes the attempt if the checkpoint was the last.
func (t *Task) completed(c Command) error {
	if c.ClosesPhase {
		return t.phaseClosed(c)
	}
	t.rt.OldestRetained = max(t.rt.OldestRetained, c.Oldest)
	if err := t.commit(c.ID, c.Terminal); err != nil {
		return err
	}
	t.o.Reporter.Committed(&weirpb.Committed{CheckpointId: uint64(c.ID), Subtask: t.subtask(), Attempt: t.attempt()})
	if c.Terminal {
		t.phase.to(phaseFinished)
	}
	return nil
}

// event handles an event of channel ch.
func (t *Task) event(ch int, e stream.Event) error {
	t.atKey = false
	t.doing(0, "")
	switch e.Kind {
	case stream.BarrierEvent:
		if t.withoutLeader() {
			return t.cancelOrphan(e.Barrier.ID)
		}
		if t.gate.Capturing(ch) && e.Barrier.ID == t.aligner.Capturing() { // delivered before News was called
			t.gate.CloseCapture(ch)
			return t.align(align.Event{Kind: align.Captured, Channel: ch})
		}
		return t.align(align.Event{Kind: align.BarrierArrived, Channel: ch, Barrier: e.Barrier})
	case stream.CancelBarrierEvent:
		return t.align(align.Event{Kind: align.BarrierCancelled, Channel: ch, Barrier: e.Barrier})
	case stream.EndOfInputEvent:
		t.endTime(ch)
		return t.align(align.Event{Kind: align.EndOfInput, Channel: ch})
	case stream.WatermarkEvent, stream.IdleEvent, stream.ResumeEvent:
		return t.timeEvent(ch, e)
	}
	_, from := t.gate.ChannelInput(ch)
	return fmt.Errorf("subtask %v sent an event of kind %d, which this version does not have", from, e.Kind)
}

// align passes e to the aligner and carries out its effects.
func (t *Task) align(e align.Event) error {
	t.effects = t.aligner.Step(t.clock(), e, t.effects[:0])
	defer t.meterAlignment()
	var captured []int // channels
	for _, f := range t.effects {
		switch f.Kind {
		case align.Block:
			t.gate.Block(f.Channel)
			t.blocked = append(t.blocked, f.Channel)
		case align.UnblockAll:
			for _, ch := range t.blocked {
				t.gate.Unblock(ch)
			}
			t.blocked = t.blocked[:0]
		case align.Start:
			// A barrier after a stop barrier shows that the stop has failed, even if its abort was lost.
			if t.held, t.silent, t.started = new(f), 0, f.Barrier.ID; f.Barrier.ClosesPhase {
				t.awaitLater()
			}
			if _, err := t.startHeld(); err != nil {
				return err
			}
		case align.Capture:
			if t.capture(f.Channel) {
				captured = append(captured, f.Channel)
			}
		case align.CaptureComplete:
			t.captured(f.Barrier.ID)
		case align.Abort:
			t.aborted(f.Barrier.ID, "its barrier was cancelled")
		case align.AbortStarted:
			t.dropAcks(f.Barrier.ID, f.Barrier.ID)
		case align.InputEnded:
			t.inputEnded()
		}
	}
	t.setAlarm()
	for _, ch := range captured { // after the loop above, because these steps overwrite t.effects
		if err := t.align(align.Event{Kind: align.Captured, Channel: ch}); err != nil {
			return err
		}
	}
	return nil
}

// meterAlignment makes the gate count the bytes that it delivers between the first and the last barrier of a
// checkpoint.
func (t *Task) meterAlignment() {
	if t.gate != nil {
		t.gate.Meter(t.aligner.Aligning() != 0 || t.aligner.Capturing() != 0)
	}
}

// processed returns the number of bytes processed since the first barrier of the checkpoint that is being aligned or
// captured.
func (t *Task) processed() uint64 {
	if t.gate == nil {
		return 0
	}
	return t.gate.Meter(true)
}

// fire fires due processing-time timers, a slice of them. wait is the time until the next timer; 0: there is none.
func (t *Task) fire() (fired bool, wait time.Duration, err error) {
	if t.timers == nil || t.silent != 0 {
		return false, 0, nil
	}
	now := t.rt.Turn.UnixMilli()
	for range timerSlice {
		d, ok := t.timers.Due(now)
		if !ok {
			break
		}
		if !fired {
			t.doing(0, inTimer)
		}
		fired = true
		t.rt.Operator, t.rt.Time = 0, operator.NoTime
		if err := t.onTimer(d, operator.ProcessingTime); err != nil {
			return true, 0, err
		}
		if t.rt.Attention.Load() {
			break
		}
	}
	if next, ok := t.timers.Next(); ok {
		wait = max(time.UnixMilli(next).Sub(t.rt.Turn), time.Microsecond)
	}
	return fired, wait, nil
}

// inputEnded is called when every input has ended.
func (t *Task) inputEnded() {
	if t.vertex.Inputs != nil && t.isSource() {
		return // the input is the enumerator; the reader still has splits
	}
	if t.phase.to(expiring); !t.timersLeft() {
		t.phase.to(ending)
	}
}

func (t *Task) isSource() bool {
	return t.chain[0].plan.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE
}

// endStep runs the next end-of-input hooks, head first. After the last one it sends EndOfInput to all outputs. There
// is no progress while an asynchronous operator waits for results.
func (t *Task) endStep() (progress bool, err error) {
	for ; t.endAt < len(t.chain); t.endAt, t.endHook = t.endAt+1, 0 {
		in := t.chain[t.endAt]
		if in.async != nil && in.async.Pending() {
			return false, nil
		}
		t.rt.Operator, t.rt.Time = in.number, operator.NoTime
		t.doing(in.number, inEnd)
		for ; !in.ended && t.endHook < len(in.end); t.endHook++ {
			done, err := in.end[t.endHook]()
			if err != nil {
				return false, fmt.Errorf("at the end of the input: %w", err)
			}
			if !done {
				return true, nil
			}
			if t.rt.Attention.Load() {
				t.endHook++
				return true, nil
			}
		}
		in.ended = true
	}
	if err := t.flushOperators(0); err != nil {
		return false, err
	}
	if err := t.sendWatermarks(); err != nil { // the last watermark
		return false, err
	}
	t.broadcast(stream.Event{Kind: stream.EndOfInputEvent})
	t.phase.to(ended)
	t.rt.Attention.Store(true) // barriers may have arrived in phase ending
	t.reportCounters()
	t.o.Reporter.InputEnded(&weirpb.InputEnded{Subtask: t.subtask(), Attempt: t.attempt()})
	if t.held != nil {
		if _, err := t.startHeld(); err != nil {
			return true, err
		}
	}
	delayed := t.delayed
	t.delayed = nil
	for _, c := range delayed {
		if err := t.command(c); err != nil {
			return false, err
		}
	}
	return true, nil
}

func (t *Task) broadcast(e stream.Event) {
	for _, o := range t.outputs {
		o.Broadcast(e)
	}
}

// gateHead processes the records of the gate.
type gateHead struct {
	t *Task
	// The batches that are being processed. One of a strict channel, whose records no barrier can
	// overtake, may interrupt the other one, and is finished first.
	strict, item openBatch
}

// openBatch is a batch with the index of its next record. Batch is nil if there is none.
type openBatch struct {
	exchange.Item
	at int
}

// current returns the batch that is processed next; nil if there is none.
func (h *gateHead) current() *openBatch {
	switch {
	case h.strict.Batch != nil:
		return &h.strict
	case h.item.Batch != nil:
		return &h.item
	}
	return nil
}

func (h *gateHead) open() error { return nil }

// stepEvents implements head. It handles only barriers that are next in their channels.
func (h *gateHead) stepEvents() (bool, error) {
	if h.current() != nil {
		return false, nil
	}
	it, ok := h.t.gate.PollBarrier()
	if !ok {
		return false, nil
	}
	return true, h.t.event(it.Channel, it.Event)
}

// activeSplits implements head. All inputs count as one split, which waits when there are no records.
func (h *gateHead) activeSplits(dst []operator.ActiveSplit) []operator.ActiveSplit {
	return append(dst, operator.ActiveSplit{Waiting: h.current() == nil})
}

func (h *gateHead) pausesSplits() bool  { return false }
func (h *gateHead) pauseSplits([]int32) {}
func (h *gateHead) finishBatch()        {}
func (h *gateHead) snapshot() error     { return nil }

// position implements head. Batches have an origin if Program.Origins is set.
func (h *gateHead) position() string {
	b := h.current()
	if b == nil {
		return ""
	}
	return h.t.consumers[b.Input].Origin(b.Batch)
}

// splitName implements head.
func (h *gateHead) splitName(int32) string { return "of all inputs" }
func (h *gateHead) close() error           { return nil }

// lookAhead announces the keys of the records that wait in the gate, while the state is read in a remote store. In a
// careful replay, user code runs only for the record whose turn it is.
func (h *gateHead) lookAhead() {
	t := h.t
	remote := t.backend != nil && t.careful == nil && t.backend.Store().Remote()
	if t.gate.SetDeep(remote); remote {
		t.doing(0, notCareful)
		t.gate.LookAhead(func(input int, batch any) { t.consumers[input].Warm(batch) })
	}
}

// step implements head. While a barrier is overdue, the strict channels that it waits for come first.
func (h *gateHead) step() (bool, time.Duration, error) {
	t := h.t
	var it exchange.Item
	polled := false
	h.lookAhead()
	if h.strict.Batch == nil && t.aligner.Overdue() {
		if it, polled = t.gate.PollStrict(); !polled && t.overdraft.active {
			stepped, err := h.stepEvents()
			return stepped, 0, err
		}
	}
	if !polled && h.current() == nil {
		expired, wait := t.expireGraces()
		if expired {
			return true, 0, nil
		}
		if it, polled = t.gate.Poll(); !polled {
			return false, wait, nil
		}
	}
	switch {
	case !polled:
	case it.Err != nil:
		return false, 0, &restoreError{it.Err}
	case it.Batch == nil:
		return true, 0, t.event(it.Channel, it.Event)
	case t.gate.Strict(it):
		h.strict = openBatch{Item: it}
	default:
		h.item = openBatch{Item: it}
	}
	b := h.current()
	t.rt.Operator = 0
	c := t.consumers[b.Input]
	t.time.activeAt = t.rt.Turn
	if cause := t.idleCause(b.Channel); cause != nil {
		defer t.countIdleLoss(cause, t.meter.count(lateCounter))
	}
	var next int
	if t.careful != nil {
		next = t.careful.runOne(c, b)
	} else {
		t.doing(0, notCareful)
		next = c.Run(b.Batch, b.at)
	}
	t.meter.own.in += uint64(next - b.at)
	b.at = next
	if next == c.Len(b.Batch) {
		t.gate.Release(b.Item)
		*b = openBatch{}
	}
	return true, 0, nil
}
