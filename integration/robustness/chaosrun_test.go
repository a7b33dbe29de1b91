//go:build cluster && servers

package robustness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// ledgerPipelines is the number of pipelines, and so of regions, of the job of a chaosRun.
const ledgerPipelines = 3

// ledgerBallast is the number of bytes that each key of a job with copies stores once. So a copy has
// files of about a MiB that stay for many checkpoints.
const ledgerBallast = 8 << 10

// maxRepeats limits how often in a row a fault is repeated because its target may have disappeared.
const maxRepeats = 3

// fastRecovery has the settings of the runs that measure no pauses.
var fastRecovery = []string{
	"execution.checkpointing.interval=500ms",
	"restart-strategy.exponential-delay.initial-backoff=100ms",
	"restart-strategy.exponential-delay.max-backoff=2s",
}

// chaosRun runs the ledger job on a cluster, injects faults, and checks how the job reacts to each.
type chaosRun struct {
	*cluster
	t        testing.TB
	rng      *rand.Rand
	maxPause time.Duration // the limit for the time from a fault to the next results; 0 means none
	lenient  bool          // unexpected failures of the job are only logged

	id          string
	parallelism int
	records     int              // of each pipeline
	clients     []*client.Client // one for each JobManager; the one that has last responded is first
	lastEvent   uint64           // the sequence number of the last event that was checked
	restarts    int              // of the job before the current fault

	copies  bool     // the job keeps standby copies
	covered *api.Job // the job when awaitCovered last returned; nil if it was not covered
	standby standby  // the target of the current fault, if that is one of copyNemeses

	current    injection
	repeats    int         // how often the current fault has been repeated
	injections []injection // the faults that have hit their target
	violations []string
}

// injection describes one injected fault, and what was observed of it.
type injection struct {
	name    string
	began   time.Time
	lasting bool          // the fault stayed until the job had published results
	pause   time.Duration // until those results, from the start of a lasting fault or the end of another
	mayMiss bool          // the job's own progress may have removed the fault's target
}

// newChaosRun starts a cluster, and a job that leaves the slots of one TaskManager free. Each pipeline
// reads rate records a second, and has input for 20 minutes more than the given duration.
func newChaosRun(t testing.TB, l layout, rate int, duration time.Duration) *chaosRun {
	l.late = true
	h := &chaosRun{
		cluster: newCluster(t, l), t: t, rng: rand.New(rand.NewPCG(harness.Seed(t), 6)),
		parallelism: (l.taskManagers - 1) * max(1, l.slots),
		records:     int((duration + 20*time.Minute).Seconds()) * rate,
	}
	if h.copies = l.copies && h.hosts != nil; l.copies && !h.copies {
		t.Log("all TaskManagers are on one host, so the job keeps no copies")
	}
	for _, p := range h.TaskManagers {
		p.Env = append(slices.Clone(p.Env), "LEDGER_SICK_IF="+h.sickFile(p))
	}
	for _, address := range h.REST {
		h.clients = append(h.clients, h.NewClient(address))
	}
	h.Start()
	h.submit(nil, "--rate", strconv.Itoa(rate), "--sickly")
	h.mustPublish()
	return h
}

// sickFile returns the file that makes a function of the job fail on a TaskManager while it exists.
func (h *chaosRun) sickFile(p *harness.Process) string { return filepath.Join(h.Dir, p.Name+".sick") }

// output returns the folder to which a pipeline publishes.
func (h *chaosRun) output(pipeline int) string {
	if pipeline == 0 {
		return filepath.Join(h.Dir, "out")
	}
	return filepath.Join(h.Dir, fmt.Sprint("out-", pipeline))
}

// submit starts the job. No state is inlined, so workers write to the store as they do with large state.
func (h *chaosRun) submit(flags []string, programArgs ...string) {
	if h.copies {
		flags = append(flags, "-D", "state.standby-copies=1")
		programArgs = append(programArgs, "--ballast", strconv.Itoa(ledgerBallast))
	}
	h.id = h.Submit(slices.Concat(flags, []string{
		"-p", strconv.Itoa(h.parallelism), "-D", "execution.checkpointing.data-inline-threshold=0",
		harness.Binary(h.t, "./integration/robustness/jobs/ledger"), "--",
		"--pipelines", strconv.Itoa(ledgerPipelines), "--n", strconv.Itoa(h.records), "--out", h.output(0),
	}, programArgs)...)
}

// finish lets the job read the rest of its input at full speed, and audits the results.
func (h *chaosRun) finish() {
	savepoint := h.Must("stop", h.id, "-p", filepath.Join(h.Dir, "savepoints")).LastLine()
	h.AwaitFinished(h.id)
	h.submit([]string{"-s", savepoint}, "--rate", "1000000")
	h.AwaitFinished(h.id)
	for i := range ledgerPipelines {
		v, err := audit(h.output(i), h.records)
		h.t.Logf("pipeline %d: %v", i, v)
		if err != nil || v.lost+v.doubled+v.damaged > 0 || v.entries != h.records {
			h.t.Errorf("the results of pipeline %d are not exact (%v)", i, err)
		}
	}
}

// inject injects one fault, waits until the cluster has recovered, and checks the job's failures. It
// returns their number.
func (h *chaosRun) inject(x nemesis) (failures int) {
	if x.possible != nil && !x.possible(h.cluster) {
		return 0
	}
	h.current = injection{name: x.name, began: time.Now()}
	needsCopy := slices.ContainsFunc(copyNemeses, func(y nemesis) bool { return y.name == x.name })
	if needsCopy && !h.pickStandby() {
		h.violate("the fault has no target: no TaskManager only keeps copies")
		return 0
	}
	h.current = injection{name: x.name, began: time.Now()}
	h.t.Logf("%s %s", h.current.began.Format("15:04:05.000"), x.name)
	hit := x.inject(h)
	if !h.current.lasting {
		h.measurePause()
	}
	h.AwaitTaskManagers(len(h.TaskManagers))
	// The end of a lasting fault may cause failures too, so wait for one more checkpoint.
	if h.current.lasting && !h.awaitResults() {
		h.violate("no results although the fault has ended; all daemons are restarted")
		h.Close()
		h.Start()
		h.mustPublish()
	}
	// Copies are rebuilt only after a pause, for which the short run has no time after each fault.
	if h.copies && !h.lenient {
		h.awaitCovered()
	}
	failures = h.checkFailures(x)
	if !hit && h.current.mayMiss && h.repeats < maxRepeats {
		h.t.Log("    the fault is repeated, because its target may have disappeared")
		h.repeats++
		defer func() { h.repeats-- }()
		return failures + h.inject(x)
	}
	if !hit {
		h.violate("the fault did not hit its target")
		return failures
	}
	h.injections = append(h.injections, h.current)
	h.t.Logf("    pause %.1f s, %d failures", h.current.pause.Seconds(), failures)
	return failures
}

// violate fails the test because of the current fault, and lets it continue.
func (h *chaosRun) violate(format string, args ...any) {
	h.t.Helper()
	text := fmt.Sprintf("%s %s: %s", h.current.began.Format(time.TimeOnly), h.current.name, fmt.Sprintf(format, args...))
	h.violations = append(h.violations, text)
	h.t.Error("VIOLATION " + text)
}

// complain reports what an overloaded machine can cause too. That is a violation unless h is lenient.
func (h *chaosRun) complain(format string, args ...any) {
	h.t.Helper()
	if h.lenient {
		h.t.Logf(format, args...)
	} else {
		h.violate(format, args...)
	}
}

// outlast waits until the job has published results in spite of the fault that has just begun.
func (h *chaosRun) outlast() {
	h.current.lasting = true
	h.measurePause()
}

func (h *chaosRun) measurePause() {
	from := time.Now()
	published := h.awaitResults()
	h.current.pause = time.Since(from)
	if !published || h.maxPause > 0 && h.current.pause > h.maxPause {
		h.violate("no results for %v", h.current.pause.Round(time.Second))
	}
}

func (h *chaosRun) mustPublish() {
	h.t.Helper()
	if !h.awaitResults() {
		h.t.Fatal("the job publishes no results")
	}
}

// awaitResults waits until a checkpoint that begins after the call has completed, and each pipeline
// has published a file that was written after the call. It returns false after harness.Patience.
func (h *chaosRun) awaitResults() bool {
	from := time.Now()
	var j *api.Job
	for ; time.Since(from) < harness.Patience; h.sleep(5 * harness.PollInterval) {
		j = h.status()
		if j != nil && j.LastCheckpoint != nil && j.LastCheckpoint.TriggeredAt.After(from) && h.publishedSince(from) {
			return true
		}
	}
	if j != nil {
		h.t.Logf("the job is %s on %v; waits: %+v; last failure: %+v", j.State, h.workersOf(j), j.Waits, j.LastFailure)
	}
	return false
}

func (h *chaosRun) publishedSince(from time.Time) bool {
	isNew := func(file os.DirEntry) bool {
		info, err := file.Info()
		return err == nil && !strings.HasPrefix(file.Name(), ".") && info.ModTime().After(from)
	}
	for i := range ledgerPipelines {
		files, err := os.ReadDir(h.output(i))
		if err != nil || !slices.ContainsFunc(files, isNew) {
			return false
		}
	}
	return true
}

// status asks one JobManager for the job. If that one does not respond soon, status returns nil and
// asks another the next time. The test fails if the job has ended.
func (h *chaosRun) status() *api.Job {
	ctx, cancel := context.WithTimeout(h.t.Context(), 2*time.Second)
	defer cancel()
	j, err := h.clients[0].Job(ctx, h.id)
	if err != nil {
		h.clients = append(h.clients[1:], h.clients[0])
		return nil
	}
	if api.Terminal(j.State) {
		h.t.Fatalf("the job is %s: %+v", j.State, j.Failures)
	}
	return j
}

// running waits until all subtasks of the job run.
func (h *chaosRun) running() *api.Job { return h.AwaitJob(h.id, "runs", harness.IsRunning) }

// checkFailures checks that x explains the failures of the job since the last call. It returns their
// number as the restart strategy counts them: regions that fail together count once.
func (h *chaosRun) checkFailures(x nemesis) int {
	incidents := map[[2]uint64]bool{}
	for _, e := range h.newEvents() {
		if e.Type != api.EventFailure || e.Incident == nil {
			continue
		}
		cause, _, _ := strings.Cut(e.Text, "\n")
		if x.cause == "" || !regexp.MustCompile(x.cause).MatchString(cause) {
			h.complain("a failure whose cause was not injected: %s", cause)
		}
		if key := [2]uint64{e.Epoch, uint64(e.Incident.Number)}; e.Incident.Number != 0 && !incidents[key] {
			incidents[key] = true
			h.t.Logf("    %s failure on %s, restart after %d ms: %s", e.Time.Local().Format("15:04:05.000"),
				e.Incident.Failure.Host, e.Incident.DelayMS, cause)
		}
	}
	// A leader may die before it has written an event, but restarts are in the HA store.
	restarts := h.running().Restarts - h.restarts
	h.restarts += restarts
	if len(incidents) > x.failures || restarts > x.failures*ledgerPipelines {
		h.complain("%d failures with %d restarts of regions, want at most %d failures", len(incidents), restarts, x.failures)
	}
	return len(incidents)
}

// newEvents returns the events of the job since the last call.
func (h *chaosRun) newEvents() (all []api.Event) {
	harness.Until(h.t, "the job's events are read", func() bool {
		page, err := h.Client.Events(h.t.Context(), h.id, h.lastEvent)
		for _, e := range page {
			h.lastEvent = max(h.lastEvent, e.Seq)
		}
		all = append(all, page...)
		return err == nil && len(page) == 0
	})
	return all
}

// randomDuration returns a random duration between minSeconds and maxSeconds.
func (h *chaosRun) randomDuration(minSeconds, maxSeconds float64) time.Duration {
	return time.Duration((minSeconds + h.rng.Float64()*(maxSeconds-minSeconds)) * float64(time.Second))
}

// sleep waits for d, or until the test ends. Faults use it to last for a fixed time.
func (h *chaosRun) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-h.t.Context().Done():
	}
}
