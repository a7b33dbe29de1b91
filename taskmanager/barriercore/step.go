package barriercore

import (
	"time"

	"github.com/weirstream/weir/stream"
)

// Phase says whether the subtask's input has ended, and which of the steps after that end the
// subtask has reached. The shell owns the phase, because sources, timers and hooks advance it. The
// shell passes the phase to the core with each event. Phase is unrelated to the phases of a source,
// which a barrier with the flag ClosesPhase closes.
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
	BarrierInjected  // Barrier was triggered in a subtask without channels
	BarrierSeen      // Barrier is queued on Channel, behind unprocessed records
	BarrierCancelled // a cancellation of checkpoint Barrier.ID has come on Channel
	EndOfInput       // no more records follow on Channel
	TimeUp           // the alignment timeout has expired (see align.Aligner.Due)
	Captured         // all records before the barrier on Channel have been copied

	Aborted     // the checkpoints from First to ID will not complete
	LeaderLost  // the worker has lost its leader
	LeaderFound // the worker has received a command from a leader
	// Retry tells the core to check again whether a waiting or delayed barrier can proceed. The shell
	// sends it after work that may have held up the barrier, such as timers or end-of-input hooks.
	Retry
	ReadyKnown  // the response to AskReady; the field Ready has the answer
	Written     // a part of the snapshot of checkpoint ID is durable, or has failed with Err
	DeferTimers // the barrier of checkpoint ID must not wait for due timers longer than MaxTimerWait
)

// MaxTimerWait is how long due timers may delay the barrier of a checkpoint that a client waits
// for. After that time the subtask processes records ahead of the timers, so that it reaches the
// barrier. The value is about as long as a barrier waits behind the queued records of one channel.
// In most jobs all due timers fire within this time, so timers and records keep their usual order.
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

// Values of EffectKind. Each comment names the fields of Effect that are set. In addition, every
// effect that concerns a checkpoint has the checkpoint's id in Barrier.ID.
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
	// captured records. If the checkpoint's barrier is still queued in the subtask's output buffers,
	// the shell no longer lets it overtake the records there.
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

	StartDelay, Alignment time.Duration // set for Start and reported in the ack; see align.Effect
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
