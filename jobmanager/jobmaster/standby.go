package jobmaster

import (
	"context"
	"fmt"

	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/proto/metapb"
)

// The new job of a blue/green upgrade starts as a standby: it has slots and workers, but no
// subtasks and no checkpoints. Preload makes its workers load the keyed state of the old job's
// checkpoints. The preloaded state is only a cache and is not persisted.
//
// After Promote, the job is deployed like any job that starts from a snapshot. A worker uses its
// preloaded state only if that gives the same result as restoring the snapshot from scratch
// (statebackend/backend/preload.go).

// Preload waits until the standby's workers are ready, makes them load the keyed state of the
// checkpoint at path, and returns when all have done so. Workers read only the state that they do
// not hold yet.
//
// The caller must keep the checkpoint from being deleted until its next call of Preload has
// returned. The caller may retry after an error, such as a lost worker. A new call makes a pending
// one fail. The error wraps jobcore.ErrNoStandby after the promotion, and operations.ErrEnded if the job is
// ending.
func (m *Master) Preload(ctx context.Context, path string) error {
	source, err := m.readSnapshot(ctx, path)
	if err != nil {
		return fmt.Errorf("read the checkpoint to preload: %w", err)
	}
	// Ignore the in-flight records of an unaligned checkpoint. The new program may not have the
	// edges that they belong to, and the old job's final checkpoint will not contain any.
	source.IgnoreInFlight()
	err = m.request(ctx, func(n uint64) jobcore.Event { return jobcore.PreloadStandby{Request: n, Source: source} })
	if err != nil {
		return fmt.Errorf("preload %s: %w", source.Path, err)
	}
	return nil
}

// Promote turns the standby into a regular job that starts from the checkpoint at path, as decided
// says (see jobcore.Promote). It returns once the promotion is persisted, and the subtasks are
// deployed immediately. Promote is idempotent for the same path, even across leaders. The error
// wraps jobcore.ErrNoStandby if the job was promoted with another path, and operations.ErrEnded if it ended
// as a standby.
//
// Promote does not change what the method Accepted returns, which is the job's entry without
// restore_from.
func (m *Master) Promote(ctx context.Context, path string, decided *metapb.JobRecord) error {
	source, readErr := m.readSnapshot(ctx, path)
	return m.request(ctx, func(n uint64) jobcore.Event {
		return jobcore.Promote{Request: n, Path: path, Source: source, Err: readErr, Decided: decided}
	})
}
