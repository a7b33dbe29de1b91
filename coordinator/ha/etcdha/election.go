package etcdha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// The election uses the same keys as etcd's concurrency.Election: each candidate puts leader/{lease
// id} under its lease, and leads when no older key exists. The library itself is not used, because
// a campaign must end when its lease expires, must be cancellable while etcd is unresponsive, and
// must continue when the watched revision has been compacted.

// leaderFolder is the prefix of the election keys.
const leaderFolder = "leader/"

// revokeTimeout limits an attempt to revoke a lease. If that fails, the lease expires by itself.
const revokeTimeout = 2 * time.Second

// staleKeys holds the election keys that this process failed to delete when it resigned. Its next
// campaign deletes them, instead of waiting for their leases to expire.
type staleKeys struct {
	mu   sync.Mutex
	keys []string
}

func (l *staleKeys) add(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keys = append(l.keys, key)
}

func (l *staleKeys) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.keys)
}

func (l *staleKeys) deleted(keys []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keys = slices.DeleteFunc(l.keys, func(k string) bool { return slices.Contains(keys, k) })
}

// Campaign implements ha.Election.
func (s *Store) Campaign(ctx context.Context, self *metapb.LeaderRecord) (ha.Leadership, error) {
	if s.wentBack.Load() {
		return nil, fmt.Errorf("campaign: %w", ha.ErrWentBack)
	}
	value, err := proto.Marshal(self)
	if err != nil {
		return nil, fmt.Errorf("marshal the leader address: %w", err)
	}
	lease, err := s.grant(ctx)
	if err != nil {
		return nil, fmt.Errorf("get a lease from etcd: %w", cmp.Or(context.Cause(ctx), err))
	}
	l := &leadership{store: s, lease: lease, key: fmt.Sprintf("%s%s%x", s.prefix, leaderFolder, lease.id)}
	cctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	go func() { // end the campaign if its lease expires
		select {
		case <-lease.done:
			end(errSessionEnded)
		case <-cctx.Done():
		}
	}()
	if err := l.win(cctx, string(value)); err != nil {
		err = cmp.Or(context.Cause(cctx), err) // before withdraw, which ends the lease
		l.withdraw()
		return nil, fmt.Errorf("campaign: %w", err)
	}
	return l, nil
}

type leadership struct {
	store    *Store
	lease    *lease
	key      string
	revision int64
}

// win puts the election key and waits until it is the oldest one.
func (l *leadership) win(ctx context.Context, value string) error {
	s := l.store
	left := s.stale.all()
	ops := []clientv3.Op{clientv3.OpPut(l.key, value, clientv3.WithLease(l.lease.id))}
	for _, k := range left {
		ops = append(ops, clientv3.OpDelete(k))
	}
	rctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	before := s.revision.Load()
	r, err := s.client.Txn(rctx).If(clientv3.Compare(clientv3.CreateRevision(l.key), "=", 0)).Then(ops...).Commit()
	switch {
	case err != nil:
		return err
	case !r.Succeeded: // impossible, because the key contains the id of a new lease
		return fmt.Errorf("%s already exists", l.key)
	}
	if err := s.observe(before, r.Header); err != nil {
		return err
	}
	s.stale.deleted(left)
	l.revision = r.Header.Revision
	for {
		older, at, err := l.predecessor(ctx)
		if err != nil || older == nil {
			return err
		}
		if err := l.awaitDeletion(ctx, older, at); err != nil {
			return err
		}
	}
}

// predecessor returns the election key that was created just before this candidate's, or nil if
// there is none. It also returns the revision of the read.
func (l *leadership) predecessor(ctx context.Context) (candidate *mvccpb.KeyValue, at int64, err error) {
	s := l.store
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	before := s.revision.Load()
	r, err := s.client.Get(ctx, s.prefix+leaderFolder,
		append(clientv3.WithLastCreate(), clientv3.WithMaxCreateRev(l.revision-1))...)
	if err != nil {
		return nil, 0, err
	}
	if err := s.observe(before, r.Header); err != nil || len(r.Kvs) == 0 {
		return nil, 0, err
	}
	return r.Kvs[0], r.Header.Revision, nil
}

// watchRetryDelay is the delay after a watch has broken.
const watchRetryDelay = 100 * time.Millisecond

// awaitDeletion waits until the election key of an older candidate is deleted. It watches the
// revisions after the given one. It also returns nil if the watch breaks or its revision is
// compacted, so the caller must read the keys again.
func (l *leadership) awaitDeletion(ctx context.Context, older *mvccpb.KeyValue, at int64) error {
	wctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel()
	watch.Go(func() { l.store.revokeOnExit(wctx, older) })
	watch.Go(func() {
		select {
		case <-l.store.membersChanged:
			cancel()
		case <-wctx.Done():
		}
	})
	for r := range l.store.client.Watch(wctx, string(older.Key), clientv3.WithRev(at+1)) {
		if r.Err() != nil {
			break
		}
		for _, e := range r.Events {
			if e.Type == clientv3.EventTypeDelete {
				return nil
			}
		}
	}
	cancel()
	select {
	case <-time.After(watchRetryDelay):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// withdraw removes the election key on a best-effort basis.
func (l *leadership) withdraw() {
	ctx, cancel := context.WithTimeout(context.Background(), revokeTimeout)
	defer cancel()
	_ = l.Resign(ctx) // if this fails, the lease expires by itself
}

// Epoch implements ha.Leadership.
func (l *leadership) Epoch() ha.Epoch { return ha.Epoch(l.revision) }

// Lost implements ha.Leadership.
func (l *leadership) Lost() <-chan struct{} { return l.lease.done }

// Resign implements ha.Leadership.
func (l *leadership) Resign(ctx context.Context) error {
	l.lease.cancel()
	if _, err := l.store.client.Revoke(ctx, l.lease.id); err != nil && !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		l.store.stale.add(l.key)
		return fmt.Errorf("resign: %w", err)
	}
	return nil
}

// Candidates implements ha.Election.
func (s *Store) Candidates(ctx context.Context) ([]*metapb.LeaderRecord, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	before := s.revision.Load()
	r, err := s.client.Get(ctx, s.prefix+leaderFolder, clientv3.WithPrefix(),
		clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
	if err == nil {
		err = s.observe(before, r.Header)
	}
	if err != nil {
		return nil, fmt.Errorf("read candidates from etcd: %w", err)
	}
	all := make([]*metapb.LeaderRecord, len(r.Kvs))
	for i, kv := range r.Kvs {
		all[i] = new(metapb.LeaderRecord)
		if err := proto.Unmarshal(kv.Value, all[i]); err != nil {
			return nil, fmt.Errorf("decode the election key of a candidate (%d bytes): %w", len(kv.Value), err)
		}
	}
	return all, nil
}

// deposePredecessor deletes all election keys. Only the process that holds the lock on an embedded
// member's data folder may call it, because then no other process can be leading.
func (s *Store) deposePredecessor(ctx context.Context) error {
	if _, err := s.client.Delete(ctx, s.prefix+leaderFolder, clientv3.WithPrefix()); err != nil {
		return fmt.Errorf("delete the predecessor's election key: %w", err)
	}
	return nil
}
