//go:build cluster

package released

import (
	"bytes"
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

// TestReleasedTests runs the examples of each release, and those of its tests that use only public
// names, against the current code. They are in a user's module, with a folder for each release.
func TestReleasedTests(t *testing.T) {
	t.Parallel()
	dir, versions := newUserModule(t), harness.Root
	for _, commit := range slices.Backward(Commits()) {
		requireCommit(t, commit)
		if err := Unpack(commit, filepath.Join(dir, commit[:7])); err != nil {
			t.Fatal(err)
		}
		versions += "," + filepath.Join(dir, commit[:7])
	}
	packages, err := Packages(harness.Root)
	if err != nil {
		t.Fatal(err)
	}
	t.Log(strings.Join(apicheck(t, "-tests", versions, packages...), "\n"))
	for _, d := range differences {
		d.apply(t, dir)
	}
	cmd := exec.Command("go", slices.Concat([]string{"test", "-vet=off"}, buildflags.Args(), []string{"./..."})...)
	cmd.Dir, cmd.Env = dir, buildflags.Env(os.Environ())
	text, err := cmd.CombinedOutput()
	if t.Logf("%s", text); err != nil {
		t.Error("tests of a release fail against the current code; mend that, or list the change in differences_test.go")
	}
	if example := Newest()[:7] + "/examples/"; !bytes.Contains(text, []byte("ok  \t"+userModule+"/"+example)) {
		t.Errorf("no test of %s has passed", example)
	}
}
