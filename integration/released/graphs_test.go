//go:build cluster

package released

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/buildflags"
)

// TestReleasedGraphs checks that the golden files of TestFrozenGraphs (package job) match the job
// graphs that the newest release derives. It copies that test and its golden files into the
// release's source, and runs the test there.
func TestReleasedGraphs(t *testing.T) {
	t.Parallel()
	released := t.TempDir()
	if err := Unpack(Newest(), released); err != nil {
		t.Fatal(err)
	}
	const pkg, test, golden = "internal/cluster/job", "frozen_test.go", "testdata/released"
	from, to := filepath.Join(harness.Root, pkg), filepath.Join(released, pkg)
	text, err := os.ReadFile(filepath.Join(from, test))
	if err = errors.Join(err, os.WriteFile(filepath.Join(to, test), text, 0o600),
		os.RemoveAll(filepath.Join(to, golden)),
		os.CopyFS(filepath.Join(to, golden), os.DirFS(filepath.Join(from, golden)))); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", slices.Concat([]string{"test"}, buildflags.Args(),
		[]string{"-vet=off", "-v", "-run", "TestFrozenGraphs", "."})...)
	cmd.Dir, cmd.Env = to, buildflags.Env(os.Environ())
	if text, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(text), "--- PASS: TestFrozenGraphs") {
		t.Errorf("%v\n%s", err, text)
	}
}
