//go:build cluster && servers

package robustness

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	chaosMinutes = flag.Int("chaos-minutes", 0, "how long TestChaos makes trouble; 0 = one fault of some kinds")
	chaosFaults  = flag.String("chaos-faults", "", "regular expression that selects the faults of TestChaos by name")
	chaosCopies  = flag.Bool("chaos-copies", true, "the job of TestChaos keeps standby copies")
)

// chaosRate is the number of records per second of each pipeline in TestChaos.
const chaosRate = 300

// TestChaos injects one fault after another while the ledger job runs, and then checks that the job
// has published each record exactly once. A fault that leaves enough of the cluster healthy stays
// until the job has published results again. For a long run, use:
//
//	make chaos MINUTES=60
//
// A long run has the default timeouts, checkpoint interval and restart strategy. It also checks that
// results come within a minute (I29), and that the job has no failure that the fault does not
// explain. The short run only logs such failures, because an overloaded machine causes them too.
//
// Unless -chaos-copies is false, the job keeps standby copies, which further faults aim at. A long run
// checks that it is covered again within a minute of each repair.
func TestChaos(t *testing.T) {
	t.Parallel()
	l := layout{members: 3, taskManagers: 3, slots: 2, disk: 512, separateHosts: true, shortTimeouts: true, copies: *chaosCopies}
	if *chaosMinutes == 0 {
		// Some faults break the checkpoint store, for the time of many checkpoints.
		l.settings = append([]string{"execution.checkpointing.tolerable-failed-checkpoints=100"}, fastRecovery...)
		h := newChaosRun(t, l, chaosRate, 0)
		h.lenient = true
		for _, x := range h.shuffledFaults() {
			if x.smoke {
				h.inject(x)
			}
		}
		h.finish()
		h.checkHistory()
		return
	}
	l.mounted = "."
	l.settings = []string{"jobmanager.stall-timeout=30s"} // the default, which the harness overrides
	duration := time.Duration(*chaosMinutes) * time.Minute
	h := newChaosRun(t, l, chaosRate, duration)
	h.maxPause = time.Minute
	defer h.report()
	var round []nemesis
	for end := time.Now().Add(duration); time.Now().Before(end); round = round[1:] {
		if len(round) == 0 {
			round = h.shuffledFaults()
		}
		h.sleep(h.randomDuration(0, 10)) // any time between two checkpoints
		h.inject(round[0])
	}
	h.finish()
	h.checkHistory()
}

// faults returns the faults that apply to the job.
func (h *chaosRun) faults() []nemesis {
	if h.copies {
		return slices.Concat(nemeses, copyNemeses)
	}
	return slices.Clone(nemeses)
}

// shuffledFaults returns the faults that the flag -chaos-faults selects, in random order.
func (h *chaosRun) shuffledFaults() []nemesis {
	selected := regexp.MustCompile(*chaosFaults)
	all := slices.DeleteFunc(h.faults(), func(x nemesis) bool { return !selected.MatchString(x.name) })
	if len(all) == 0 {
		h.t.Fatalf("no fault matches %q", selected)
	}
	h.rng.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	return all
}

// report logs the table of pauses for docs/bench.md, and repeats all violations.
func (h *chaosRun) report() {
	var table strings.Builder
	table.WriteString("| fault | next results, counted from | count | median | max |\n|---|---|--:|--:|--:|\n")
	for _, x := range h.faults() {
		var pauses []float64
		from := "its end"
		for _, r := range h.injections {
			if r.name != x.name {
				continue
			}
			pauses = append(pauses, r.pause.Seconds())
			if r.lasting {
				from = "its start; it stays"
			}
		}
		if n := len(pauses); n > 0 {
			slices.Sort(pauses)
			median := (pauses[(n-1)/2] + pauses[n/2]) / 2
			fmt.Fprintf(&table, "| %s | %s | %d | %.0f s | %.0f s |\n", x.name, from, n, median, pauses[n-1])
		}
	}
	h.t.Logf("%d faults, %d violations\n%s\n%s", len(h.injections), len(h.violations), &table,
		strings.Join(h.violations, "\n"))
}
