package barriercore

import (
	"time"

	"github.com/weirstream/weir/stream"
)

// Phase says how far the subtask has got with the end of its input. The shell owns it, because
// sources, timers and hooks advance it, and passes it with each event.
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
	LeaderFound // the worker has got a command of a leader
	Retry       // a waiting or delayed barrier may be able to continue
	ReadyKnown  // the answer to AskReady: Ready
	Written     // a part of the snapshot of checkpoint ID is durable, or has failed with Err
	DeferTimers // the barrier of checkpoint ID must not wait for due timers longer than MaxTimerWait
)

// MaxTimerWait is about the time that a barrier waits for the records of one channel. Most timers have
// fired by then, in their usual order with the records.
const MaxTimerWait = time.Second

// Event is an input of Core.Step.
type Event struct {
	Kind  EventKind
	Phase Phase // of all events

	Channel   int
	Barrier   stream.Barrier
	First, ID stream.CheckpointID
	Ready     bool
	Err       error
}

// EffectKind is the kind of an Effect.
type EffectKind uint8

// Values of EffectKind. Each comment names the fields that are set. All effects on a checkpoint have
// Barrier.ID.
const (
	// Block Channel: process nothing more from it.
	Block EffectKind = iota + 1
	// UnblockAll channels.
	UnblockAll
	// InputEnded says that every channel has ended. It comes once.
	InputEnded

	// Wait says that Barrier is complete, but its checkpoint does not start yet. The shell sends
	// Retry after each piece of work, while Core.BarrierWaiting is true.
	Wait
	// AskReady asks whether the timers and asynchronous calls are done that Barrier waits for.
	// It is the last effect of its step, and the shell answers with ReadyKnown.
	AskReady

	// Start forwards Barrier, prepares the operators and freezes the state: StartDelay, Alignment.
	// Written must follow for the state. If the aligner is capturing, the shell also begins a
	// capture, and Capture effects follow in the same step.
	Start
	// Capture the records before the barrier on Channel. Captured must follow when the barrier has arrived.
	Capture
	// StoreCapture ends the capture, and stores its records. Written must follow.
	StoreCapture
	// Abandon says that the checkpoint of the last Start will not complete. The shell drops its capture,
	// if there is one, and no longer lets its barrier overtake in the outputs.
	Abandon
	// Ack the snapshot, whose parts are all durable.
	Ack
	// Discard the snapshot. No part of it is being written, and it will not be acked.
	Discard

	// Cancel sends a cancellation to all outputs, in the place of a barrier that will not be forwarded.
	Cancel
	// Decline tells the coordinator that the checkpoint has failed here with Err.
	Decline
)

// Effect is an output of Core.Step. The shell executes the effects of a step in order, and processes no
// record between them.
type Effect struct {
	Kind    EffectKind
	Channel int
	Barrier stream.Barrier
	Err     error

	StartDelay, Alignment time.Duration // see align.Effect
}

// Driver runs a Core for a shell.
type Driver struct {
	Core
	// Execute carries out an effect. It returns the event that follows from it, if that has happened
	// already, and otherwise the zero Event. It must not call Handle.
	Execute func(Effect) (Event, error)

	events  []Event  // scratch
	effects []Effect // scratch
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
