package align

import (
	"fmt"
	"time"

	"github.com/weirstream/weir/stream"
)

// EventKind is the kind of an Event.
type EventKind uint8

// Kinds of events.
const (
	// BarrierArrived reports that Barrier is next on Channel, so the subtask has processed all records
	// before it.
	BarrierArrived EventKind = iota + 1
	// BarrierInjected reports that the JobManager has triggered Barrier in a subtask without channels.
	BarrierInjected
	// BarrierSeen reports that Barrier is in the queue of Channel, behind records that the subtask has
	// not processed yet. Without this event, the aligner would not learn of a barrier that waits in a
	// full queue. The subtask sends the event once for each barrier that may overtake.
	//
	// Later, when the barrier reaches the head of the queue, the subtask sends BarrierArrived. If the
	// aligner has meanwhile emitted Capture for the channel, the subtask sends Captured instead.
	BarrierSeen
	// BarrierCancelled reports that checkpoint Barrier.ID will not complete. If a subtask upstream has
	// sent the cancellation, Channel is the channel on which it has arrived. If the cancellation comes
	// from the JobManager or from this subtask, Channel is Local.
	BarrierCancelled
	// EndOfInput reports that no more records follow on Channel. Barriers still arrive on the channel,
	// because its producer keeps running until the job's last checkpoint (I47).
	EndOfInput
	// TimeUp reports that the alignment timeout of the current barrier has expired. Aligner.Due tells
	// the subtask when to send this event.
	TimeUp
	// Captured is the response to a Capture effect: the subtask has copied all records before the
	// barrier on Channel. No BarrierArrived follows for that barrier.
	Captured
)

// Local is the Channel of an event that did not come from a channel.
const Local = -1

// Event is an input of Aligner.Step.
type Event struct {
	Kind    EventKind
	Channel int
	Barrier stream.Barrier // BarrierCancelled uses only its ID
}

// EffectKind is the kind of an Effect.
type EffectKind uint8

// Kinds of effects.
const (
	// Block tells the subtask to process nothing more from Channel, because the next records on it
	// belong after the snapshot.
	Block EffectKind = iota + 1
	// UnblockAll tells the subtask to read all its channels again.
	UnblockAll
	// Start tells the subtask to forward Barrier and to take its snapshot. Barrier.Age includes the
	// time that the barrier has spent in this subtask. The subtasks downstream need that total,
	// because they measure the alignment timeout from the moment when the checkpoint was triggered.
	//
	// Start comes before the UnblockAll and Capture effects of the same step. The subtask must process
	// no record between these effects, because such a record would be neither in the snapshot nor
	// among the captured records.
	Start
	// Capture tells the subtask to copy the records that precede Barrier on Channel, and to send
	// Captured when it has reached the barrier. The subtask processes records meanwhile.
	Capture
	// CaptureComplete reports that all captures for Barrier have ended, so the subtask can store the
	// records. A checkpoint without Capture effects has no CaptureComplete.
	CaptureComplete
	// Abort ends checkpoint Barrier.ID before its Start. The subtask declines the checkpoint, and
	// sends a cancellation to all outputs, because the subtasks downstream may be waiting for the
	// barrier.
	Abort
	// AbortStarted ends checkpoint Barrier.ID after its Start. The subtask drops any captured records
	// and sends no ack. It sends no cancellation downstream, because it has normally forwarded the
	// barrier already.
	//
	// Package barriercore can postpone a Start, so the barrier may not have been forwarded yet. In
	// that case the subtasks downstream wait for the barrier until the coordinator tells them that the
	// checkpoint is aborted.
	AbortStarted
	// InputEnded reports that every channel has ended. It is emitted only once. The subtask then runs
	// its end-of-input hooks, which are the functions that operators run after their last record.
	// Afterwards it sends the end of the input to all outputs.
	InputEnded
)

// Effect is an output of Aligner.Step. The effects of a step must be carried out in order.
type Effect struct {
	Kind    EffectKind
	Channel int            // set for Block and Capture
	Barrier stream.Barrier // set for Start, Capture, CaptureComplete, Abort and AbortStarted

	// The following durations are set for Start. The subtask reports them in its ack.
	StartDelay time.Duration // from the injection at the sources until the first barrier arrived here
	Alignment  time.Duration // from the arrival of the first barrier until the Start
}

// String formats the effect as one line. The tests compare these lines with the expected output in
// the directory testdata.
func (e Effect) String() string {
	switch e.Kind {
	case Block:
		return fmt.Sprintf("block ch=%d", e.Channel)
	case UnblockAll:
		return "unblock all"
	case Start:
		unaligned := ""
		if e.Barrier.Unaligned {
			unaligned = " unaligned"
		}
		return fmt.Sprintf("start ckpt=%d kind=%v age=%v start-delay=%v alignment=%v%s",
			e.Barrier.ID, e.Barrier.Kind, e.Barrier.Age, e.StartDelay, e.Alignment, unaligned)
	case Capture:
		return fmt.Sprintf("capture ch=%d ckpt=%d", e.Channel, e.Barrier.ID)
	case CaptureComplete:
		return fmt.Sprintf("capture complete ckpt=%d", e.Barrier.ID)
	case Abort:
		return fmt.Sprintf("abort ckpt=%d", e.Barrier.ID)
	case AbortStarted:
		return fmt.Sprintf("abort-started ckpt=%d", e.Barrier.ID)
	case InputEnded:
		return "input ended"
	}
	return fmt.Sprintf("effect-%d", e.Kind)
}
