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

// ReserveIDs persists that checkpoint ids up to UpTo may be used (I7). The result is IDsReserved.
type ReserveIDs struct {
	UpTo  stream.CheckpointID
	After time.Duration // delay before the request; set for a retry
}

// Trigger injects the barrier into Roots, the subtasks that have no inputs. Delivery is not
// confirmed: if the message is lost, the checkpoint expires.
type Trigger struct {
	Barrier stream.Barrier
	Roots   []job.Execution
}

// DeferTimers tells the subtasks to leave due timers until after the barrier of checkpoint ID, if
// firing them would delay that barrier for long. The barrier itself can't carry this request: a
// subtask that fires timers causes back pressure, which may keep the barrier from reaching the
// subtask. If the message is lost, the barrier waits for the timers.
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
// The message may be lost or repeated (I25). A later notification covers all earlier checkpoints,
// and that of the terminal checkpoint is repeated until all subtasks have committed.
type NotifyCompleted struct {
	ID       stream.CheckpointID
	Terminal bool
	To       []job.Execution
	// Oldest is the oldest checkpoint that the job may still be restored from.
	Oldest stream.CheckpointID
	// ClosesPhase marks a second notification for the same checkpoint, which asks for no commit. It
	// says that all records before the checkpoint's barrier have been processed, and that all subtasks
	// have committed the checkpoint, so the sources that wait for this may continue (closing.go).
	// Released has the plan indexes of the operators that now have the input that they needed first,
	// so that other sources need no longer wait for them (job.SourceDependency).
	ClosesPhase bool
	Released    []int
	// Paused has the plan indexes of the sources that must pause so that a join can emit its backlog
	// of results. They pause until a checkpoint has closed a phase; see closing.go.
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
	// Fail is the reason for a failover if too many checkpoints have failed, and "" otherwise. The job
	// fails over only if the folder exists, because it could not be restored otherwise.
	Fail string
	// Restart is a Refused response that is held back until the folder has been checked, or the zero
	// value. It answers a request with CheckpointRequested.Restart that has got no checkpoint. The job
	// restarts on that response, so the response is sent only if the job can be restored. Otherwise
	// the request is queued again.
	Restart Refused
}

// Finished reports that every subtask has committed the terminal checkpoint. The JobMaster persists
// the job's result and then sends JobEnded.
type Finished struct {
	Results []*metapb.Result // named results of all subtasks, merged and sorted by name
	Problem string           // why Results could not be merged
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

// VerifyFile reads a file in the checkpoint storage and compares its digests. The result is
// FileVerified with the same Path.
type VerifyFile struct {
	Path string
	File *StoredFile
	// Urgent lifts the rate limit, because operations wait for the result.
	Urgent bool
}

// Repair tells subtasks that the sorted runs with these ids are damaged in the checkpoint storage,
// so that their next snapshot writes the content of those runs again.
//
// A Repair without Runs asks each subtask that has all its state in memory to write all of it. The
// coordinator sends such a Repair in two cases. The first is a stop with a savepoint. If the stop's
// checkpoint listed a damaged older file, the copy to the savepoint would find the damage only
// after the subtasks, which could have repaired it, have ended. The second is a job that a new
// leader has adopted before its first checkpoint, whose source snapshot may be gone (source.go).
type Repair struct {
	Runs []string
	To   []job.Execution
}

// Verdict passes a result of the verification to the job's events and the log.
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
