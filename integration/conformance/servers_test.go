//go:build servers

package conformance

import (
	"testing"

	"github.com/weirstream/weir/integration/servers"
)

func TestWithServers(t *testing.T) {
	servers.Login(t)
	t.Setenv("AWS_ENDPOINT_URL", startBucketRouter(t))
	for _, group := range withServers(t) {
		runAll(t, group)
	}
}
