//go:build cluster

package cluster

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestBadInput sends malformed data to every port of every process. It also registers a fake
// TaskManager that reports failures of subtasks that it does not run. All of this must be refused,
// and a running job must not be affected.
func TestBadInput(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2,
		Settings: []string{"execution.checkpointing.interval=200ms"}})
	id := c.Submit("-p", "2", harness.Trouble(t), "--", "-n", "100000000", "-rate", "2000")
	before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	found := map[string]int{}
	for name, pid := range map[string]int{"JobManager": c.JobManagers[0].PID(),
		"TaskManager": c.TaskManagers[0].PID(), "worker": harness.WorkerPID(t, before)} {
		ports := listenAddresses(t, pid)
		t.Logf("%s listens on %v", name, ports)
		for _, at := range ports {
			found[at.Network()]++
			for _, data := range garbage {
				sendBytes(t, at, data)
			}
			sendOversizedMessage(t, at)
		}
	}
	// Expect four TCP ports: the JobManager's REST and RPC ports, the port on which the JobManager
	// probes the TaskManager's liveness, and the worker's data port. The embedded etcd and the worker
	// have one Unix socket each. The TaskManager must have none.
	if found["tcp"] < 4 || found["unix"] != 2 {
		t.Errorf("only these ports were found: %v", found)
	}
	n := uint64(len(garbage))
	harness.Until(t, "the refused requests are counted for REST, RPC and both listeners of the worker", func() bool {
		o, err := c.Client.Overview(context.Background())
		all, err2 := c.Client.TaskManagers(context.Background())
		return err == nil && err2 == nil && o.RefusedRequests >= 2*n && len(all) == 1 && all[0].RefusedRequests >= 2*n
	})
	reportFalseFailures(c, before)
	c.CheckUnharmed(before, "garbage")
	for _, p := range []*harness.Process{c.JobManagers[0], c.TaskManagers[0]} {
		if peak := memoryPeak(t, p.PID()); peak > 1<<30 {
			t.Errorf("%s has used %d MiB of memory", p.Name, peak>>20)
		}
		if strings.Contains(p.Output(), "panic") {
			t.Errorf("%s has panicked:\n%s", p.Name, p.Output())
		}
	}
	c.Must("cancel", id)
}

// garbage holds the malformed inputs. Each one is sent to each port on a new connection.
var garbage = [][]byte{
	randomBytes(64 << 10),
	bytes.Repeat([]byte{0}, 64<<10),
	bytes.Repeat([]byte{0xff}, 64<<10),
	[]byte("GET / HTTP/1.1\r\nHost: loc"),
	[]byte("GET /" + strings.Repeat("a", 1<<20) + " HTTP/1.1\r\n\r\n"),
	// The HTTP/2 preface, followed by a truncated frame whose header announces 16 MiB.
	append([]byte("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\x00\x00\x00\x00\x00\x01"), randomBytes(1000)...),
	[]byte("\x16\x03\x01\x02\x00\x01"),
}

// randomBytes returns n pseudo-random bytes, which are the same in every test run.
func randomBytes(n int) []byte {
	rng, b := rand.New(rand.NewPCG(1, 2)), make([]byte, n)
	for i := range b {
		b[i] = byte(rng.Uint32())
	}
	return b
}

// sendBytes connects to an address, sends data, and closes the connection. It ignores read and
// write errors, because the server may close the connection first.
func sendBytes(t *testing.T, at net.Addr, data []byte) {
	t.Helper()
	conn, err := net.Dial(at.Network(), at.String())
	if err != nil {
		t.Fatalf("%v no longer accepts connections: %v", at, err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(200 * time.Millisecond))
	_, _ = conn.Write(data)
	_, _ = conn.Read(make([]byte, 1))
}

// sendOversizedMessage sends gRPC messages whose length prefix announces 4 GiB.
func sendOversizedMessage(t *testing.T, at net.Addr) {
	t.Helper()
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, at.Network(), at.String())
	}
	cl := http.Client{Transport: &http.Transport{Protocols: protocols, DialContext: dial}, Timeout: 500 * time.Millisecond}
	defer cl.CloseIdleConnections()
	for _, method := range []string{"JobManagerService/Connect", "AgentService/Attach"} {
		body := append([]byte{0, 0xff, 0xff, 0xff, 0xff}, randomBytes(1000)...)
		r, err := http.NewRequestWithContext(t.Context(), "POST", "http://localhost/weir.control.v1."+method,
			bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/grpc")
		r.Header.Set("Te", "trailers")
		if response, err := cl.Do(r); err == nil { // ports with another protocol do not respond
			response.Body.Close()
		}
	}
}

// reportFalseFailures registers a fake TaskManager, which reports every subtask of the job as
// failed although the subtasks run elsewhere. It waits until the JobManager has refused all these
// reports.
func reportFalseFailures(c *harness.Cluster, j *api.Job) {
	c.T.Helper()
	conn, err := grpc.NewClient(c.RPC[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		c.T.Fatal(err)
	}
	defer conn.Close()
	stream, err := weirpb.NewJobManagerServiceClient(conn).Connect(c.T.Context())
	if err != nil {
		c.T.Fatal(err)
	}
	send := func(m *weirpb.FromTaskManager) {
		if err := stream.Send(m); err != nil {
			c.T.Fatal(err)
		}
	}
	send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_Register{Register: &weirpb.RegisterTaskManager{
		ProtocolVersion: weirpb.ProtocolVersion, TaskmanagerId: "tm-liar", ClusterId: "weir", Host: "127.0.0.1", Slots: 1, Local: true,
	}}})
	reports := uint64(0)
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			a := new(weirpb.Attempt)
			if _, err := fmt.Sscanf(s.Attempt, "e%d.n%d", &a.Epoch, &a.N); err != nil {
				c.T.Fatalf("attempt %q: %v", s.Attempt, err)
			}
			reports++
			send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_FromSubtasks{FromSubtasks: &weirpb.FromSubtasks{
				JobId: j.ID, Incarnation: j.Incarnation, Event: &weirpb.FromSubtasks_Status{Status: &weirpb.SubtaskStatus{
					Subtask: &weirpb.SubtaskRef{Vertex: uint32(v.ID), Subtask: uint32(s.Index)}, Attempt: a,
					State: weirpb.SubtaskStatus_STATE_FAILED, Failure: "a lie",
				}},
			}}})
		}
	}
	harness.Until(c.T, "every false report is refused and counted", func() bool {
		all, err := c.Client.TaskManagers(context.Background())
		return err == nil && slices.ContainsFunc(all, func(tm api.TaskManager) bool {
			return tm.ID == "tm-liar" && tm.RefusedMessages == reports
		})
	})
}

// listenAddresses returns the TCP addresses and Unix sockets on which a process listens.
func listenAddresses(t *testing.T, pid int) (all []net.Addr) {
	t.Helper()
	sockets := map[string]bool{}
	fds, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	if err != nil || len(fds) == 0 {
		t.Skip("/proc does not list the file descriptors of the process")
	}
	for _, fd := range fds {
		if to, err := os.Readlink(fd); err == nil {
			if inode, ok := strings.CutPrefix(to, "socket:["); ok {
				sockets[strings.TrimSuffix(inode, "]")] = true
			}
		}
	}
	for _, table := range []string{"tcp", "tcp6"} {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, table))
		if err != nil {
			continue // the kernel does not support this protocol
		}
		for line := range strings.Lines(string(b)) {
			f := strings.Fields(line)
			if len(f) < 10 || f[3] != "0A" || !sockets[f[9]] {
				continue
			}
			port, err := strconv.ParseUint(f[1][strings.LastIndexByte(f[1], ':')+1:], 16, 16)
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			all = append(all, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(port)})
		}
	}
	table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/unix", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); len(f) == 8 && f[3] == "00010000" && sockets[f[6]] { // the flag of a listening socket
			all = append(all, &net.UnixAddr{Net: "unix", Name: f[7]})
		}
	}
	return all
}

// memoryPeak returns the peak resident memory of a process, in bytes.
func memoryPeak(t *testing.T, pid int) (bytes int64) {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if _, err := fmt.Sscanf(line, "VmHWM: %d kB", &bytes); err == nil {
			return bytes << 10
		}
	}
	t.Fatalf("no VmHWM in\n%s", b)
	return 0
}
