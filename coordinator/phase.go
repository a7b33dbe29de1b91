package coordinator

import (
	"fmt"
	"strings"
)

// Phase is the state of the coordinator, which follows the life cycle of its job.
//
// The diagram shows the usual transitions; phaseMoves lists all of them. The label "lost" means
// that an attempt was lost. In PhaseCommitting, the sinks commit the job's last results. The
// coordinator enters that phase when the terminal checkpoint, or a stop's checkpoint, has
// completed. A new leader enters that phase directly if the newest checkpoint is the terminal one.
// If an attempt is lost in PhaseCommitting, its subtask is deployed again from the terminal
// checkpoint, and is told again to commit.
//
//	                    TookOver            all subtasks run
//	          ┌─────┐ ──────────▶ ┌──────────┐ ─────────▶ ┌─────────┐
//	          │ new │             │ starting │ ◀───────── │ running │
//	          └──┬──┘             └────▲─────┘   lost     └────┬────┘
//	newest is    │          lost ┌─────┘                      │ all sources
//	terminal     │               │                            ▼ have ended
//	             │               │      ┌──────────────────────────┐
//	             │               ├──────┤         draining         │ checkpoints continue
//	             │               │      └────────────┬─────────────┘
//	             │               │                   ▼ all subtasks have ended
//	             │             ┌─┴──────────────────────────────┐
//	             │             │             ending             │ terminal checkpoint
//	             │             └───────────────┬────────────────┘
//	             │                             │ its pointer is committed (or, from running,
//	             │                             │ that of a stop)
//	             └───────────────────▶ ┌───────▼────┐  (lost attempts are deployed again
//	                                   │ committing │   from it and notified again)
//	                                   └───────┬────┘
//	                                           │ Committed by every subtask
//	                                   ┌───────▼────┐
//	                                   │  finished  │
//	                                   └───────┬────┘
//	    JobEnded, in any phase         ┌───────▼────┐
//	    ─────────────────────────────▶ │  cleaning  │
//	                                   └───────┬────┘
//	    Fenced or Stop, in any phase   ┌───────▼────┐
//	    ─────────────────────────────▶ │  stopped   │
//	                                   └────────────┘
type Phase uint8

// The phases of the coordinator.
const (
	PhaseNew        Phase = iota // waiting for TookOver
	PhaseStarting                // not all subtasks are running yet
	PhaseRunning                 // checkpoints are triggered
	PhaseDraining                // all sources have ended; other subtasks still have records to process
	PhaseEnding                  // every subtask's input has ended; the terminal checkpoint is due
	PhaseCommitting              // the terminal checkpoint is complete; sinks are committing
	PhaseFinished                // everything is committed; waiting for JobEnded
	PhaseCleaning                // the job has ended; checkpoints that are not kept are deleted
	PhaseStopped                 // the coordinator ignores all events
	phases
)

var phaseNames = [phases]string{
	"new", "starting", "running", "draining", "ending", "committing", "finished", "cleaning", "stopped",
}

// String returns the name of the phase.
func (p Phase) String() string {
	if p < phases {
		return phaseNames[p]
	}
	return fmt.Sprintf("phase-%d", uint8(p))
}

// phaseMoves lists every transition that is possible; all others are bugs.
var phaseMoves = [phases][]Phase{
	PhaseNew:        {PhaseStarting, PhaseCommitting, PhaseCleaning, PhaseStopped},
	PhaseStarting:   {PhaseRunning, PhaseCommitting, PhaseCleaning, PhaseStopped},
	PhaseRunning:    {PhaseStarting, PhaseDraining, PhaseCommitting, PhaseCleaning, PhaseStopped},
	PhaseDraining:   {PhaseStarting, PhaseEnding, PhaseCommitting, PhaseCleaning, PhaseStopped},
	PhaseEnding:     {PhaseStarting, PhaseCommitting, PhaseCleaning, PhaseStopped},
	PhaseCommitting: {PhaseFinished, PhaseCleaning, PhaseStopped},
	PhaseFinished:   {PhaseCleaning, PhaseStopped},
	PhaseCleaning:   {PhaseStopped},
	PhaseStopped:    {},
}

// phaseTable formats phaseMoves with one line for each phase.
func phaseTable() string {
	var b strings.Builder
	for p := range phases {
		fmt.Fprintf(&b, "%v:", p)
		for _, to := range phaseMoves[p] {
			fmt.Fprintf(&b, " %v", to)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// enter moves the coordinator to the given phase. It panics if phaseMoves does not allow that
// transition.
func (c *Coordinator) enter(to Phase) {
	for _, p := range phaseMoves[c.phase] {
		if p == to {
			c.phase = to
			return
		}
	}
	panic(fmt.Sprintf("weir: BUG: coordinator moves from %v to %v", c.phase, to))
}

// Phase returns the coordinator's current phase.
func (c *Coordinator) Phase() Phase { return c.phase }
