package etcdha

import (
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestHealthyMembers(t *testing.T) {
	follows, cutOff := &clientv3.StatusResponse{Leader: 1}, &clientv3.StatusResponse{}
	for want, statuses := range map[string]map[string]*clientv3.StatusResponse{
		"ac":  {"a": follows, "c": follows},
		"ab":  {"a": follows, "b": follows, "c": cutOff},
		"abc": {"a": follows, "c": cutOff},
	} {
		if got := strings.Join(healthyMembers([]string{"a", "b", "c"}, statuses), ""); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
