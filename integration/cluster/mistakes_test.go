//go:build cluster

package cluster

import (
	"debug/elf"
	encoding "encoding/binary"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestMistakes checks the errors for common user mistakes with jobs and daemons. All cases share
// one cluster, which must keep working.
func TestMistakes(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1})
	t.Run("jobs", func(t *testing.T) { testJobMistakes(t, c) })
	t.Run("daemons", func(t *testing.T) { testDaemonMistakes(t, c) })
	t.Run("protocol", func(t *testing.T) { testOtherProtocol(t, c) })
}

// testJobMistakes checks that `weir run` reports a short error for a job that cannot work.
func testJobMistakes(t *testing.T, c *harness.Cluster) {
	dir := harness.Folder(t)
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
		return path
	}
	text := write("text", "no program\n")
	for _, m := range []struct {
		args  string
		code  int
		words string // texts that the error must contain, separated by |
	}{
		{"run --paralelism 2 TROUBLE", 2, "--paralelism|did you mean --parallelism?"},
		{"run -p two TROUBLE", 2, "-p two is not a whole number"},
		{"run -D state.backend.typ=heap TROUBLE", 2, "state.backend.typ|did you mean state.backend.type?"},
		{"run -D state.backend.type=rocks TROUBLE", 2, "state.backend.type|rocks"},
		{"run -D execution.checkpointing.interval=soon TROUBLE", 2, "execution.checkpointing.interval|soon"},
		{"run TROUBLE -- --mod panic", 2, "unknown flag --mod; did you mean --mode?"},
		{"run TROUBLE -- --keys many", 2, "keys|many"},
		{"run " + text, 2, "is a text file, not a Linux program|the folder of its package"},
		{"run " + copyProgram(t, "/bin/true", dir), 2, "is not a Weir job"},
		{"run " + otherArchBinary(t, dir), 2, "is built for " + otherGOARCH() + "|GOARCH=" + runtime.GOARCH},
		{"run ./integration/nothing", 2, "no such file"},
		{"run ./internal/cluster/config", 2, "is not a program|package main"},
		{"run TROUBLE -- -mode planpanic", 1, "build panicked: this plan can't be made"},
		{"run TROUBLE -- -mode twice", 1, `uid "numbers" is used twice`},
		{"run TROUBLE -- -mode unstable", 7, "step-"},
		{"run TROUBLE -- -n 2000 -output " + text, 7, text},
		{"run WORDCOUNT -- --input " + dir + "/nothing --output " + dir + "/out", 7, dir + "/nothing|no such file"},
		{"run -D execution.checkpointing.dir=" + text + "/x TROUBLE", 2,
			"execution.checkpointing.dir " + text + "/x can't be used|not a directory|-D execution.checkpointing.dir="},
		{"run WEIR", 2, "is the weir command, not a Weir job|weir.Main(build)"},
	} {
		t.Run(m.args, func(t *testing.T) {
			args := strings.Fields(m.args)
			for i, a := range args {
				switch a {
				case "TROUBLE":
					args[i] = harness.Trouble(t)
				case "WORDCOUNT":
					args[i] = harness.Binary(t, "./examples/wordcount")
				case "WEIR":
					args[i] = harness.Weir(t)
				}
			}
			harness.CheckError(t, c.Run(args...), m.code, strings.Split(m.words, "|")...)
		})
	}
	for _, j := range c.List() {
		if !api.Terminal(j.State) {
			t.Errorf("job %q is %s", j.Name, j.State)
		}
	}
	if s := c.Must("run", harness.Trouble(t), "--", "-n", "2000"); !strings.Contains(s.Stderr, "FINISHED") {
		t.Errorf("a valid job after the mistakes: %v", s)
	}
}

// copyProgram copies an executable into dir, and returns the path of the copy.
func copyProgram(t *testing.T, path, dir string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	to := filepath.Join(dir, filepath.Base(path))
	if err := os.WriteFile(to, b, 0o755); err != nil {
		t.Fatal(err)
	}
	return to
}

// otherGOARCH returns a CPU architecture that differs from this machine's.
func otherGOARCH() string {
	if runtime.GOARCH == "arm64" {
		return "amd64"
	}
	return "arm64"
}

// otherArchBinary returns the path of a job binary that appears to be built for another CPU
// architecture. It patches e_machine in the ELF header of a native binary, because cross-compiling
// would take a minute.
func otherArchBinary(t *testing.T, dir string) string {
	t.Helper()
	const at = 18 // offset of e_machine, which is little-endian
	machine := map[string]elf.Machine{"arm64": elf.EM_AARCH64, "amd64": elf.EM_X86_64}[otherGOARCH()]
	b, err := os.ReadFile(harness.Trouble(t))
	if err != nil {
		t.Fatal(err)
	}
	encoding.LittleEndian.PutUint16(b[at:], uint16(machine))
	out := filepath.Join(dir, "other")
	if err := os.WriteFile(out, b, 0o755); err != nil {
		t.Fatal(err)
	}
	return out
}

// testDaemonMistakes checks that a daemon which cannot start reports the reason.
func testDaemonMistakes(t *testing.T, c *harness.Cluster) {
	free := servers.Addresses(t, 2)
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	own := filepath.Join(c.Dir, "own")
	for _, m := range []struct {
		args, words string
		code        int
	}{
		{"jobmanager --rest FREE0 --rpc FREE1 --data " + filepath.Join(c.Dir, "jobmanager-0"),
			"is in use by another jobmanager|--data", 4},
		{"taskmanager --jobmanager FREE1 --data " + filepath.Join(c.Dir, "taskmanager-0"),
			"is in use by another taskmanager|--data", 4},
		{"jobmanager --rest BUSY --rpc FREE1 --data OWN", "BUSY is in use|--rest", 4},
		{"jobmanager --rest FREE0 --rpc BUSY --data OWN", "BUSY is in use|--rpc", 4},
		{"jobmanager --rest 0.0.0.0:0 --rpc FREE1 --data OWN", "0.0.0.0|weir cert", 2},
		{"jobmanager --rest FREE0 --rpc 0.0.0.0:0 --data OWN", "0.0.0.0|--insecure-rpc", 2},
		{"taskmanager --jobmanager FREE1 --host 0.0.0.0 --data OWN", "0.0.0.0|--insecure-rpc", 2},
		{"jobmanager --rest FREE0 --rpc FREE1 --data /proc/none", "/proc/none", 1},
		{"jobmanager --rst FREE0", "did you mean --rest?", 2},
		{"taskmanager --slots none --data OWN", "--slots", 2},
		{"jobmanager --config OWN/none", "OWN/none", 2},
	} {
		t.Run(m.args, func(t *testing.T) {
			fill := strings.NewReplacer("FREE0", free[0], "FREE1", free[1], "BUSY", busy.Addr().String(), "OWN", own).Replace
			harness.CheckError(t, harness.Begin(t, strings.Fields(fill(m.args))...).Await(), m.code,
				strings.Split(fill(m.words), "|")...)
		})
	}
	// The running daemons, whose data folders the first cases tried to use, must still work.
	c.Must("run", harness.Trouble(t), "--", "-n", "2000")
}

// TestOtherVersion checks that `weir run` refuses to submit a job to a cluster with an older minor
// version.
func TestOtherVersion(t *testing.T) {
	t.Parallel()
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("%s %s", r.Method, r.URL)
		}
		// A write error can be ignored here, because a truncated response fails the check below.
		_ = json.NewEncoder(w).Encode(api.Overview{WeirVersion: "0.0.9", GOARCH: runtime.GOARCH})
	}))
	defer old.Close()
	s := harness.Begin(t, "-m", strings.TrimPrefix(old.URL, "http://"), "run", harness.Trouble(t)).Await()
	harness.CheckError(t, s, 5, "the cluster runs 0.0.9")
}

// testOtherProtocol checks that the JobManager refuses two TaskManagers: one that
// is too new, and one with another cluster id. The first refusal must not be final, so that the
// TaskManager may retry.
func testOtherProtocol(t *testing.T, c *harness.Cluster) {
	conn, err := grpc.NewClient(c.RPC[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := weirpb.NewJobManagerServiceClient(conn).Connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	hello := &weirpb.RegisterTaskManager{ProtocolVersion: 99, Version: "9.9.0", TaskmanagerId: "tm-x",
		ClusterId: "weir", Host: "127.0.0.1", Slots: 1, Local: true}
	if err := stream.Send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_Register{Register: hello}}); err != nil {
		t.Fatal(err)
	}
	// A TaskManager with another cluster id must log the flag that corrects the mistake.
	other := c.NewProcess("other", []string{"taskmanager", "--jobmanager", c.RPC[0], "--cluster-id", "other",
		"--data", filepath.Join(c.Dir, "other")})
	c.TaskManagers = append(c.TaskManagers, other)
	other.Start(t)
	other.AwaitLog(t, "start it with --cluster-id weir")
	m, err := stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	if r := m.GetRefused(); r.GetFinal() || !strings.Contains(r.GetReason(), "weir 9.9.0 is too new") {
		t.Errorf("the response to a TaskManager that is too new is %v", m)
	}
}

// TestStubborn cancels a job whose user function blocks forever. It checks that the call is named
// before that, and that the TaskManager kills the worker and frees the slot.
func TestStubborn(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1})
	id := c.Submit("-D", "execution.checkpointing.interval=100ms", harness.Trouble(t), "--", "-mode", "stubborn",
		"-rate", "2000")
	j := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	pid := harness.WorkerPID(t, j)
	// The function blocks at record 1000, after half a second. From then on, no checkpoint
	// completes.
	j = c.AwaitJob(id, "names the call", func(j *api.Job) bool { return len(j.Waits) > 0 && j.Waits[0].Stack != "" })
	if w := j.Waits[0]; w.UID != "count" || w.Host == "" || j.Restarts != 0 {
		t.Errorf("after %d restarts the job waits for %+v", j.Restarts, w)
	}
	if s := c.Must("describe", id); !strings.Contains(s.Stdout, "main.(*counter).Process") {
		t.Errorf("describe does not show the stack of the call: %v", s)
	}
	if s := c.Must("cancel", id, "--timeout", "50s"); !strings.Contains(s.Stderr, "CANCELED") {
		t.Errorf("cancel: %v", s)
	}
	harness.Until(t, "the worker is gone", func() bool { return syscall.Kill(pid, 0) == syscall.ESRCH })
	harness.Until(t, "the slot is free", func() bool {
		o, err := c.Client.Overview(t.Context())
		return err == nil && o.SlotsAvailable == 1
	})
	if !strings.Contains(c.TaskManagers[0].Output(), "kill") {
		t.Errorf("the TaskManager does not say that it killed a worker:\n%s", c.TaskManagers[0].Output())
	}
	c.Must("run", harness.Trouble(t), "--", "-n", "2000") // the TaskManager can still run jobs
}
