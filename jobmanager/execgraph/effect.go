package execgraph

import (
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// Effect is an action that the JobMaster must execute. Effects are executed in order. The types in
// this file implement it.
type Effect interface{ execgraphEffect() }

// RequestSlots asks for a total of N slots, including those in Have. The response is a SlotsGranted
// event. More of these events follow as slots become available, until the job has all N slots.
type RequestSlots struct {
	Number uint64 // increasing request id, echoed in SlotsGranted
	N      int
	Have   []string // TaskManager of each slot; "" if the slot is missing
	// Wanted is the number of slots that the job needs for its desired parallelism. If Wanted exceeds
	// N, the job receives another SlotsGranted when more slots become free.
	Wanted int
	// The field Copies asks the slot pool to choose a TaskManager for the standby copy of each slot.
	// Copies[i] is the TaskManager that the graph prefers for the copy of slot i, or "" if the graph
	// has no preference. The additional slots of a rescale get no copies. The field Avoid lists the
	// TaskManagers that the pool should choose last, because they have recently failed to keep a copy.
	Copies, Avoid []string
}

// ReleaseSlots returns all slots of the job to the pool.
type ReleaseSlots struct{}

// StartWorker starts the job's worker process on a TaskManager. The response is WorkerStarted or
// WorkerExited.
type StartWorker struct {
	TaskManager string
	ID          uint64
	Slots       int // 0 if the worker only keeps standby copies
}

// ShrinkWorker tells a TaskManager that the job has no slots there any more. The job's worker on
// that TaskManager keeps running, but only to keep standby copies.
type ShrinkWorker struct{ TaskManager string }

// StopWorker stops a worker. If Grace is zero, the worker is killed immediately.
type StopWorker struct {
	TaskManager string
	ID          uint64
	Reason      string
	Grace       time.Duration
}

// RestoreSnapshot asks the JobMaster to choose the snapshot to restore from. The response is
// SnapshotReady. The JobMaster keeps the snapshot for the following Deploy.
type RestoreSnapshot struct {
	Number uint64 // increasing request id, echoed in SnapshotReady
}

// PersistIncarnation persists a deployment in the HA store before its Deploy is sent. The response
// is IncarnationPersisted. A new leader adopts only executions that match the persisted deployment,
// and gives its own deployments higher incarnation and attempt numbers.
type PersistIncarnation struct {
	Number   job.Incarnation
	Attempt  job.Attempt
	Restarts int
	Regions  []Region // each region's last deployment, counting the one being persisted
	Slots    []string // TaskManager of each slot
}

// TakenOver reports that a new leader has decided which regions keep running. In the same Step,
// only StopWorker can come before it, for the workers that the job does not keep.
type TakenOver struct {
	Adopted, Restarted int      // how many subtasks were adopted, and how many are restarted
	Reasons            []string // why each restarted region was not adopted
}

// Confirm asks the workers of the executions to confirm that they know this leader. It is emitted
// for executions that keep running after a change of leader, or after their TaskManager has
// reconnected. These executions take part in no checkpoint until Adopted is emitted. Each worker
// responds with Confirmed.
type Confirm struct{ Executions []Execution }

// Adopted notifies the coordinator that the executions have kept running through a change of leader
// or a reconnect, and can take part in checkpoints again. It is emitted when their workers have
// responded to Confirm, or when Config.ConfirmTimeout has expired.
type Adopted struct{ Executions []Execution }

// Deploy sends the new attempts to their workers.
type Deploy struct {
	Incarnation job.Incarnation
	Attempt     job.Attempt
	Executions  []Execution // all executions of the region, in order
}

// CancelAttempts tells a worker to cancel its attempts of one incarnation. If the attempts are
// still running after Grace, the TaskManager kills the worker.
type CancelAttempts struct {
	TaskManager string
	Incarnation job.Incarnation
	Attempt     job.Attempt
	Reason      string
	Grace       time.Duration
}

// AttemptRunning notifies the coordinator that an execution has reached RUNNING.
type AttemptRunning struct{ Execution Execution }

// AttemptsLost notifies the coordinator that it can no longer expect acks from the executions.
type AttemptsLost struct {
	Executions []Execution
	Reason     string
}

// AttemptsEnded passes the final states of a region's attempts to the job history, before new
// attempts replace them.
type AttemptsEnded struct{ Executions []Execution }

// StateChanged reports a change of the job's state to the job history and the log.
type StateChanged struct{ From, To JobState }

// RegionFailed reports a failure to the job history and the log. Delay is the back-off before the
// restart. GivenUp is set if the job fails instead of restarting.
type RegionFailed struct {
	Failure Failure
	Delay   time.Duration
	GivenUp bool
	// Incident is the number of the incident, which is a group of failures that the restart strategy
	// counts as one. All regions that failed from one cause report the same number. The number is 0 if
	// no region restarts.
	Incident int
}

// WorkerKilled reports to the job history and the log that a worker was killed because its subtasks
// ignored their cancellation. This does not count as a failure of the job.
type WorkerKilled struct{ Failure Failure }

// SetTimer asks for a Tick at the time At and replaces the previous timer. A zero At cancels the
// timer.
type SetTimer struct{ At time.Time }

// RescalePreloads asks the JobMaster to start a preload for a rescale, a move or an upgrade. In a
// preload, the workers of the job's next deployment download the job's state while the job keeps
// running. The response is Preloaded.
//
// Graph.Preloading returns the slots of the next deployment. The effect is emitted again if one of
// those slots has to be replaced, or if slots are added.
//
// The field Own is true unless a Rescale event has requested the operation.
type RescalePreloads struct{ Own bool }

// HandOverReady is the response to PrepareHandOver. It recommends slots for the job's successor in
// an upgrade. Slots[i] is the slot whose TaskManager has most of the state that the successor's
// subtasks with index i need. Slots[i] is empty if this job has no slot for index i. Slots is nil
// if there is no recommendation.
type HandOverReady struct{ Slots []Slot }

// RescaleReady reports that the slots and workers for the new parallelism are ready. The JobMaster
// then takes a checkpoint and sends RescaleNow. The job restarts from that fresh checkpoint, so few
// records are processed twice. The field Own is true if the execution graph itself has started the
// rescale, in order to use free slots or to move the job off a TaskManager.
type RescaleReady struct{ Own bool }

// RescaleFailed reports that the rescale did not get enough slots. The job keeps running with its
// previous parallelism.
type RescaleFailed struct{ Reason string }

// Rescaled reports that every subtask runs with the new parallelism. The field Own is true if the
// graph itself has started the rescale, and no Rescale event has requested it.
type Rescaled struct{ Own bool }

// JobTerminal reports that all regions have stopped, and asks the JobMaster to persist State
// (FAILED or CANCELED). The response is ResultPersisted.
type JobTerminal struct {
	State   JobState
	Failure Failure
}

func (RequestSlots) execgraphEffect()       {}
func (ReleaseSlots) execgraphEffect()       {}
func (StartWorker) execgraphEffect()        {}
func (ShrinkWorker) execgraphEffect()       {}
func (StopWorker) execgraphEffect()         {}
func (RestoreSnapshot) execgraphEffect()    {}
func (PersistIncarnation) execgraphEffect() {}
func (TakenOver) execgraphEffect()          {}
func (Confirm) execgraphEffect()            {}
func (Adopted) execgraphEffect()            {}
func (Deploy) execgraphEffect()             {}
func (CancelAttempts) execgraphEffect()     {}
func (AttemptRunning) execgraphEffect()     {}
func (AttemptsLost) execgraphEffect()       {}
func (AttemptsEnded) execgraphEffect()      {}
func (StateChanged) execgraphEffect()       {}
func (RegionFailed) execgraphEffect()       {}
func (WorkerKilled) execgraphEffect()       {}
func (SetTimer) execgraphEffect()           {}
func (RescalePreloads) execgraphEffect()    {}
func (HandOverReady) execgraphEffect()      {}
func (RescaleReady) execgraphEffect()       {}
func (RescaleFailed) execgraphEffect()      {}
func (Rescaled) execgraphEffect()           {}
func (JobTerminal) execgraphEffect()        {}
