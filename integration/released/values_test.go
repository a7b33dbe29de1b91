//go:build cluster

package released

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/savepoint"
)

// valuesJob stores times, and nil and empty maps and slices. It needs 0.5 or later.
const valuesJob = "./integration/released/values"

// valueSamples are the names of the samples that the job stores.
var valueSamples = []string{"zero-nil", "utc-empty", "nanos-nested-nil", "offset-nested-empty", "zone-full"}

// valueSnapshots are the folders of an archive: an unaligned checkpoint of each state backend, and a
// savepoint.
var valueSnapshots = []string{"pebble", "heap", "savepoint"}

// consumers are the operators of the job to which samples are in flight in a checkpoint.
var consumers = []string{"flight-keyed", "flight-rebalanced", "flight-accumulator"}

// TestReleasedStoredValues checks that stored values are read as the release that wrote them has read
// them. The restored job makes no value of its own. It prints all that its functions can observe of
// the restored ones, and the release's binary has printed observed.txt from the same snapshots.
func TestReleasedStoredValues(t *testing.T) {
	t.Parallel()
	if *store {
		writeValues(t, valuesDir(Newest()))
		return
	}
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 2})
	for _, commit := range since(first05) {
		want, err := os.ReadFile(filepath.Join(valuesDir(commit), "observed.txt"))
		if err != nil {
			t.Fatal(err)
		}
		dir := filepath.Join(c.Dir, commit[:7])
		unpackStored(t, filepath.Join(valuesDir(commit), "snapshots.tar.gz"), dir)
		checkValues(t, c, harness.Binary(t, valuesJob), dir, slices.Collect(strings.Lines(string(want))))
	}
}

func valuesDir(commit string) string { return filepath.Join("testdata", commit[:7]+"-values") }

// checkValues restores each snapshot below dir with its own parallelism and backend, and with others.
// The program must observe the lines in want.
func checkValues(t *testing.T, c *harness.Cluster, program, dir string, want []string) {
	t.Helper()
	for _, place := range valuePlaces() {
		for _, sample := range valueSamples {
			if !slices.ContainsFunc(want, func(line string) bool { return strings.HasPrefix(line, place+" "+sample+" ") }) {
				t.Errorf("%s: the release has not found the sample %s in %s", dir, sample, place)
			}
		}
	}
	for _, name := range valueSnapshots {
		path, want, backends := storedSnapshots(t, filepath.Join(dir, name))[0], want, []string{"pebble", "heap"}
		switch name {
		case "heap":
			slices.Reverse(backends)
		case "savepoint":
			want = slices.DeleteFunc(slices.Clone(want), func(line string) bool { return strings.HasPrefix(line, "flight-") })
		}
		if missing := missingValues(t, path, name != "savepoint"); missing != "" {
			t.Errorf("%s: %s", path, missing)
		}
		for i, parallelism := range []string{storedParallelism, "3"} {
			got := observe(c, program, "-s", path, "-p", parallelism, "-D", "state.backend.type="+backends[i])
			if d := cmp.Diff(want, got); d != "" {
				t.Errorf("%s with parallelism %s: the values differ (-released +today):\n%.6000s", path, parallelism, d)
			}
		}
	}
}

// valuePlaces returns the places in which the job finds samples.
func valuePlaces() []string {
	places := []string{"value", "expiring", "bare", "list", "map", "fold", "broadcast", "split", "union"}
	for _, windows := range []string{"tumbling", "sliding", "session"} {
		for _, contents := range []string{"16", "64", "65", "maps", "records"} {
			places = append(places, windows+"-"+contents, windows+"-purged-"+contents)
		}
	}
	return append(places, consumers...)
}

// observe runs the job to its end, and returns its lines. A sample is in flight many times, so the
// repetitions of those lines are dropped.
func observe(c *harness.Cluster, program string, flags ...string) []string {
	c.T.Helper()
	out := c.T.TempDir()
	c.Must(slices.Concat([]string{"run"}, flags, []string{program, "--", "--out", out})...)
	return slices.CompactFunc(harness.Published(c.T, out), func(a, b string) bool {
		return a == b && strings.HasPrefix(a, "flight-")
	})
}

// missingValues says what a snapshot of the job lacks, or returns "". Only the consumers may have
// records in flight, so a sample that another operator finds was in its state. Windows must have both
// layouts: with the accumulator in the list of windows, and in a pane.
func missingValues(t testing.TB, path string, unaligned bool) string {
	t.Helper()
	opened, err := savepoint.Open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer opened.Close()
	s := snapshot{t, opened}
	for _, o := range s.Describe().Operators {
		slow := unaligned && slices.Contains(consumers, o.UID)
		if slow && o.InFlight < uint64(10*len(valueSamples)) || !slow && o.InFlight > 0 {
			return fmt.Sprintf("%d records are in flight to %s", o.InFlight, o.UID)
		}
	}
	hasPanes := func(uid string) bool {
		return slices.ContainsFunc(s.operator(uid).States, func(state savepoint.State) bool { return state.Name == "weir.panes" })
	}
	for _, windows := range []string{"tumbling-purged", "sliding-purged", "session-purged"} {
		if hasPanes(windows+"-64") || !s.hasKeys(windows+"-64", "weir.windows") || !s.hasKeys(windows+"-65", "weir.panes") {
			return windows + " does not have both layouts"
		}
	}
	return ""
}

// writeValues takes the snapshots on a cluster of the newest release, and writes them into dir, with
// the lines that the release's program prints for them.
func writeValues(t *testing.T, dir string) {
	t.Helper()
	if _, err := os.Stat(dir); err == nil {
		t.Fatalf("%s already exists, and the data of a release must not be overwritten", dir)
	}
	program := releasedBinary(t, Newest(), valuesJob)
	lockStoredDir(t)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 2, Slots: 2, Late: true})
	startReleased(c)
	c.AwaitSlots(4)
	start := func(backend, checkpoints string, args ...string) string {
		id := c.Submit(append([]string{
			"-p", storedParallelism, "-D", "state.backend.type=" + backend,
			"-D", "execution.checkpointing.dir=" + checkpoints, "-D", "execution.checkpointing.interval=1h",
			"-D", "execution.checkpointing.num-retained=1", "-D", "execution.checkpointing.aligned-checkpoint-timeout=0s",
			"-D", "taskmanager.network.memory.buffer-debloat.target=0",
			program, "--", "--out", filepath.Join(c.Dir, "unused"), "--write",
		}, args...)...)
		c.AwaitJob(id, "runs", harness.IsRunning)
		harness.Until(t, "a checkpoint contains the samples", func() bool {
			return missingValues(t, c.Must("checkpoint", id).LastLine(), len(args) > 0) == ""
		})
		return id
	}
	for _, backend := range []string{"pebble", "heap"} {
		c.Must("cancel", start(backend, filepath.Join(storedDir, backend), "--stall"))
	}
	id := start("pebble", filepath.Join(c.Dir, "checkpoints"))
	c.Must("savepoint", id, filepath.Join(storedDir, "savepoint"))
	c.Must("cancel", id)
	archive := filepath.Join(dir, "snapshots.tar.gz")
	packStored(t, archive)

	unpacked := filepath.Join(c.Dir, "unpacked")
	unpackStored(t, archive, unpacked)
	lines := observe(c, program, "-s", storedSnapshots(t, filepath.Join(unpacked, "pebble"))[0], "-p", storedParallelism)
	checkValues(t, c, program, unpacked, lines)
	if err := os.WriteFile(filepath.Join(dir, "observed.txt"), []byte(strings.Join(lines, "")), 0o600); err != nil {
		t.Fatal(err)
	}
}
