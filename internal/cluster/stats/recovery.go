package stats

import "time"

// Cause is the kind of failure that a job has recovered from.
type Cause uint8

// Causes of recoveries.
const (
	ProcessLost   Cause = iota // a worker or TaskManager has ended, or could not be reached
	SubtaskFailed              // a subtask has returned an error
	OtherFailure               // such as too many checkpoints that failed in a row
	Causes                     // number of causes
)

// RecoveryPhase is one of the consecutive phases of a recovery.
type RecoveryPhase uint8

// Phases of a recovery.
const (
	Stopping       RecoveryPhase = iota // until the failed subtasks, and those connected with them, have ended
	Delaying                            // the delay of the restart strategy
	Preparing                           // until slots, workers and a snapshot are available
	Starting                            // until all subtasks run
	RecoveryPhases                      // number of phases
)

// Recoveries holds the number of a job's recoveries and the time spent in them.
type Recoveries struct {
	Count [Causes]uint64
	Spent [Causes][RecoveryPhases]time.Duration
}
