package jobmaster

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// This file keeps each Deploy message below the size limit, using the rules in restore.Delivery.
// State that is too large to be delivered to workers is refused as early as possible. It is checked
// when a checkpoint is taken, and by package jobcore at a rescale and before a deployment.

// checkpointCheck returns a function that checks the size of a new checkpoint. The function returns
// an error if the checkpoint's state would be too large to deliver to a worker on the TaskManager
// with the most slots. It may be called from any goroutine.
//
// A job's final checkpoint always passes: the user needs it to restart the job with a program or a
// storage setting that supports state this large. The size is checked later, when a job starts from
// the checkpoint.
func (m *Master) checkpointCheck(meta *metapb.CheckpointMetadata) func() error {
	d, graphs := m.core.Delivery(m.o.MaxSlots()), slices.Compact([]*job.Graph{m.graph.Job(), m.graph.Wanted()})
	options := restore.Options{Folder: m.CheckpointFolder()}
	return func() error {
		if kind := stream.BarrierKind(meta.Kind); kind == stream.TerminalBarrier || kind == stream.StopBarrier {
			return nil
		}
		for _, g := range graphs {
			if err := d.Check(meta, g, options); errors.Is(err, restore.ErrTooLarge) {
				return err
			}
		}
		return nil
	}
}

// readSnapshot reads a savepoint, or another job's checkpoint, that the workers are to restore. With
// the storage jobmanager they share no folder with the JobManager, so it also reads the state for
// them. It runs outside the loop.
func (m *Master) readSnapshot(ctx context.Context, path string) (*submission.SnapshotSource, error) {
	source, err := submission.ReadSnapshot(ctx, path, m.accepted.UidMap)
	if err == nil && m.settings.AllInline {
		err = source.Embed(ctx, m.plan)
	}
	return source, err
}

// stateAttacher returns a function that adds the restored state to a Deploy.
func (m *Master) stateAttacher() func(*weirpb.Deploy) {
	snapshot := m.core.Snapshot()
	parts := map[job.SubtaskID]restore.Subtask{}
	for _, s := range snapshot.Subtasks {
		parts[s.ID] = s
	}
	meta := snapshot.Metadata
	stored := sync.OnceValue(func() *weirpb.SnapshotRef {
		ref := &weirpb.SnapshotRef{
			Folder: m.CheckpointFolder(), Name: streamID(meta.CheckpointId).String() + "/" + metapb.MetadataFile,
			Checksum: restore.Checksum(meta),
		}
		if snapshot.Foreign {
			ref.Folder, ref.Name, ref.UidMap = snapshot.Pointer.Path, metapb.MetadataFile, m.core.Record().UidMap
		}
		return ref
	})
	return func(d *weirpb.Deploy) { m.core.Delivery(0).Attach(d, meta, parts, stored) }
}
