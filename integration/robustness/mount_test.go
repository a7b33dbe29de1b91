//go:build cluster && servers

package robustness

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// mount is one daemon's mount of a shared folder, which can fail like a mount of NFS on one host.
// It is a FUSE file system in a mount namespace that only its server, the daemon and the daemon's
// workers are in. The server dies with the test, and then all calls that wait for it return.
type mount struct {
	t      testing.TB
	server *harness.Process
}

// newMount gives a daemon that has not been started its own mount of dir.
func (c *cluster) newMount(daemon *harness.Process, dir string) *mount {
	t := c.T
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	// Nothing is cached, because the other daemons change the folder too.
	server := c.NewProcess("mount-of-"+daemon.Name, []string{"-f", "--multithreaded", "--xattr-none",
		"-o", "big_writes,attr_timeout=0,entry_timeout=0,negative_timeout=0", dir, dir})
	server.Program, server.Env = servers.Bindfs(t)
	server.Under = []string{"unshare", "--mount", "env", "--ignore-signal=XFSZ"} // see refuseWrites
	server.Start(t)
	t.Cleanup(server.Close)
	harness.Until(t, "the folder is mounted", func() bool {
		if !server.Running() {
			t.Fatalf("%s has ended:\n%s", server.Name, server.Output())
		}
		mounts, err := os.ReadFile(fmt.Sprintf("/proc/%d/mounts", server.PID()))
		return err == nil && strings.Contains(string(mounts), dir+" fuse")
	})
	daemon.Under = slices.Concat([]string{"nsenter", "--mount", "--target", fmt.Sprint(server.PID())}, daemon.Under)
	return &mount{t, server}
}

// hang blocks all calls on the mount until heal is called.
func (m *mount) hang() { m.server.Signal(m.t, syscall.SIGSTOP) }

// refuseWrites makes all writes fail with "file too large" until heal is called. Unlike a read-only
// remount, that also works while files are open.
func (m *mount) refuseWrites() { m.limitFileSize(0) }

func (m *mount) heal() {
	m.limitFileSize(unix.RLIM_INFINITY)
	m.server.Signal(m.t, syscall.SIGCONT)
}

func (m *mount) limitFileSize(bytes uint64) {
	limit := unix.Rlimit{Cur: bytes, Max: unix.RLIM_INFINITY}
	if err := unix.Prlimit(m.server.PID(), unix.RLIMIT_FSIZE, &limit, nil); err != nil {
		m.t.Fatal(err)
	}
}
