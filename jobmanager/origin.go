package jobmanager

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// The snapshot that a job is started from is called its origin. Dispatcher.protect keeps the origin
// from being deleted; it is called before the origin is read, and released after the job is
// accepted. If the origin is a checkpoint of a running job, the JobMaster of the running job is
// also asked to keep it.

// protectOrigin protects the snapshot that a new job starts from, if any, from deletion, and
// gathers the facts about it.
func (d *Dispatcher) protectOrigin(ctx context.Context, s *start) error {
	rec := s.Record
	if s.from.Path != "" {
		s.from.Path = d.manager.resolve(s.from.Path, rec)
		release, err := d.protect(ctx, job.ID(rec.JobId), s.from.Path)
		if err != nil {
			return err
		}
		s.unprotect = release
	}
	err := d.compare(ctx, s)
	if err != nil || s.source == nil || s.Snapshot.Report.Err() != nil {
		return err
	}
	// Resolve the path again. If a symbolic link was being replaced during the first call of
	// resolve, the link was not followed, and the wrong path is protected from deletion.
	if d.manager.resolve(s.from.Path, rec) != s.from.Path {
		return api.NewError(api.ErrUnavailable, "SNAPSHOT_CHANGED", s.from.Path+" has changed while it was read", "try again")
	}
	if err := d.findUsers(ctx, s); err != nil {
		return err
	}
	// The files are checked after the pin, so that the owner can't delete any in between.
	s.Snapshot.Damage = s.source.CheckFiles(ctx, rec)
	return d.findMoved(ctx, s)
}

// resolve returns the folder of the snapshot at path, with symbolic links resolved. It does not
// resolve links that lead to a folder named in the settings of the cluster or of the job that rec
// describes (see submission.ResolveSnapshot).
func (m *JobManager) resolve(path string, rec *metapb.JobRecord) string {
	// Errors only leave folders out of the list below, so that links to them get resolved too.
	own, _ := submission.SettingsOfRecord(rec)
	cluster, _ := m.clusterSettings()
	var configured []string
	for _, dir := range []string{
		own.CheckpointDir, own.SavepointDir, cluster.CheckpointDir, cluster.SavepointDir, m.cfg.Storage,
	} {
		if dir != "" {
			configured = append(configured, dir)
		}
	}
	return submission.ResolveSnapshot(path, configured...)
}

// clusterSettings returns the job settings that result from the cluster's configuration alone.
func (m *JobManager) clusterSettings() (submission.Settings, error) {
	return submission.SettingsOf(m.cfg.Settings, &metapb.Plan{}, nil, m.cfg.Storage)
}

// findUsers finds out who else needs the origin, and has the job that owns it keep it.
func (d *Dispatcher) findUsers(ctx context.Context, s *start) error {
	src := s.source
	users, err := d.snapshotUsers(ctx)
	if err != nil {
		return err
	}
	store := d.snapshotView(ctx)
	s.Snapshot.Readers = users.StartedFrom(store, src.Path)
	if s.Record.RestoreMode == metapb.RestoreMode_RESTORE_MODE_CLAIM {
		s.Snapshot.Shared, err = d.isShared(ctx, src)
	}
	if err != nil || src.Metadata.SelfContained { // a savepoint belongs to no job
		return err
	}
	if owner := users.Owner(store, src.Path); owner != "" {
		// The owner may have just ended, and its clean-up may still delete the checkpoint, so wait
		// for the clean-up. A checkpoint that remains afterwards belongs to the user.
		if _, err := d.manager.awaitCleanUp(ctx, job.ID(owner)); err != nil {
			s.Snapshot.Owner = owner
			return d.pin(ctx, s)
		}
	}
	// Read the checkpoint again, because its job's clean-up may have deleted it in the meantime.
	if _, err := submission.ReadSnapshot(ctx, src.Path, nil); err != nil {
		return submission.SnapshotError(err)
	}
	return nil
}

// isShared reports whether another cluster may need src.
func (d *Dispatcher) isShared(ctx context.Context, src *submission.SnapshotSource) (bool, error) {
	owner, err := d.ownerOf(ctx, src.Path, retention.Snapshot{ID: src.ID, Cluster: src.Metadata.ClusterId})
	if err == nil && owner == retention.OtherCluster && !src.Metadata.SelfContained {
		return manifest.InUse(ctx, src.Base)
	}
	return owner == retention.Original, err
}

// pin asks the running job that owns the origin to keep it for as long as the new job needs it.
func (d *Dispatcher) pin(ctx context.Context, s *start) error {
	if s.Record.RestoreMode != metapb.RestoreMode_RESTORE_MODE_NO_CLAIM {
		return nil // the start is refused
	}
	f, err := tellMaster(ctx, d.manager, job.ID(s.Snapshot.Owner), func(m *jobmaster.Master) error {
		return m.Pin(ctx, s.source.Metadata.CheckpointId, job.ID(s.Record.JobId))
	})
	if f.ended != nil {
		err = fmt.Errorf("%w: it has just ended", jobcore.ErrNoCheckpoint)
	}
	if errors.Is(err, jobcore.ErrNoCheckpoint) {
		s.Snapshot.NotPinned = err
		return nil
	}
	return err
}

// findMoved finds out whether the origin was taken at an earlier location of the storage folder, and
// which task-owned files have not come with it.
func (d *Dispatcher) findMoved(ctx context.Context, s *start) error {
	if !d.location.GetMoved() {
		return nil
	}
	accepted, err := d.jobs.Acceptance(ctx, s.source.Metadata.JobId)
	if err != nil || accepted != ha.Inherited {
		return err
	}
	s.Snapshot.Moved = true
	s.Snapshot.Absent, err = s.source.AbsentOwned(ctx)
	return err
}
