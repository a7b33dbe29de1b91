package values

import (
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/minicluster"
	"github.com/weirstream/weir/internal/snapshot/tables"
	"github.com/weirstream/weir/jobmanager/submission"
)

// The places in which a job finds samples. In those with records, a nil map stays nil.
var (
	statePlaces  = append([]string{"value", "list", "expiring list", "map", "reducing", "broadcast", "fold"}, windowPlaceNames...)
	recordPlaces = []string{"channel", "call", "interval join", "temporal join", "version", "window join"}
)

// memory is that of a TaskManager, in bytes.
const memory = 16 << 20

// witness compares what the functions of one job see with an oracle.
type witness struct {
	t       *testing.T
	uniform bool                       // see filler
	sample  func(id int) reflect.Value // as the first job has made it

	mu   sync.Mutex
	seen map[string]map[int]bool // by place
}

func (w *witness) check(place string, id int, v reflect.Value) {
	stored := slices.Contains(statePlaces, place) || place == "operator list"
	got, want := observer{}.observe(v), observer{oracle: true, stored: stored}.observe(w.sample(id))
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen[place] == nil {
		w.seen[place] = map[int]bool{}
	}
	if w.seen[place][id] = true; got != want && !w.t.Failed() {
		w.t.Errorf("sample %d in %s:\n got %s\nwant %s", id, place, got, want)
	}
}

// expect checks that the job has seen all samples in these places.
func (w *witness) expect(places ...string) {
	w.t.Helper()
	for _, place := range slices.Concat(places, statePlaces, recordPlaces) {
		if n := len(w.seen[place]); n != samples {
			w.t.Errorf("%d of %d samples were in %s", n, samples, place)
		}
	}
}

func TestValues(t *testing.T) {
	t.Run("flat", func(t *testing.T) { allPaths[flat, flatUpgraded](t, false) })
	t.Run("fixed", func(t *testing.T) { allPaths[fixed, fixedUpgraded](t, false) })
	t.Run("nested", func(t *testing.T) { allPaths[nested, nestedUpgraded](t, false) })
	t.Run("uniform", func(t *testing.T) { allPaths[nested, nestedUpgraded](t, true) })
}

// allPaths takes samples of T along all paths. U is T after an upgrade.
func allPaths[T, U any](t *testing.T, uniform bool) {
	dir := t.TempDir()
	step := func(name string, f func(w *witness)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f(&witness{
					t: t, uniform: uniform, seen: map[string]map[int]bool{},
					sample: func(id int) reflect.Value { return reflect.ValueOf(sample[T](id, uniform)) },
				})
			})
		})
	}
	step("handed over", func(w *witness) {
		run(w.t, dir, program[T]{witness: w, writes: true}.build, 1, 3, "", false)
		w.expect("record", "broadcast record")
	})
	step("sent and evicted", func(w *witness) {
		run(w.t, dir, program[T]{witness: w, writes: true, pads: true}.build, 3, 3, "", false)
		w.expect("record", "broadcast record")
	})
	var checkpoint string
	step("checkpoint", func(w *witness) {
		checkpoint = run(w.t, dir, program[T]{witness: w, writes: true, stalls: true}.build, 2, 2, "", true)
	})
	restore := func(name, from string, parallelism int, build func(*witness) func(*weir.Env) error) {
		step(name, func(w *witness) {
			run(w.t, dir, build(w), 2, parallelism, from, false)
			w.expect("operator list")
		})
	}
	same := func(w *witness) func(*weir.Env) error { return program[T]{witness: w}.build }
	restore("restored", checkpoint, 2, same)
	restore("rescaled", checkpoint, 3, same)
	restore("upgraded", checkpoint, 2, func(w *witness) func(*weir.Env) error { return program[U]{witness: w}.build })
	for _, format := range []tables.Format{tables.Parquet, tables.JSONLines} {
		exported, imported := filepath.Join(dir, string(format)), filepath.Join(dir, "from-"+string(format))
		if _, err := tables.Export(t.Context(), checkpoint, exported, tables.ExportOptions{Format: format}); err != nil {
			t.Fatal(err)
		}
		if _, err := tables.Import(t.Context(), exported, imported, tables.Options{}); err != nil {
			t.Fatal(err)
		}
		restore("imported from "+string(format), imported, 2, same)
	}
}

// run runs a job on a new cluster until it finishes. If the job stalls, run instead cancels it after some
// checkpoints, and returns the last one.
func run(t *testing.T, dir string, build func(*weir.Env) error, taskManagers, parallelism int, from string, stalls bool) string {
	plan, newProgram, err := weir.ProgramFor(nil, func(string) string { return "" }, build)
	if err != nil {
		t.Fatal(err)
	}
	c, err := minicluster.Start(minicluster.Options{
		TaskManagers: taskManagers, Slots: (parallelism + taskManagers - 1) / taskManagers, Memory: memory,
		Dir: filepath.Join(dir, filepath.Base(t.Name())), NewProgram: newProgram,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	settings := map[string]string{
		"parallelism.default": strconv.Itoa(parallelism), "restart-strategy.type": "none",
		"execution.checkpointing.interval": "2 s", "execution.checkpointing.aligned-checkpoint-timeout": "0 s",
		"taskmanager.network.memory.buffer-debloat.target": "0",
	}
	restore, err := submission.RestoreOf(api.Restore{Path: from}, plan, settings)
	if err != nil {
		t.Fatal(err)
	}
	id, _, err := c.SubmitFrom(t.Context(), plan, settings, restore)
	if err != nil {
		t.Fatal(err)
	}
	want := api.StateFinished
	if stalls {
		<-time.After(15 * time.Second) // in virtual time
		if want = api.StateCanceled; c.JobManager().Cancel(t.Context(), id) != nil {
			t.Error("the job has ended before it was cancelled")
		}
	}
	_, err = c.Wait(t.Context(), id)
	job, viewErr := c.JobManager().API().Job(t.Context(), id)
	if err != nil || viewErr != nil || job.State != want || stalls && job.LastCheckpoint == nil {
		t.Fatalf("%v, %v: %+v", err, viewErr, job)
	}
	if !stalls {
		return ""
	}
	return job.LastCheckpoint.Path
}
