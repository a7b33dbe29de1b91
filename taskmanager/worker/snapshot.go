package worker

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
)

// resolver returns task.Options.Resolve for all subtasks of d, or nil if d contains their state.
// The first subtask that calls it reads the _metadata and the others wait, so it is read once and
// not by the loop. If that read fails, they try it themselves.
func resolver(d *weirpb.Deploy) func(context.Context, []*weirpb.RestoredOperator) error {
	ref := d.Snapshot
	if ref == nil {
		return nil
	}
	read := make(chan *metapb.CheckpointMetadata, 1) // acts as a lock and holds the metadata, or nil before it is read
	read <- ref.Metadata
	return func(ctx context.Context, operators []*weirpb.RestoredOperator) (err error) {
		if len(operators) == 0 {
			return nil
		}
		var m *metapb.CheckpointMetadata
		select {
		case m = <-read:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if m == nil {
			m, err = readSnapshot(ctx, ref)
		}
		read <- m
		if err != nil {
			file := objstore.Join(ref.Folder, ref.Name)
			if errors.Is(err, statebackend.ErrCorrupt) || errors.Is(err, objstore.ErrNotFound) {
				err = statebackend.Suspect("", file, err)
			}
			return fmt.Errorf("read operator state from %s: %w", file, err)
		}
		if err := restore.Resolve(operators, m); err != nil {
			return fmt.Errorf("%w: %w", statebackend.ErrCorrupt, err)
		}
		return nil
	}
}

// readSnapshot returns ErrCorrupt or ErrNotFound only if the snapshot is damaged. The JobManager
// then looks for an older one; after other errors it tries this one again.
func readSnapshot(ctx context.Context, ref *weirpb.SnapshotRef) (*metapb.CheckpointMetadata, error) {
	store, err := objstore.OpenShared(ref.Folder)
	if err != nil {
		return nil, err
	}
	file, err := objstore.Get(ctx, store, ref.Name, metapb.MaxMetadataSize)
	if err = errors.Join(err, objstore.Close(store)); err != nil {
		return nil, err
	}
	m, err := metapb.DecodeMetadata(file)
	if errors.Is(err, metapb.ErrMetadataVersion) {
		return nil, err
	}
	if err == nil {
		err = restore.MapUIDs(m, ref.UidMap)
	}
	if err == nil && restore.Checksum(m) != ref.Checksum {
		err = errors.New("the file was replaced after the JobManager had read it")
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", statebackend.ErrCorrupt, err)
	}
	return m, nil
}
