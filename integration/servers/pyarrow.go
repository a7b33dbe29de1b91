package servers

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// pyarrowVersion is a release of pyarrow on PyPI.
const pyarrowVersion = "27.0.0"

// Pyarrow returns the command python3 with these arguments, which can import pyarrow.
func Pyarrow(t testing.TB, args ...string) *exec.Cmd {
	t.Helper()
	dir := installOnce(t, "pyarrow-"+pyarrowVersion, func(dir string) error {
		return run(dir, "python3", "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile", "--target", "lib", "pyarrow=="+pyarrowVersion)
	})
	cmd := exec.Command("python3", args...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(dir, "lib"))
	return cmd
}
