package operations

import (
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/proto/metapb"
)

// Effect is an action that the Core's owner must execute. Effects are executed in order. The types
// in this file implement it.
type Effect interface{ operationsEffect() }

// Respond tells a client whether its operation was accepted, or withdrawn.
type Respond struct {
	Request uint64
	Problem error // nil if the operation is persisted
}

// Persist writes a new operation to the HA store, provided that its job has not ended. The response
// is Persisted.
type Persist struct{ Operation *metapb.Operation }

// TakeCheckpoint asks the coordinator for a checkpoint. The response is Taken or Refused.
type TakeCheckpoint struct {
	Wanted coordinator.CheckpointRequested
}

// AbortCheckpoint withdraws a TakeCheckpoint, which still responds with Taken or Refused.
type AbortCheckpoint struct{ Withdrawn coordinator.Withdrawn }

// Copy writes an operation's savepoint from the completed checkpoint that is pinned for it. It must
// tolerate files left by an earlier attempt. The response is Copied.
type Copy struct {
	Trigger  string
	From, To string
	Type     metapb.SnapshotType
	Identify bool // Copied must have the savepoint's id
}

// AbortCopy interrupts a Copy, which still responds with Copied.
type AbortCopy struct {
	Trigger string
	Discard bool // delete the incomplete savepoint before the response
}

// Rescale prepares slots and workers for the parallelism that the operation requests. The response
// is RescaleReady or RescaleFailed, or Rescaled if nothing needs to change.
type Rescale struct{ Operation *metapb.Operation }

// AbandonRescale gives up the rescale whose state is being preloaded. There is no response.
type AbandonRescale struct{}

// RescaleNow restarts the job at its new parallelism, after the rescale's checkpoint has completed
// or failed. The response is Rescaled.
type RescaleNow struct{}

// Dispose deletes the snapshot at Path unless a job needs it. Again is set if an earlier leader may
// already have deleted all or part of it. The response is Disposed.
type Dispose struct {
	Trigger string
	Path    string
	Again   bool
}

// Verify reads and checks the snapshot at Path. The response is Verified.
type Verify struct{ Trigger, Path string }

// PersistEnd writes the outcome of an operation and the related changes in one transaction, even if
// the job has ended. The response is EndPersisted.
type PersistEnd struct {
	Operation *metapb.Operation
	// Pointer is the HA entry of the operation's checkpoint, with the operation's pin removed. It
	// is nil if that entry does not change.
	Pointer *metapb.CheckpointPointer
	Intent  *metapb.Intent // the intent to cancel the job, or nil
	// Rescaled is true if the operation's parallelism must be persisted as the job's parallelism.
	Rescaled bool
	Forget   []string // trigger ids of old operations to delete
}

// Unpin tells the coordinator that an operation no longer needs its checkpoint for a copy.
type Unpin struct{ Unpinned coordinator.Unpinned }

// CancelJob cancels the job once a "cancel with savepoint" operation has written its savepoint.
// Intent is already persisted.
type CancelJob struct{ Intent *metapb.Intent }

func (Respond) operationsEffect()         {}
func (Persist) operationsEffect()         {}
func (TakeCheckpoint) operationsEffect()  {}
func (AbortCheckpoint) operationsEffect() {}
func (Copy) operationsEffect()            {}
func (AbortCopy) operationsEffect()       {}
func (Rescale) operationsEffect()         {}
func (AbandonRescale) operationsEffect()  {}
func (RescaleNow) operationsEffect()      {}
func (Dispose) operationsEffect()         {}
func (Verify) operationsEffect()          {}
func (PersistEnd) operationsEffect()      {}
func (Unpin) operationsEffect()           {}
func (CancelJob) operationsEffect()       {}
