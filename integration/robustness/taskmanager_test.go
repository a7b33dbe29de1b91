//go:build cluster && servers

package robustness

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// frozenFor is how long TestTaskManagers suspends processes. It exceeds every timeout between
// processes.
const frozenFor = time.Minute

// TestTaskManagers checks that a job publishes each record exactly once despite faults of its
// TaskManagers. The test resets their connections, kills one, and suspends two. While those two are
// suspended, it freezes and then breaks the disk of another.
func TestTaskManagers(t *testing.T) {
	t.Parallel()
	const n, rate = 170_000, 2000
	c := newCluster(t, layout{jobManagers: 1, taskManagers: 5, local: 256, shortTimeouts: true, settings: []string{
		"restart-strategy.exponential-delay.initial-backoff=100ms", "restart-strategy.exponential-delay.max-backoff=1s"}})
	out := filepath.Join(c.Dir, "out")
	id := c.Must("run", "-d", "-p", "2", "-D", "execution.checkpointing.interval=500ms",
		"-D", "execution.checkpointing.data-inline-threshold=1kb",
		harness.Binary(t, "./integration/robustness/jobs/ledger"), "--", "--n", strconv.Itoa(n), "--rate", strconv.Itoa(rate), "--out", out).LastLine()
	j := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	c.resetConnections(j)

	// Kill a TaskManager. The JobManager sees a broken connection, as with a reset, but can tell
	// that the process has ended because the host refuses new connections.
	for tm := range c.mustWorkersOf(j) {
		c.TaskManagers[tm].Kill(t)
		c.JobManagers[0].AwaitLog(t, "its process has ended")
		j = c.AwaitJob(id, "runs without the killed TaskManager", hasRestarts(1))
		c.TaskManagers[tm].Start(t)
		break
	}

	// Suspend two TaskManagers. The worker of the first keeps running. The worker of the second is
	// suspended too, as if the whole host had frozen.
	frozen := c.mustWorkersOf(j)
	var pids []int
	for tm, worker := range frozen {
		if pids = append(pids, c.TaskManagers[tm].PID()); len(pids) > 1 {
			pids = append(pids, worker)
		}
	}
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
	}
	over := time.After(frozenFor)
	c.awaitRunningElsewhere(id, frozen)
	c.breakDisk(id)
	<-over
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
	c.AwaitTaskManagers(len(c.TaskManagers)) // they register again, without their old tasks
	for _, worker := range frozen {
		harness.Until(t, "the worker of a frozen TaskManager is gone", func() bool {
			return syscall.Kill(worker, 0) == syscall.ESRCH
		})
	}
	c.AwaitJob(id, "is FINISHED", func(j *api.Job) bool { return j.State == api.StateFinished })
	if v, err := audit(out, n); err != nil || v.lost+v.doubled+v.damaged > 0 || v.entries != n {
		t.Errorf("audit: %v, error: %v", v, err)
	}
	c.checkHistory()
}

// resetConnections resets the connections between the JobManager and the TaskManagers that run j.
// It checks that the TaskManagers reconnect and that the job does not restart.
func (c *cluster) resetConnections(j *api.Job) {
	c.T.Helper()
	all := c.mustWorkersOf(j)
	for tm := range all {
		p := c.rpcProxies[tm][0]
		if p.Cut(true) == 0 {
			c.T.Errorf("TaskManager %d had no connection to cut", tm)
		}
		p.Heal()
	}
	harness.Until(c.T, "the TaskManagers have reconnected", func() bool {
		return strings.Count(c.JobManagers[0].Output(), "TaskManager is back") == len(all)
	})
	c.AwaitCheckpoints(j.ID, 2)
	if k := c.AwaitJob(j.ID, "runs", harness.IsRunning); k.Restarts != j.Restarts || k.Incarnation != j.Incarnation ||
		len(k.Failures) != len(j.Failures) {
		c.T.Errorf("resetting the connections caused %d restarts: %+v", k.Restarts-j.Restarts, k.Failures)
	}
}

// breakDisk freezes the disk of a TaskManager that runs the job for longer than the heartbeat
// timeout, and then breaks the disk. It checks that the job moves away and reports the I/O error.
func (c *cluster) breakDisk(id string) {
	c.T.Helper()
	for tm, worker := range c.mustWorkersOf(c.AwaitJob(id, "runs", harness.IsRunning)) {
		if c.local[tm] == nil {
			return // newDisk has logged why there is no disk
		}
		if err := c.local[tm].freeze(7 * time.Second); err != nil {
			c.T.Fatal(err)
		}
		c.AwaitCheckpoints(id, 2)
		if err := c.local[tm].fail(); err != nil {
			c.T.Fatal(err)
		}
		j := c.awaitRunningElsewhere(id, map[int]int{tm: worker})
		// A declined checkpoint may move the job before any subtask fails.
		if text := fmt.Sprintf("%+v %+v %+v", j.Failures, j.Checkpoints.History, j.Checkpoints.Older); !strings.Contains(text, "input/output error") {
			c.T.Errorf("no failure of the job or a checkpoint mentions the I/O error: %s", text)
		}
		return
	}
}

// awaitRunningElsewhere waits until the job runs without any of the TaskManagers whose indexes are
// keys of excluded.
func (c *cluster) awaitRunningElsewhere(id string, excluded map[int]int) *api.Job {
	c.T.Helper()
	return c.AwaitJob(id, "runs elsewhere", func(j *api.Job) bool {
		if !harness.IsRunning(j) {
			return false
		}
		for tm := range c.mustWorkersOf(j) {
			if excluded[tm] != 0 {
				return false
			}
		}
		return true
	})
}

// mustWorkersOf is like workersOf, but fails the test if no TaskManager runs the job.
func (c *cluster) mustWorkersOf(j *api.Job) map[int]int {
	c.T.Helper()
	workers := c.workersOf(j)
	if len(workers) == 0 {
		c.T.Fatalf("no TaskManager runs job %s", j.ID)
	}
	return workers
}

// workersOf maps the index of each TaskManager that runs j to the pid of the job's worker there.
func (c *cluster) workersOf(j *api.Job) map[int]int {
	workers := map[int]int{}
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			for i, p := range c.TaskManagers {
				if s.TaskManagerPID == p.PID() {
					workers[i] = s.WorkerPID
				}
			}
		}
	}
	return workers
}
