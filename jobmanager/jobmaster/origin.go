package jobmaster

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/proto/metapb"
)

// sourceState tells the coordinator how the job's checkpoints may depend on the snapshot that the
// job started from.
func sourceState(rec *metapb.JobRecord) coordinator.SourceState {
	switch {
	case rec.RestoreFrom == "" || rec.SourceReleased:
		return coordinator.SourceNone
	case rec.RestoreMode == metapb.RestoreMode_RESTORE_MODE_CLAIM,
		rec.RestoreMode == metapb.RestoreMode_RESTORE_MODE_LEGACY:
		return coordinator.SourceShared
	}
	return coordinator.SourceNoClaim
}

// acceptsLoss reports whether sinks may give up results of the checkpoint restored. The setting
// holds only for the snapshot that the job started from; its own checkpoints have higher ids.
func (m *Master) acceptsLoss(restored uint64) bool {
	return m.settings.Setting(config.AcceptLoss.Key) == "true" && m.source != nil &&
		restored == m.source.Metadata.GetCheckpointId()
}

// releaseSource records that the job no longer needs the snapshot that it started from. It is
// called when none of the job's checkpoints references files of other jobs any more. The job's
// clean-up waits until this change is persisted.
func (m *Master) releaseSource() {
	m.releasing = true
	rec := m.record
	m.loop.Go("release source", func(ctx context.Context) event {
		m.awaitClaimed(ctx, rec)
		return (*Master).persistRelease
	})
}

// awaitClaimed waits until the snapshot that the job started from is deleted, if the job was
// started in CLAIM mode. That way the snapshot is usually gone by the time clients see that the job
// has released it.
func (m *Master) awaitClaimed(ctx context.Context, rec *metapb.JobRecord) {
	if rec.RestoreFrom != "" && !rec.SourceReleased && rec.RestoreMode == metapb.RestoreMode_RESTORE_MODE_CLAIM {
		m.o.AwaitCollection(ctx)
	}
}

func (m *Master) persistRelease() {
	m.log.Info("the snapshot that the job was started from is not needed any more", "path", m.record.RestoreFrom,
		"mode", m.record.RestoreMode.String())
	rec := proto.CloneOf(m.record)
	rec.SourceReleased = true
	m.record = rec // later writes must include this change
	m.write(0, func(ctx context.Context) event {
		err := ha.UntilKnown(ctx, func() error { return m.o.Jobs.PutRecord(ctx, m.id, rec) })
		return func(m *Master) {
			m.releasing = false
			if err != nil { // the next leader retries
				m.log.Warn("the release of the snapshot that the job was started from could not be persisted",
					"cause", err)
				m.checkFenced(err)
			} else {
				m.state.Record = rec
				m.o.Leader.NeedsChanged()
			}
			m.maybeCleaned()
		}
	})
}
