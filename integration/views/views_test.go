package views

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/savepoint"
)

var (
	seeds     = flag.Int("seeds", 40, "number of seeds")
	firstSeed = flag.Int("first-seed", 0, "the first seed")
)

// overtaken counts the faults that have followed a checkpoint with records in flight.
var overtaken atomic.Int64

func TestSeeds(t *testing.T) {
	t.Cleanup(func() { t.Log(overtaken.Load(), "faults have followed a checkpoint with records in flight") })
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runSeed(t, seed) })
		})
	}
}

// useStepSize makes joins take steps of n partners during a test, so that small tables have a backlog.
func useStepSize(t *testing.T, n int) {
	before := joining.StepSize
	joining.StepSize = n
	t.Cleanup(func() { joining.StepSize = before })
}

func runSeed(t *testing.T, seed int) {
	r := rand.New(rand.NewPCG(uint64(seed), 0))
	db := newDatabase(5, oneOf(r, 0, 0, interval/50, interval/10))
	db.commit(r, 25)
	useStepSize(t, oneOf(r, 1, 2, 2, joining.StepSize))
	var queries []query
	for range 1 + r.IntN(4) {
		queries = append(queries, randomQuery(r, queries))
	}
	x := start(&target{t: t, db: db, whole: seed%2 == 0}, queries, 0,
		"parallelism.default", oneOf(r, "1", "2", "3"), "state.backend.type", oneOf(r, "heap", "pebble"),
		"execution.checkpointing.aligned-checkpoint-timeout", oneOf(r, "0 s", "200 ms"))
	for range 7 {
		db.commit(r, oneOf(r, 1, 2, 5, 30))
		<-time.After(oneOf(r, 0, interval/4, interval/2, interval))
		fault := r.IntN(10)
		if fault < 3 && !x.whole {
			<-time.After(interval / 2)
			db.commit(r, 60)
			x.awaitInFlight()
		}
		switch fault {
		case 0:
			t.Log("kill:", x.cluster.KillWorker(r.IntN(2)))
		case 1: // it is refused while the job restarts
			to := api.RescaleRequest{Parallelism: 1 + r.IntN(3)}
			_, err := x.cluster.JobManager().API().Rescale(t.Context(), x.id, to)
			t.Log("rescale:", to.Parallelism, err)
		case 2:
			x.upgrade(r)
		}
	}
	x.awaitFinal()
}

// upgrade continues from the last checkpoint with a reload, or with another program.
func (x *run) upgrade(r *rand.Rand) {
	snapshot := x.cancel()
	x.db.commit(r, 10) // a reload of the source misses these changes
	x.queries = slices.Clone(x.queries)
	i := r.IntN(len(x.queries))
	var reload string
	switch q := &x.queries[i]; r.IntN(4) {
	case 0:
		reload = oneOf(r, "log", "log", "t0", "t1,t2")
	case 1:
		x.queries = append(x.queries, randomQuery(r, x.queries))
	case 2:
		q.N++
		reload = x.reloadFor(snapshot, uidOf(baseTables+i))
	default:
		q.Extremes = true
		if strings.HasSuffix(q.Kind, "join") {
			q.Kind = oneOf(r, "join", "left join")
		}
	}
	x.resume(snapshot, reload)
}

// reloadFor returns the reload that an upgrade advises for a changed function of a view.
func (x *run) reloadFor(snapshot, uid string) string {
	s, err := savepoint.Open(x.t.Context(), snapshot)
	check(x.t, err)
	defer s.Close()
	if warning := statecheck.ViewWarning(s.Metadata(), x.plan(), ""); strings.Contains(warning.Text, `"`+uid+`"`) {
		return advisedReload(warning.String())
	}
	x.t.Fatalf("no warning names %q", uid)
	return ""
}

var joinAndGroup = []query{{Kind: "left join", Left: 0, Right: 1, N: 2}, {Kind: "group", Left: baseTables, N: 3, Extremes: true}}

// TestBusySource: the target advances although each periodic barrier falls inside a transaction, and a
// drain publishes all that the job has read.
func TestBusySource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 0))
		db := newDatabase(5, interval/7)
		db.commit(r, 25)
		x := start(&target{t: t, db: db, whole: true}, joinAndGroup, 0)
		x.awaitFinal()
		const transactions = 50
		for range transactions {
			db.commit(r, 20)
		}
		x.await("the target advances", func() bool { return x.published() > 3 })
		_, err := x.cluster.JobManager().API().Rescale(t.Context(), x.id, api.RescaleRequest{Operators: map[string]int{"target": 2}})
		if err == nil || !strings.Contains(err.Error(), "only one") {
			t.Errorf("rescale the sink: got %v, want a refusal", err)
		}
		_, err = x.cluster.JobManager().API().Stop(t.Context(), x.id, api.StopRequest{TargetDirectory: t.TempDir(), Drain: true})
		check(t, err)
		x.await("the job has finished", func() bool { return x.view().State == api.StateFinished })
		states, at := db.history()
		if at.Transaction > transactions/2 || at.Step != 0 || !x.has(evaluate(x.queries, states[at.Transaction])) {
			t.Errorf("the source has stopped at %+v, and the target at transaction %d", at, x.published())
		}
	})
}

// TestBeyondMemory: the state of the views is mostly in the cold tier, also in a restore and a reload.
func TestBeyondMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 4000
		r := rand.New(rand.NewPCG(1, 0))
		db := newDatabase(keys, 0)
		db.commit(r, 6*keys)
		queries := []query{{Kind: "left join", Left: 0, Right: 1, N: 2}, {Kind: "map", Left: 3, N: 3}, {Kind: "group", Left: 4, N: 3, Extremes: true}}
		x := start(&target{t: t, db: db, whole: true}, queries, 1<<20)
		x.awaitFinal()
		db.commit(r, keys/3)
		x.await("state is read from the cold tier", x.readsColdTier)
		x.awaitFinal()
		snapshot := x.cancel()
		db.commit(r, keys/3)
		x.settings["parallelism.default"] = "3"
		x.resume(snapshot, "log")
		x.awaitFinal()
	})
}

// TestTablesOfSink: a sink of several tables may lose one, but none may get the rows of another producer.
func TestTablesOfSink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		filter := query{Kind: "filter", Left: 0, N: 2}
		x := start(&target{t: t, db: newDatabase(1, 0), whole: true}, []query{filter}, 0)
		snapshot := x.cancel()
		filter.Left = 1
		x.queries = []query{filter}
		if err := x.submit(snapshot, "log"); err == nil || !strings.Contains(err.Error(), "remove that table from the sink in one upgrade") {
			t.Fatalf("got %v, want a refusal", err)
		}
		x.queries = nil
		check(t, x.submit(snapshot, ""))
		x.queries = []query{filter}
		x.resume(x.cancel(), "")
		x.awaitFinal()
	})
}

// TestAddedAggregates: the terms from before an upgrade have no value for a minimum, which is not the value 0.
func TestAddedAggregates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newDatabase(50, 0)
		db.commit(rand.New(rand.NewPCG(1, 0)), 500)
		x := start(&target{t: t, db: db, whole: true}, []query{{Kind: "group", N: 2}}, 0)
		x.awaitFinal()
		x.queries = []query{{Kind: "group", N: 2, Extremes: true}}
		x.resume(x.cancel(), "")
		x.awaitFinal()
	})
}

// TestReloadWithChangesInFlight: a row that was on its way to its table is deleted if the new load lacks it.
func TestReloadWithChangesInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := rand.New(rand.NewPCG(1, 0))
		db := newDatabase(50, 0)
		x := start(&target{t: t, db: db}, []query{{Kind: "filter", N: 2, Slow: true}}, 0,
			"execution.checkpointing.aligned-checkpoint-timeout", "0 s", "taskmanager.network.memory.buffer-debloat.target", "0")
		x.awaitFinal()
		db.commit(r, 1000)
		x.awaitInFlight()
		snapshot := x.cancel()
		db.commit(r, 1000)
		x.resume(snapshot, "log")
		x.awaitFinal()
	})
}
