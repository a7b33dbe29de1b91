//go:build cluster

package released

import (
	"os/exec"
	"testing"

	"github.com/weirstream/weir/integration/harness"
)

func TestMain(m *testing.M) { harness.Main(m, 3) }

// requireCommit skips the test if the checkout lacks a released commit, as a shallow clone may.
func requireCommit(t testing.TB, commit string) {
	t.Helper()
	if exec.Command("git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		t.Skipf("this checkout lacks the released commit %s; get it with: git fetch --depth=1 origin %[1]s", commit)
	}
}
