//go:build cluster && servers

package robustness

import (
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/integration/harness"
)

var restarts = flag.Int("restarts", 20, "of the job in TestLeaks; 100 by hand")

const (
	// transient is the tolerance for the number of open files, and of goroutines of one kind. It
	// allows for connections that are open during only one of the two measurements. A leak on every
	// restart would add at least 15.
	transient = 5
	// maxHeapGrowth, in KiB, allows for garbage, pooled buffers and the job's history.
	maxHeapGrowth = 2 << 10
)

// footprint is the resource usage of a process.
type footprint struct {
	pid        int
	goroutines map[string]int // counted by the function that started them
	files      int
	heap       int // KiB
}

func (f *footprint) String() string {
	n := 0
	for _, of := range f.goroutines {
		n += of
	}
	return fmt.Sprintf("%d goroutines, %d files, %d KiB", n, f.files, f.heap)
}

// measure counts the open files of the process, and reads its heap size from the metrics endpoint
// at address. The resident set size is not usable here, because it varies by megabytes with the
// pages that the kernel maps.
func (f *footprint) measure(t testing.TB, address, process string) {
	t.Helper()
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", f.pid))
	if err != nil {
		t.Fatal(err)
	}
	f.files = len(open)
	sample := regexp.MustCompile(`(?m)^weir_process_heap_bytes\{.*process="` + process + `".*\} (\S+)$`)
	smallest, samples := math.Inf(1), 0
	harness.Until(t, "the heap of the "+process+" is sampled", func() bool {
		response, err := http.Get("http://" + address + "/metrics")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if m := sample.FindSubmatch(body); err == nil && m != nil {
			size, err := strconv.ParseFloat(string(m[1]), 64)
			if err != nil {
				t.Fatal(err)
			}
			smallest = min(smallest, size) // the smallest sample includes the least garbage
			samples++
		}
		return samples == 25
	})
	f.heap = int(smallest) >> 10
}

// countGoroutines terminates the process with SIGQUIT, and counts the goroutines in the stack dump
// in its log. It also sends SIGCONT, in case the process is suspended.
func (f *footprint) countGoroutines(t testing.TB, log string) {
	t.Helper()
	for _, s := range []syscall.Signal{syscall.SIGQUIT, syscall.SIGCONT} {
		if err := syscall.Kill(f.pid, s); err != nil {
			t.Fatal(err)
		}
	}
	var text string
	harness.Until(t, "all goroutines are listed in "+log, func() bool {
		b, err := os.ReadFile(log)
		_, text, _ = strings.Cut(string(b), "SIGQUIT: quit")
		return err == nil && strings.Contains(text, "\nrflags ") // the dump ends with the registers
	})
	f.goroutines = map[string]int{}
	for line := range strings.Lines(text) {
		if by, ok := strings.CutPrefix(line, "created by "); ok {
			by, _, _ = strings.Cut(by, " in goroutine")
			f.goroutines[strings.TrimSpace(by)]++
		}
	}
}

// diskUsage returns the total size of the files below dir. It skips the logs and events folders,
// whose files are expected to grow.
func diskUsage(t testing.TB, dir string) (bytes int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if d != nil && d.IsDir() && (d.Name() == "logs" || d.Name() == "events") {
			return filepath.SkipDir
		}
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
		return nil // ignore files that are deleted during the walk
	})
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}

// failures is the number of times that the job of TestLeaks fails in one series.
const failures = 5

// failingCluster is a cluster with a job that the test can make fail on demand.
type failingCluster struct {
	*cluster
	id       string
	restarts int
}

func newFailingCluster(t *testing.T) *failingCluster {
	t.Helper()
	// With GOGC=10 the heap holds little garbage.
	c := newCluster(t, layout{jobManagers: 1, taskManagers: 1, slots: 2, env: []string{"GOGC=10"}, settings: []string{
		"restart-strategy.type=fixed-delay", "restart-strategy.fixed-delay.attempts=1000", "restart-strategy.fixed-delay.delay=10ms"}})
	id := c.Must("run", "-d", "-p", "2", "-D", "execution.checkpointing.interval=200ms",
		harness.Binary(t, "./integration/robustness/jobs/ledger"), "--",
		"--n", "1000000000", "--rate", "2000", "--failures", fmt.Sprint(failures),
		"--out", filepath.Join(c.Dir, "out"), "--failure-file", filepath.Join(c.Dir, "0.failures")).LastLine()
	return &failingCluster{cluster: c, id: id}
}

// restart makes the job fail another five times, and waits until it is running again.
func (c *failingCluster) restart() {
	c.T.Helper()
	if c.restarts > 0 {
		if err := os.Remove(filepath.Join(c.Dir, "0.failures")); err != nil {
			c.T.Fatal(err)
		}
	}
	c.restarts += failures
	c.AwaitJob(c.id, fmt.Sprintf("has restarted %d times", c.restarts), hasRestarts(c.restarts))
}

// measureAll waits until the job runs steadily. It then returns the footprints of the JobManager,
// the TaskManager and the worker, and the bytes used on disk. The footprints have no goroutine
// counts yet; quitAll adds those.
func (c *failingCluster) measureAll() (all map[string]*footprint, disk int64) {
	c.T.Helper()
	c.AwaitCheckpoints(c.id, 5)
	// The state files of each ended attempt are deleted by a goroutine that first waits ten
	// seconds.
	harness.Until(c.T, "the files of ended attempts are gone", func() bool {
		left, err := filepath.Glob(filepath.Join(c.Dir, "taskmanager-0", "workers", "*", "state", "*"))
		return err == nil && len(left) == 1
	})
	j := c.AwaitJob(c.id, "runs", harness.IsRunning)
	if j.Restarts != c.restarts {
		c.T.Errorf("%d restarts, want %d: %+v", j.Restarts, c.restarts, j.Failures)
	}
	s := j.Vertices[0].Subtasks[0]
	all = map[string]*footprint{"JobManager": {pid: c.JobManagers[0].PID()}, "TaskManager": {pid: s.TaskManagerPID},
		"worker": {pid: s.WorkerPID}}
	taskManagers, err := c.Client.TaskManagers(c.T.Context())
	if err != nil || len(taskManagers) != 1 {
		c.T.Fatalf("TaskManagers: %v, %v", taskManagers, err)
	}
	all["JobManager"].measure(c.T, c.REST[0], "jobmanager")
	all["TaskManager"].measure(c.T, taskManagers[0].MetricsAddress, "taskmanager")
	all["worker"].measure(c.T, taskManagers[0].MetricsAddress, "worker")
	return all, diskUsage(c.T, filepath.Join(c.Dir, "taskmanager-0")) + diskUsage(c.T, filepath.Join(c.Dir, "ha"))
}

// quitAll terminates the worker, the TaskManager and the JobManager, and stores their goroutine
// counts in all.
func (c *failingCluster) quitAll(all map[string]*footprint) {
	c.T.Helper()
	logs, err := filepath.Glob(filepath.Join(c.Dir, "taskmanager-0", "logs", c.id, "*"))
	if err != nil || len(logs) == 0 {
		c.T.Fatalf("logs of the worker: %q, %v", logs, err)
	}
	// Suspend the JobManager first, so that the TaskManager's connection to it stays open.
	c.JobManagers[0].Signal(c.T, syscall.SIGSTOP)
	all["worker"].countGoroutines(c.T, logs[len(logs)-1])
	all["TaskManager"].countGoroutines(c.T, c.TaskManagers[0].Log)
	all["JobManager"].countGoroutines(c.T, c.JobManagers[0].Log)
}

// TestLeaks checks that the cluster uses no more files, heap, goroutines and disk space after many
// restarts of a job than after five. It measures the heap of the same JobManager and TaskManager
// both times, because two processes with the same workload can differ by more than a leak would
// add.
func TestLeaks(t *testing.T) {
	t.Parallel()
	few := newFailingCluster(t) // a separate cluster, because counting goroutines kills the processes
	few.restart()
	ended, _ := few.measureAll()
	few.quitAll(ended)

	c := newFailingCluster(t)
	c.restart()
	first, disk := c.measureAll()
	for c.restarts < *restarts {
		c.restart()
	}
	last, more := c.measureAll()
	c.quitAll(last)
	t.Logf("after %d and after %d restarts: %d and %d KiB on disk", failures, c.restarts, disk>>10, more>>10)
	if float64(more) > 1.05*float64(disk) {
		t.Errorf("%d KiB on disk, but only %d after %d restarts", more>>10, disk>>10, failures)
	}
	for name, a := range first {
		a.goroutines = ended[name].goroutines
		b := last[name]
		t.Logf("%s: %v, then %v", name, a, b)
		if b.files > a.files+transient {
			t.Errorf("%s: %d open files, but only %d after %d restarts", name, b.files, a.files, failures)
		}
		if b.heap > a.heap+maxHeapGrowth {
			t.Errorf("%s: %d KiB of heap, but only %d after %d restarts", name, b.heap, a.heap, failures)
		}
		for by, n := range b.goroutines {
			if n > a.goroutines[by]+transient {
				t.Errorf("%s: %d goroutines started by %s, but only %d after %d restarts", name, n, by, a.goroutines[by], failures)
			}
		}
	}
}
