package etcdha

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// etcd keeps all old values of a key until its history is compacted, and every checkpoint changes
// some keys. Once the database reaches its quota, etcd accepts no writes, and no leader can be
// elected.

// history is the state that compact keeps between calls.
type history struct {
	mu      sync.Mutex
	seen    int64     // the revision at the last call; older ones may be compacted
	checkAt time.Time // until then, other applications count as having keys in this etcd
	others  otherCompactions
	advised error // the result of the last call that etcd has responded to
}

const (
	// sharedCheckInterval is the time between checks for other applications' keys once some were
	// found. The check is expensive, because etcd scans all its keys.
	sharedCheckInterval = time.Hour
	// maxCompactionGap is how long an etcd that compacts itself may leave its history alone. It
	// compacts at least every hour, and with the advised retention begins after one.
	maxCompactionGap = 3 * time.Hour
)

// autoCompaction holds the flags that make etcd compact its own history.
const autoCompaction = "--auto-compaction-mode=periodic --auto-compaction-retention=1h"

// compact compacts etcd's history if Weir may do that. If it may not, and nothing else compacts the
// history, compact returns advice for the operator.
func (s *Store) compact(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	h := &s.history
	h.mu.Lock()
	defer h.mu.Unlock()
	obstacle, err := s.tryCompaction(ctx)
	if err != nil {
		return h.advised
	}
	if obstacle != "" {
		oldest, newest, err := s.keptRevisions(ctx, h.others.oldest)
		switch {
		case err != nil && !refused(err):
			return h.advised
		case err != nil || !h.others.continueAt(time.Now(), oldest, newest):
			h.advised = fmt.Errorf("etcd's history grows with each checkpoint until etcd is full, and no other compaction was seen: %s. "+
				"If you start etcd with %s, this report ends with its first compaction", obstacle, autoCompaction)
			return h.advised
		}
	}
	h.advised = nil
	return nil
}

// tryCompaction compacts etcd's history up to the revision of the previous call, unless other
// applications have keys in this etcd and so may need their history. obstacle says why Weir can't
// compact, and err is an error that may pass.
func (s *Store) tryCompaction(ctx context.Context) (obstacle string, err error) {
	const shared = "other applications have keys in this etcd, so Weir does not compact it"
	h := &s.history
	if time.Now().Before(h.checkAt) {
		return shared, nil
	}
	upTo := h.seen
	h.seen = s.revision.Load()
	switch others, err := s.sharesEtcd(ctx); {
	case refused(err):
		return fmt.Sprintf("Weir compacts it only without keys of other applications, and etcd refuses to list them (%v); %s", err, s.grantRoot()), nil
	case err != nil:
		return "", err
	case others:
		h.checkAt = time.Now().Add(sharedCheckInterval)
		return shared, nil
	case upTo == 0:
		return "", nil
	}
	switch _, err := s.client.Compact(ctx, upTo); {
	case refused(err):
		return fmt.Sprintf("etcd refuses Weir's compaction (%v); %s", err, s.grantRoot()), nil
	case err != nil && !errors.Is(err, rpctypes.ErrCompacted): // another JobManager may have compacted it already
		return "", err
	}
	h.others = otherCompactions{afterWeir: true}
	return "", nil
}

// allClusters is the key prefix that all Weir clusters share.
const allClusters = "/weir/"

// sharesEtcd reports whether other applications have keys in this etcd.
func (s *Store) sharesEtcd(ctx context.Context) (bool, error) {
	// The key ranges before and after Weir's prefix.
	for _, part := range [][2]string{{"\x00", allClusters}, {clientv3.GetPrefixRangeEnd(allClusters), "\x00"}} {
		r, err := s.client.Get(ctx, part[0], clientv3.WithRange(part[1]), clientv3.WithLimit(1),
			clientv3.WithKeysOnly())
		if err != nil || len(r.Kvs) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// keptRevisions returns the oldest and the newest revision of etcd's history. The oldest is known to
// be at least from. etcd has no request for it, so after a compaction it takes a binary search.
func (s *Store) keptRevisions(ctx context.Context, from int64) (oldest, newest int64, err error) {
	r, err := s.client.Get(ctx, s.prefix+changesKey)
	if err != nil {
		return 0, 0, err
	}
	newest = r.Header.Revision
	low, high := max(from, 1), newest
	for at := low; low < high; at = low + (high-low)/2 {
		switch _, err := s.client.Get(ctx, s.prefix+changesKey, clientv3.WithRev(at)); {
		case errors.Is(err, rpctypes.ErrCompacted):
			low = at + 1
		case err != nil:
			return 0, 0, err
		default:
			high = at
		}
	}
	return low, newest, nil
}

// otherCompactions tracks whether etcd or an administrator compacts the history while Weir does not.
// One compaction does not prove that: it may have been Weir's, or have been made by hand.
type otherCompactions struct {
	afterWeir      bool      // Weir has compacted since the last observation
	seen           bool      // the last compaction is not known to be Weir's
	oldest, newest int64     // etcd's revisions when that compaction was first observed
	since          time.Time // since when there have been newer revisions
}

// continueAt records etcd's oldest and newest revision, and reports whether compactions continue.
func (c *otherCompactions) continueAt(now time.Time, oldest, newest int64) bool {
	switch {
	case oldest > c.oldest:
		*c = otherCompactions{seen: oldest > 1 && !c.afterWeir, oldest: oldest, newest: newest, since: now}
	case newest == c.newest:
		c.since = now
	}
	return c.seen && now.Sub(c.since) <= maxCompactionGap
}
