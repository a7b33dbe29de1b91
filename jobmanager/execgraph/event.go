package execgraph

import (
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// Event is an input to Step. The types in this file implement it.
type Event interface{ execgraphEvent() }

// Schedule starts the job.
type Schedule struct{}

// Promote tells a standby job to deploy its regions. A standby job is the new job of a blue/green
// upgrade, and deploys nothing before this event. The field After is the incarnation that wrote the
// snapshot from which the job starts. The job's own incarnations get higher numbers than After.
type Promote struct{ After job.Incarnation }

// CheckpointsRead reports that a new leader has read the job's checkpoints. Regions cannot restart
// before this event.
type CheckpointsRead struct {
	// Terminal is set if the newest checkpoint is the job's final one, in which case subtasks may
	// already be FINISHED.
	Terminal bool
}

// Registered reports that a TaskManager has connected to a new leader, or has reconnected to the
// same one.
type Registered struct {
	TaskManager string
	Worker      *Worker        // the job's worker on the TaskManager, or nil
	Executions  []Status       // the last status of each subtask of Worker
	Exited      []WorkerExited // workers that exited since the previous connection
	Copies      []int          // indexes of the slots whose standby copies Worker keeps
}

// WorkerPortClosed reports that the job's worker on a TaskManager has exited. It is sent while a
// new leader takes over the job, if that TaskManager has not registered yet and the worker's last
// known address refuses connections.
type WorkerPortClosed struct{ TaskManager string }

// Confirmed is the response to Confirm. It reports that the job's worker on TaskManager knows this
// leader. The confirmation applies only to the worker's executions with the given incarnation
// number, that is, to one deployment of one region.
type Confirmed struct {
	TaskManager string
	Incarnation job.Incarnation
}

// SlotsGranted is the response to RequestSlots. TaskManagers holds the TaskManager of each
// requested slot, or "" if the slot is not granted yet. Slots that the job already has keep their
// index. A response to a superseded request is ignored.
type SlotsGranted struct {
	Number       uint64 // the Number of the RequestSlots that this responds to
	TaskManagers []string
	// The field Free is the total number of slots that the job could have. It counts both the slots
	// that the job has been granted and the slots that are still available to the job.
	Free int
	// The field Leave lists the TaskManagers that the job should move away from. Such a TaskManager is
	// being drained (emptied of all jobs), or is blocked (excluded after failures). The field Room is
	// the number of free slots on the other TaskManagers.
	Leave []string
	Room  int
	// LeaveBy gives, for TaskManagers in Leave, the time by which the job must have left each of them.
	// Until that time the job may keep running there, so that its new hosts can download its state
	// before the move (the preload). The job leaves a TaskManager that has no entry without a preload.
	LeaveBy map[string]time.Time
	// Copies and NoSlot are indexed by slot. Copies[i] is the TaskManager that should keep the standby
	// copy of slot i, or "" if there is none. NoSlot[i] is true if that TaskManager has no free slot,
	// so that the subtasks of slot i could not restart there at present.
	Copies []string
	NoSlot []bool
}

// RelocateCopies asks the graph to find other TaskManagers for the standby copies of the given
// slots, because the named TaskManager can't keep these copies.
type RelocateCopies struct {
	TaskManager string
	Slots       []int
}

// TaskManagerLost reports that the cluster considers a TaskManager dead, together with all its
// workers.
type TaskManagerLost struct {
	TaskManager string
	Reason      string
	Seen        time.Time // time of its last heartbeat; zero if unknown
}

// TaskManagerMissing reports that the connection to a TaskManager broke. Either Registered or
// TaskManagerLost follows.
type TaskManagerMissing struct{ TaskManager string }

// WorkerStarted reports that a worker is ready for Deploy. The worker has constructed the job's
// plan from the user's program, and has reported its addresses.
type WorkerStarted struct{ Worker }

// WorkerExited reports that a worker process has exited or could not be started.
type WorkerExited struct {
	TaskManager string
	ID          uint64
	Reason      string
	UserError   bool // the program is at fault
	Stalled     bool // the worker was starting, and made no progress within the deadline
	// Unresponsive is set if the worker was killed because it has not answered pings.
	Unresponsive bool
	Excused      bool // the restart strategy must not count this exit (Failure.Excused)
	// Stuck lists the subtasks that ignored their cancellation. It is set only if the worker was
	// killed because of them.
	Stuck []job.SubtaskID
	// Kind and Records are for package diagnosis, which looks for the record at which a job keeps
	// failing (see diagnosis.WorkerEnded). The graph uses neither field. Kind is set if the user's
	// program has caused the exit, and tells whether the program has hung, run out of memory, or ended
	// the process. Records lists the input records that may have caused the exit.
	Kind    metapb.FailedRecord_Kind
	Records []*metapb.FailedRecord
}

// KillWorker asks the graph to kill the job's worker on a TaskManager, because the worker can't
// make progress there. The worker's exit then fails the regions that run in it.
type KillWorker struct{ TaskManager, Reason string }

// SnapshotReady is the response to RestoreSnapshot. A non-empty Problem means that no snapshot is
// usable, which fails the job. The first line of Problem is the cause, and further lines are
// details.
type SnapshotReady struct {
	// Number echoes RestoreSnapshot.Number. Responses to earlier requests are ignored, because they
	// may have been computed for another parallelism.
	Number  uint64
	Problem string
}

// IncarnationPersisted is the response to PersistIncarnation.
type IncarnationPersisted struct {
	Number  job.Incarnation
	Problem string // empty if the write succeeded
}

// Status is the state that a subtask has reported.
type Status struct {
	job.Execution
	TaskManager string         // the sender
	State       ExecutionState // Initializing, TaskRunning, TaskFinished, TaskCanceled or TaskFailed
	Failure     string
	Detail      string
	UID         string // uid of the operator that failed, if known
	Peer        uint64 // id of the worker to which a data connection has failed, or 0
	PeerSilent  bool   // the connection to Peer timed out; it was not closed or refused
	Fatal       bool   // restarting will not help
	Excused     bool   // the restart strategy must not count this failure (Failure.Excused)
	Note        string // what is known about the record that caused the failure
	// Record is the input record at which an operator has failed, or nil. Package diagnosis uses it to
	// find the record at which a job keeps failing.
	Record *metapb.FailedRecord
}

// CancelJob reports that a client has cancelled the job.
type CancelJob struct{}

// FailRegions causes a failover of all regions. It reports a failure that no subtask has caused,
// such as too many failed checkpoints.
type FailRegions struct {
	Reason  string
	Excused bool // the restart strategy must not count this failure (Failure.Excused)
}

// CheckpointCompleted reports that the job has completed a checkpoint, and that the next one is due
// at NextDue. The graph uses the event to measure for how long the job has made progress, because
// the restart strategy forgets old failures after enough progress (see endRun).
type CheckpointCompleted struct{ NextDue time.Time }

// RestartNow restarts a region after the cause of its failures has been removed, for example by
// skipping a record. The field Region is the region's index. The event also ends the back-off of
// all regions, and makes the restart strategy forget all earlier failures.
type RestartNow struct {
	Region int
	Reason string
}

// ResultPersisted reports that the job's terminal state is persisted (I6), so slots and workers can
// be released. The field State is that terminal state. It is FINISHED if the job has completed its
// final checkpoint. Otherwise it is FAILED or CANCELED, as the effect JobTerminal has requested.
type ResultPersisted struct{ State JobState }

// Rescale changes the job's parallelism. The field Graph is the job graph with the new parallelism.
// It must have the same plan of operators (job.Graph.Plan) as the current job graph.
//
// The execution graph first prepares slots and workers, and responds with RescaleReady or
// RescaleFailed. If no region is deployed, or if the job already has the requested parallelism,
// nothing is prepared and the only response is Rescaled. With the field Fewer, the response is also
// Rescaled if the available slots allow only the present parallelism.
type Rescale struct {
	Graph *job.Graph
	// The field Fewer lets the rescale succeed with a lower parallelism if the job can't get all slots
	// that the field Graph needs. The job then scales up when more slots become free.
	Fewer bool
	// Deadline is the time by which the rescale should be complete. If it is zero, the job is rescaled
	// without preloading its state.
	Deadline time.Time
}

// Preloaded is the response to RescalePreloads. It reports that the hosts of the job's next
// deployment have downloaded enough of the job's state, or that the job should stop waiting for
// these downloads.
type Preloaded struct{}

// PrepareHandOver prepares an upgrade, in which the current job hands its state over to a successor
// job. The current job keeps running, and acquires the slots that the successor needs. The workers
// in those slots preload the state. The current job holds the slots until the job ends, or until
// AbandonChange arrives. It also releases them if it has to restart or to move. The response is
// HandOverReady.
//
// The field Graph is the job graph of the current program, but with the successor's parallelism.
type PrepareHandOver struct {
	Graph    *job.Graph
	Deadline time.Time // when the hand-over should be complete; zero means no preload
}

// ShortenHandOver replaces the deadline that PrepareHandOver has set for the hand-over of the job's
// state to a successor job. The event is ignored unless its Deadline is earlier than the current
// deadline.
type ShortenHandOver struct{ Deadline time.Time }

// AbandonChange cancels the preparation of an upgrade or of a rescale. If the field HandOver is
// set, it cancels the hand-over that PrepareHandOver has begun. Otherwise it cancels the rescale or
// move in progress. A rescale can't be cancelled any more once RescaleReady has been emitted.
type AbandonChange struct{ HandOver bool }

// RescaleNow is the response to RescaleReady. The job stops and restarts from its newest
// checkpoint, and Rescaled is emitted when it runs again.
type RescaleNow struct{}

// Tick advances time. It is sent at the time requested by SetTimer; additional Ticks are harmless.
type Tick struct{}

func (Schedule) execgraphEvent()             {}
func (Promote) execgraphEvent()              {}
func (CheckpointsRead) execgraphEvent()      {}
func (Registered) execgraphEvent()           {}
func (WorkerPortClosed) execgraphEvent()     {}
func (Confirmed) execgraphEvent()            {}
func (TaskManagerMissing) execgraphEvent()   {}
func (SlotsGranted) execgraphEvent()         {}
func (RelocateCopies) execgraphEvent()       {}
func (TaskManagerLost) execgraphEvent()      {}
func (WorkerStarted) execgraphEvent()        {}
func (WorkerExited) execgraphEvent()         {}
func (SnapshotReady) execgraphEvent()        {}
func (IncarnationPersisted) execgraphEvent() {}
func (Status) execgraphEvent()               {}
func (CancelJob) execgraphEvent()            {}
func (FailRegions) execgraphEvent()          {}
func (CheckpointCompleted) execgraphEvent()  {}
func (RestartNow) execgraphEvent()           {}
func (ResultPersisted) execgraphEvent()      {}
func (Rescale) execgraphEvent()              {}
func (Preloaded) execgraphEvent()            {}
func (PrepareHandOver) execgraphEvent()      {}
func (ShortenHandOver) execgraphEvent()      {}
func (AbandonChange) execgraphEvent()        {}
func (RescaleNow) execgraphEvent()           {}
func (Tick) execgraphEvent()                 {}
func (KillWorker) execgraphEvent()           {}
