package barriercore

import (
	"time"

	"github.com/weirstream/weir/stream"
)

// Phase says whether the subtask's input has ended. If it has, Phase also says how far the subtask
// has got with its remaining work. The shell keeps track of the phase, because sources, timers and
// end-of-input hooks advance it. The shell passes the phase to the core with each event.
//
// A source also has phases, and a barrier with the flag ClosesPhase ends one of them. Those phases
// are unrelated to this type.
type Phase uint8

// Values of Phase, in their order.
const (
	Running  Phase = iota // records are processed
	Expiring              // the input has ended, and the remaining event-time timers fire
	Ending                // the end-of-input hooks run
	Ended                 // all results have been emitted
)

// EventKind is the kind of an Event.
type EventKind uint8

// Values of EventKind. In their comments, Barrier, Channel, First, ID, Ready and Err are fields of
// Event.
const (
	NoEvent EventKind = iota

	// The core passes the events of this group to the aligner. align.EventKind describes them in full.
	BarrierArrived   // Barrier is next on Channel
	BarrierInjected  // the JobManager has triggered Barrier; the subtask has no inputs
	BarrierSeen      // Barrier is queued on Channel, behind unprocessed records
	BarrierCancelled // a cancellation of checkpoint Barrier.ID has come on Channel
	EndOfInput       // no more records follow on Channel
	TimeUp           // the alignment timeout has expired (see align.Aligner.Due)
	Captured         // all records before the barrier on Channel have been copied

	Aborted     // checkpoints Event.First through Event.ID will not complete
	LeaderLost  // this process has lost contact with the leading JobManager
	LeaderFound // this process has received a command from a leading JobManager
	// Retry tells the core to check again whether a waiting or delayed barrier can proceed. The shell
	// sends it after work that may have held up the barrier, such as timers or end-of-input hooks.
	Retry
	ReadyKnown // the response to AskReady; the field Ready has the answer
	// Written reports that a write for checkpoint Event.ID has ended. The write has stored either the
	// subtask's state or the captured records. If Event.Err is nil, that part of the snapshot is
	// durable.
	Written
	// DeferTimers limits how long due timers may delay the barrier of checkpoint Event.ID. If the
	// alignment of that barrier has not ended after MaxTimerWait, the subtask postpones the timers
	// (see Core.DefersTimers).
	DeferTimers
)

// MaxTimerWait is how long due timers may delay the barrier of an urgent checkpoint, such as a
// savepoint that a client has requested. After that time the subtask postpones the timers and
// processes the queued records, in order to reach the barrier.
//
// The value is roughly the time that a barrier spends behind the queued records of one channel. In
// most jobs all due timers fire within MaxTimerWait, so timers and records keep their usual order.
const MaxTimerWait = time.Second

// Event is an input of Core.Step.
type Event struct {
	Kind  EventKind
	Phase Phase // the subtask's current phase; the shell sets it in every event

	Channel   int
	Barrier   stream.Barrier
	First, ID stream.CheckpointID
	Ready     bool
	Err       error
}

// EffectKind is the kind of an Effect.
type EffectKind uint8

// Values of EffectKind. Each comment names the fields of Effect that are set. In addition, every
// effect that concerns a checkpoint has the checkpoint's id in Barrier.ID.
const (
	// Block tells the shell to process nothing more from Channel.
	Block EffectKind = iota + 1
	// UnblockAll tells the shell to read all channels again.
	UnblockAll
	// InputEnded says that all input channels have ended. The core emits this effect only once.
	InputEnded

	// Wait says that the alignment of Barrier has ended, but that its checkpoint has not started.
	// Results that belong before the barrier may still be to come. While Core.BarrierWaiting is true,
	// the shell sends Retry after each piece of work that may have held up the barrier, such as the
	// firing of timers.
	Wait
	// AskReady asks whether the subtask has fired the timers and finished the asynchronous calls that
	// Barrier waits for. It is the last effect of its step, and the shell responds with ReadyKnown.
	AskReady

	// Start tells the shell to forward Barrier and to take the snapshot. The shell calls the
	// operators' Prepare functions, and then freezes the state, which fixes the contents of the
	// snapshot. It sends Written when it has stored that state. The effect also has StartDelay and
	// Alignment. If the barrier has overtaken records, Capture effects follow in the same step.
	Start
	// Capture tells the shell to copy the records that precede the barrier on Channel. The shell sends
	// Captured when it has reached the barrier.
	Capture
	// StoreCapture tells the shell to store the captured records of all channels, and to send Written
	// afterwards.
	StoreCapture
	// Abandon says that the most recently started checkpoint (see the effect Start) will not complete.
	// The shell drops any captured records. The checkpoint's barrier may still be queued in the
	// subtask's output buffers. If so, the shell no longer lets the barrier overtake the records ahead
	// of it.
	Abandon
	// Ack tells the shell to acknowledge the snapshot, because all its parts are durable.
	Ack
	// Discard tells the shell to release a snapshot that will not be acked. None of its parts is still
	// being written.
	Discard

	// Cancel tells the shell to send a cancellation to all outputs, in place of a barrier that it will
	// not forward.
	Cancel
	// Decline tells the shell to report to the coordinator that the checkpoint has failed in this
	// subtask. Err is the reason.
	Decline
)

// Effect is an output of Core.Step. The shell executes the effects of a step in order, and
// processes no record between them.
type Effect struct {
	Kind    EffectKind
	Channel int
	Barrier stream.Barrier
	Err     error

	// StartDelay and Alignment are set for Start, and the shell reports them in the ack. StartDelay is
	// the time from the injection at the sources until the first barrier arrived in this subtask.
	// Alignment is the time from that arrival until the end of the alignment.
	StartDelay, Alignment time.Duration
}

// Driver connects a Core to a shell. Some effects have an immediate result, and Driver passes each
// such result back to the core.
type Driver struct {
	Core
	// Execute carries out an effect. If the effect has an immediate result, such as ReadyKnown for
	// AskReady, Execute returns that result as an event. Otherwise it returns the zero Event. Execute
	// must not call Handle.
	Execute func(Effect) (Event, error)

	events  []Event  // a reused buffer
	effects []Effect // a reused buffer
}

// Handle passes e to the core and executes the resulting effects. If Execute returns events, Handle
// then processes each of them in the same way. It sets the field Phase of those events to e.Phase.
func (d *Driver) Handle(now time.Duration, e Event) error {
	d.events = append(d.events[:0], e)
	for i := 0; i < len(d.events); i++ {
		d.events[i].Phase = e.Phase
		d.effects = d.Step(now, d.events[i], d.effects[:0])
		for _, f := range d.effects {
			next, err := d.Execute(f)
			if err != nil {
				return err
			}
			if next.Kind != NoEvent {
				d.events = append(d.events, next)
			}
		}
	}
	return nil
}
