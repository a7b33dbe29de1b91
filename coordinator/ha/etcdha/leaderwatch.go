package etcdha

import (
	"context"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/proto/metapb"
)

// A standby need not wait for the lease of a leader whose process has exited, because the leader's
// host then refuses connections immediately. The lease timeout is needed only for a process that is
// frozen or unreachable.

// revokeOnExit watches the process of candidate until ctx is done, and revokes its lease if the
// process exits. A false positive is safe: without its key, a leader's transactions are refused,
// and it notices the loss within a third of the lease TTL.
func (s *Store) revokeOnExit(ctx context.Context, candidate *mvccpb.KeyValue) {
	rec := new(metapb.LeaderRecord)
	if err := proto.Unmarshal(candidate.Value, rec); err != nil || rec.RpcAddress == "" {
		return // rely on the lease timeout
	}
	if !network.Ended(ctx, rec.RpcAddress) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, revokeTimeout)
	defer cancel()
	_, _ = s.client.Revoke(ctx, clientv3.LeaseID(candidate.Lease)) // if this fails, the lease expires by itself
}
