package minicluster_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/window"
)

var graphs = flag.Uint64("graphs", 6, "number of random graphs in TestWorkInFlight")

// waits measures how long records are in flight. A record is the time at which it was emitted, in
// milliseconds, above a key of keyBits.
type waits struct {
	mu      sync.Mutex
	longest time.Duration
}

const keyBits = 10

func keyOf(v uint64) uint64 { return v % (1 << keyBits) }
func stamp(v uint64) uint64 { return uint64(time.Now().UnixMilli())<<keyBits | keyOf(v) }

func (w *waits) arrive(v uint64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.longest = max(w.longest, time.Since(time.UnixMilli(int64(v>>keyBits))))
	return v
}

func (w *waits) take() (longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	longest, w.longest = w.longest, 0
	return longest
}

// passBoth emits the records of both inputs.
type passBoth struct{}

func (passBoth) Process(v uint64, out *weir.Collector[uint64]) error {
	out.Emit(v)
	return nil
}

func (p passBoth) OnBroadcast(v uint64, out *weir.Collector[uint64]) error { return p.Process(v, out) }

// stage is an edge of some kind, and an operator that needs some time for a record.
type stage struct {
	Edge  string
	Each  time.Duration
	Async bool
}

func (st stage) after(s *weir.Stream[uint64], name string, w *waits) *weir.Stream[uint64] {
	keyed := func(s *weir.Stream[uint64]) *weir.Stream[uint64] {
		return s.KeyBy(keyOf).Process(name+"-keyed", func(*weir.Setup) check { return func(uint64) error { return nil } })
	}
	part := func(few bool) *weir.Stream[uint64] {
		return s.Filter(fmt.Sprint(name, "-", few), func(v uint64) bool { return v%3 == 0 == few })
	}
	switch st.Edge {
	case "hash":
		s = keyed(s)
	case "rebalance":
		s = s.Rebalance()
	case "direct":
		s = s.Partition(func(v uint64, subtasks int) int { return int(keyOf(v)) % subtasks })
	case "union": // two forward edges, one of them after a hash edge
		s = part(true).Union(keyed(part(false)).Map(name+"-inner", func(v uint64) uint64 { return stamp(w.arrive(v)) }))
	case "broadcast":
		s = part(false).ConnectBroadcast(name+"-both", part(true).Broadcast(), func(*weir.Setup) passBoth { return passBoth{} })
	}
	s = s.Map(name+"-in", w.arrive)
	if st.Async {
		const capacity = 10
		s = s.AsyncMap(name+"-ask", func(_ context.Context, v uint64) (uint64, error) {
			<-time.After(capacity * st.Each)
			return v, nil
		}, weir.Capacity(capacity))
		return s.Map(name, stamp)
	}
	return s.Map(name, func(v uint64) uint64 {
		<-time.After(st.Each) // in virtual time
		return stamp(v)
	})
}

// operationTakes returns the virtual time until an operation has succeeded.
func (c *cluster) operationTakes(trigger string, err error) time.Duration {
	c.t.Helper()
	c.must(err)
	begin := time.Now()
	c.until("the operation has ended", func() bool {
		o, err := c.JobManager().API().Operation(c.t.Context(), c.id, trigger)
		c.must(err)
		if o.Result != nil && o.Result.FailureCause != nil {
			c.t.Fatal(o.Result.FailureCause)
		}
		return o.Result != nil
	})
	return time.Since(begin)
}

func (c *cluster) savepointTakes() time.Duration {
	c.t.Helper()
	return c.operationTakes(c.JobManager().API().Savepoint(c.t.Context(), c.id, api.SavepointRequest{TargetDirectory: c.dir + "/savepoints"}))
}

// TestWorkInFlight runs random graphs with a backlog and a slow operator on two workers. No record waits long on
// an edge, and an aligned barrier needs about a second for each edge, also right after five rescales.
func TestWorkInFlight(t *testing.T) {
	kinds := []string{"hash", "rebalance", "direct", "union", "broadcast"}
	for seed := range testsize.Seeds(*graphs) {
		rng := rand.New(rand.NewPCG(seed, 0))
		stages := make([]stage, 1+rng.IntN(4))
		edges := time.Duration(len(stages))
		for i := range stages {
			stages[i] = stage{kinds[rng.IntN(len(kinds))], time.Duration(rng.IntN(2)*rng.IntN(10)) * time.Millisecond, rng.IntN(4) == 0}
			if stages[i].Edge == "union" {
				edges++
			}
		}
		stages[rng.IntN(len(stages))].Each = time.Duration(10+rng.IntN(30)) * time.Millisecond
		w := &waits{}
		build := func(env *weir.Env) error {
			s := env.From("in", generator.Range(-1, weir.Self[uint64])).Map("stamp", stamp)
			for i, st := range stages {
				s = st.after(s, fmt.Sprint("stage", i), w)
			}
			s.To("out", sums{})
			return nil
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withSlots(t, 3, build, map[string]string{"parallelism.default": "4"}, func(c *cluster) {
				atMost := func(what string, got, limit time.Duration) {
					if got > limit {
						t.Errorf("%s took %v, want at most %v; stages %v", what, got, limit, stages)
					}
				}
				barrier := (1 + 2*edges) * time.Second
				<-time.After(12 * time.Second)
				atMost("an edge", w.take(), min(barrier, 5*time.Second)) // an alignment may block its channel
				atMost("a savepoint", c.savepointTakes(), barrier)
				for _, parallelism := range []int{3, 5, 2, 6, 4} {
					to := api.RescaleRequest{Parallelism: parallelism}
					atMost("a rescale", c.operationTakes(c.JobManager().API().Rescale(c.t.Context(), c.id, to)), 2*barrier)
					<-time.After(time.Duration(rng.IntN(1000)) * time.Millisecond)
				}
				atMost("a savepoint after the rescales", c.savepointTakes(), barrier)
			})
		})
	}
}

// TestSavepointOfSlowJob has the slow operator where no channel leads to it: in the source's chain, and in that of windows.
func TestSavepointOfSlowJob(t *testing.T) {
	for name, before := range map[string]func(*weir.Stream[uint64]) *weir.Stream[uint64]{
		"source": func(s *weir.Stream[uint64]) *weir.Stream[uint64] { return s },
		"windows": func(s *weir.Stream[uint64]) *weir.Stream[uint64] {
			return s.EventTime(func(v uint64) time.Time { return time.UnixMilli(int64(v)) }, 0).
				KeyBy(func(v uint64) uint64 { return v % 10 }).
				Window(window.Tumbling(100*time.Millisecond)).
				Reduce("last", func(_, b uint64) uint64 { return b })
		},
	} {
		build := func(env *weir.Env) error {
			before(env.From("in", generator.Range(1_000_000, weir.Self[uint64], generator.Interleaved()))).
				To("out", slowSums{20 * time.Millisecond})
			return nil
		}
		t.Run(name, func(t *testing.T) {
			withJob(t, build, nil, func(c *cluster) {
				for range 3 {
					<-time.After(5 * time.Second)
					if d := c.savepointTakes(); d > 5*time.Second {
						t.Errorf("a savepoint took %v", d)
					}
				}
			})
		})
	}
}

// TestDebloatTarget checks how far a source gets ahead of a slow sink, which takes 50 records a second.
func TestDebloatTarget(t *testing.T) {
	for target, want := range map[string]struct{ least, most int64 }{"1 s": {100, 500}, "0": {8 * 512, 12 * 512}} {
		var read atomic.Int64
		count := func(i uint64) uint64 {
			read.Add(1)
			return i
		}
		build := func(env *weir.Env) error {
			env.From("in", generator.Range(-1, count)).Rebalance().To("out", slowSums{20 * time.Millisecond})
			return nil
		}
		settings := map[string]string{"parallelism.default": "1", "taskmanager.network.memory.buffer-debloat.target": target}
		withJob(t, build, settings, func(*cluster) {
			<-time.After(3 * time.Second)
			if n := read.Load(); n < want.least || n > want.most {
				t.Errorf("with the target %s the source has read %d records, want %+v", target, n, want)
			}
		})
	}
}

// TestCheckpointsInDiamond has a subtask whose barrier waits behind records that it can't overtake. If "keyed" forwarded
// the barrier before that, the sink would block its channel, and those records would never get room.
func TestCheckpointsInDiamond(t *testing.T) {
	for name, strict := range map[string]func(*weir.Stream[uint64]) *weir.Stream[uint64]{
		"union": func(s *weir.Stream[uint64]) *weir.Stream[uint64] { return s.Union(s) },
		"direct": func(s *weir.Stream[uint64]) *weir.Stream[uint64] {
			return s.Partition(func(uint64, int) int { return 0 })
		},
	} {
		build := func(env *weir.Env) error {
			in := env.From("in", generator.Range(-1, weir.Self[uint64]))
			late := strict(in).FlatMap("late", func(v uint64, out *weir.Collector[uint64]) error {
				for range 20 {
					out.Emit(v)
				}
				return nil
			})
			in.Union(late).KeyBy(keyOf).Process("keyed", func(*weir.Setup) check { return func(uint64) error { return nil } }).
				Union(late.Filter("none", func(uint64) bool { return false })).
				To("out", slowSums{20 * time.Millisecond})
			return nil
		}
		t.Run(name, func(t *testing.T) {
			withJob(t, build, map[string]string{"execution.checkpointing.aligned-checkpoint-timeout": "0 s"}, func(c *cluster) {
				<-time.After(time.Minute)
				if n := c.view().Checkpoints.Completed; n < 10 {
					t.Errorf("%d checkpoints have completed in a minute", n)
				}
			})
		})
	}
}

// TestSlowJobKeepsItsSpeed checks that small channels keep the consumers of a shuffle busy.
func TestSlowJobKeepsItsSpeed(t *testing.T) {
	const parallelism, each = 4, 500
	for _, cost := range []time.Duration{20 * time.Millisecond, 200 * time.Millisecond} {
		var done atomic.Int64
		call := func(uint64) error {
			<-time.After(cost)
			done.Add(1)
			return nil
		}
		build := func(env *weir.Env) error {
			env.From("in", generator.Range(-1, weir.Self[uint64])).KeyBy(weir.Self[uint64]).
				Process("call", func(*weir.Setup) check { return call }).To("out", sums{})
			return nil
		}
		settings := map[string]string{"parallelism.default": fmt.Sprint(parallelism), "execution.checkpointing.interval": "10 s"}
		withSlots(t, 2, build, settings, func(*cluster) {
			<-time.After(5 * time.Second)
			done.Store(0)
			<-time.After(each * cost)
			busy := 100 * done.Load() / (parallelism * each)
			if t.Logf("at %v a record, the consumers are busy %d %% of the time", cost, busy); busy < 75 {
				t.Fail()
			}
		})
	}
}
