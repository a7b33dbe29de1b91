//go:build cluster

package released

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/savepoint"
)

// scene is a job of midway, whose stored checkpoint contains unfinished work.
type scene struct {
	name string
	args []string
	// parallelisms are those at which the checkpoint is restored. It was taken at storedParallelism.
	parallelisms []string
	// unfinished reports whether a checkpoint contains the work that the scene is about.
	unfinished func(snapshot) bool
	// prepare, if set, runs before the stalling job, and returns further flags for its submission.
	prepare func(c *harness.Cluster, program string) []string
	// finish waits for the results of the restored job, and compares them with a batch computation.
	finish func(c *harness.Cluster, id string)
}

const storedParallelism = "2"

var anyParallelism = []string{storedParallelism, "1", "3"}

var scenes = []scene{{
	name: "timers", parallelisms: anyParallelism,
	unfinished: func(s snapshot) bool {
		return s.operator("alarms").InFlight > 0 && s.hasDueTimer("alarms") && s.operator("windows").InFlight > 0 && s.hasDueTimer("windows")
	},
	finish: finishWith(6000, func(i int) []string {
		lines := []string{fmt.Sprintln("timer", i%50, i)}
		if i%100 < 50 {
			lines = append(lines, fmt.Sprintln("window", i%50, i/100*100, 2))
		}
		return lines
	}),
}, {
	// With another parallelism, the restored job emits the keys of the ended subtask a second time.
	// That is a bug of the restore, and its fix must pass with anyParallelism.
	name: "ended", parallelisms: []string{storedParallelism},
	unfinished: func(s snapshot) bool { return s.operator("counts").Ended == 1 },
	finish: finishWith(20, func(key int) []string {
		if key == 0 {
			return []string{"0 1050\n"}
		}
		return []string{fmt.Sprintln(key, 50)}
	}),
}, {
	name: "calls", parallelisms: anyParallelism,
	unfinished: func(s snapshot) bool { return s.entries("squares", "weir.requests") >= 5 },
	finish:     finishWith(1000, func(i int) []string { return []string{fmt.Sprintln(i, i*i)} }),
}, {
	name: "versions", parallelisms: anyParallelism,
	unfinished: func(s snapshot) bool {
		return s.hasKeys("joined", "weir.pending") && s.hasKeys("joined", "weir.versions") && s.hasKeys("joined", "weir.current")
	},
	finish: finishWith(1000, func(i int) []string { return []string{fmt.Sprintln(i, i/20*20+i%5)} }),
}, {
	name: "watch", parallelisms: anyParallelism,
	unfinished: func(s snapshot) bool { return s.hasKeys("files#splits", "archive") },
	prepare: func(c *harness.Cluster, _ string) []string {
		writeWatched(c.T, watchedBefore)
		return nil
	},
	finish: finishWatch,
}, {
	name: "transaction", parallelisms: anyParallelism,
	unfinished: withinTransaction,
	finish:     finishView(2),
}, {
	name: "reload", args: []string{"--reloaded"}, parallelisms: anyParallelism,
	unfinished: func(s snapshot) bool { return s.entries("accounts", "reload") > 0 && s.hasKeys("accounts", "marks") },
	prepare: func(c *harness.Cluster, program string) []string {
		id, path := stall(c, program, scene{name: "transaction", unfinished: withinTransaction})
		c.Must("cancel", id)
		return []string{"-s", path, "-D", "execution.state-recovery.reload=ledger"}
	},
	finish: finishView(5),
}}

// TestReleasedStoredMidway restores checkpoints of each release that were taken in the middle of some
// work. An archive has the checkpoint and what its job had published, so the restored job must publish
// exactly the rest.
func TestReleasedStoredMidway(t *testing.T) {
	t.Parallel()
	if *store {
		for _, s := range scenes {
			t.Run(s.name, func(t *testing.T) { writeMidway(t, s) })
		}
		return
	}
	program := harness.Binary(t, midway)
	for _, commit := range since(first04) {
		for _, s := range scenes {
			for _, parallelism := range s.parallelisms {
				t.Run(commit[:7]+"/"+s.name+"/"+parallelism, func(t *testing.T) {
					lockStoredDir(t)
					unpackStored(t, s.archive(commit), storedDir)
					path := storedCheckpoint(t)
					if !s.isIn(t, path) {
						t.Fatalf("%s lacks the unfinished work", path)
					}
					c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 3})
					if s.name == "watch" {
						writeWatched(t, watchedAfter)
					}
					flags := slices.Concat(harness.FastRecovery, []string{"-p", parallelism, "-s", path})
					s.finish(c, c.Submit(slices.Concat(flags, s.command(program))...))
				})
			}
		}
	}
}

func (s scene) archive(commit string) string {
	return filepath.Join("testdata", commit[:7]+"-midway", s.name+".tar.gz")
}

func (s scene) command(program string) []string {
	return append([]string{program, "--", "--scene", s.name, "--dir", storedDir}, s.args...)
}

// isIn reports whether the checkpoint at path contains the unfinished work of the scene.
func (s scene) isIn(t testing.TB, path string) bool {
	t.Helper()
	opened, err := savepoint.Open(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}
	defer opened.Close()
	return s.unfinished(snapshot{t, opened})
}

// checkpointNote is the file of an archive that has the path of its checkpoint.
var checkpointNote = filepath.Join(storedDir, "checkpoint")

func storedCheckpoint(t *testing.T) string {
	t.Helper()
	path, err := os.ReadFile(checkpointNote)
	if err != nil {
		t.Fatal(err)
	}
	return string(path)
}

// writeMidway runs a scene on a released cluster, kills the cluster, and archives the checkpoint and
// the results.
func writeMidway(t *testing.T, s scene) {
	t.Helper()
	archive := s.archive(Newest())
	if _, err := os.Stat(archive); err == nil {
		t.Fatalf("%s already exists, and the data of a release must not be overwritten", archive)
	}
	lockStoredDir(t)
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 1, Slots: 2, Late: true,
		Settings: []string{"execution.checkpointing.dir=" + filepath.Join(storedDir, "checkpoints")}})
	startReleased(c)
	c.AwaitSlots(2)
	_, path := stall(c, releasedBinary(t, Newest(), midway), s)
	c.JobManagers[0].Kill(t)
	c.TaskManagers[0].Kill(t)
	// An archive keeps no modification times, so the test writes the input again.
	if err := errors.Join(os.WriteFile(checkpointNote, []byte(path), 0o600), os.RemoveAll(watchedDir)); err != nil {
		t.Fatal(err)
	}
	packStored(t, archive)
}

// stall starts the job of a scene, and takes checkpoints until one contains the unfinished work. The
// job has no periodic checkpoints, so it publishes nothing that comes after the returned one.
func stall(c *harness.Cluster, program string, s scene) (id, path string) {
	c.T.Helper()
	flags := []string{
		"-p", storedParallelism, "-D", "execution.checkpointing.interval=1h",
		"-D", "execution.checkpointing.aligned-checkpoint-timeout=0s",
		"-D", "taskmanager.network.memory.buffer-debloat.target=0",
	}
	if s.prepare != nil {
		flags = append(flags, s.prepare(c, program)...)
	}
	id = c.Submit(slices.Concat(flags, s.command(program), []string{"--stall"})...)
	c.AwaitJob(id, "runs", harness.IsRunning)
	harness.Until(c.T, "a checkpoint contains the unfinished work", func() bool {
		path = c.Must("checkpoint", id).LastLine()
		return s.isIn(c.T, path)
	})
	return id, path
}

// finishWith returns a scene.finish for a job that ends. The job must have published the lines that
// linesOf returns for the numbers below n.
func finishWith(n int, linesOf func(i int) []string) func(*harness.Cluster, string) {
	return func(c *harness.Cluster, id string) {
		c.T.Helper()
		c.AwaitFinished(id)
		checkLines(c.T, n, linesOf)
	}
}

var resultsDir = filepath.Join(storedDir, "results")

func checkLines(t testing.TB, n int, linesOf func(i int) []string) {
	t.Helper()
	var want []string
	for i := range n {
		want = append(want, linesOf(i)...)
	}
	slices.Sort(want)
	if d := cmp.Diff(want, harness.Published(t, resultsDir)); d != "" {
		t.Errorf("results differ (-want +got):\n%.2000s", d)
	}
}

// The numbers of watched files at the checkpoint and at the restore. A source keeps its files in
// keyed state once it knows more than 256.
const watchedBefore, watchedAfter = 400, 450

var watchedDir = filepath.Join(storedDir, "input")

// writeWatched writes n files, which have the same contents and modification times in each call.
func writeWatched(t testing.TB, n int) {
	t.Helper()
	modified := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	err := os.MkdirAll(watchedDir, 0o700)
	for i := range n {
		path := filepath.Join(watchedDir, fmt.Sprintf("%03d.txt", i))
		err = errors.Join(err, os.WriteFile(path, fmt.Appendln(nil, i), 0o600), os.Chtimes(path, modified, modified))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// finishWatch checks that the restored job reads the new files, and none of the others again.
func finishWatch(c *harness.Cluster, id string) {
	c.T.Helper()
	harness.Until(c.T, "the job has read all files", func() bool {
		return len(slices.Compact(harness.Published(c.T, resultsDir))) >= watchedAfter
	})
	c.Must("stop", id, "-p", filepath.Join(c.Dir, "savepoints"))
	checkLines(c.T, watchedAfter, func(i int) []string { return []string{fmt.Sprintln(i)} })
}

// withinTransaction reports whether the source has read half of its last transaction, and the sink
// holds changes back.
func withinTransaction(s snapshot) bool {
	for _, split := range s.reader("ledger").Entries("weir.splits") {
		return string(split) == "250" && s.entries("out", "unfinished") > 0
	}
	return false
}

// view is the content of the view of midway, by branch.
type view = map[int64]struct{ Cents, Accounts int64 }

// viewAfter computes the view after a round of the source. The second load is round 3.
func viewAfter(round int64) view {
	v := view{}
	for key := range int64(100) {
		if round < 3 || key%10 != 0 {
			branch := (key/10*10 + 1) % 3
			total := v[branch]
			total.Cents += 100 + round*key
			total.Accounts++
			v[branch] = total
		}
	}
	return v
}

// finishView returns a scene.finish that waits until the target has the view after the round last.
// Each state of the target must be the view after a round, in the order of the rounds.
func finishView(last int64) func(*harness.Cluster, string) {
	return func(c *harness.Cluster, id string) {
		c.T.Helper()
		harness.Until(c.T, "the view is complete", func() bool {
			round := int64(0)
			states := publishedViews(c.T)
			for _, state := range states {
				for round <= last && !maps.Equal(state.Rows, viewAfter(round)) {
					round++
				}
			}
			if round > last {
				c.T.Fatalf("the target had a state that the source has not committed: %v", states)
			}
			return round == last
		})
		c.Must("cancel", id)
	}
}

func publishedViews(t testing.TB) (states []struct{ Rows view }) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(storedDir, "history.json"))
	if err == nil {
		err = json.Unmarshal(text, &states)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return states
}

// snapshot answers questions about an open snapshot, and fails its test on an error.
type snapshot struct {
	t testing.TB
	*savepoint.Snapshot
}

func (s snapshot) operator(uid string) savepoint.Operator {
	s.t.Helper()
	all := s.Describe().Operators
	i := slices.IndexFunc(all, func(o savepoint.Operator) bool { return o.UID == uid })
	if i < 0 {
		s.t.Fatalf("the snapshot has no operator %q, only %+v", uid, all)
	}
	return all[i]
}

func (s snapshot) reader(uid string) *savepoint.Reader {
	s.t.Helper()
	r, err := s.Operator(uid)
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

// entries returns the number of entries in a state of an operator that is not keyed state.
func (s snapshot) entries(uid, state string) (n int) {
	for range s.reader(uid).Entries(state) {
		n++
	}
	return n
}

// hasKeys reports whether a keyed state has an entry.
func (s snapshot) hasKeys(uid, state string) (found bool) {
	s.t.Helper()
	err := s.reader(uid).Show(s.t.Context(), state, "", func(savepoint.Shown) error {
		found = true
		return nil
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return found
}

// hasDueTimer reports whether an operator has a timer that the watermarks of all its subtasks have passed.
func (s snapshot) hasDueTimer(uid string) (found bool) {
	s.t.Helper()
	watermark := int64(math.MaxInt64)
	for _, op := range s.Metadata().Operators {
		for _, subtask := range op.Subtasks {
			if op.Uid == uid {
				watermark = min(watermark, subtask.Watermark)
			}
		}
	}
	err := s.reader(uid).Timers(s.t.Context(), "weir.event-timers", func(_ uint64, at int64) error {
		found = found || at < watermark
		return nil
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return found
}
