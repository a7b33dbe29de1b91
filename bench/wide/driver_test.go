//go:build cluster

package main

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

func TestMain(m *testing.M) {
	os.Unsetenv("GOGC") // the Makefile sets it for the compiler, and workers would inherit it
	harness.Main(m, 2)
}

const (
	mib = 1 << 20
	// pad is the size of a value in jobs with large state, and entrySize that of value and key.
	pad       = 500
	entrySize = pad + 8
	// workerAccess is the access key of TaskManagers and workers. It tells their requests from
	// those of the JobManager, which reads state for savepoints, checks and verifications.
	workerAccess = "worker"
)

// shape describes a cluster and its job.
type shape struct {
	taskManagers, slots int
	memory              string // of each TaskManager
	limit               string // of each worker's cgroup; "" is none
	parallelism         int
	backend             string          // "" is pebble
	s3                  *servers.FakeS3 // for checkpoints; nil is a folder
	from                string          // a savepoint
	args                string          // of the program
}

// largeState returns the arguments of a job whose first stage has an entry for each key.
func largeState(keys uint64) string { return fmt.Sprintf("--narrow --pad %d --keys %d ", pad, keys) }

// job is the program on a cluster of its own. It takes checkpoints only on request.
type job struct {
	*harness.Cluster
	shape
	id        string
	control   control
	submitted time.Time
}

// start starts a cluster and the job, and waits until that is running.
func start(t *testing.T, s shape, c control) *job {
	t.Helper()
	l := harness.Layout{
		TaskManagers: s.taskManagers, Slots: s.slots, Memory: s.memory, Late: true,
		Settings: []string{"taskmanager.metrics.port=0"},
	}
	if s.s3 != nil {
		l.Settings = append(l.Settings, "execution.checkpointing.dir=s3://bucket/checkpoints")
		l.Env = []string{"AWS_ENDPOINT_URL_S3=" + s.s3.Endpoint, "AWS_REGION=us-east-1"}
	}
	if s.limit != "" {
		l.Settings = append(l.Settings, "taskmanager.worker.memory.limit="+s.limit)
	}
	j := &job{Cluster: harness.NewCluster(t, l), shape: s}
	for _, p := range j.TaskManagers {
		p.Env = append(slices.Clip(p.Env), "AWS_ACCESS_KEY_ID="+workerAccess)
	}
	j.Start()
	if s.limit != "" {
		t.Cleanup(j.endTaskManagers)
	}
	j.set(c)
	flags := []string{
		"-p", strconv.Itoa(s.parallelism), "-D", "state.backend.type=" + cmp.Or(s.backend, "pebble"),
		"-D", "execution.checkpointing.interval=1h", "-D", "restart-strategy.exponential-delay.initial-backoff=100ms",
	}
	if s.from != "" {
		flags = append(flags, "-s", s.from)
	}
	flags = append(flags, program(t), "--", "--dir", j.Dir)
	j.submitted = time.Now()
	j.id = j.Submit(append(flags, strings.Fields(s.args)...)...)
	j.AwaitJob(j.id, "is running", harness.IsRunning)
	return j
}

func program(t testing.TB) string { return harness.Binary(t, "./bench/wide") }

func (j *job) set(c control) {
	j.control = c
	if err := writeJSON(filepath.Join(j.Dir, controlFile), c); err != nil {
		j.T.Fatal(err)
	}
}

// reports returns the newest report of each worker.
func (j *job) reports() []report {
	paths, _ := filepath.Glob(filepath.Join(j.Dir, "*"+reportSuffix)) // the pattern is valid
	all := make([]report, len(paths))
	for i, path := range paths {
		if err := readJSON(path, &all[i]); err != nil {
			j.T.Fatal(err)
		}
	}
	return all
}

// total adds up the reports. Age is their mean, and Behind the latest.
func (j *job) total() (sum report) {
	all := j.reports()
	for _, r := range all {
		sum = report{
			Read: sum.Read + r.Read, Stored: sum.Stored + r.Stored, Written: sum.Written + r.Written,
			Advanced: sum.Advanced + r.Advanced, Behind: max(sum.Behind, r.Behind),
			Age: sum.Age + r.Age/time.Duration(len(all)), CPU: sum.CPU + r.CPU,
			Heap: sum.Heap + r.Heap, LiveHeap: sum.LiveHeap + r.LiveHeap, PeakResident: sum.PeakResident + r.PeakResident,
		}
	}
	return sum
}

// largest returns the report of the worker with the largest live heap.
func (j *job) largest() report {
	return slices.MaxFunc(j.reports(), func(a, b report) int { return cmp.Compare(a.LiveHeap, b.LiveHeap) })
}

// await returns the first total for which a condition holds.
func (j *job) await(description string, holds func(report) bool) (r report) {
	j.T.Helper()
	harness.Until(j.T, description, func() bool { r = j.total(); return holds(r) })
	return r
}

// metrics scrapes all TaskManagers, and returns a function that adds up the series whose name and
// labels begin with a regular expression.
func (j *job) metrics() func(series string) float64 {
	all, err := j.Client.TaskManagers(j.T.Context())
	if err != nil {
		j.T.Fatal(err)
	}
	var text strings.Builder
	for _, tm := range all {
		response, err := http.Get("http://" + tm.MetricsAddress + "/metrics")
		if err == nil {
			_, err = io.Copy(&text, response.Body)
			response.Body.Close()
		}
		if err != nil {
			j.T.Fatal(err)
		}
	}
	return func(series string) (sum float64) {
		for _, m := range regexp.MustCompile(`(?m)^weir_`+series+`.*\} (\S+)$`).FindAllStringSubmatch(text.String(), -1) {
			v, err := strconv.ParseFloat(m[1], 64)
			if err != nil {
				j.T.Fatal(err)
			}
			sum += v
		}
		return sum
	}
}

// checkpoint takes a checkpoint and returns its size in bytes.
func (j *job) checkpoint(flags ...string) float64 {
	j.T.Helper()
	j.Must(append([]string{"checkpoint", j.id}, flags...)...)
	return float64(j.Describe(j.id).LastCheckpoint.Bytes)
}

// fill writes each key of a largeState once, and takes a checkpoint, whose size it returns.
func (j *job) fill(keys uint64) float64 {
	j.T.Helper()
	j.set(control{Fill: keys})
	for stored := uint64(0); stored < keys; { // each wait has a timeout
		stored = j.await("more keys are stored", func(r report) bool { return r.Stored > stored }).Stored
	}
	return j.checkpoint()
}

// change rewrites at least n keys of a largeState, and takes a checkpoint without records in
// flight, whose size it returns.
func (j *job) change(n uint64) float64 {
	j.T.Helper()
	goal := j.total().Stored + n
	j.set(control{Rate: min(float64(n), 20_000)})
	j.await("keys are rewritten", func(r report) bool { return r.Stored >= goal })
	j.set(control{})
	j.awaitStill("the source pauses", 2*reportInterval, func() uint64 { return j.total().Stored })
	return j.checkpoint()
}

// awaitStill waits until a count has not changed for some time. A slow machine may end the wait
// early, so the count is a lower bound.
func (j *job) awaitStill(description string, d time.Duration, count func() uint64) {
	j.T.Helper()
	last, since := count(), time.Now()
	harness.Until(j.T, description, func() bool {
		if now := count(); now != last {
			last, since = now, time.Now()
		}
		return time.Since(since) >= d
	})
}

// fail makes a subtask fail, and waits until the job is running again in the same processes.
func (j *job) fail() {
	j.T.Helper()
	workers := len(j.reports())
	j.control.Failures++
	j.set(j.control)
	j.AwaitJob(j.id, "has restarted", func(s *api.Job) bool { return s.Restarts >= j.control.Failures && harness.IsRunning(s) })
	if len(j.reports()) != workers {
		j.T.Fatal("the restart has replaced a worker")
	}
}

func (j *job) rescale(parallelism int) {
	j.T.Helper()
	j.Must("rescale", j.id, "-p", strconv.Itoa(parallelism))
	j.AwaitJob(j.id, "is rescaled", func(s *api.Job) bool { return s.Parallelism == parallelism && harness.IsRunning(s) })
}

// stop takes a savepoint and ends the cluster. It returns the shape of a job that continues, and
// the savepoint's size in bytes.
func (j *job) stop() (next shape, size float64) {
	j.T.Helper()
	next = j.shape
	next.from = j.Must("stop", j.id, "--savepointPath", "s3://bucket/savepoints").LastLine()
	j.Close()
	return next, float64(j.s3.Size("savepoints/"))
}

// downloads are reads of objects by TaskManagers and workers.
type downloads []servers.S3Request

// downloadsSince returns the downloads after the first n requests, once there has been none for the
// time quiet.
func (j *job) downloadsSince(n int, quiet time.Duration) (d downloads) {
	j.T.Helper()
	j.awaitStill("downloads end", quiet, func() uint64 {
		for _, r := range j.s3.Requests()[n:] {
			// The objects with which a process probes the store are no state.
			if n++; r.Access == workerAccess && r.Method == http.MethodGet && r.Bytes > 0 && !strings.Contains(r.Key, "probe") {
				d = append(d, r)
			}
		}
		return uint64(len(d))
	})
	return d
}

func (d downloads) bytes() (sum float64) {
	for _, r := range d {
		sum += float64(r.Bytes)
	}
	return sum
}

// bulk leaves out the reads of single blocks and of the ends of files.
func (d downloads) bulk() downloads {
	return slices.DeleteFunc(slices.Clone(d), func(r servers.S3Request) bool { return r.Bytes <= 64<<10 })
}

// concurrency returns the largest number of downloads that the server held back at one time.
func (d downloads) concurrency() (peak int) {
	for i, r := range d {
		n := 1
		for _, earlier := range d[:i] {
			if earlier.End.After(r.Begin) {
				n++
			}
		}
		peak = max(peak, n)
	}
	return peak
}

func (d downloads) String() string {
	return fmt.Sprintf("%.2f MiB in %d requests", d.bytes()/mib, len(d))
}

// blockedMemory is the memory of a worker with a blocked sink, in MiB.
const blockedMemory = 256

// blockSink has 16 sources on two TaskManagers send a thin stream to one subtask, which blocks. It
// returns when n records wait, or the sources have stopped.
func blockSink(t *testing.T, rate float64, n uint64) *job {
	t.Helper()
	s := shape{taskManagers: 2, slots: 8, memory: fmt.Sprint(blockedMemory, "m"), parallelism: 16, args: "--consumers 1"}
	j := start(t, s, control{Rate: rate})
	j.await("records arrive", func(r report) bool { return r.Written > 0 })
	j.set(control{Rate: rate, Block: true})
	goal := j.total().Read + n
	j.awaitStill("records wait", time.Second, func() uint64 { return min(j.total().Read, goal) })
	return j
}

// eightOperators returns the shape of one worker with eight keyed operators. Only the first has
// large state.
func eightOperators(keys uint64) shape {
	return shape{taskManagers: 1, slots: 2, memory: "128m", parallelism: 2, args: largeState(keys) + "--shuffles 8"}
}

// tableMemory returns the bytes for state tables of a job with one worker. docs/state.md has their
// part of the memory for state.
func (j *job) tableMemory() (bytes float64) {
	harness.Until(j.T, "the worker has metrics", func() bool {
		bytes = j.metrics()(`process_state_memory_limit_bytes\{`)
		return bytes > 0
	})
	if j.backend == "heap" {
		return bytes * 0.55
	}
	return bytes * 0.495
}

const firstStage = `\{.*operator="stage0"`

// grow adds keys to the first of eightOperators, step bytes at a time, until its tables have limit
// bytes, or it spills, which fails the attempt with the backend heap. It returns the largest size of
// the tables, in bytes.
func (j *job) grow(step, limit float64) (held float64) {
	for keys, spilled := uint64(0), false; held < limit && !spilled; {
		keys += uint64(step / entrySize)
		j.set(control{Fill: keys})
		j.AwaitJob(j.id, "has stored the keys", func(s *api.Job) bool {
			m := j.metrics()
			if spilled = s.LastFailure != nil || m("operator_evictions_total"+firstStage) > 0; !spilled {
				held = max(held, m("operator_state_bytes"+firstStage))
			}
			return spilled || m("operator_records_in_total"+firstStage) >= float64(keys)
		})
	}
	return held
}
