package etcdha

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// etcd's client sends requests to its members in turn, and leaves one out only if the connection
// breaks. A member that is cut off from the others, or whose disk or proxy hangs, keeps its connection.
// Every third request would then time out, and no takeover would get through its reads.

// probeTimeout limits the requests to one member. It covers an election in etcd, which follows when the
// disk of its leader hangs.
const probeTimeout = 2500 * time.Millisecond

// health is the result of probing a member.
type health struct {
	serves    bool                     // it has responded to a linearizable read
	status    *clientv3.StatusResponse // nil if statusErr is set
	statusErr error
}

// probe sends a linearizable read to a member, because that passes through its Raft log and its
// database. A member responds to a request for its status without either.
func (s *Store) probe(ctx context.Context, member string) (h health) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := s.client.Dial(member)
	if err != nil {
		return health{statusErr: err}
	}
	defer conn.Close()
	for again := true; again; {
		_, err = etcdserverpb.NewKVClient(conn).Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(s.prefix + changesKey)})
		again = errors.Is(rpctypes.Error(err), rpctypes.ErrLeaderChanged)
	}
	status, statusErr := etcdserverpb.NewMaintenanceClient(conn).Status(ctx, new(etcdserverpb.StatusRequest))
	return health{serves: err == nil, status: (*clientv3.StatusResponse)(status), statusErr: rpctypes.Error(statusErr)}
}

// selectMembers probes the members of an external etcd, and sends all further requests to those that
// serve reads. It returns the results in the order of s.members.
func (s *Store) selectMembers(ctx context.Context) []health {
	all := make([]health, len(s.members))
	var probes sync.WaitGroup
	for i, m := range s.members {
		probes.Go(func() { all[i] = s.probe(ctx, m) })
	}
	probes.Wait()
	s.useMembers(healthyMembers(s.members, all))
	return all
}

// healthyMembers returns the members that serve reads, or all if none does. One suffices, because a
// linearizable read proves that it reaches a quorum.
func healthyMembers(members []string, all []health) (healthy []string) {
	for i, m := range members {
		if all[i].serves {
			healthy = append(healthy, m)
		}
	}
	if len(healthy) == 0 {
		return members
	}
	return healthy
}

// useMembers sends all further requests to these members.
func (s *Store) useMembers(members []string) {
	if slices.Equal(members, s.client.Endpoints()) {
		return
	}
	s.client.SetEndpoints(members...)
	select {
	case s.membersChanged <- struct{}{}:
	default:
	}
}
