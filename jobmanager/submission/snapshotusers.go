package submission

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend/objstore"
)

// SnapshotUsers are the jobs that have not ended, with the files that they need.
type SnapshotUsers struct {
	mu struct {
		sync.Mutex
		byID map[job.ID]usage
		// listed are the snapshots of the last List whose folders a search finds: their _metadata never changes.
		listed map[savepoint.Folder]*api.Snapshot
	}
}

// usage has the files that one job needs, which must not be deleted.
type usage struct {
	folder  string // of its checkpoints; "" = not known
	source  string // snapshot that it was started from; "" = none, or not needed any more
	claimed bool   // the job deletes source
}

// owns reports whether path is in the folder of the job's checkpoints.
func (n usage) owns(path string) bool {
	return n.folder != "" && strings.HasPrefix(path+"/", n.folder+"/")
}

// Put notes the needs of a job: the folder of its checkpoints ("" = not known) and the snapshot that it was started from ("" = none, or no longer needed).
// Claimed: the job deletes that snapshot.
func (u *SnapshotUsers) Put(id job.ID, folder, source string, claimed bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.mu.byID == nil {
		u.mu.byID = map[job.ID]usage{}
	}
	if folder != "" {
		folder = LocateSnapshot(folder)
	}
	u.mu.byID[id] = usage{folder, source, claimed}
}

// Remove forgets a job that has ended.
func (u *SnapshotUsers) Remove(id job.ID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.mu.byID, id)
}

// Owner is the job whose checkpoint folder contains path; "" if there is none.
func (u *SnapshotUsers) Owner(path string) job.ID {
	return u.find(func(_ job.ID, n usage) bool { return n.owns(path) })
}

// StartedFrom is a job other than but that still needs the snapshot at path; "" if none
// does.
func (u *SnapshotUsers) StartedFrom(path string, but job.ID) job.ID {
	return u.find(func(id job.ID, n usage) bool { return n.source == path && id != but })
}

// Needs reports whether a job still needs the snapshot at path that it was started from.
func (u *SnapshotUsers) Needs(id job.ID, path string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return path != "" && u.mu.byID[id].source == path
}

func (u *SnapshotUsers) find(is func(job.ID, usage) bool) job.ID {
	u.mu.Lock()
	defer u.mu.Unlock()
	for id, n := range u.mu.byID {
		if is(id, n) {
			return id
		}
	}
	return ""
}

// LocateSnapshot is the location of a folder that may be written otherwise.
func LocateSnapshot(folder string) string {
	at, err := objstore.Locate(folder)
	if err != nil {
		return folder // no snapshot can be opened there
	}
	return at
}

// Dispose deletes the savepoint at path, unless some job needs it. Again: that it is gone,
// or half gone, is the work of an earlier leader.
func (u *SnapshotUsers) Dispose(ctx context.Context, path string, again bool) *api.Error {
	s, err := savepoint.Open(ctx, path)
	if errors.Is(err, savepoint.ErrNotFound) { // or half gone
		if _, err = savepoint.Delete(ctx, path); err == nil || again && errors.Is(err, savepoint.ErrNotFound) {
			return nil
		}
	}
	if err != nil {
		return SnapshotError(err)
	}
	folder := s.Folder()
	if err := s.Close(); err != nil {
		return SnapshotError(err)
	}
	if id := u.StartedFrom(folder, ""); id != "" {
		return inUse(fmt.Sprintf("job %s was started from %s and still needs it", id, folder), "wait for its first checkpoints: weir describe "+string(id))
	}
	if id := u.Owner(folder); id != "" {
		return inUse(fmt.Sprintf("%s is a checkpoint of job %s, which has not ended", folder, id))
	}
	if _, err := savepoint.Delete(ctx, folder); err != nil {
		return SnapshotError(err)
	}
	return nil
}

func inUse(why string, hints ...string) *api.Error {
	return api.NewError(api.ErrConflict, "SNAPSHOT_IN_USE", why, hints...)
}

// CopySnapshot writes a savepoint from a completed checkpoint, and returns its size; see gets the progress of the copy.
func CopySnapshot(ctx context.Context, from, to string, t metapb.SnapshotType, see func(done, all uint64)) (uint64, error) {
	d, err := savepoint.Copy(ctx, from, to, t, savepoint.Progress(see))
	return uint64(d.Bytes), err
}
