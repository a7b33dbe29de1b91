//go:build servers

package conformance

import (
	"flag"
	"testing"

	"github.com/weirstream/weir/integration/servers"
)

var useServers = flag.Bool("servers", false, "run TestWithServers")

func TestWithServers(t *testing.T) {
	if !*useServers {
		t.Skip("it needs the flag -servers, because a step that holds a commit can wait for ever")
	}
	servers.Login(t)
	t.Setenv("AWS_ENDPOINT_URL", startBucketRouter(t))
	runAll(t, withServers(t))
}
