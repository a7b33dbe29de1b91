package operations

import (
	"fmt"
	"strings"
)

// Phase is the lifecycle phase of an operation.
//
//	persisting ──written───▶ waiting ──Loaded──▶ (begun)
//	    │ write failed          (only while the job's checkpoints are not known)
//	    ▼
//	 (forgotten)
//
//	begun: checkpoint, savepoint,
//	       stop, cancel ──▶ taking ──taken──▶ copying ──copied──▶ ending ──▶ ended
//	                          │ a checkpoint     │ a stop            ▲
//	                          │ has no copy      ▼                   │
//	                          │              finishing ──result──────┤
//	                          └──────────────────────────────────────┤
//	       rescale ──▶ preparing ──slots──▶ taking ──▶ deploying ────┤
//	                       └──▶ preloading ───┘                      │
//	       disposal ──▶ deleting ────────────────────────────────────┤
//	       verification ──▶ verifying ───────────────────────────────┘
//
// An operation that fails moves directly to ending.
type Phase uint8

// Phases.
const (
	Persisting Phase = iota + 1 // the new operation is being persisted
	Waiting                     // persisted, but the job's checkpoints are not loaded yet
	Preparing                   // rescale: slots and workers are being prepared
	Preloading                  // rescale: the workers preload their state while the job runs
	Taking                      // the checkpoint is in progress
	Deploying                   // rescale: the job is restarting
	Copying                     // the pinned checkpoint is being copied to the savepoint
	Finishing                   // stop: the copy is complete, but the job has not ended yet
	Deleting                    // disposal: the snapshot is being deleted
	Verifying                   // verification: the snapshot is being read
	Ending                      // the outcome is being persisted
	Ended
	phases
)

var phaseNames = [phases]string{
	"?", "persisting", "waiting", "preparing", "preloading", "taking", "deploying", "copying", "finishing", "deleting",
	"verifying", "ending", "ended",
}

// String returns the name of the phase.
func (p Phase) String() string {
	if p < phases {
		return phaseNames[p]
	}
	return fmt.Sprintf("phase-%d", uint8(p))
}

// phaseTransitions lists every transition that is possible; all others are bugs.
var phaseTransitions = [phases][]Phase{
	Persisting: {Waiting},
	Waiting:    {Preparing, Taking, Copying, Deleting, Verifying, Ending},
	Preparing:  {Preloading, Taking, Ending},
	Preloading: {Taking, Ending},
	Taking:     {Deploying, Copying, Ending},
	Deploying:  {Ending},
	Copying:    {Finishing, Ending},
	Finishing:  {Ending},
	Deleting:   {Ending},
	Verifying:  {Ending},
	Ending:     {Ended},
	Ended:      {},
}

// phaseTable formats phaseTransitions with one line per phase.
func phaseTable() string {
	var b strings.Builder
	for p := Persisting; p < phases; p++ {
		fmt.Fprintf(&b, "%v:", p)
		for _, to := range phaseTransitions[p] {
			fmt.Fprintf(&b, " %v", to)
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// enter moves the operation to the given phase. It panics on an illegal transition.
func (o *operation) enter(to Phase) {
	for _, p := range phaseTransitions[o.phase] {
		if p == to {
			o.phase = to
			return
		}
	}
	panic(fmt.Sprintf("weir: BUG: operation %s goes from %v to %v", o.meta.TriggerId, o.phase, to))
}
