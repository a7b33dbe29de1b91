package barriercore

import (
	"time"

	"github.com/weirstream/weir/stream"
)

// Phase says how far the subtask has got with the end of its input. The shell owns the phase,
// because sources, timers and hooks advance it, and passes it to the core with each event.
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

// Values of EventKind. Each comment names the fields that are set.
const (
	NoEvent EventKind = iota

	// Events of the aligner; see align.EventKind.
	BarrierArrived   // Channel, Barrier
	BarrierInjected  // Barrier
	BarrierSeen      // Channel, Barrier
	BarrierCancelled // Channel, Barrier.ID
	EndOfInput       // Channel
	TimeUp           // the time of align.Aligner.Due has come
	Captured         // Channel

	Aborted     // the checkpoints from First to ID will not complete
	LeaderLost  // the worker has lost its leader
	LeaderFound // the worker has received a command from a leader
	Retry       // the shell has done work that a waiting or delayed barrier may have waited for
	ReadyKnown  // the response to AskReady: Ready
	Written     // a part of the snapshot of checkpoint ID is durable, or has failed with Err
	DeferTimers // the barrier of checkpoint ID must not wait for due timers longer than MaxTimerWait
)

// MaxTimerWait is how long due timers may delay the barrier of a checkpoint that a client waits
// for. It is about the time that a barrier waits for the records of one channel. In most jobs the
// timers have fired by then, so they keep their usual order with the records.
const MaxTimerWait = time.Second

// Event is an input of Core.Step.
type Event struct {
	Kind  EventKind
	Phase Phase // set for all events

	Channel   int
	Barrier   stream.Barrier
	First, ID stream.CheckpointID
	Ready     bool
	Err       error
}

// EffectKind is the kind of an Effect.
type EffectKind uint8

// Values of EffectKind. Each comment names the fields that are set. All effects on a checkpoint
// have Barrier.ID.
const (
	// Block tells the shell to process nothing more from Channel.
	Block EffectKind = iota + 1
	// UnblockAll tells the shell to read all channels again.
	UnblockAll
	// InputEnded says that every channel has ended. It comes once.
	InputEnded

	// Wait says that the alignment of Barrier has ended, but its checkpoint can't start yet. While
	// Core.BarrierWaiting is true, the shell sends Retry after each piece of work.
	Wait
	// AskReady asks whether the subtask has fired the timers and finished the asynchronous calls that
	// Barrier waits for. It is the last effect of its step, and the shell responds with ReadyKnown.
	AskReady

	// Start tells the shell to forward Barrier, to prepare the operators and to freeze the state. The
	// effect also has StartDelay and Alignment. The shell sends Written when it has stored the state.
	// If the barrier has overtaken records, Capture effects follow in the same step.
	Start
	// Capture tells the shell to copy the records that precede the barrier on Channel. The shell sends
	// Captured when it has reached the barrier.
	Capture
	// StoreCapture tells the shell to store the captured records of all channels, and to send Written
	// afterwards.
	StoreCapture
	// Abandon says that the checkpoint of the last Start will not complete. The shell drops any
	// captured records, and stops moving that barrier past the records in its output buffers.
	Abandon
	// Ack tells the shell to acknowledge the snapshot, because all its parts are durable.
	Ack
	// Discard tells the shell to release a snapshot that will not be acked. None of its parts is still
	// being written.
	Discard

	// Cancel tells the shell to send a cancellation to all outputs, in place of a barrier that it will
	// not forward.
	Cancel
	// Decline tells the coordinator that the checkpoint has failed here with Err.
	Decline
)

// Effect is an output of Core.Step. The shell executes the effects of a step in order, and
// processes no record between them.
type Effect struct {
	Kind    EffectKind
	Channel int
	Barrier stream.Barrier
	Err     error

	StartDelay, Alignment time.Duration // see align.Effect
}

// Driver connects a Core to a shell. Some effects have an immediate result, and Driver passes each
// such result back to the core.
type Driver struct {
	Core
	// Execute carries out an effect. It returns the event that follows from it, if that has happened
	// already, and otherwise the zero Event. It must not call Handle.
	Execute func(Effect) (Event, error)

	events  []Event  // a reused buffer
	effects []Effect // a reused buffer
}

// Handle passes e to the core and executes the effects. It then does the same with the events that
// Execute has returned, which get the phase of e.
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
