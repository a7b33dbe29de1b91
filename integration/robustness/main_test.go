//go:build cluster && servers

package robustness

import (
	"os"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/app/localcluster"
)

func TestMain(m *testing.M) {
	if config := os.Getenv(envMember); config != "" {
		memberMain(config)
		return
	}
	errUnshare = localcluster.OnForkThread(unshareMounts)
	harness.Main(m, 2)
}
