package ha

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// guardVersion is the version of the restore guard's file format.
const guardVersion = 1

// GuardState is the content of the restore guard's file:
//
//	{"version":1,"incarnation":"…","epoch":7,"revision":120,"changed":118,"refused":""}
//
// The file is always replaced as a whole. Unknown fields are dropped, and a file with a higher
// version is refused.
type GuardState struct {
	Version int `json:"version"`
	// Incarnation and Epoch are copied from the ClusterRecord that the last leader wrote to the HA
	// store. Epoch is 0 if the first leader has not written a ClusterRecord yet.
	Incarnation string `json:"incarnation"`
	Epoch       uint64 `json:"epoch"`
	// Revision is a lower bound of the store's revision.
	Revision uint64 `json:"revision"`
	// Changed is a lower bound of the revision at which the metadata last changed, or 0 if that is
	// unknown. Revision alone is not enough: a restored store may have a higher revision than
	// before, although it lacks the changes since the backup.
	Changed uint64 `json:"changed"`
	// Refused is the reason why no JobManager may lead any more, or "".
	Refused string `json:"refused"`
	// Records names the HA store that holds the metadata: "" for etcd, or inStorage.
	Records string `json:"records,omitempty"`
}

// inStorage is the value of GuardState.Records for metadata in high-availability.storageDir.
const inStorage = "storage"

// Refusal is an error that explains why this JobManager must not lead.
type Refusal struct {
	Code   string // a stable code: STORE_WENT_BACK, OTHER_CLUSTER, OTHER_STORE
	Reason string
	Hints  []string
}

// Error implements error.
func (r *Refusal) Error() string { return r.Reason }

// RestoreGuard detects that the HA store does not hold the metadata that this cluster last wrote,
// because the store was restored from a backup, or because another cluster uses the same name in
// the same etcd. A leader that continued from such metadata would run jobs whose binaries it does
// not have, restore deleted checkpoints, or commit results twice.
//
// The guard is a file that tracks the progress of the metadata outside of the HA store. It is named
// mark-{cluster id}.json and lies next to the binaries in high-availability.storageDir, which all
// JobManagers share. Objects in an object store can't be replaced, so there each write creates
// mark-{cluster id}/{number}.json, and the highest number is current. If the metadata is in the
// storage folder too, a backup restores the guard along with it. In that case every JobManager,
// standbys included, also keeps a local copy in its data folder.
//
// To accept a rollback and continue with the metadata as it is, an administrator appends .forgotten
// to the name of the file, or creates the object mark-{cluster id}/forgotten. The cluster then gets
// a new incarnation id.
//
// The guard does not fence: a deposed leader may write it late, so Write ignores lower epochs and
// revisions. One kind of rollback goes undetected: it happens while no JobManager runs, and loses
// only changes made since the last Write.
//
// A cluster whose metadata is in memory has a nil RestoreGuard, for which every check passes.
type RestoreGuard struct {
	shared    guardLocation
	cluster   string
	storeType string        // see GuardState.Records
	dir       string        // high-availability.storageDir
	local     guardLocation // this JobManager's copy of the guard; nil unless the metadata is in the storage folder
	mu        sync.Mutex    // serializes updates of the file

	gaveUp atomic.Pointer[time.Time] // when OtherCluster last timed out
}

// OpenGuard returns the restore guard of a cluster whose metadata is in etcd. dir is
// high-availability.storageDir.
func OpenGuard(dir, clusterID string) *RestoreGuard {
	return &RestoreGuard{shared: locateGuard(dir, clusterID), cluster: clusterID, dir: dir}
}

// OpenGuardInStorage returns the restore guard of a cluster whose metadata is in
// high-availability.storageDir. Restoring that folder from a backup also restores the guard, so
// this JobManager keeps a local copy in its data folder, which the parameter data names.
func OpenGuardInStorage(dir, clusterID, data string) *RestoreGuard {
	f := OpenGuard(dir, clusterID)
	f.storeType, f.local = inStorage, locateGuard(data, clusterID)
	return f
}

// storeName names the HA store for messages.
func (f *RestoreGuard) storeName() string {
	if f.storeType == inStorage {
		return f.dir
	}
	return "etcd"
}

// Read returns the state of the shared guard, or nil if the guard does not exist.
func (f *RestoreGuard) Read() (*GuardState, error) {
	f.shared.invalidate()
	return readGuard(f.shared)
}

func readGuard(at guardLocation) (*GuardState, error) {
	b, err := at.read()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the restore guard: %w", err)
	}
	m := new(GuardState)
	if err := json.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("decode %s (%d bytes): %w", at, len(b), err)
	}
	if m.Version > guardVersion {
		return nil, fmt.Errorf("%s is of version %d, this program knows %d", at, m.Version, guardVersion)
	}
	return m, nil
}

// GuardObservation is the state of the guard just before the metadata was read. The metadata may be
// newer than this state, because a leader may have written in between, but it must not be older.
type GuardObservation struct {
	guard  *RestoreGuard
	shared *GuardState // the shared guard; nil if it did not exist
	local  *GuardState // this JobManager's copy; nil if it did not exist
	err    error       // the error from reading either of them
}

// Observe reads the guard. Call it before reading the metadata for Check: a guard that is read
// afterwards may already have been advanced by a newer leader.
func (f *RestoreGuard) Observe() *GuardObservation {
	if f == nil {
		return nil
	}
	l := &GuardObservation{guard: f}
	if l.shared, l.err = f.Read(); l.err == nil && f.local != nil {
		l.local, l.err = readGuard(f.local)
	}
	return l
}

// StoreState describes the HA store as a process found it after calling Observe.
type StoreState struct {
	Record   *metapb.ClusterRecord // nil if the store has none
	Changed  uint64                // revision at which the metadata last changed
	Revision uint64                // revision of the store; 0 if the process does not lead yet
}

// Check returns nil if a process may lead with the metadata that it found. Otherwise it returns a
// *Refusal, or the error from reading the guard.
func (l *GuardObservation) Check(found StoreState) error {
	if l == nil {
		return nil
	}
	if err := l.checkShared(found); err != nil || l.guard.local == nil {
		return err
	}
	return l.guard.checkLocal(l.local, found)
}

// checkLocal compares the metadata in the storage folder with m, this JobManager's copy of the
// guard.
func (f *RestoreGuard) checkLocal(m *GuardState, found StoreState) error {
	rec := found.Record
	switch {
	case m == nil || m.Epoch == 0 || f.shared.isForgotten():
		return nil
	case rec == nil: // the folder may just not be mounted, so don't persist this refusal
		r := f.rollbackRefusal("the store is empty, but this JobManager has seen metadata there")
		r.Hints = []string{
			"mount " + f.dir + ", if it is not", advice.BeginNewCluster(f.local.String()).String(),
		}
		return r
	case rec.Incarnation != m.Incarnation:
		return nil // an administrator has reset the guard, which starts a new incarnation
	case rec.LeaderEpoch < m.Epoch:
		return f.persistRefusal(*m, fmt.Sprintf("its last leader has epoch %d, but there was a leader with epoch %d",
			rec.LeaderEpoch, m.Epoch))
	case found.Changed < m.Changed:
		return f.persistRefusal(*m,
			fmt.Sprintf("its last change is entry %d, but there was an entry %d", found.Changed, m.Changed))
	}
	return nil
}

// checkShared compares the metadata with the guard that all JobManagers share.
func (l *GuardObservation) checkShared(found StoreState) error {
	f, m, rec := l.guard, l.shared, found.Record
	switch {
	case l.err != nil:
		return l.err
	case m != nil && m.Records != f.storeType:
		return f.wrongStore()
	case m == nil && (rec == nil || f.Forgotten()):
		return nil // a new cluster
	case m == nil:
		return f.checkNewCluster(rec)
	case m.Refused != "":
		return f.rollbackRefusal(m.Refused)
	case rec == nil && m.Epoch == 0:
		return nil // the first leader died before it wrote the ClusterRecord
	case rec == nil:
		return f.persistRefusal(*m, "the store is empty, but this cluster has written to it")
	case rec.Incarnation != m.Incarnation:
		return f.wrongCluster("this high-availability.storageDir belongs to a different cluster")
	case rec.LeaderEpoch < m.Epoch:
		return f.persistRefusal(*m, fmt.Sprintf("its last leader has epoch %d, but there was a leader with epoch %d",
			rec.LeaderEpoch, m.Epoch))
	case found.Changed < m.Changed:
		return f.persistRefusal(*m, fmt.Sprintf("its last change has revision %d, but there was one at %d",
			found.Changed, m.Changed))
	case found.Revision > 0 && found.Revision < m.Revision:
		return f.persistRefusal(*m,
			fmt.Sprintf("%s is at revision %d, but it was at %d before", f.storeName(), found.Revision, m.Revision))
	}
	return nil
}

// checkNewCluster handles a ClusterRecord that was found although Observe saw no guard. That is
// fine if the cluster's first leader started in between. A leader writes the guard before the
// ClusterRecord, so the guard must exist by now and name the same incarnation.
func (f *RestoreGuard) checkNewCluster(rec *metapb.ClusterRecord) error {
	m, err := f.Read()
	switch {
	case err != nil:
		return err
	case m == nil:
		return f.wrongCluster("this high-availability.storageDir has never been used with it")
	case m.Incarnation != rec.Incarnation:
		return f.wrongCluster("this high-availability.storageDir belongs to a different cluster")
	}
	return nil
}

// RecordRollback persists in the guard that the store has gone back to an earlier state, so that no
// JobManager leads from it again. It returns the *Refusal that reports the rollback.
func (f *RestoreGuard) RecordRollback(reason string) error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	m, err := f.Read()
	if err != nil {
		return err
	}
	return f.persistRefusal(*cmp.Or(m, new(GuardState)), reason)
}

// persistRefusal writes the reason for a detected rollback to the guard, and returns it as a
// *Refusal. If the reason were not persisted, a later process might miss the rollback: each
// election raises the store's revision, which eventually catches up with the revision in the guard.
func (f *RestoreGuard) persistRefusal(m GuardState, reason string) error {
	m.Refused = reason
	f.shared.invalidate() // a leader may have written since m was read
	return errors.Join(f.rollbackRefusal(reason), f.put(m))
}

// rollbackRefusal returns the error for a store that has gone back to an earlier state.
func (f *RestoreGuard) rollbackRefusal(reason string) *Refusal {
	return &Refusal{
		Code: "STORE_WENT_BACK",
		Reason: fmt.Sprintf("the HA metadata of cluster %s in %s is out of date: %s. "+
			"The store was restored from a backup or replaced, so no JobManager will lead from it",
			f.cluster, f.storeName(), reason),
		Hints: []string{
			"restore " + f.storeName() + " as it was when it was last used",
			f.shared.forgetHint(),
		},
	}
}

// wrongStore returns the error for a cluster whose metadata is in another HA store than the
// configured one.
func (f *RestoreGuard) wrongStore() *Refusal {
	actual, configured := "high-availability.storageDir", "etcd"
	hint := "to keep the metadata where it is, set high-availability.type=storage"
	if f.storeType == inStorage {
		actual, configured = configured, actual
		hint = "to keep the metadata where it is, start it without high-availability.type=storage"
	}
	return &Refusal{
		Code: "OTHER_STORE",
		Reason: fmt.Sprintf("cluster %s has its HA metadata in %s, but this JobManager is configured to use %s",
			f.cluster, actual, configured),
		Hints: []string{hint, advice.Help("cluster", "copy-records").For("or copy it, while no JobManager runs").String()},
	}
}

// wrongCluster returns the error for a store that holds the metadata of another cluster with the
// same name.
func (f *RestoreGuard) wrongCluster(why string) *Refusal {
	return &Refusal{
		Code:   "OTHER_CLUSTER",
		Reason: fmt.Sprintf("%s has the HA metadata of a cluster named %s, but %s", f.storeName(), f.cluster, why),
		Hints: []string{
			"to join that cluster, set high-availability.storageDir to the folder that its JobManagers share",
			"to start a separate cluster, give it another --cluster-id",
		},
	}
}

// forgottenSuffix is the suffix that an administrator appends to the guard's file name to disable
// the guard, so that the cluster continues with the metadata as it is.
const forgottenSuffix = ".forgotten"

// Forgotten reports whether an administrator has set the guard aside (see forgottenSuffix). If so,
// the next leader keeps the metadata but starts a new incarnation of the cluster. Workers that are
// still running don't belong to the new incarnation.
func (f *RestoreGuard) Forgotten() bool {
	if f == nil {
		return false
	}
	return f.shared.isForgotten()
}

// Begin creates the guard of a new cluster, before the ClusterRecord is persisted. It returns the
// cluster's incarnation id. That is the argument fresh, unless an earlier call has already stored
// an id in the guard.
func (f *RestoreGuard) Begin(fresh string) (string, error) {
	if f == nil {
		return fresh, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	m, err := f.Read()
	if err != nil {
		return "", err
	}
	if m != nil {
		return m.Incarnation, nil
	}
	return fresh, f.put(GuardState{Incarnation: fresh})
}

// Write updates the guard with the leader's epoch, the revision of the last change, and the
// revision of the store. It never lowers these numbers, because lower ones come from a deposed
// leader. If it returns a *Refusal, no process may lead any more.
func (f *RestoreGuard) Write(incarnation string, epoch, changed, revision uint64) error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	m, err := readGuard(f.shared)
	if err != nil {
		return err
	}
	next := GuardState{
		Incarnation: incarnation, Epoch: epoch, Changed: changed, Revision: revision, Records: f.storeType,
	}
	if m != nil {
		switch {
		case m.Incarnation != incarnation:
			return nil
		case m.Refused != "": // another process has detected a rollback since this one became leader
			return f.rollbackRefusal(m.Refused)
		case m.Epoch > epoch:
			return nil
		}
		next.Changed, next.Revision = max(m.Changed, changed), max(m.Revision, revision)
		next.Version = m.Version
		// Heartbeats raise the revision of a log in the storage folder, but losing them is harmless.
		same := next
		if f.storeType == inStorage {
			same.Revision = m.Revision
		}
		if *m == same {
			return f.copyToLocal(m)
		}
	}
	err = f.put(next)
	if err == nil && f.local != nil {
		err = writeGuard(f.local, next)
	}
	if err != nil || m != nil {
		return err
	}
	if err := f.shared.clearForgotten(); err != nil {
		return fmt.Errorf("remove the forgotten restore guard: %w", err)
	}
	return nil
}

// UpdateLocalCopy copies the shared guard to this JobManager's data folder, unless the local copy
// is already at least as new. Standbys call it, because a JobManager that has never led may be the
// first to see a restored or empty storage folder.
func (f *RestoreGuard) UpdateLocalCopy() error {
	if f == nil || f.local == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	m, err := readGuard(f.shared)
	if err != nil || m == nil || m.Epoch == 0 || m.Refused != "" || m.Records != f.storeType {
		return err
	}
	return f.copyToLocal(m)
}

// copyToLocal writes m to the local copy, if there is one and it is older.
func (f *RestoreGuard) copyToLocal(m *GuardState) error {
	if f.local == nil {
		return nil
	}
	local, err := readGuard(f.local)
	if err != nil || local != nil && local.Incarnation == m.Incarnation && m.Changed <= local.Changed {
		return err
	}
	return writeGuard(f.local, *m)
}

// ErrSlowListing means that OtherCluster has given up.
var ErrSlowListing = errors.New("listing the restore guards takes too long; " +
	"if the bucket is versioned, add a lifecycle rule that removes old versions and expired delete markers")

const (
	// otherClusterTimeout limits the listing of OtherCluster in a bucket, for which the leader waits.
	otherClusterTimeout = 5 * time.Second
	// otherClusterPause is the time after such a timeout in which OtherCluster does not try again.
	otherClusterPause = time.Hour
)

// OtherCluster returns the name of another cluster's guard in high-availability.storageDir, or ""
// if there is none. It has to skip all delete markers of this cluster's guard, so it may return
// ErrSlowListing.
func (f *RestoreGuard) OtherCluster(ctx context.Context) (string, error) {
	if f == nil {
		return "", nil
	}
	if HasDeleteMarkers(f.dir) {
		if at := f.gaveUp.Load(); at != nil && time.Since(*at) < otherClusterPause {
			return "", ErrSlowListing
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, otherClusterTimeout, ErrSlowListing)
		defer cancel()
	}
	store, err := objstore.OpenExisting(f.dir)
	if err != nil {
		return "", fmt.Errorf("look for other clusters in %s: %w", f.dir, err)
	}
	defer objstore.Close(store)
	for info, err := range store.List(ctx, guardPrefix) {
		if err != nil && errors.Is(context.Cause(ctx), ErrSlowListing) {
			now := time.Now()
			f.gaveUp.Store(&now)
			return "", ErrSlowListing
		} else if err != nil {
			return "", fmt.Errorf("look for other clusters in %s: %w", f.dir, err)
		}
		name, _, _ := strings.Cut(info.Name, "/")
		if strings.TrimSuffix(name, forgottenSuffix) != path.Base(f.shared.String()) {
			return name, nil
		}
	}
	return "", nil
}

// Forget sets the guard aside, as an administrator would by hand. The next leader continues with
// the metadata that it finds, in a new incarnation of the cluster.
func (f *RestoreGuard) Forget() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.shared.setAside(); err != nil {
		return fmt.Errorf("set the restore guard aside: %w", err)
	}
	return nil
}

// put replaces the shared guard with m.
func (f *RestoreGuard) put(m GuardState) error {
	m.Records = f.storeType
	return writeGuard(f.shared, m)
}

func writeGuard(at guardLocation, m GuardState) error {
	m.Version = guardVersion
	b, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode the restore guard: %w", err)
	}
	if err := at.write(append(b, '\n')); err != nil {
		return fmt.Errorf("write the restore guard: %w", err)
	}
	return nil
}
