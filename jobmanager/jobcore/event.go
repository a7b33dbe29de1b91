package jobcore

import (
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/preload"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Event is an input of the Core: an Event of one of its state machines, or
// one of the events in this file. An event with the field Request is answered by an
// operations.Respond with that number.
type Event any

// Loaded reports that the job's checkpoints have been read. The job does nothing before it.
type Loaded struct{ Completed []coordinator.Completed }

// SourceRead is the result of reading the snapshot that a job without checkpoints was started from. The
// shell tries again for as long as Core.NeedsSource reports true.
//
// If the job was never deployed, a result with Source or Lost must precede Loaded, because the job continues
// the ids of the snapshot. Otherwise Loaded comes first and must not wait for it: running subtasks are adopted
// whatever has become of the snapshot, and only a restart needs it.
type SourceRead struct {
	Source  *submission.SnapshotSource // nil if its metadata can't be read
	Problem string                     // why it or one of its files can't be read, or ""
	Lost    bool                       // Source is nil, and not because its store is unavailable
}

// Cancel cancels the job. The response follows when Intent is persisted, and no subtask is
// cancelled before that.
type Cancel struct {
	Request uint64
	Intent  *metapb.Intent
}

// Pin keeps a checkpoint from being deleted, because the job By is about to start from it. The
// response follows when the pin is persisted.
type Pin struct {
	Request    uint64
	Checkpoint stream.CheckpointID
	By         job.ID
}

// Unpin releases the pins of the job By.
type Unpin struct{ By job.ID }

// Promote turns a standby into a regular job that starts from the checkpoint at Path. The response
// follows when that is persisted. Source is the checkpoint, and Err the error from reading it. Err
// is ignored if the job was already promoted with Path, because it may have deleted the checkpoint.
type Promote struct {
	Request uint64
	Path    string
	Source  *submission.SnapshotSource
	Err     error
	// Decided is the job's entry in the verdict on this start. The job takes the restore mode, the kept
	// state and the warnings from it.
	Decided *metapb.JobRecord
}

// PreloadStandby makes the workers of a standby load the keyed state of Source, a checkpoint of the old
// job. The response follows when all have done so.
type PreloadStandby struct {
	Request uint64
	Source  *submission.SnapshotSource
}

// Skip skips the named record, whose id must be ID, and restarts the region that reads it. The
// response follows when the skip is persisted.
type Skip struct {
	Request        uint64
	ID, By, Reason string
}

// DamageFound reports that an attempt could not restore its checkpoint.
type DamageFound struct{ coordinator.Damage }

// Written is the result of a Write. Err is nil if Value is persisted.
type Written struct {
	Write
	Err error
}

// Collected is the result of AwaitCollection.
type Collected struct{}

// Effect is an output of the Core: an Effect of one of its state machines, a
// taskmanagers.PlacementEvent for the blocklist, or one of the effects in this file.
type Effect any

// Write persists Value in the HA store, and retries until the outcome is known. The result is
// Written. Value is a *metapb.Incarnation, Intent, JobResult, JobRecord, Operation, Diagnosis or
// Skip, a *metapb.CheckpointPointer with changed pins, or an ha.OperationEnd.
//
// Writes must be applied in order, also with coordinator.ReserveIDs and CommitPointer. Only that of
// a skip may be reordered. The write of a result must be retried until it succeeds.
type Write struct {
	Value any
	then  func(error)
}

// Deploy follows an execgraph.Deploy, and completes it. Skips are the records that the new attempts
// drop, and Diagnosis tells whether they replay carefully.
type Deploy struct {
	Incarnation job.Incarnation
	Attempt     job.Attempt
	Executions  []execgraph.Execution
	Skips       []*metapb.Skip
	Diagnosis   *metapb.Diagnosis
}

// Preload follows a preload.Round, and completes it with the state of each subtask. Each worker's
// response is a preload.Loaded.
type Preload struct {
	Round    preload.Round
	Metadata *metapb.CheckpointMetadata
	Parts    map[job.SubtaskID]restore.Subtask
}

// AwaitCollection waits until the snapshot that the job has claimed is deleted, or for a timeout.
// That way it is usually gone when clients see that the job has released it. The result is Collected.
type AwaitCollection struct{}

// NeedsChanged reports that the job needs fewer files of other jobs, or may have pins from the time
// of an earlier leader.
type NeedsChanged struct{}

// RescaleBegins reports that a requested rescale to Graph has been accepted.
type RescaleBegins struct{ Graph *job.Graph }

// Note adds an entry to the job's events.
type Note struct{ api.Event }

// CleanUp is the last effect. The shell deletes the job's remaining files, which are all of them if
// Folder is set, and then persists that the job is cleaned up.
type CleanUp struct{ Folder bool }
