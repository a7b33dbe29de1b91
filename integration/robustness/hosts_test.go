//go:build cluster && servers

package robustness

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// hosts simulates separate machines that share a file system. Each host is a network namespace with
// its own host name, and a bridge connects them. The network namespaces are mounted in the test's
// private mount namespace (see errUnshare), so the kernel removes them when the last process exits.
type hosts struct {
	t    testing.TB
	net  string // the first three bytes of the hosts' IP addresses
	base int    // the last byte of the address of their network, which has 16 addresses
}

// networks counts the calls of newHosts, so that tests can have hosts at the same time.
var networks atomic.Int32

// mountNames hides the names of the test's network namespaces from the rest of the machine.
var mountNames = sync.OnceValue(func() error {
	if errUnshare != nil {
		return errUnshare
	}
	return runTool("sh", "-ec", "mkdir -p /run/netns; mount -t tmpfs names /run/netns")
})

// name returns the name of host i and of its network namespace.
func (h *hosts) name(i int) string { return fmt.Sprintf("host-%d", h.base+i) }

// address returns the IP address of host i.
func (h *hosts) address(i int) string { return fmt.Sprintf("%s%d", h.net, h.base+i+1) }

// outsideAddress returns the IP address at which the hosts reach the test's own network namespace.
func (h *hosts) outsideAddress() string { return h.address(13) }

// newHosts creates n hosts. If that is not possible, it logs the reason and returns nil.
func newHosts(t testing.TB, n int) *hosts {
	t.Helper()
	pid, number := os.Getpid(), int(networks.Add(1)-1)%16
	h := &hosts{t, fmt.Sprintf("10.%d.%d.", 128+pid>>8&63, pid&255), 16 * number}
	cable := fmt.Sprintf("weir-%d-%d", pid, number) // the veth device that links the test to the bridge
	switchName := fmt.Sprint("switch-", number)     // the network namespace that contains the bridge
	undo := []string{"ip link delete " + cable, "ip netns delete " + switchName}
	steps := []string{
		"ip netns add " + switchName, "ip -n " + switchName + " link add hub type bridge",
		"ip -n " + switchName + " link set hub up",
		"ip link add " + cable + " type veth peer name outside netns " + switchName,
		"ip address add " + h.outsideAddress() + "/28 dev " + cable, "ip link set " + cable + " up",
		"ip -n " + switchName + " link set outside master hub up",
	}
	for i := range n {
		name, port := h.name(i), fmt.Sprintf("port-%d", i)
		undo = append(undo, "ip netns delete "+name)
		steps = append(steps, "ip netns add "+name,
			"ip -n "+switchName+" link add "+port+" type veth peer name wire netns "+name,
			"ip -n "+switchName+" link set "+port+" master hub up", "ip -n "+name+" address add "+h.address(i)+"/28 dev wire",
			"ip -n "+name+" link set lo up", "ip -n "+name+" link set wire up")
	}
	err := mountNames()
	for _, s := range steps {
		if err == nil {
			err = runTool(strings.Fields(s)...)
		}
	}
	if err != nil {
		t.Logf("cannot create network namespaces, so partitions between TaskManagers are skipped: %v", err)
		return nil
	}
	t.Cleanup(func() {
		for _, s := range undo {
			if err := runTool(strings.Fields(s)...); err != nil {
				t.Error(err)
			}
		}
	})
	return h
}

// wrapper returns the command prefix that runs a program on host i.
func (h *hosts) wrapper(i int) []string {
	return []string{"ip", "netns", "exec", h.name(i), "unshare", "--uts", "sh", "-c", `hostname "$0" && exec "$@"`,
		h.name(i)}
}

// dropFrames silently drops all traffic from one host to another if lost is true, and restores the
// traffic if lost is false. It works by mapping the receiver's IP address to an unused MAC address.
func (h *hosts) dropFrames(from, to int, lost bool) {
	h.t.Helper()
	args := []string{"ip", "-n", h.name(from), "neighbour", "replace", h.address(to), "lladdr", "02:00:00:00:00:99",
		"dev", "wire", "nud", "permanent"}
	if !lost {
		args = []string{"ip", "-n", h.name(from), "neighbour", "delete", h.address(to), "dev", "wire"}
	}
	if err := runTool(args...); err != nil {
		h.t.Fatal(err)
	}
}

// retransmissions returns the total number of TCP segments that were retransmitted in the network
// namespace of a process.
func retransmissions(t testing.TB, pid int) (n int) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("/proc", fmt.Sprint(pid), "net/snmp"))
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		switch {
		case f[0] != "Tcp:":
		case names == nil:
			names = f
		default:
			for i, name := range names {
				if name == "RetransSegs" {
					fmt.Sscan(f[i], &n)
				}
			}
		}
	}
	return n
}
