package sourcecore

import (
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
)

// EventKind is the kind of an Event.
type EventKind uint8

// Values of EventKind. Each comment names the fields that are set.
const (
	NoEvent EventKind = iota

	// Events of all cores.
	Started     // the subtask is restored
	Turn        // the subtask has time for work; a reader has emitted all records that it has polled: AtCommit
	Notified    // the connector has called notify
	Drained     // the source must end where it is
	PhaseClosed // all subtasks have committed Checkpoint, which closes a phase: Released, Stopped

	// Events of a reader.
	Received      // Message
	Polled        // Poll, Records
	SplitsPaused  // the connector was told which splits to pause
	TimesObserved // the answer to ObserveTimes, which may also come unasked: Times, ActiveSplits
	ResultKnown   // the answer to AskResult: Result

	// Events of an enumerator.
	Reported     // Reader, Report; Checkpoint is the last one that the subtask has started
	BacklogKnown // the answer to AskBacklog: Backlog
	SplitsKnown  // the answer to AskSplits: Splits, None
	PhaseKnown   // the answer to AskPhase: Done

	// LoadKnown is the answer to AskLoaded, in a reader or an enumerator: Done.
	LoadKnown
	// Swept is the answer to Sweep, in a table: Done.
	Swept
	// BarrierSent tells a reader that it is sending a barrier: Checkpoint, AtCommit.
	BarrierSent
	// BacklogPassed tells a reader that a checkpoint has passed the backlog of a join that gets its records.
	BacklogPassed
)

// Event is an input of a core. It is a struct, so that a step allocates nothing.
type Event struct {
	Kind EventKind

	Checkpoint stream.CheckpointID
	Released   []uint32 // see Status.HeldFor
	Stopped    bool     // a stop barrier has passed the subtask

	Message      *Message
	Poll         operator.Polled
	Records      int
	Times        []watermark.Report
	ActiveSplits int
	Result       []byte
	AtCommit     bool // the connector's records end with a transaction; see commits.go

	Reader  int
	Report  *Report
	Backlog watermark.Backlog
	Splits  [][]byte
	None    bool
	Done    bool
}

// EffectKind is the kind of an Effect.
type EffectKind uint8

// Values of EffectKind. Each comment names the fields that are set.
const (
	ReportStatus EffectKind = iota + 1 // send the core's Status to the coordinator

	// Effects of a reader.
	SendReport // Report
	AddSplits  // pass Splits to the connector
	EndSplits  // tell the connector that there are no more splits
	Resume     // send a stream.ResumeEvent for Message

	// Effects of an enumerator.
	Send      // Reader, Message
	Broadcast // Message
	End       // the subtask's input has ended

	// NextPhase tells the connector that the next phase begins. An enumerator's has Results, by reader.
	NextPhase

	// Questions. A question is the last effect of its step, and its answer must be the next event.
	ObserveTimes // ask the watermark operators for the times of the splits
	AskResult    // call PhaseResult
	AskBacklog   // call Backlog
	AskSplits    // call Next for Reader
	AskPhase     // call PhaseAssigned
	AskLoaded    // call Loaded
	Sweep        // delete a slice of the rows of earlier loads
)

// Effect is an output of a core. The shell executes the effects in order.
type Effect struct {
	Kind    EffectKind
	Reader  int
	Message *Message
	Report  *Report
	Splits  [][]byte
	Results [][]byte
}

// Core is a Reader, an Enumerator or a Table.
type Core interface {
	// Step handles one event, and appends its effects to dst.
	Step(now time.Time, e Event, dst []Effect) []Effect
	Status() Status
}

// Driver runs a core for a shell.
type Driver struct {
	Core Core
	// Execute carries out an effect. It returns the answer to a question, and otherwise the zero Event.
	Execute func(Effect) (Event, error)

	effects []Effect // scratch
}

// Handle passes e to the core, and executes effects until the core has no question left.
func (d *Driver) Handle(now time.Time, e Event) (err error) {
	for e.Kind != NoEvent {
		d.effects = d.Core.Step(now, e, d.effects[:0])
		e.Kind = NoEvent
		for _, effect := range d.effects {
			e, err = d.Execute(effect)
			if err != nil {
				return err
			}
		}
	}
	return nil
}
