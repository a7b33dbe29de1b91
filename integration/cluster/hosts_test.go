//go:build cluster && servers

package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// hosts simulates two machines that share a file system. Each is a network namespace with its own
// host name, and a veth pair connects the two.
type hosts struct {
	t     testing.TB
	names [2]string
}

// address returns the IP address of host i.
func (h *hosts) address(i int) string { return fmt.Sprintf("10.213.7.%d", i+1) }

// wrapper returns the command prefix that runs a program on host i.
func (h *hosts) wrapper(i int) []string {
	return []string{"ip", "netns", "exec", h.names[i], "unshare", "--uts", "sh", "-c", `hostname "$0" && exec "$@"`,
		h.names[i]}
}

// namespaces counts the network namespaces that this process has created, to give each a unique
// name.
var namespaces atomic.Uint64

// ip runs the ip command, and fails the test if the command fails.
func (h *hosts) ip(args ...string) {
	h.t.Helper()
	if text, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		h.t.Fatalf("ip %s: %v\n%s", strings.Join(args, " "), err, text)
	}
}

// twoHosts creates the two hosts. It skips the test if it cannot create network namespaces.
func twoHosts(t *testing.T) *hosts {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can make network namespaces")
	}
	for _, program := range []string{"ip", "unshare"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is missing", program)
		}
	}
	h := &hosts{t: t}
	for i := range h.names {
		h.names[i] = fmt.Sprintf("weir-%d-%d", os.Getpid(), namespaces.Add(1))
		if text, err := exec.Command("ip", "netns", "add", h.names[i]).CombinedOutput(); err != nil {
			t.Skipf("network namespaces can't be made here: %v: %s", err, text)
		}
		t.Cleanup(func() { h.ip("netns", "delete", h.names[i]) })
	}
	h.ip("-n", h.names[0], "link", "add", "wire", "type", "veth", "peer", "name", "wire", "netns", h.names[1])
	for i := range h.names {
		h.ip("-n", h.names[i], "address", "add", h.address(i)+"/24", "dev", "wire")
		h.ip("-n", h.names[i], "link", "set", "lo", "up")
		h.ip("-n", h.names[i], "link", "set", "wire", "up")
	}
	return h
}

// dropPackets starts or stops dropping all packets that one host sends to the other. It maps the IP
// address of the receiver to an unused MAC address, so neither host gets an error.
func (h *hosts) dropPackets(from int, drop bool) {
	h.t.Helper()
	to := h.address(1 - from)
	if drop {
		h.ip("-n", h.names[from], "neighbour", "replace", to, "lladdr", "02:00:00:00:00:99", "dev", "wire", "nud",
			"permanent")
		return
	}
	h.ip("-n", h.names[from], "neighbour", "delete", to, "dev", "wire")
}

// TestTwoHosts runs a keyed job that exchanges records between two hosts. It partitions the network
// three times: in one direction, in the other, and in both. Packets are dropped silently, so only
// timeouts can detect a partition. The job must recover each time the network is repaired.
//
// After these failures, the JobManager must put the remote host on its blocklist, and move the
// subtasks off that host as soon as another slot is available.
func TestTwoHosts(t *testing.T) {
	h := twoHosts(t)
	t.Parallel()
	c := harness.NewEmptyCluster(t)
	rest, rpc := h.address(0)+":8081", h.address(0)+":6123"
	shared := []string{"--insecure-no-auth", "-D", "execution.checkpointing.dir=" + filepath.Join(c.Dir, "checkpoints")}
	start := func(host int, name string, args ...string) {
		p := c.NewProcess(name, append(append(args, "--data", filepath.Join(c.Dir, name)), shared...))
		p.Under = h.wrapper(host)
		p.Start(t)
		if args[0] == "jobmanager" {
			c.JobManagers = append(c.JobManagers, p)
		} else {
			c.TaskManagers = append(c.TaskManagers, p)
		}
	}
	agent := func(host int) {
		start(host, fmt.Sprintf("taskmanager-%d", len(c.TaskManagers)), "taskmanager", "--jobmanager", rpc,
			"--host", h.address(host), "-D", "taskmanager.memory.process.size=512m")
	}
	start(0, "jobmanager-0", "jobmanager", "--rest", rest, "--rpc", rpc, "-D", "heartbeat.timeout=3s",
		"-D", "jobmanager.blocklist.failures=2")
	agent(0)
	agent(1)
	runWeir := func(args ...string) harness.Result {
		return harness.BeginUnder(t, h.wrapper(0), append([]string{"-m", rest}, args...)...).Await()
	}
	id, hold := "", filepath.Join(c.Dir, "hold")
	writeFile(t, hold, "")
	harness.Until(t, "the JobManager accepts the job", func() bool {
		s := runWeir(append([]string{"run", "-d"}, harness.CountArgs(t, nil, "--rate", "20000", "--hold", hold)...)...)
		id = s.LastLine()
		return s.Code == 0
	})
	awaitJob := func(what string, holds func(j *api.Job) bool) (j *api.Job) {
		t.Helper()
		harness.Until(t, what, func() bool {
			s := runWeir("describe", id, "-o", "json")
			j = new(api.Job)
			if err := json.Unmarshal([]byte(s.Stdout), j); err != nil {
				return false
			}
			if api.Terminal(j.State) && j.State != api.StateFinished {
				t.Fatalf("the job is %s: %+v", j.State, j.Failures)
			}
			return holds(j)
		})
		return j
	}
	j := awaitJob("a checkpoint", harness.HasCheckpoint(1))
	if n := len(connectedPorts(t, harness.WorkerPIDOn(t, j, c.TaskManagers[1]), h.address(0), rpc)); n == 0 {
		t.Error("the workers of the two hosts are not connected, so no records cross the network")
	}
	// first is the time when the remote host was first lost. The blocklist counts all losses within
	// ten seconds as one failure, so the last partition must begin later than that.
	var first time.Time
	for i, senders := range [][]int{{0}, {1}, {0, 1}} {
		if i == 2 {
			harness.Until(t, "a new loss counts as a separate failure",
				func() bool { return time.Since(first) > 10*time.Second })
		}
		for _, host := range senders {
			h.dropPackets(host, true)
		}
		last := j.LastCheckpoint.ID
		awaitJob("the other host is lost", func(j *api.Job) bool { return !harness.IsRunning(j) || j.Restarts > i })
		if i == 0 {
			first = time.Now()
		}
		for _, host := range senders {
			h.dropPackets(host, false)
		}
		j = awaitJob("the other host is back", func(j *api.Job) bool {
			return j.Restarts > i && j.Parallelism == 2 && harness.HasCheckpoint(last+1)(j)
		})
		if j.Restarts != i+1 {
			t.Errorf("%d restarts after %d losses: %+v", j.Restarts, i+1, j.Failures)
		}
	}
	if text := fmt.Sprintf("%+v", j.Failures); !strings.Contains(text, "no heartbeat for 3s") {
		t.Errorf("no failure names the heartbeat timeout: %s", text)
	}
	if s := runWeir("cluster", "blocklist"); !strings.Contains(s.Stdout, h.address(1)) ||
		!strings.Contains(s.Stdout, "processes on it were lost") ||
		strings.Contains(s.Stdout, h.address(0)) {
		t.Errorf("want only the lost host on the blocklist: %v", s)
	}
	agent(0)
	awaitJob("all subtasks run on the host that did not fail", func(j *api.Job) bool {
		return harness.IsRunning(j) && !strings.Contains(fmt.Sprintf("%+v", j.Vertices), h.address(1))
	})
	if s := runWeir("cluster", "unblock", h.address(1)); s.Code != 0 {
		t.Errorf("unblock: %v", s)
	}
	if err := os.Remove(hold); err != nil {
		t.Fatal(err)
	}
	j = awaitJob("the job is FINISHED", func(j *api.Job) bool { return j.State == api.StateFinished })
	if j.Result == nil || !strings.HasSuffix(j.Result.ClosingLine, harness.CountResult) || j.Restarts != 3 {
		t.Errorf("result %+v after %d restarts: %+v", j.Result, j.Restarts, j.Failures)
	}
}

// connectedPorts returns the remote ports of the established TCP connections from the network
// namespace of a process to a host. It omits connections to the address in the parameter except.
func connectedPorts(t *testing.T, pid int, host, except string) (ports []string) {
	t.Helper()
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp", pid))
	if err != nil {
		t.Fatal(err)
	}
	var a, b, c, d int
	if _, err := fmt.Sscanf(host, "%d.%d.%d.%d", &a, &b, &c, &d); err != nil {
		t.Fatal(err)
	}
	remote := fmt.Sprintf("%02X%02X%02X%02X", d, c, b, a) // the kernel prints the address in little-endian order
	for _, line := range strings.Split(string(table), "\n")[1:] {
		f := strings.Fields(line)
		if len(f) < 4 || f[3] != "01" || !strings.HasPrefix(f[2], remote+":") { // state 01 is ESTABLISHED
			continue
		}
		var port int
		if _, err := fmt.Sscanf(f[2][len(remote)+1:], "%X", &port); err == nil &&
			fmt.Sprintf("%s:%d", host, port) != except {
			ports = append(ports, fmt.Sprint(port))
		}
	}
	return ports
}
