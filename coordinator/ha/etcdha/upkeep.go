package etcdha

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/weirstream/weir/coordinator/ha"
)

// etcd keeps all old values of a key until its history is compacted, and every checkpoint changes
// some keys. Once the database reaches its quota, etcd accepts no writes, and no leader can be
// elected.

// history is the state that Upkeep keeps between calls.
type history struct {
	mu      sync.Mutex
	seen    int64     // the revision at the last call; older ones may be compacted
	shared  bool      // other applications have keys in this etcd
	checkAt time.Time // when to check for such keys again
	advised error     // the advice for the operator if etcd is shared, or nil
}

const (
	// sharedCheckInterval is the time between checks for other applications' keys once some were
	// found. The check is expensive, because etcd scans all its keys.
	sharedCheckInterval = time.Hour
	// nearlyFull is the percentage of the quota above which Upkeep warns.
	nearlyFull = 80
	// statusTimeout limits the status request to one member, to leave time for the others.
	statusTimeout = time.Second
)

// autoCompaction holds the flags that make etcd compact its own history.
const autoCompaction = "--auto-compaction-mode=periodic --auto-compaction-retention=1h"

// Upkeep implements ha.KV. It does not report an unresponsive etcd; other requests do that.
func (s *Store) Upkeep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var advice error
	statuses := s.statuses(ctx)
	if len(s.members) > 0 { // external etcd only; the embedded one compacts itself
		s.useMembers(healthyMembers(s.members, statuses))
		advice = s.compact(ctx)
	}
	if err := checkQuota(statuses); err != nil {
		return err
	}
	return advice
}

// compact compacts etcd's history up to the revision of the previous call, provided that no other
// application has keys in this etcd. Other applications may need their history, so for a shared
// etcd it only returns advice.
func (s *Store) compact(ctx context.Context) error {
	h := &s.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.shared && time.Now().Before(h.checkAt) {
		if h.advised != nil {
			h.advised = s.adviseCompaction(ctx)
		}
		return h.advised
	}
	shared, err := s.sharesEtcd(ctx)
	if err != nil {
		return h.advised
	}
	h.shared, h.advised = shared, nil
	if shared {
		h.checkAt = time.Now().Add(sharedCheckInterval)
		h.advised = s.adviseCompaction(ctx)
		return h.advised
	}
	upTo := h.seen
	h.seen = s.revision.Load()
	if upTo > 0 {
		// Ignore errors: another JobManager may have compacted already, and the next call retries.
		_, _ = s.client.Compact(ctx, upTo)
	}
	return nil
}

// allClusters is the key prefix that all Weir clusters share.
const allClusters = "/weir/"

// sharesEtcd reports whether other applications may have keys in this etcd. It assumes that they do
// if Weir lacks the permission to read all keys.
func (s *Store) sharesEtcd(ctx context.Context) (bool, error) {
	// The key ranges before and after Weir's prefix.
	for _, part := range [][2]string{{"\x00", allClusters}, {clientv3.GetPrefixRangeEnd(allClusters), "\x00"}} {
		r, err := s.client.Get(ctx, part[0], clientv3.WithRange(part[1]), clientv3.WithLimit(1),
			clientv3.WithKeysOnly())
		switch {
		case errors.Is(err, rpctypes.ErrPermissionDenied):
			return true, nil
		case err != nil:
			return false, err
		case len(r.Kvs) > 0:
			return true, nil
		}
	}
	return false, nil
}

// adviseCompaction returns advice for the operator if etcd's history has never been compacted, and
// nil otherwise.
func (s *Store) adviseCompaction(ctx context.Context) error {
	_, err := s.client.Get(ctx, s.prefix+changesKey, clientv3.WithRev(1))
	if errors.Is(err, rpctypes.ErrCompacted) {
		return nil
	}
	return errors.New("other applications have keys in this etcd, so Weir does not compact its history. " +
		"It has never been compacted, and grows with each checkpoint. " +
		"Unless etcd is configured to compact itself, start it with " + autoCompaction)
}

// checkQuota returns advice for the operator if etcd is full or nearly full.
func checkQuota(statuses map[string]*clientv3.StatusResponse) (advice error) {
	for _, r := range statuses {
		switch {
		case slices.ContainsFunc(r.Errors, func(e string) bool { return strings.Contains(e, "NOSPACE") }):
			return full(r.Header.GetRevision())
		case r.DbSizeQuota > 0 && r.DbSizeInUse > r.DbSizeQuota/100*nearlyFull:
			advice = fmt.Errorf("etcd uses more than %d %% of its quota of %d MiB; when that is reached, "+
				"no leader can be elected: have its history compacted (%s), or raise --quota-backend-bytes",
				nearlyFull, r.DbSizeQuota>>20, autoCompaction)
		}
	}
	return advice
}

// full returns the error for an etcd that has reached its quota. It suggests compacting up to
// revision.
func full(revision int64) error {
	return ha.FullError(fmt.Sprintf("etcd has reached its quota (NOSPACE) and takes no writes. Make room:  "+
		"etcdctl compaction %d && etcdctl defrag --cluster && etcdctl alarm disarm", revision))
}
