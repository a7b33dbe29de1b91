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

// WorkerPortClosed is sent while a new leader takes over the job. It reports that a TaskManager has
// not registered, and that the last known address of the job's worker on that TaskManager refuses
// connections. This means that the worker has exited.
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
	// Free is the total number of slots that the job could have, including those granted.
	Free int
	// The field Leave lists the TaskManagers that the job should move away from. Such a TaskManager is
	// being drained (emptied of all jobs), or is blocked (excluded after failures). The field Room is
	// the number of free slots on the other TaskManagers.
	Leave []string
	Room  int
	// LeaveBy has deadlines for the TaskManagers in Leave. The job may keep running on such a
	// TaskManager until the deadline. Meanwhile the hosts to which the job will move download the
	// job's state (the preload). If a TaskManager has no entry, the job leaves that TaskManager
	// without a preload.
	LeaveBy map[string]time.Time
	// Copies and NoSlot are indexed by slot. Copies[i] is the TaskManager that should keep the standby
	// copy of slot i, or "" if there is none. NoSlot[i] is true if that TaskManager has no free slot,
	// so that the subtasks of slot i could not restart there at present.
	Copies []string
	NoSlot []bool
}

// RelocateCopies reports that a TaskManager can't keep the standby copies of these slots.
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

// WorkerStarted reports that a worker has built the program and is ready for Deploy.
type WorkerStarted struct{ Worker }

// WorkerExited reports that a worker process has exited or could not be started.
type WorkerExited struct {
	TaskManager string
	ID          uint64
	Reason      string
	UserError   bool // the program is at fault
	Stalled     bool // the worker's start has made no progress within the deadline
	// Unresponsive is set if the worker was killed because it has not answered pings.
	Unresponsive bool
	Excused      bool // the restart strategy must not count this exit (Failure.Excused)
	// Stuck lists the subtasks that ignored their cancellation. It is set only if the worker was
	// killed because of them.
	Stuck []job.SubtaskID
	// If the user's program has caused the exit, the field Kind says how. The field Records lists the
	// input records that may have caused the exit. The graph uses neither field. They are for package
	// diagnosis, which looks for the record at which a job keeps failing (see diagnosis.WorkerEnded).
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
	PeerSilent  bool   // the worker named by Peer has not responded within the deadline
	Fatal       bool   // restarting will not help
	Excused     bool   // the restart strategy must not count this failure (Failure.Excused)
	Note        string // what is known about the record that caused the failure
	// Record is the input record at which an operator has failed, or nil. Package diagnosis uses it to
	// find the record at which a job keeps failing.
	Record *metapb.FailedRecord
}

// CancelJob reports that a client has cancelled the job.
type CancelJob struct{}

// FailRegions fails over all regions for a cause outside the subtasks, such as too many failed
// checkpoints.
type FailRegions struct {
	Reason  string
	Excused bool // the restart strategy must not count this failure (Failure.Excused)
}

// CheckpointCompleted reports that the job has completed a checkpoint, and that the next one is due
// at NextDue. The graph uses the event to measure for how long the job has made progress, because
// the restart strategy forgets old failures after enough progress (see endRun).
type CheckpointCompleted struct{ NextDue time.Time }

// RestartNow restarts the region with the index Region, because the cause of its failures was
// removed, for example by skipping a record. The event also ends the back-off of all regions, and
// makes the restart strategy forget the failures so far.
type RestartNow struct {
	Region int
	Reason string
}

// ResultPersisted reports that the job's terminal state is persisted (I6), so slots and workers can
// be released. The field State is FINISHED if the job has completed its final checkpoint. Otherwise
// the field repeats JobTerminal.State, which is FAILED or CANCELED.
type ResultPersisted struct{ State JobState }

// Rescale changes the job's parallelism. The field Graph is the job graph with the new parallelism.
// It must have the same plan of operators (job.Graph.Plan) as the current job graph.
//
// The graph first prepares slots and workers, and responds with RescaleReady or RescaleFailed. It
// skips that preparation if no region is deployed, or if the job has the requested parallelism
// already. The only response is then Rescaled.
type Rescale struct {
	Graph *job.Graph
	// Fewer, if true, lets the job run with fewer slots than Graph needs. The job scales up when
	// more slots become free.
	Fewer bool
	// Deadline is the time by which the rescale should be complete. If it is zero, the job is rescaled
	// without preloading its state.
	Deadline time.Time
}

// Preloaded is the response to RescalePreloads. It reports that the hosts of the job's next
// deployment have downloaded enough of the job's state, or that the job should stop waiting for
// these downloads.
type Preloaded struct{}

// PrepareHandOver prepares an upgrade, in which the job hands its state over to a successor job.
// While the job keeps running, it acquires the slots that the successor needs, and the workers in
// those slots preload the state. The field Graph is the job graph of the current program, but with
// the successor's parallelism. The response is HandOverReady. The job keeps these slots until it
// ends, or until AbandonChange.
type PrepareHandOver struct {
	Graph    *job.Graph
	Deadline time.Time // when the hand-over should be complete; zero means no preload
}

// ShortenHandOver replaces the deadline that PrepareHandOver has set for the hand-over of the job's
// state to a successor job. The event is ignored unless its Deadline is earlier than the current
// deadline.
type ShortenHandOver struct{ Deadline time.Time }

// AbandonChange cancels the preparation of an upgrade or of a rescale. If the field HandOver is
// set, it cancels the hand-over that PrepareHandOver has begun. Otherwise it cancels the rescale in
// progress. A rescale can't be cancelled any more once RescaleReady has been emitted.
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
