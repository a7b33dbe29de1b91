package jobmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// A storage folder may be a copy, whose original still runs. This file detects that, and keeps the
// cluster away from the original's JobManagers and files (I56). lineage.Move has the changes to the
// HA metadata.

// storage returns the absolute path or the URL of the storage folder.
func (m *JobManager) storage() string { return submission.LocateSnapshot(m.cfg.Storage) }

// location returns the effective value of high-availability.location.
func (m *JobManager) location() string { return cmp.Or(m.cfg.Location, m.storage()) }

// readLocation returns the location for which the HA metadata was written, and reports whether that
// is this JobManager's. The location is nil for a new cluster.
func (m *JobManager) readLocation(ctx context.Context, jobs *ha.Jobs) (_ *metapb.Location, here bool, _ error) {
	if m.cfg.RestoreGuard == nil { // the metadata is in memory
		return nil, true, nil
	}
	l, err := jobs.Location(ctx)
	if err == nil && l == nil {
		l, err = m.inferLocation(ctx, jobs)
	}
	if l == nil {
		return nil, true, err
	}
	// A path as the location says that this is that folder. A mere name may have been copied with it.
	samePath := strings.Contains(l.Name, "/") ||
		slices.ContainsFunc(l.Paths, func(path string) bool { return ha.SameLocation(path, m.storage()) })
	return l, samePath && ha.SameLocation(l.Name, m.location()), err
}

// inferLocation finds the location of a cluster of release 0.2 or earlier, which did not record it.
// The storage folder is a copy if it has a job's checkpoint folder that the metadata names elsewhere,
// and none that the metadata names here. Otherwise only a name of the location shows a drill.
func (m *JobManager) inferLocation(ctx context.Context, jobs *ha.Jobs) (found *metapb.Location, _ error) {
	all, err := jobs.All(ctx)
	if err != nil || len(all) == 0 {
		return nil, err
	}
	home := &metapb.Location{Name: m.location(), Paths: []string{m.storage()}}
	if !strings.Contains(home.Name, "/") {
		home.Name = m.storage()
	}
	for _, s := range all {
		j, ok := withFolder(s)
		if !ok || s.Result != nil && len(s.Pointers) == 0 {
			continue
		}
		for above := j.Folder; above != objstore.Parent(above); {
			if above = objstore.Parent(above); ha.SameLocation(above, m.storage()) {
				home.Paths = append(home.Paths, above)
				return home, nil
			}
			at := objstore.Join(m.storage(), j.Folder[len(above):])
			if copied, err := hasObjects(ctx, at); err != nil {
				return nil, err
			} else if copied && !ha.SameLocation(at, j.Folder) {
				found = &metapb.Location{Name: above, Paths: []string{above}}
			}
		}
	}
	return cmp.Or(found, home), nil
}

func hasObjects(ctx context.Context, folder string) (bool, error) {
	store, err := objstore.OpenExisting(folder)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	defer objstore.Close(store)
	empty, err := objstore.IsEmpty(ctx, store)
	if err != nil {
		return false, err
	}
	return !empty, nil
}

// checkLocation runs before the process campaigns, and warns if it would hold the jobs.
func (m *JobManager) checkLocation(ctx context.Context) error {
	l, here, err := m.readLocation(ctx, ha.NewJobs(m.cfg.HA, nil))
	if err != nil {
		return err
	}
	if m.original.Store(here && !l.GetMoved()); !here {
		m.log.Warn("the storage folder is at another location, so this JobManager holds all jobs when it leads; if it is "+
			"the same folder under another mount, stop this JobManager and set "+config.Location.Key+" to the recorded one",
			"recorded", l.Name, "now", m.location())
	}
	return nil
}

// belongs reports whether the JobManager r runs at this location. A copy of the storage folder
// still names the JobManagers of the original. Those of release 0.2 and earlier give no location.
func (m *JobManager) belongs(r *metapb.LeaderRecord) bool {
	return m.cfg.RestoreGuard == nil || r.Location == "" && m.original.Load() || ha.SameLocation(r.Location, m.location())
}

// claimLocation runs after the election, and persists this JobManager's location. If the metadata
// was written for another one, it is rewritten first.
func (m *JobManager) claimLocation(ctx context.Context, jobs *ha.Jobs) (*metapb.Location, error) {
	l, here, err := m.readLocation(ctx, jobs)
	if err != nil || m.cfg.RestoreGuard == nil {
		return nil, err
	}
	put := func() error { return ha.UntilKnown(ctx, func() error { return jobs.PutLocation(ctx, l) }) }
	if l == nil {
		l = &metapb.Location{Name: m.location()}
	}
	if !here {
		l = &metapb.Location{Name: m.location(), Moved: true, MovingFrom: slices.Concat(l.MovingFrom, l.Paths)}
	}
	if !slices.Contains(l.Paths, m.storage()) {
		l.Paths = append(l.Paths, m.storage())
	}
	if err := put(); err != nil || len(l.MovingFrom) == 0 {
		return l, err
	}
	move, held := lineage.Move{From: l.MovingFrom, To: m.storage()}, 0
	if err := jobs.Inherit(ctx, func(all *ha.Metadata) {
		move.Apply(time.Now(), all)
		for _, s := range all.Jobs {
			if s.Result.Held {
				held++
			}
		}
	}); err != nil {
		return nil, err
	}
	m.log.Warn("the storage folder was copied or moved; its jobs are held; "+advice.ReleaseAllHeld().String(),
		"from", move.From[0], "to", m.location(), "jobs", held)
	l.MovingFrom = nil
	return l, put()
}

// inside reports whether a path is below the storage folder.
func (d *Dispatcher) inside(path string) bool {
	for at := submission.LocateSnapshot(path); ; at = objstore.Parent(at) {
		if same := ha.SameLocation(at, d.manager.storage()); same || at == objstore.Parent(at) {
			return same
		}
	}
}

// ownerOf tells which cluster the snapshot at path belongs to.
func (d *Dispatcher) ownerOf(ctx context.Context, path string, s retention.Snapshot) (retention.Owner, error) {
	if s.Cluster == "" {
		return retention.ThisCluster, nil
	}
	a, err := d.jobs.Acceptance(ctx, s.Job())
	return retention.OwnerOf(a, a == ha.Inherited && d.inside(path)), err
}

// ownFolders returns the folder settings with which a job continues the job before, if that was accepted
// at an earlier location and has folders outside the storage folder. The cluster's setting takes the
// place of such a folder, unless that is the same one. ownFolders also returns a message for each.
func (d *Dispatcher) ownFolders(ctx context.Context, before *metapb.JobRecord) (own map[string]string, notes []string, _ error) {
	if !d.location.GetMoved() {
		return nil, nil, nil
	}
	if a, err := d.jobs.Acceptance(ctx, before.JobId); err != nil || a != ha.Inherited {
		return nil, nil, err
	}
	own = map[string]string{}
	defaults := map[string]string{config.CheckpointDir.Key: "checkpoints", config.SavepointDir.Key: "savepoints"}
	for _, kv := range before.Config {
		if defaults[kv.Key] == "" || kv.Value == "" || d.inside(kv.Value) {
			continue
		}
		folder := d.manager.cfg.Settings[kv.Key]
		if folder == "" || ha.SameLocation(submission.LocateSnapshot(folder), submission.LocateSnapshot(kv.Value)) {
			folder = objstore.Join(d.manager.storage(), defaults[kv.Key])
		}
		own[kv.Key] = folder
		notes = append(notes, fmt.Sprintf("%s %s is not inherited, because it is outside the storage folder that was "+
			"copied or moved; unless -D sets it, it is %s", kv.Key, objstore.Redact(kv.Value), objstore.Redact(folder)))
	}
	return own, notes, nil
}

// replaceOutsideFolders applies ownFolders to rec, which has the effective settings of the job before.
func (d *Dispatcher) replaceOutsideFolders(ctx context.Context, before string, rec *metapb.JobRecord) error {
	own, _, err := d.ownFolders(ctx, &metapb.JobRecord{JobId: before, Config: rec.Config})
	rec.Config = slices.Clone(rec.Config)
	for i, kv := range rec.Config {
		if folder := own[kv.Key]; folder != "" {
			rec.Config[i] = &metapb.Setting{Key: kv.Key, Value: folder, Origin: config.OriginSubmission}
		}
	}
	return err
}
