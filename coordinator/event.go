package coordinator

import (
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Event is an input to Step. The types in this file implement it.
type Event interface{ coordinatorEvent() }

// Outcome is the result of a request to a store.
type Outcome uint8

// The outcomes of a request.
const (
	// OK means that the request succeeded; a write is durable.
	OK Outcome = iota + 1
	// Failed means that the request definitely had no effect.
	Failed
	// Unknown means that the request may have taken effect, or may still do so.
	Unknown
	// Fenced means that the request was rejected because another process is now the leader. The
	// coordinator then stops.
	Fenced
)

// ---- from the JobMaster ----

// TookOver is the first event. It carries the job's persisted checkpoint state, and is the zero
// value for a job that has none.
type TookOver struct {
	// Reserved is the highest checkpoint id that may have been used (JobState.CheckpointID).
	Reserved stream.CheckpointID
	// Completed are the retained checkpoints, ascending.
	Completed []Completed
	// Incarnation is the number of the job's latest persisted deployment, or 0 if the job has never
	// been deployed.
	Incarnation job.Incarnation
	// Source tells whether the job still needs the snapshot that it was started from.
	Source SourceState
	// Last is the trigger id of a savepoint that is to be the job's last snapshot
	// (CheckpointRequested.Last), or "" if there is none. No checkpoint is triggered while that
	// savepoint is being taken or copied.
	Last string
	// SubmittedAt is when the job was submitted. It determines when the job's first verification pass
	// is due.
	//
	// Integrity is the state of the verification that an earlier leader has persisted (see
	// Coordinator.Integrity), or nil if there is none.
	SubmittedAt time.Time
	Integrity   *metapb.Integrity
	// Ended is set if the job ended under an earlier leader; a JobEnded event then follows. That
	// leader may already have deleted files of the newest checkpoint in its clean-up. The coordinator
	// therefore does not verify the files, because it would report the deleted ones as damaged.
	Ended bool
}

// Completed is a completed checkpoint whose pointer is in the HA store.
type Completed struct {
	Pointer *metapb.CheckpointPointer
	// Metadata is the content of the checkpoint's _metadata, or nil if the checkpoint is damaged. A
	// damaged checkpoint is never restored. A restore that skips it reports it in RestoreFrom.Skipped.
	Metadata *metapb.CheckpointMetadata
	Problem  string // why Metadata is nil
}

// Deployed is sent after a deployment has been persisted and before its Deploy messages go out. The
// listed executions become the current attempts of their subtasks. The attempts that they replace
// are dead: no leader will adopt them, and their acks are ignored.
type Deployed struct {
	Graph      *job.Graph // the job graph at the deployed parallelism
	Executions []job.Execution
	StateIDs   []*metapb.StateID
	// NextStateID is the lowest state id that has never been assigned. A state id is the number that
	// identifies one named state of an operator (metapb.StateID).
	NextStateID uint32
	// Restored is the checkpoint that the executions start from, or 0 if there is none.
	Restored stream.CheckpointID
	// Diagnosing makes the first checkpoint after this restart wait for a whole interval. Normally
	// that checkpoint is triggered early. The field is set while the JobMaster looks for the cause of
	// repeated failures, such as a record that makes the job fail. An early checkpoint could complete
	// before the job reaches that record, and the job would then seem to have got past the failure.
	Diagnosing bool
}

// Kept is the event that protects the completed checkpoint ID from being subsumed while workers
// download its files ahead of a restore. Each Kept event replaces the previous one, and an event
// with ID 0 protects no checkpoint. The protection also ends when the terminal checkpoint
// completes. Unlike a pin, the protection is not persisted.
type Kept struct{ ID stream.CheckpointID }

// Adopted reports that attempts continue to run after they had lost contact with the leader. Either
// a new leader has taken them over, or they have reconnected after AttemptsLost. The coordinator
// tells them to abort the checkpoints that can no longer complete, and notifies them of the newest
// completed one again.
type Adopted struct {
	Graph       *job.Graph
	Executions  []job.Execution
	StateIDs    []*metapb.StateID
	NextStateID uint32
}

// SubtaskRunning reports that an attempt has restored its state and is reading its input.
// Checkpoints begin when all subtasks of the job are running.
type SubtaskRunning struct{ Execution job.Execution }

// AttemptsLost reports that attempts can no longer ack, because their region has failed or is being
// cancelled. Pending checkpoints are aborted.
type AttemptsLost struct {
	Executions []job.Execution
	Reason     string
}

// RestoreRequested asks which snapshot to restore. The coordinator responds with RestoreFrom as
// soon as no checkpoint is being committed to the HA store (I5). It does not respond once the job
// has finished.
type RestoreRequested struct {
	// Unusable lists the damage that was found since TookOver, such as a digest mismatch.
	Unusable []Damage
}

// Damage describes corruption that a subtask found in the checkpoint that it restored.
type Damage struct {
	ID     stream.CheckpointID // the checkpoint, or 0 for the snapshot that the job was started from
	Reason string              // a description of the damage that includes the file's name
	// Run and File identify the damaged file of keyed state. Run is the id of the sorted run that the
	// file belongs to, and File is the file's name. Both are "" if the file is unknown. Every
	// checkpoint that lists the file is damaged, including those completed since the restore.
	Run, File string
}

// Tick reports that the time requested by the last SetTimer effect has come. An early or late Tick
// does no harm.
type Tick struct{}

// CheckpointRequested requests a checkpoint outside of the periodic schedule. Kind is
// CheckpointBarrier, FullBarrier, SavepointBarrier or StopBarrier. For a savepoint or a stop, the
// checkpoint is pinned: it is not deleted until Unpinned arrives with the same TriggerID. The
// response is CheckpointTaken or Refused. If the job restarts before the response, the request
// stays pending. Repeating a pending TriggerID has no effect.
type CheckpointRequested struct {
	TriggerID string
	Kind      stream.BarrierKind
	// Drain applies to a stop. If it is set, the sources are first told to end, as if their input had
	// ended. The job then takes its terminal checkpoint, and the response names that checkpoint.
	Drain bool
	// Last says that this savepoint is to be the job's last snapshot, as when the job is cancelled
	// with a savepoint. Once the savepoint has been triggered, no further checkpoint is triggered.
	// Checkpoints resume if the savepoint fails, or when Unpinned reports that its copying has ended;
	// see Coordinator.paused.
	Last bool
	// Restart says that the caller will restart the job from its newest checkpoint as soon as any
	// response arrives, even Refused. A rescale sets this field. While the newest checkpoint is known
	// or suspected to be damaged or missing, such a restart could lose state. The coordinator
	// therefore withholds the response during that time (I53).
	Restart bool
	// Once, if true, tells the coordinator to refuse the request when its checkpoint expires, instead
	// of trying again. The flag is meant for requests that no client can withdraw, which could
	// otherwise be retried for ever.
	Once bool
	// Verify asks the coordinator to read and check all files of the newest checkpoint. If the job
	// has no checkpoint yet, the coordinator takes one first. The response CheckpointTaken is sent
	// only when the check has passed, and names the newest checkpoint.
	Verify bool
	// Copied is set for a stop whose checkpoint will be copied to a savepoint. Unless the stop drains
	// the sources, each subtask that has all its state in memory then writes that state in full. Its
	// snapshot thus lists no older file of keyed state, which might be damaged and make the copy
	// fail.
	Copied bool
	// LeaveTimers says that the barrier of this stop need not wait for due timers to fire. The job
	// that is started from the stop's snapshot fires those timers instead; see DeferTimers.
	LeaveTimers bool
}

// Withdrawn reports that the request with this TriggerID has been withdrawn. The coordinator
// cancels the request and responds with the effect Refused. The job keeps running.
//
// The event is ignored if the request's checkpoint can no longer be aborted. It is also ignored for
// a stop that can't be undone: a stop with drain, or a stop that has coincided with the end of the
// job's input.
type Withdrawn struct{ TriggerID, Reason string }

// Unpinned removes a pin, which has kept a checkpoint from being deleted. If the checkpoint was
// pinned to be copied to a savepoint, the event comes when the copying has ended and its result has
// been persisted. If the checkpoint was pinned so that another job could start from it, the event
// comes when that job no longer needs the checkpoint.
type Unpinned struct {
	ID        stream.CheckpointID
	TriggerID string
	// Keep says that checkpoint ID must be kept regardless of Retention. It is set if the job was
	// stopped with that checkpoint and no savepoint was written. The job can then be resumed only from
	// that checkpoint.
	Keep bool
}

// PinRequested asks the coordinator to keep checkpoint ID, because another job is about to start
// from it. The coordinator responds immediately, with the effect Pinned or PinRefused. The field
// Pin is the name of the pin. The checkpoint is kept until an Unpinned event arrives with that name
// in its TriggerID.
type PinRequested struct {
	ID  stream.CheckpointID
	Pin string
}

// JobEnded reports that the job's terminal state has been persisted (I6). The coordinator deletes
// the checkpoints that are not to be kept, and then emits CleanedUp.
type JobEnded struct {
	State string // FINISHED, FAILED or CANCELED
	// Discard is set if the new job of a blue/green upgrade has ended before it took over from the old
	// job. Such a job has published nothing, and no job may start from its checkpoints. The
	// coordinator therefore deletes them, regardless of Retention.
	Discard bool
	// Retain keeps the newest checkpoint regardless of Retention, because an upgrade starts the next
	// job from that checkpoint.
	Retain bool
}

// Stop shuts the coordinator down without any clean-up. It is sent when this process is no longer
// the leader, or is shutting down. The event does not stop the job. To stop the job, send
// CheckpointRequested instead.
type Stop struct{}

// ---- from the subtasks ----

// Acked reports that a subtask's snapshot is durable.
type Acked struct {
	ID        stream.CheckpointID
	Execution job.Execution
	// Operators are the snapshots of the subtask's chained operators. Each contains only this
	// subtask's state.
	Operators []*metapb.OperatorSnapshot
	// StillReads lists the files from which the subtask is still reading the in-flight records of the
	// restored checkpoint. These files must not be deleted, although they belong to no sorted run in
	// this ack. A file's name is relative to the job's checkpoint folder, or absolute if the file
	// belongs to another job.
	StillReads []string
	NewBytes   uint64
	Timings    Timings
	// Unverified reports that the ack lists restored state files that have not been read since the
	// restore, and so may be damaged.
	Unverified bool
	// Unrepaired is the reason why the subtask could not replace a damaged run after a Repair had
	// asked it to. The ack then still lists the damaged run. In all other cases Unrepaired is "".
	Unrepaired string
	// Passed is the id of a suspected poison record (a record that makes the job fail) that this
	// subtask has read before the barrier. Only a source sets the field, and it is "" if there is no
	// such record. If the checkpoint completes, it proves that the job has processed the record
	// without failing.
	Passed string
	// Backlog reports that the subtask's first operator is a join that has not yet emitted all results
	// of the records before the barrier; see closing.go.
	Backlog bool
}

// Timings are the stats of one subtask's part of a checkpoint. Durations are in nanoseconds.
type Timings struct {
	StartDelay, Alignment, Sync, Async, LongestStall int64
	Unaligned                                        bool   // the barrier overtook records, here or upstream
	ProcessedBytes                                   uint64 // bytes processed during the alignment of the barrier
}

// Declined reports that a subtask can't take part in checkpoint ID. Suspects names the files that
// the subtask has failed to read, as in ReadFailed. If ID is 0, the event only reports those files.
type Declined struct {
	ID        stream.CheckpointID
	Execution job.Execution
	Reason    string
	Suspects  *metapb.Suspects
}

// InputEnded reports that a subtask will get no more records and has passed the end of input
// downstream. The subtask reports it again after a restore.
type InputEnded struct{ Execution job.Execution }

// Committed reports that all sinks in a subtask have committed everything that they prepared for
// checkpoints up to ID.
type Committed struct {
	ID        stream.CheckpointID
	Execution job.Execution
}

// ---- results of effects ----

// IDsReserved is the result of ReserveIDs.
type IDsReserved struct {
	UpTo    stream.CheckpointID
	Outcome Outcome
}

// MetadataWritten is the result of WriteMetadata. Size and Digest describe the written object.
type MetadataWritten struct {
	ID      stream.CheckpointID
	Outcome Outcome
	Size    uint64
	Digest  []byte
	Problem string
}

// PointerCommitted is the result of CommitPointer.
type PointerCommitted struct {
	ID      stream.CheckpointID
	Outcome Outcome
	Problem string
}

// PointerRead is the result of ReadPointer. If Outcome is OK, Found reports whether the pointer
// exists. Failed and Unknown mean that the store could not be read.
type PointerRead struct {
	ID      stream.CheckpointID
	Outcome Outcome
	Found   bool
}

// PointersDeleted is the result of DeletePointers. The checkpoints' files may be deleted only if
// Outcome is OK.
type PointersDeleted struct {
	IDs     []stream.CheckpointID
	Outcome Outcome
}

// ObjectsDeleted is the result of DeleteObjects. A missing object counts as deleted. Failed
// deletions are retried.
type ObjectsDeleted struct {
	Names   []string
	Outcome Outcome
}

// ObjectsListed is the result of ListObjects.
type ObjectsListed struct {
	Names   []string // relative to the job's checkpoint folder
	Outcome Outcome
}

// FileVerified is the result of VerifyFile. If the file is intact, Problem is "". If the file is
// corrupt or missing, both Problem and Damaged are set. If the checkpoint storage was unavailable,
// Problem is set and Damaged is false.
type FileVerified struct {
	Path    string
	Damaged bool
	Problem string
}

// ReadFailed reports that some reader of snapshots has failed to read a file, for example while
// copying a checkpoint to a savepoint. If Suspects names a run or a file of the newest checkpoint,
// the coordinator verifies those files. Otherwise the event has no effect.
type ReadFailed struct{ Suspects *metapb.Suspects }

// SourceFound reports that the snapshot that the job was started from is readable and has all its
// files.
type SourceFound struct{}

// FolderChecked is the result of CheckFolder.
type FolderChecked struct {
	CheckFolder
	Missing       bool // the folder does not exist
	NewestMissing bool // the _metadata of checkpoint CheckFolder.Newest can't be found
}

func (FolderChecked) coordinatorEvent()       {}
func (SourceFound) coordinatorEvent()         {}
func (ReadFailed) coordinatorEvent()          {}
func (FileVerified) coordinatorEvent()        {}
func (ObjectsListed) coordinatorEvent()       {}
func (TookOver) coordinatorEvent()            {}
func (Deployed) coordinatorEvent()            {}
func (Adopted) coordinatorEvent()             {}
func (SubtaskRunning) coordinatorEvent()      {}
func (AttemptsLost) coordinatorEvent()        {}
func (RestoreRequested) coordinatorEvent()    {}
func (Tick) coordinatorEvent()                {}
func (CheckpointRequested) coordinatorEvent() {}
func (Kept) coordinatorEvent()                {}
func (Unpinned) coordinatorEvent()            {}
func (Withdrawn) coordinatorEvent()           {}
func (PinRequested) coordinatorEvent()        {}
func (JobEnded) coordinatorEvent()            {}
func (Stop) coordinatorEvent()                {}
func (Acked) coordinatorEvent()               {}
func (Declined) coordinatorEvent()            {}
func (InputEnded) coordinatorEvent()          {}
func (Committed) coordinatorEvent()           {}
func (IDsReserved) coordinatorEvent()         {}
func (MetadataWritten) coordinatorEvent()     {}
func (PointerCommitted) coordinatorEvent()    {}
func (PointerRead) coordinatorEvent()         {}
func (PointersDeleted) coordinatorEvent()     {}
func (ObjectsDeleted) coordinatorEvent()      {}
