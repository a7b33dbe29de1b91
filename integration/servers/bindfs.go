package servers

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Bindfs returns the path of bindfs, a FUSE file system that mirrors a folder, and the environment
// variables that it needs. It skips the test if this process may not mount such a file system.
func Bindfs(t testing.TB) (program string, environ []string) {
	t.Helper()
	needNamespaces(t)
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("FUSE is not available: %v", err)
	}
	device.Close()
	dir := debianPackages(t, "bindfs", nil, "bindfs")
	libraries := []string{filepath.Join(dir, "lib/x86_64-linux-gnu"), filepath.Join(dir, "usr/lib/x86_64-linux-gnu")}
	return filepath.Join(dir, "usr/bin/bindfs"), []string{"LD_LIBRARY_PATH=" + strings.Join(libraries, ":")}
}
