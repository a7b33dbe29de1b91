//go:build cluster

package released

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weirstream/weir/integration/harness"
)

const userModule = "example.com/user"

// newUserModule returns the folder of an empty module that depends on this checkout.
func newUserModule(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"go.mod", "go.sum"} { // for the versions of the libraries
		text, err := os.ReadFile(filepath.Join(harness.Root, name))
		if err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), text, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	const weir = "github.com/weirstream/weir"
	if text, err := exec.Command("go", "-C", dir, "mod", "edit", "-module", userModule,
		"-require", weir+"@v0.0.0", "-replace", weir+"="+harness.Root).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return dir
}

// TestUserModule runs the tests in testdata/user as a user would: in a module of their own, without
// tags or flags. They hold promised behaviour for which a release had no test.
func TestUserModule(t *testing.T) {
	t.Parallel()
	dir := newUserModule(t)
	if err := os.CopyFS(dir, os.DirFS("testdata/user")); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "test")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOFLAGS=", "CGO_ENABLED=")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, text)
	}
}
