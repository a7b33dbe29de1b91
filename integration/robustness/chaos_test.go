//go:build cluster && servers

package robustness

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

var chaosMinutes = flag.Int("chaos-minutes", 0, "how long TestChaos makes trouble; 0 = one fault of most kinds")

// ledgerRate is the number of records per second that the ledger job generates.
const ledgerRate = 5000

// TestChaos injects one fault after another while the ledger job runs, and then checks that the job
// has published each record exactly once. For a long run, use:
//
//	make chaos MINUTES=60
func TestChaos(t *testing.T) {
	t.Parallel()
	seed := harness.Seed(t)
	seconds := 60 * *chaosMinutes
	n := (seconds + 600) * ledgerRate // enough input to keep the job busy during all faults
	// The cluster has two spare slots. It tolerates failed checkpoints, because some faults break
	// the checkpoint store.
	c := newCluster(t, layout{members: 3, taskManagers: 3, slots: 2, disk: 512, separateHosts: true, shortTimeouts: true, settings: []string{
		"execution.checkpointing.tolerable-failed-checkpoints=100", "restart-strategy.exponential-delay.initial-backoff=100ms",
		"restart-strategy.exponential-delay.max-backoff=2s"}})
	h := &chaosRun{cluster: c, t: t, rng: rand.New(rand.NewPCG(seed, 6)), injected: map[string]int{},
		missed: map[string]int{}}
	out, pauses := filepath.Join(c.Dir, "out"), filepath.Join(c.Dir, "pauses")
	if err := os.Mkdir(pauses, 0o700); err != nil {
		t.Fatal(err)
	}
	run := func(rate int, more ...string) string {
		return c.Must(append(append([]string{"run", "-d", "-p", "4", "-D", "execution.checkpointing.interval=500ms",
			"-D", "execution.checkpointing.data-inline-threshold=1kb"}, more...), // makes workers write to the store too
			harness.Binary(t, "./integration/robustness/jobs/ledger"), "--",
			"--n", strconv.Itoa(n), "--rate", strconv.Itoa(rate), "--out", out, "--pauses", pauses)...).LastLine()
	}
	h.id = run(ledgerRate)
	c.AwaitJob(h.id, "has a checkpoint", harness.HasCheckpoint(1))
	t.Logf("seed %d, %d records", seed, n)
	if *chaosMinutes == 0 {
		h.injectSmokeFaults()
	} else {
		h.injectRandomFaults(time.Duration(seconds) * time.Second)
	}
	savepoint := c.Must("stop", h.id, "-p", filepath.Join(c.Dir, "savepoints")).LastLine()
	restarts := h.awaitFinish().Restarts
	h.id = run(100*ledgerRate, "-s", savepoint)
	h.awaitFinish()
	v, err := audit(out, n)
	if err != nil || v.lost+v.doubled+v.damaged > 0 || v.entries != n {
		t.Errorf("seed %d: %v, %v", seed, v, err)
	}
	refused := c.checkHistory()
	all, err := pausesOf(pauses)
	if err != nil {
		t.Error(err)
	}
	gap := func(q float64) int {
		if len(all) == 0 {
			return 0
		}
		return all[min(len(all)-1, int(q*float64(len(all))))]
	}
	faults := 0
	var kinds []string
	for _, k := range slices.Sorted(maps.Keys(h.injected)) {
		faults += h.injected[k]
		kinds = append(kinds, fmt.Sprintf("%s: %d", k, h.injected[k]))
	}
	t.Logf("chaos seconds=%d faults=%d restarts=%d lost=%d doubled=%d damaged=%d refused=%d pauses>100ms=%d median=%dms p99=%dms max=%dms (%s)",
		seconds, faults, restarts, v.lost, v.doubled, v.damaged, refused, len(all), gap(0.5), gap(0.99), gap(1), strings.Join(kinds, ", "))
}

// awaitFinish waits until the job is FINISHED. The faults may have left a large backlog, so there
// is no overall deadline: the job only has to keep completing checkpoints.
func (h *chaosRun) awaitFinish() *api.Job {
	for {
		h.awaitProgress("the last fault")
		if j, err := h.Client.Job(h.t.Context(), h.id); err == nil && j.State == api.StateFinished {
			return j
		}
	}
}

// inject injects one fault, and counts and logs whether it hit its target.
func (h *chaosRun) inject(x nemesis) {
	from := time.Now()
	hit := x.inject(h)
	if hit {
		h.injected[x.name]++
	} else {
		h.missed[x.name]++
	}
	h.t.Logf("%s %s: hit=%v, %d ms", from.Format("15:04:05.000"), x.name, hit, time.Since(from).Milliseconds())
}

// injectSmokeFaults injects each fault that has smoke set once, in random order. Every fault must
// hit its target, unless it needs a disk or hosts that this machine could not provide.
func (h *chaosRun) injectSmokeFaults() {
	var some []nemesis
	for _, x := range nemeses {
		if x.smoke {
			some = append(some, x)
		}
	}
	h.rng.Shuffle(len(some), func(i, k int) { some[i], some[k] = some[k], some[i] })
	for _, x := range some {
		h.inject(x)
		h.awaitProgress(x.name)
	}
	for name := range h.missed {
		if (name != "checkpoint store full" || h.disk != nil) && (name != "hosts cut off from each other" || h.hosts != nil) {
			h.t.Errorf("%s: the fault did not hit its target", name)
		}
	}
}

// injectRandomFaults injects a random fault every 20 to 40 seconds, for the duration d. One time in
// five, a second fault follows immediately, without waiting for the job to recover.
func (h *chaosRun) injectRandomFaults(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		next := time.Now().Add(h.randomDuration(20, 40))
		x := nemeses[h.rng.IntN(len(nemeses))]
		h.inject(x)
		if h.rng.IntN(5) == 0 {
			y := nemeses[h.rng.IntN(len(nemeses))]
			h.inject(y)
			x.name += ", " + y.name
		}
		over := time.Now()
		h.awaitProgress(x.name)
		h.t.Logf("the job completed a checkpoint %d ms after the fault", time.Since(over).Milliseconds())
		h.sleep(time.Until(next))
	}
}
