package backend_test

import (
	"context"
	"math"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// timerJob is a subtask that has only timers. It notes the most memory that they have taken.
type timerJob struct {
	t      testing.TB
	b      *backend.Backend
	timers table.Timers
	steps  int
	peak   int64
}

func declareTimers(s *table.Store) table.Timers {
	return must(table.NewTimers(s, desc(1, "timers", metapb.StateKind_STATE_KIND_TIMER, nil)))
}

// newTimerJob starts a subtask with o's Cold, LoadLimit and Preloader, and restores from.
func newTimerJob(t testing.TB, store objstore.Store, attempt string, budget int64, o backend.Options, from ...statebackend.Result) *timerJob {
	o.Table = table.Options{Range: stream.AllKeyGroups, KeyWidth: 8, Budget: budget, Fail: func(err error) { t.Fatal(err) }}
	o.Runs = backend.ListOptions{Dir: t.TempDir(), Store: store, Attempt: attempt, Operator: "op"}
	j := &timerJob{t: t, b: must(backend.New(o))}
	t.Cleanup(func() {
		if err := j.b.Close(); err != nil {
			t.Error(err)
		}
	})
	j.timers = declareTimers(j.b.Store())
	if err := j.b.Restore(context.Background(), wholeRange(from...)); err != nil {
		t.Fatal(err)
	}
	j.peak = j.b.Store().Memory()
	return j
}

func wholeRange(results ...statebackend.Result) (from []statebackend.Restored) {
	for _, r := range results {
		from = append(from, statebackend.Restored{Range: stream.AllKeyGroups, Runs: r.Runs, Schemas: r.Schemas})
	}
	return from
}

// step is called for each record or timer. Like the task loop, it calls Advance once for a batch.
func (j *timerJob) step() {
	if j.steps++; j.steps%256 == 0 {
		j.advance()
	}
}

func (j *timerJob) advance() bool {
	j.peak = max(j.peak, j.b.Store().Memory())
	return j.b.Advance(4096)
}

// timerShapes give the key and the time of timer i of n.
var timerShapes = []struct {
	name  string
	timer func(i, n uint64) (key uint64, at int64)
}{
	{"scattered", func(i, n uint64) (uint64, int64) { return i, int64(i * 2654435761 % n) }},
	{"one-time", func(i, _ uint64) (uint64, int64) { return i, 1000 }}, // the end of a window
	{"one-key", func(i, _ uint64) (uint64, int64) { return 7, int64(i) }},
}

func (j *timerJob) register(n uint64, timer func(i, n uint64) (uint64, int64)) {
	for i := range n {
		key, time := timer(i, n)
		at(j.b, key)
		j.timers.Register(time)
		j.step()
	}
}

// fireAll fails the test unless n timers fire, in order.
func (j *timerJob) fireAll(n uint64) {
	for !j.b.Store().TimersLoaded() {
		j.advance()
	}
	fired, last := uint64(0), int64(math.MinInt64)
	for d, ok := j.timers.Due(math.MaxInt64); ok; d, ok = j.timers.Due(math.MaxInt64) {
		if d.At < last {
			j.t.Fatalf("timer %d fired after %d", d.At, last)
		}
		fired, last = fired+1, d.At
		j.step()
	}
	if fired != n {
		j.t.Fatalf("%d of %d timers fired", fired, n)
	}
}

// TestTimersStayWithinBudget: timers of ten times the budget are registered, restored in both ways and
// fired, and memory stays near the budget. No timer is looked up in the cold tier.
func TestTimersStayWithinBudget(t *testing.T) {
	testsize.Large(t)
	const n, budget = 40_000, 256 << 10
	for _, shape := range timerShapes {
		t.Run(shape.name, func(t *testing.T) {
			store := objstore.NewMemory("test")
			first := newTimerJob(t, store, "e1.n1", budget, backend.Options{Cold: true})
			first.register(n, shape.timer)
			res := snapshot(t, first.b, 1)
			attached := newTimerJob(t, store, "e1.n2", budget, backend.Options{Cold: true, LoadLimit: 1}, res)
			for _, j := range []*timerJob{first, attached} {
				j.fireAll(n)
				if reads := j.b.Store().ColdTraffic().Reads; j.peak > 2*budget || reads > 0 {
					t.Errorf("restored: %v: timers took %d bytes with a budget of %d, and %d reads", j != first, j.peak, budget, reads)
				}
			}
			newTimerJob(t, store, "e1.n3", budget, backend.Options{Cold: true}, snapshot(t, attached.b, 2)).fireAll(0)
		})
	}
}

// TestSmallRunsOfManyTimers: runs that are small enough to be loaded up front may have more timers than
// fit into the budget, because a timer takes few bytes in a run.
func TestSmallRunsOfManyTimers(t *testing.T) {
	const n = 40_000
	store := objstore.NewMemory("test")
	old := newTimerJob(t, store, "e1.n1", 0, backend.Options{Cold: true})
	old.register(n, timerShapes[2].timer)
	res := snapshot(t, old.b, 1)
	budget := res.NewBytes * 31 / 10
	j := newTimerJob(t, store, "e1.n2", budget, backend.Options{Cold: true}, res)
	if all := old.b.Store().Memory(); !j.b.Store().TimersLoaded() || all < budget*3/2 {
		t.Fatalf("the restore was to load %d bytes of timers with a budget of %d up front", all, budget)
	}
	if j.peak > budget || !j.b.Spilled() {
		t.Errorf("the restore has loaded %d bytes with a budget of %d; spilled: %v", j.peak, budget, j.b.Spilled())
	}
	j.fireAll(n)
}

// TestMovedTimersTakeNoMemory: 1,000 keys move their one timer again and again, with checkpoints that a
// preloader follows. Memory follows the live timers, and nothing is evicted.
func TestMovedTimersTakeNoMemory(t *testing.T) {
	const keys, moves, far, limit = 1000, 100_000, 1 << 40, 512 << 10
	for _, cold := range []bool{false, true} {
		store := objstore.NewMemory("test")
		preloader := must(backend.NewPreloader(backend.PreloaderOptions{
			Runs: backend.ListOptions{Dir: t.TempDir(), Store: store, Range: stream.AllKeyGroups, Cold: cold},
			Declare: func() (*table.Store, error) {
				s := table.New(table.Options{Range: stream.AllKeyGroups, KeyWidth: 8})
				declareTimers(s)
				return s, nil
			},
		}))
		j := newTimerJob(t, store, "e1.n1", limit, backend.Options{Cold: cold})
		var res statebackend.Result
		for i := range int64(moves) {
			at(j.b, uint64(i%keys))
			j.timers.Delete(far + i - keys)
			j.timers.Register(far + i)
			if j.step(); i > moves/2 && (i+1)%keys == 0 {
				res = snapshot(t, j.b, stream.CheckpointID(i))
				if err := preloader.Preload(context.Background(), wholeRange(res), 0); err != nil {
					t.Fatal(err)
				}
			}
		}
		adopter := newTimerJob(t, store, "e1.n2", 0, backend.Options{Cold: cold, Preloader: preloader}, res)
		if j.peak > limit || adopter.peak > limit || j.b.Spilled() {
			t.Errorf("cold %v: %d timers took %d bytes, and %d in the standby; spilled: %v", cold, keys, j.peak, adopter.peak, j.b.Spilled())
		}
		j.fireAll(keys)
		adopter.fireAll(keys)
	}
}

// TestRemovedTimersFreeMemory: the memory of timers that were deleted or have fired is free after the
// next checkpoint.
func TestRemovedTimersFreeMemory(t *testing.T) {
	const n = 50_000
	for _, cold := range []bool{false, true} {
		j := newTimerJob(t, objstore.NewMemory("test"), "e1.n1", 0, backend.Options{Cold: cold})
		j.register(n, func(i, _ uint64) (uint64, int64) { return i, int64(i) })
		snapshot(t, j.b, 1)
		for i := uint64(0); i < n; i += 2 {
			at(j.b, i)
			j.timers.Delete(int64(i))
		}
		j.fireAll(n / 2)
		snapshot(t, j.b, 2)
		if settle(j.b); j.b.Store().Memory() > j.peak/20 {
			t.Errorf("cold %v: no timers take %d bytes; %d took %d", cold, j.b.Store().Memory(), n, j.peak)
		}
	}
}

// BenchmarkBeyondBudget writes b.N entries with a budget of 4 MiB, takes a checkpoint, and reads or fires
// all of them. docs/reference/large-state.md has its results.
func BenchmarkBeyondBudget(b *testing.B) {
	run := func(name string, f func(b *testing.B, j *timerJob, n uint64)) {
		b.Run(name, func(b *testing.B) {
			store := must(objstore.OpenFS(b.TempDir()))
			b.Cleanup(func() { _ = store.Close() })
			j := newTimerJob(b, store, "e1.n1", 4<<20, backend.Options{Cold: true})
			f(b, j, uint64(b.N))
			b.ReportMetric(float64(j.peak)/(1<<20), "table-MiB")
		})
	}
	for _, shape := range timerShapes {
		run("timers-"+shape.name, func(b *testing.B, j *timerJob, n uint64) {
			j.register(n, shape.timer)
			snapshot(b, j.b, 1)
			j.fireAll(n)
		})
	}
	run("values", func(b *testing.B, j *timerJob, n uint64) {
		c := must(codec.For[uint64]())
		v := must(table.NewValue(j.b.Store(), desc(2, "values", metapb.StateKind_STATE_KIND_VALUE, c.Schema()), c))
		for k := range n {
			at(j.b, k)
			v.Set(k)
			j.step()
		}
		snapshot(b, j.b, 1)
		for k := range n {
			at(j.b, k)
			if x, ok := v.Get(); !ok || x != k {
				b.Fatalf("key %d has %d, %v", k, x, ok)
			}
			j.step()
		}
	})
}
