//go:build cluster

package cluster

import (
	"context"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/internal/base/advice"
)

// fault describes a job that misbehaves in its worker, and the expected outcome.
type fault struct {
	mode     string   // value of the --mode flag of jobs/trouble
	settings []string // additional flags for `weir run`
	state    string   // expected final state of the job
	words    []string // texts that the job's failures must contain, as proof of the fault
}

var faults = []fault{
	{"panic", nil, api.StateFailed, []string{"number 1000 is one too many"}},
	{"exit", nil, api.StateFailed, []string{"exit status 17"}},
	{"files", nil, api.StateFailed, []string{"too many open files"}},
	{"memory", nil, api.StateFailed, []string{"out of memory"}},
	{"spin", []string{"-D", "execution.checkpointing.timeout=2s",
		"-D", "execution.checkpointing.tolerable-failed-checkpoints=0"}, api.StateFailed, []string{"the last: expired"}},
	{"flood", nil, api.StateFinished, nil},
}

// rate returns the number of records per second for the job. A fault begins at record 1000. The
// rate of the "memory" job delays that by five seconds, so that the test can limit its memory
// first.
func (f fault) rate() string {
	if f.mode == "memory" {
		return "200"
	}
	return "20000"
}

// limitMemory limits the address space of a job's worker to its current size plus 256 MiB, which
// simulates a host that runs out of memory.
//
// With WEIR_TEST_OOM=1, TestFaults uses a cgroup instead, if it can create one. That is not the
// default because it is slow: near the limit of a cgroup, Linux may evict and reload the pages of
// its programs for minutes before it kills a process.
func limitMemory(c *harness.Cluster, id string) {
	c.T.Helper()
	pid := harness.WorkerPID(c.T, c.AwaitJob(id, "runs", harness.IsRunning))
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		c.T.Fatal(err)
	}
	var pages uint64
	if _, err := fmt.Sscan(string(b), &pages); err != nil {
		c.T.Fatal(err)
	}
	limit := pages*uint64(os.Getpagesize()) + 256<<20
	if err := unix.Prlimit(pid, unix.RLIMIT_AS, &unix.Rlimit{Cur: limit, Max: limit}, nil); err != nil {
		c.T.Fatal(err)
	}
}

// TestFaults checks that jobs on one TaskManager are isolated from each other. It runs jobs that
// panic, exit, spin, leak files, exhaust memory and flood their output, and checks that a healthy
// job is not affected. Then it suspends the TaskManager for less than the heartbeat timeout, which
// must have no effect. Finally it kills the TaskManager, and checks that the worker exits too.
func TestFaults(t *testing.T) {
	t.Parallel()
	group := ""
	if os.Getenv("WEIR_TEST_OOM") != "" {
		group = memoryGroup(t, 1<<30)
	}
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 8, Settings: []string{
		"execution.checkpointing.interval=200ms", "heartbeat.timeout=20s", "high-availability.adoption-timeout=21s"}})
	tm := c.TaskManagers[0]
	if group != "" { // workers inherit the cgroup of the TaskManager
		writeFile(t, filepath.Join(group, "cgroup.procs"), strconv.Itoa(tm.PID()))
	}
	steady := c.Submit("-p", "2", harness.Trouble(t), "--", "-n", "100000000", "-rate", "2000")
	before := c.AwaitJob(steady, "has a checkpoint", harness.HasCheckpoint(1))
	agent := tm.PID()

	ids := map[string]string{}
	for _, f := range faults {
		args := append([]string{"-p", "1", "-D", "restart-strategy.type=none"}, f.settings...)
		ids[f.mode] = c.Submit(append(args, harness.Trouble(t), "--", "-mode", f.mode, "-n", "20000", "-rate", f.rate())...)
		if f.mode == "memory" && group == "" {
			limitMemory(c, ids[f.mode])
		}
	}
	for _, f := range faults {
		if f.mode == "memory" && group != "" {
			f.words = []string{"signal: killed"} // by the OOM killer
		}
		id := ids[f.mode]
		j := awaitEnd(c, id)
		if j.State != f.state {
			t.Errorf("%s: the job is %s, want %s: %+v", f.mode, j.State, f.state, j.Failures)
		}
		for _, w := range f.words {
			if text := fmt.Sprintf("%+v", j.Failures); !strings.Contains(text, w) {
				t.Errorf("%s: no failure says %q: %s", f.mode, w, text)
			}
		}
	}
	if n := folderSize(t, filepath.Join(c.Dir, "taskmanager-0", "logs", ids["flood"])); n < 10<<20 || n > 50<<20 {
		t.Errorf("%d bytes are kept of 120 MB of output", n)
	}
	c.CheckUnharmed(before, "the faults of the other jobs")

	// Suspend the TaskManager for less than the heartbeat timeout.
	tm.Signal(t, syscall.SIGSTOP)
	harness.Until(t, "the leader has received no heartbeat for 2 s", func() bool {
		all, err := c.Client.TaskManagers(context.Background())
		return err == nil && len(all) == 1 && time.Since(all[0].LastHeartbeat) > 2*time.Second
	})
	tm.Signal(t, syscall.SIGCONT)
	c.CheckUnharmed(before, "a short freeze")

	if tm.PID() != agent {
		t.Fatal("the TaskManager was restarted")
	}
	w := harness.WorkerPID(t, before)
	tm.Kill(t)
	harness.Until(t, "the worker of the killed TaskManager has exited",
		func() bool { return syscall.Kill(w, 0) == syscall.ESRCH })
}

// awaitEnd waits until a job is in a terminal state, and returns the job.
func awaitEnd(c *harness.Cluster, id string) (last *api.Job) {
	c.T.Helper()
	harness.Until(c.T, "job "+id+" has ended", func() bool {
		j, err := c.Client.Job(context.Background(), id)
		last = j
		return err == nil && api.Terminal(j.State)
	})
	return last
}

// memoryGroup creates a cgroup with a memory limit, like that of a container, and returns its
// folder. It returns "" if it cannot create one.
func memoryGroup(t *testing.T, bytes int64) string {
	t.Helper()
	for root, limit := range map[string]string{"/sys/fs/cgroup/memory": "memory.limit_in_bytes",
		"/sys/fs/cgroup": "memory.max"} {
		dir := filepath.Join(root, fmt.Sprintf("weir-%d", os.Getpid()))
		if _, err := os.Stat(filepath.Join(root, "cgroup.procs")); err != nil || os.Mkdir(dir, 0o700) != nil {
			continue
		}
		t.Cleanup(func() {
			harness.Until(t, "the control group is empty", func() bool { return os.Remove(dir) == nil })
		})
		if os.WriteFile(filepath.Join(dir, limit), strconv.AppendInt(nil, bytes, 10), 0) == nil {
			return dir
		}
	}
	return ""
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// folderSize returns the total size in bytes of the files below dir.
func folderSize(t *testing.T, dir string) (n int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			n += info.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// TestDrainTaskManager checks that `weir cluster drain` moves the subtasks off a TaskManager by
// means of a checkpoint, which does not count as a restart. The drained TaskManager must get no new
// subtasks, even after a change of the leader. If no other TaskManager has free slots, the subtasks
// must stay where they are.
func TestDrainTaskManager(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 2,
		Settings: []string{"execution.checkpointing.interval=200ms"}})
	out := filepath.Join(c.Dir, "beats")
	id := c.Submit("-p", "2", harness.Trouble(t), "--", "-mode", "beat", "-n", "100000000", "-rate", "2000", "-output", out)
	before := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	drained := taskManagerID(c, c.TaskManagerOf(before))
	if s := c.Must("cluster", "drain", drained); !strings.Contains(s.Stderr, "is drained") {
		t.Errorf("drained: %v", s)
	}
	j := c.AwaitJob(id, "runs elsewhere", harness.IsRunning)
	if j.Restarts != 0 || len(j.Failures) != 0 {
		t.Errorf("the drain was counted as a failure: %d restarts, %+v", j.Restarts, j.Failures)
	}
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			if s.TaskManagerID == drained {
				t.Errorf("a subtask of %s runs on the drained TaskManager", v.Name)
			}
		}
	}
	// The TaskManager stays drained under the next leader, so a new job does not get its slots.
	c.JobManagers[0].Kill(t)
	c.JobManagers[0].Start(t)
	c.AwaitSlots(4)
	if s := c.Must("cluster", "taskmanagers"); !strings.Contains(s.Stdout, api.TaskManagerDrained) {
		t.Errorf("the next leader lists no drained TaskManager: %v", s)
	}
	other := c.Submit("-p", "1", harness.Trouble(t), "--", "-n", "1000")
	c.AwaitJob(other, "waits for a slot", func(j *api.Job) bool { return j.Slots != nil && j.Slots.Free == 0 })
	// Drain the other TaskManager too. No slots are free, so its subtasks keep running, and the
	// command reports that it is waiting.
	var full string
	for _, p := range c.TaskManagers {
		if taskManagerID(c, p) != drained {
			full = taskManagerID(c, p)
		}
	}
	// On a busy machine the timeout can pass before the command has seen the slots.
	var timedOut harness.Result
	harness.Until(t, "the drain says that no slots are free", func() bool {
		timedOut = c.Run("cluster", "drain", full, "--timeout", "1s")
		if timedOut.Code != 8 {
			t.Fatalf("drain without free slots: %v", timedOut)
		}
		return strings.Contains(timedOut.Stderr, "0 slots free elsewhere: waiting")
	})
	c.AwaitJob(id, "runs without a restart", func(j *api.Job) bool { return harness.IsRunning(j) && j.Restarts == 0 })
	// Undoing the first drain frees slots, so the job can move back. The waiting job gets a slot
	// when the second drain is undone too.
	c.Must("cluster", "drain", drained, "--undo")
	c.Follow(timedOut.Stderr, advice.AwaitDrain(full))
	c.Follow(timedOut.Stderr, advice.UndoDrain(full))
	c.AwaitFinished(other)
	if j := c.AwaitJob(id, "runs", harness.IsRunning); j.Restarts != 0 {
		t.Errorf("%d restarts: %+v", j.Restarts, j.Failures)
	}
	t.Logf("longest pause of the output: %v", harness.LongestPause(t, out+"-*"))
	c.Must("cancel", id)
}

// TestDrainOnSignal checks taskmanager.drain-timeout. A TaskManager that gets SIGTERM keeps its
// subtasks and serves its probes until another one has slots, also across a change of the leader.
// Then the job moves without a restart. A second signal ends a drain.
func TestDrainOnSignal(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 2, Late: true, Settings: []string{
		"execution.checkpointing.interval=200ms", "taskmanager.drain-timeout=1h"}})
	first, second := c.TaskManagers[0], c.TaskManagers[1]
	c.JobManagers[0].Start(t)
	first.Start(t)
	c.AwaitSlots(2)
	id := c.Submit("-p", "2", harness.Trouble(t), "--", "-mode", "beat", "-n", "100000000", "-rate", "2000",
		"-output", filepath.Join(c.Dir, "beats"))
	c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	awaitDraining := func(p *harness.Process) (tm api.TaskManager) {
		harness.Until(t, p.Name+" is draining", func() bool {
			all, _ := c.Client.TaskManagers(t.Context()) // fails while there is no leader
			for _, tm = range all {
				if tm.PID == p.PID() {
					return tm.Standing == api.TaskManagerDraining
				}
			}
			return false
		})
		return tm
	}
	first.Signal(t, syscall.SIGTERM)
	awaitDraining(first)
	c.JobManagers[0].Kill(t)
	c.JobManagers[0].Start(t)
	r, err := http.Get("http://" + awaitDraining(first).MetricsAddress + "/livez")
	if err != nil {
		t.Fatal(err)
	}
	if r.Body.Close(); r.StatusCode != http.StatusOK {
		t.Errorf("/livez during the drain: %s", r.Status)
	}
	second.Start(t)
	if code := first.Await(t); code != 0 {
		t.Errorf("exit code %d:\n%s", code, first.Output())
	}
	if j := c.AwaitJob(id, "runs", harness.IsRunning); j.Restarts != 0 || c.TaskManagerOf(j) != second {
		t.Errorf("%d restarts: %+v", j.Restarts, j.Failures)
	}

	second.Signal(t, syscall.SIGTERM)
	awaitDraining(second)
	second.Signal(t, syscall.SIGTERM)
	second.Await(t)
}

// taskManagerID waits until a TaskManager process has registered, and returns its id.
func taskManagerID(c *harness.Cluster, p *harness.Process) (id string) {
	c.T.Helper()
	harness.Until(c.T, p.Name+" is registered", func() bool {
		all, err := c.Client.TaskManagers(context.Background())
		for _, tm := range all {
			if err == nil && tm.PID == p.PID() {
				id = tm.ID
			}
		}
		return id != ""
	})
	return id
}
