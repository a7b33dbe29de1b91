package coordinator

import (
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Effect is an action that the JobMaster must execute. The types in this file implement it. The
// effects of one Step are executed in order. Those that have a result may run in the background,
// and the result is passed to Step as an event.
type Effect interface{ coordinatorEffect() }

// ReserveIDs reserves a range of checkpoint ids by persisting its upper limit, the field UpTo, in
// the HA store (I7). The result is IDsReserved.
type ReserveIDs struct {
	UpTo  stream.CheckpointID
	After time.Duration // delay before the transaction; 0 unless this is a retry
}

// Trigger injects the barrier into Roots, the subtasks that have no inputs. Delivery is not
// confirmed: if the message is lost, the checkpoint expires.
type Trigger struct {
	Barrier stream.Barrier
	Roots   []job.Execution
}

// DeferTimers asks the subtasks to postpone due timers if firing them would delay the barrier of
// checkpoint ID for a long time.
//
// The barrier itself can't carry this instruction. A subtask that fires timers causes back
// pressure, and the back pressure may keep the barrier from reaching that subtask. If the
// DeferTimers message is lost, the barrier waits until the timers have fired.
type DeferTimers struct {
	ID stream.CheckpointID
	To []job.Execution
}

// Abort tells the subtasks that checkpoints First to Last (both included) will not complete, so
// that they stop waiting for those barriers. It rolls nothing back: results that sinks have
// prepared are committed with the next checkpoint that completes.
type Abort struct {
	First, Last stream.CheckpointID
	To          []job.Execution
	Reason      string
}

// WriteMetadata encodes Metadata (metapb.EncodeMetadata) and stores it durably as Object in the
// job's checkpoint folder. The result is MetadataWritten.
type WriteMetadata struct {
	ID       stream.CheckpointID
	Object   string // "chk-7/_metadata"
	Metadata *metapb.CheckpointMetadata
}

// CommitPointer completes the checkpoint by persisting its pointer, the entry in the HA store that
// names its _metadata. The transaction is fenced and idempotent. The JobMaster sets Pointer.Path to
// the checkpoint's absolute path. The result is PointerCommitted.
type CommitPointer struct {
	ID      stream.CheckpointID
	Pointer *metapb.CheckpointPointer
	Delete  []stream.CheckpointID // pointers to delete in the same transaction
}

// ReadPointer checks with a linearizable read whether the HA store has the pointer of checkpoint
// ID. The read is delayed by the duration After. The result is PointerRead.
type ReadPointer struct {
	ID    stream.CheckpointID
	After time.Duration
}

// NotifyCompleted tells subtasks that checkpoint ID has completed, so that sinks commit everything
// they prepared for checkpoints up to ID. If Terminal is set, the subtasks then report Committed
// and finish.
//
// The message may be lost or repeated (I25). The next notification makes up for a lost one, because
// it covers all earlier checkpoints. The terminal checkpoint has no successor, so its notification
// is repeated until all subtasks have committed.
type NotifyCompleted struct {
	ID       stream.CheckpointID
	Terminal bool
	To       []job.Execution
	// Oldest is the oldest checkpoint that the job may still be restored from.
	Oldest stream.CheckpointID
	// ClosesPhase tells sources that wait between two of their phases that they may continue
	// (closing.go). It is set only in a second notification for the same checkpoint, which is sent
	// when all subtasks have committed that checkpoint.
	//
	// The field Released has the plan indexes of the operators for which subtasks may now stop
	// waiting. The subtasks have named these operators in PhaseReported.HeldFor. Released is set only
	// if ClosesPhase is set.
	ClosesPhase bool
	Released    []int
	// Paused lists the sources that must pause so that a join downstream can catch up, by their plan
	// indexes. Such a join still had results to emit when the checkpoint's barrier passed it. The
	// paused sources wait like a source between two phases, and continue when a later checkpoint has
	// closed a phase; see closing.go.
	Paused []int
}

// DeletePointers deletes checkpoint pointers from the HA store. The result is PointersDeleted. The
// checkpoints' files are deleted only after that. In the other order, a crash in between would
// leave a pointer to missing files (I12).
type DeletePointers struct {
	IDs   []stream.CheckpointID
	After time.Duration
}

// DeleteObjects deletes objects in the job's checkpoint folder. The result is ObjectsDeleted.
type DeleteObjects struct{ Names []string }

// ListObjects lists all objects in the job's checkpoint folder. The result is ObjectsListed.
type ListObjects struct{}

// RestoreFrom is the response to RestoreRequested. The job restores the checkpoint that Pointer
// names. If Pointer is nil, the job starts from the snapshot given at submission, or without state.
// Skipped lists newer checkpoints that are damaged; the JobMaster must log them.
//
// If Problem is set, the job must fail: it has checkpoints, but either none is usable, or falling
// back to an older one needs the user's consent. The first line of Problem is a summary, and
// further lines are details.
type RestoreFrom struct {
	Pointer  *metapb.CheckpointPointer
	Metadata *metapb.CheckpointMetadata
	Skipped  []Completed
	Problem  string
}

// SetTimer requests a Tick at At and replaces any earlier timer. The zero time cancels the timer.
type SetTimer struct{ At time.Time }

// FailJob reports that too many checkpoints have failed in a row. The job fails over as after any
// other failure.
type FailJob struct{ Reason string }

// CheckFolder checks whether the checkpoint folder exists. The result is FolderChecked.
type CheckFolder struct {
	Newest      stream.CheckpointID // the checkpoint that a restart would restore, or 0
	Incarnation job.Incarnation
	// Fail is the reason for a failover that waits for this check, or "" if none waits. Such a
	// failover is due when too many checkpoints have failed. The job fails over only if the check
	// finds the folder, because a restore needs that folder.
	Fail string
	// Restart holds a Refused response that the coordinator has not sent yet. The field is set if a
	// rescale has requested a checkpoint (CheckpointRequested.Restart) and could not get one. The
	// rescale restarts the job as soon as it gets the response. The coordinator therefore sends the
	// response only if the check shows that the job can be restored. Otherwise the coordinator queues
	// the request again.
	Restart Refused
}

// Finished reports that every subtask has committed the terminal checkpoint. The JobMaster persists
// the job's result and then sends JobEnded.
type Finished struct {
	Results []*metapb.Result // named results of all subtasks, merged and sorted by name
	Problem string           // why the results could not be read or merged, or ""
}

// CheckpointTaken is the response to a CheckpointRequested whose checkpoint has completed.
type CheckpointTaken struct {
	TriggerID string
	Pointer   *metapb.CheckpointPointer
	Metadata  *metapb.CheckpointMetadata
}

// Refused is the response to a CheckpointRequested that will not get a checkpoint.
type Refused struct {
	TriggerID string
	Reason    string
}

// Pinned is the response to a successful PinRequested. The JobMaster must persist the pin, and send
// Unpinned if that fails.
type Pinned struct {
	Pin     string
	Pointer *metapb.CheckpointPointer // the checkpoint's entry in the HA store, with Pin added
}

// PinRefused is the response to a PinRequested for a checkpoint that does not exist, is damaged, or
// is about to be deleted.
type PinRefused struct {
	ID  stream.CheckpointID
	Pin string
}

// DrainSources tells source subtasks to stop as if their input had ended. It is emitted again if
// the subtasks restart.
type DrainSources struct{ To []job.Execution }

// SourceReleased reports that the job no longer needs the snapshot that it was started from,
// because none of its retained checkpoints refers to that snapshot.
type SourceReleased struct{}

// LeadershipLost reports that another process leads. It is the coordinator's last effect.
type LeadershipLost struct{}

// CleanedUp reports that the clean-up after JobEnded is done. If Folder is set, nothing in the
// job's checkpoint folder is needed any more, and the whole folder may be deleted.
type CleanedUp struct{ Folder bool }

// Report passes an entry to the checkpoint history, the log and the metrics.
type Report struct{ Info Info }

// VerifyFile reads a file in the checkpoint storage, and checks each of its parts against the
// digest that the checkpoint has recorded. The result is FileVerified with the same Path.
type VerifyFile struct {
	Path string
	File *StoredFile
	// Urgent says that the file is read without the usual limit on the verification's read rate. It is
	// set if the file is suspect or a client has asked for the verification, because a stop, a rescale
	// or that client may be waiting for the result.
	Urgent bool
}

// Repair tells subtasks that the sorted runs with the ids in Runs are damaged in the checkpoint
// storage. In its next snapshot, each subtask writes the content of those runs again.
//
// A Repair without Runs asks each subtask that has all its state in memory to write all of it. The
// coordinator sends such a Repair in two cases.
//
// The first case is a stop with a savepoint and without drain. The stop's checkpoint is copied to
// the savepoint after the subtasks have ended. If that checkpoint listed an older file that is
// damaged, the copy would fail, and no subtask would be left to repair the file.
//
// The second case is a job that a new leader has adopted before the job's first checkpoint. The
// job's source snapshot may be gone, so the checkpoint must not depend on it (source.go).
type Repair struct {
	Runs []string
	To   []job.Execution
}

// Verdict reports a result of the verification or of a repair, or that the checkpoint folder is
// missing. The JobMaster logs the verdict, and adds it to the list of events that users see for the
// job.
type Verdict struct {
	Kind  VerdictKind
	Files []*metapb.DamagedFile // set for FoundDamaged and Repaired
}

// VerdictKind is the kind of a Verdict.
type VerdictKind string

// The kinds of verdicts.
const (
	ProvedWhole   VerdictKind = "proved whole"
	FoundDamaged  VerdictKind = "found damaged"
	Repaired      VerdictKind = "repaired"
	NotRepaired   VerdictKind = "not repaired"
	FolderMissing VerdictKind = "folder missing"
)

func (VerifyFile) coordinatorEffect()      {}
func (CheckFolder) coordinatorEffect()     {}
func (Repair) coordinatorEffect()          {}
func (Verdict) coordinatorEffect()         {}
func (ReserveIDs) coordinatorEffect()      {}
func (Trigger) coordinatorEffect()         {}
func (DeferTimers) coordinatorEffect()     {}
func (Abort) coordinatorEffect()           {}
func (WriteMetadata) coordinatorEffect()   {}
func (CommitPointer) coordinatorEffect()   {}
func (ReadPointer) coordinatorEffect()     {}
func (NotifyCompleted) coordinatorEffect() {}
func (DeletePointers) coordinatorEffect()  {}
func (DeleteObjects) coordinatorEffect()   {}
func (ListObjects) coordinatorEffect()     {}
func (RestoreFrom) coordinatorEffect()     {}
func (SetTimer) coordinatorEffect()        {}
func (FailJob) coordinatorEffect()         {}
func (Finished) coordinatorEffect()        {}
func (CheckpointTaken) coordinatorEffect() {}
func (Refused) coordinatorEffect()         {}
func (Pinned) coordinatorEffect()          {}
func (PinRefused) coordinatorEffect()      {}
func (DrainSources) coordinatorEffect()    {}
func (SourceReleased) coordinatorEffect()  {}
func (LeadershipLost) coordinatorEffect()  {}
func (CleanedUp) coordinatorEffect()       {}
func (Report) coordinatorEffect()          {}
