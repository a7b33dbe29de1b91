//go:build lint

package lint

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// typecheck checks packages for another operating system.
func typecheck(t *testing.T, goos string, packages ...string) (output string, err error) {
	t.Helper()
	checker := filepath.Join(repository(t).root, "bin", "tools", "typecheck")
	if _, err := os.Stat(checker); err != nil {
		t.Fatal("bin/tools/typecheck is missing; type: make tools")
	}
	cmd := exec.Command(checker, append([]string{"-goos", goos}, packages...)...)
	cmd.Dir = repository(t).root
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestOtherSystems: programs of jobs, with all packages that they may import, compile on macOS. On Windows the
// first error says that it is not supported.
func TestOtherSystems(t *testing.T) {
	if out, err := typecheck(t, "darwin", ".", "./weirtest", "./savepoint", "./connectors/...", "./examples/..."); err != nil {
		t.Errorf("for macOS: %v\n%s", err, out)
	}
	const name = "Weir_runs_on_Linux_and_macOS_on_Windows_use_WSL_2"
	if out, err := typecheck(t, "windows", "./internal/base/host"); err == nil || !strings.Contains(out, "undefined: "+name) {
		t.Errorf("for Windows: %v\n%s", err, out)
	}
}
