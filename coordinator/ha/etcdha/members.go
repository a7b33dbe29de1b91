package etcdha

import (
	"context"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// etcd's client sends requests to its members in turn, and leaves one out only if the connection
// breaks. A member that is cut off from the others, or hangs behind a proxy, keeps its connection. Every
// third request would then time out, and no takeover would get through its reads.

// statuses returns the status of each member that responds, by endpoint.
func (s *Store) statuses(ctx context.Context) map[string]*clientv3.StatusResponse {
	members := s.members
	if len(members) == 0 {
		members = []string{""} // the embedded one
	}
	all := map[string]*clientv3.StatusResponse{}
	for _, m := range members {
		mctx, cancel := context.WithTimeout(ctx, statusTimeout)
		if r, err := s.client.Status(mctx, m); err == nil {
			all[m] = r
		}
		cancel()
	}
	return all
}

// healthyMembers returns the members that respond and know a leader, if they are a majority, and
// otherwise all. So the result has a member of every quorum.
func healthyMembers(members []string, statuses map[string]*clientv3.StatusResponse) []string {
	healthy := slices.DeleteFunc(slices.Clone(members), func(m string) bool {
		return statuses[m] == nil || statuses[m].Leader == 0
	})
	if 2*len(healthy) <= len(members) {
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
