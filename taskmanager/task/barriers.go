package task

import (
	"fmt"
	
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/align"
)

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

// stopped reports whether the subtask has passed a stop barrier, after which it emits nothing.
func (t *Task) stopped() bool { return t.silent != 0 }

// resumeBarriers handles the barriers that have waited for the end-of-input hooks.
func (t *Task) resumeBarriers() error {
	if t.held != nil {
		if _, err := t.startHeld(); err != nil {
			return err
		}
	}
	delayed := t.delayed
	t.delayed = nil
	for _, c := range delayed {
		if err := t.command(c); err != nil {
			return err
		}
	}
	return nil
}

// draining reports whether a barrier that closes a phase waits for results: those of asynchronous operators, of timers
// that are due, and of the end of the input. Nothing may be taken from the inputs meanwhile, because it comes after that barrier.
func (t *Task) draining() bool { return t.held != nil && t.held.Barrier.ClosesPhase }

// overdue reports whether a barrier would overtake, but is still missing on strict channels.
func (t *Task) overdue() bool { return t.aligner.Overdue() }

// lastStarted returns the last checkpoint whose barrier was complete.
func (t *Task) lastStarted() stream.CheckpointID { return t.started }

// retryHeld starts the checkpoint of a held barrier, if there is one and it may start now.
func (t *Task) retryHeld() (started bool, err error) {
	if t.held == nil {
		return false, nil
	}
	return t.startHeld()
}
