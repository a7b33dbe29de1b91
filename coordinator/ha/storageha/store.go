package storageha

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Options configure a Store.
type Options struct {
	StorageDir string // high-availability.storageDir, a path or a URL
	ClusterID  string
	// Beat is the interval of the leader's heartbeats and of a standby's polls. The default is 1 s
	// in a folder, and 3 s in an object store, where requests cost money.
	Beat time.Duration
	// Silence is the time without a heartbeat after which the leader is replaced. The default is
	// five times Beat.
	Silence time.Duration
	// Each is the number of entries between two snapshots; default 100.
	Each uint64
	// Index divides the log into blocks; default ha.DefaultIndex. All processes must use the same.
	Index ha.Index
	// Objects replaces the store at StorageDir in tests.
	Objects objstore.Store
}

const (
	beatFolder  = time.Second
	beatObjects = 3 * time.Second
	// requestTimeout bounds one read or transaction.
	requestTimeout = 10 * time.Second
	// compactTimeout bounds a compaction, which may write many megabytes.
	compactTimeout = time.Minute
	// snapshotEach is the default of Options.Each. A new leader reads about this many entries, and
	// they fit into one page of an object store's listing (1,000 names).
	snapshotEach = 100
	// maxListings limits how often one operation lists the log. A retry is needed if the log
	// changes concurrently, and for each wider scope.
	maxListings = 12
)

// Store implements ha.KV and ha.Election on a cluster's shared storage.
type Store struct {
	o  Options
	at string // location of the cluster's log, for messages
	// indexed is set if listings are costly. The Store then writes the index and avoids listings.
	indexed bool

	// lock is a mutex that can be acquired with a timeout. It is locked while it holds an item.
	lock       chan struct{}
	revision   atomic.Uint64 // highest known entry number
	writeError atomic.Pointer[error]

	wroteAt    atomic.Pointer[time.Time] // time of the last successful write, which renews the lease
	syncs      atomic.Uint64             // number of sync calls started
	queue      queue
	compacting atomic.Bool
	compacted  atomic.Uint64  // number of the snapshot of the last successful compaction
	background sync.WaitGroup // hedged requests and the compaction; started under the lock

	// The remaining fields are guarded by lock.
	objects         objstore.Store
	folder          fs.FileInfo // the folder that objects has open; nil in an object store
	state           state
	trusted         uint64    // entries up to this one are confirmed; see listing.next
	base            uint64    // number of the newest snapshot
	pending         *attempt  // the put whose result is unknown, or nil
	synced          uint64    // the last sync's number, as counted in syncs; 0 if it failed
	wentBack        error     // set permanently once a restored backup is detected
	tip             entry     // the newest known entry
	claimed         entry     // the entry that made the writer of tip the leader
	peeked          time.Time // when tip was last known to be the newest entry
	advanced        time.Time // when tip last changed
	standbyManagers []*metapb.LeaderRecord
	listed          time.Time // when standbyManagers was read
	steady          uint64    // the epoch in which standbyManagers was read and had not changed; or 0

	added     uint64 // the last block that this process has added to the index
	wrote     uint64 // the last entry that this process has written; 0 if it has attempted another since
	checked   uint64 // the last entry that this process has confirmed to be in the store
	checkedID string // id of that entry

}

var (
	_ ha.KV       = (*Store)(nil)
	_ ha.Election = (*Store)(nil)
)

// Location returns the folder that holds a cluster's HA metadata.
func Location(storageDir, clusterID string) string {
	return objstore.Join(storageDir, haFolder, folderOf(clusterID))
}

func folderOf(clusterID string) string {
	return strings.ReplaceAll(url.PathEscape(clusterID), "%", "=")
}

// haFolder contains one folder for each cluster.
const haFolder = "ha"

// Open opens the HA metadata of a cluster. It does not read the log yet.
func Open(o Options) (*Store, error) {
	at := Location(o.StorageDir, o.ClusterID)
	indexed := o.StorageDir == "" || ha.HasDeleteMarkers(at) // Options.Objects alone counts as a bucket
	var folder fs.FileInfo
	if o.Objects == nil {
		objects, err := objstore.Parse(at)
		if local, ok := objects.(*objstore.FS); ok && err == nil {
			if folder, err = os.Stat(local.Path()); err != nil {
				err = errors.Join(err, local.Close())
			}
		}
		if err != nil {
			return nil, fmt.Errorf("open the HA metadata of cluster %s: %w", o.ClusterID, err)
		}
		o.Objects = objects
	}
	o.Beat = cmp.Or(o.Beat, beatOf(at))
	o.Silence = cmp.Or(o.Silence, 5*o.Beat)
	o.Each = cmp.Or(o.Each, snapshotEach)
	o.Index = cmp.Or(o.Index, ha.DefaultIndex)
	return &Store{
		o: o, at: at, indexed: indexed, objects: o.Objects, folder: folder, lock: make(chan struct{}, 1),
	}, nil
}

func beatOf(location string) time.Duration {
	if objstore.IsLocal(location) {
		return beatFolder
	}
	return beatObjects
}

// Probe returns an error if the storage lacks the guarantees that the log needs. In a bucket it
// also registers the cluster for Find. Call it before any other method.
func (s *Store) Probe(ctx context.Context) error {
	if err := objstore.Probe(ctx, s.objects); err != nil || !ha.HasDeleteMarkers(s.at) {
		return err
	}
	return register(ctx, s.o.StorageDir, folderOf(s.o.ClusterID))
}

// Close waits for requests in progress and closes the store.
func (s *Store) Close() error {
	idle := make(chan struct{})
	go func() {
		s.lock <- struct{}{} // never released
		s.background.Wait()
		close(idle)
	}()
	select {
	case <-idle:
	case <-time.After(requestTimeout):
		return fmt.Errorf("close %s: a request does not end", s.at)
	}
	return objstore.Close(s.objects)
}

// result carries a function's return values between goroutines.
type result[T any] struct {
	value T
	err   error
}

// withLock calls f in a new goroutine while holding the Store's lock. If ctx ends first, withLock
// returns an error, and the lock is released when f returns.
func withLock[T any](ctx context.Context, s *Store, f func(context.Context) (T, error)) (T, error) {
	var none T
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	timeout := func() error {
		return fmt.Errorf("%s does not respond: %w", s.at, context.Cause(ctx))
	}
	select {
	case s.lock <- struct{}{}:
	case <-ctx.Done():
		defer cancel()
		return none, timeout()
	}
	done := make(chan result[T], 1)
	go func() {
		defer cancel()
		v, err := none, s.checkFolder(ctx)
		if err == nil {
			v, err = f(ctx)
		}
		<-s.lock
		done <- result[T]{v, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
	}
	select {
	case r := <-done: // f finished at the same time as ctx
		return r.value, r.err
	default:
		return none, timeout()
	}
}

// withCurrentState calls f under the lock, with s.state at least as new as the log was when the
// call began. Reads that wait for the lock together share one sync, so hundreds of them don't hold
// up writes.
func withCurrentState[T any](ctx context.Context, s *Store, what string, f func() (T, error)) (T, error) {
	before := s.syncs.Load()
	return withLock(ctx, s, func(ctx context.Context) (v T, err error) {
		if s.synced <= before {
			err = s.catchUp(ctx)
		}
		if err == nil {
			v, err = f()
		}
		if err != nil {
			return v, fmt.Errorf("%s: %w", what, err)
		}
		return v, nil
	})
}

// catchUp is like sync, but a leader usually needs no listing for it.
func (s *Store) catchUp(ctx context.Context) error {
	number := s.syncs.Add(1)
	s.synced = 0
	switch ok, err := s.isUnchanged(ctx); {
	case err != nil:
		return fmt.Errorf("read the HA metadata in %s: %w", s.at, err)
	case !ok:
		return s.sync(ctx)
	}
	s.synced = number
	return nil
}

// Get implements ha.KV.
func (s *Store) Get(ctx context.Context, key string) ([]byte, error) {
	return withCurrentState(ctx, s, "get "+key, func() ([]byte, error) {
		v, there := s.state.values[key]
		if !there {
			return nil, ha.ErrNotFound
		}
		return bytes.Clone(v), nil
	})
}

// List implements ha.KV.
func (s *Store) List(ctx context.Context, prefix string) ([]ha.Entry, error) {
	return withCurrentState(ctx, s, "list "+prefix, func() ([]ha.Entry, error) { return s.state.list(prefix), nil })
}

// Changed implements ha.KV.
func (s *Store) Changed(ctx context.Context) (uint64, error) {
	return withCurrentState(ctx, s, "read the last change", func() (uint64, error) { return s.state.changed, nil })
}

// Revision implements ha.KV.
func (s *Store) Revision() uint64 { return s.revision.Load() }

// Upkeep implements ha.KV. The leader compacts the log by itself, so Upkeep only reports a failed
// write.
func (s *Store) Upkeep(ctx context.Context) error {
	if err := s.writeError.Load(); err != nil {
		return *err
	}
	return nil
}
