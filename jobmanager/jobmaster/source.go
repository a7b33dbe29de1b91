package jobmaster

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// sourceState is the state of the source for the coordinator.
func sourceState(rec *metapb.JobRecord) coordinator.SourceState {
	switch {
	case rec.RestoreFrom == "" || rec.SourceReleased:
		return coordinator.SourceNone
	case rec.RestoreMode == metapb.RestoreMode_RESTORE_MODE_CLAIM, rec.RestoreMode == metapb.RestoreMode_RESTORE_MODE_LEGACY:
		return coordinator.SourceShared
	}
	return coordinator.SourceNoClaim
}

// sourceRetry is the pause before the job tries again to delete the snapshot that it was started
// from.
const sourceRetry = 10 * time.Second

// releaseSource begins when nothing refers any more to the snapshot that the job was started from. A snapshot that belongs to the job is deleted first, and
// only then recorded as released: after that nothing looks for its files. Until then the job is not cleaned up.
func (m *Master) releaseSource() {
	m.releasing = true
	m.deleteSource()
}

func (m *Master) deleteSource() {
	rec := m.record
	m.loop.Go("delete claimed snapshot", func(ctx context.Context) event {
		err := m.deleteClaimed(ctx, rec)
		return func(m *Master) { m.sourceDeleted(err) }
	})
}

// deleteClaimed deletes the snapshot that the job was started from, if it belongs to the job.
func (m *Master) deleteClaimed(ctx context.Context, rec *metapb.JobRecord) error {
	err := submission.DeleteClaimed(ctx, rec)
	if errors.Is(err, submission.ErrUndeletable) {
		m.log.Error("the job has claimed a snapshot that can't be deleted; delete its folder yourself", "path", rec.RestoreFrom, "cause", err)
		return nil
	}
	return err
}

func (m *Master) sourceDeleted(err error) {
	if err != nil {
		m.log.Warn("the snapshot that the job has claimed is not deleted yet; trying again", "path", m.record.RestoreFrom, "in", sourceRetry, "cause", err)
		m.loop.After(sourceRetry, (*Master).deleteSource)
		return
	}
	m.log.Info("the snapshot that the job was started from is not needed any more", "path", m.record.RestoreFrom, "mode", m.record.RestoreMode.String())
	rec := proto.CloneOf(m.record)
	rec.SourceReleased = true
	m.record = rec // later writes build on it
	m.write(0, func(ctx context.Context) event {
		err := ha.UntilKnown(ctx, func() error { return m.o.Jobs.PutRecord(ctx, m.id, rec) })
		return func(m *Master) {
			m.releasing = false
			if err != nil { // the next leader tries again
				m.log.Warn("the release of the snapshot that the job was started from is not on record", "cause", err)
				m.fenced(err)
			} else {
				m.o.Leader.SourceReleased(m, rec.RestoreFrom)
				m.state.Record = rec
			}
			m.maybeCleaned()
		}
	})
}
