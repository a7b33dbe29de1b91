package eventtime

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/window"
)

var (
	seeds     = flag.Uint64("seeds", 300, "number of seeds of TestRule")
	firstSeed = flag.Uint64("seed", 0, "first seed")
)

// TestBarrierWaitsForLastCalls has a seed in which an overdue barrier waits while a subtask finishes
// its asynchronous calls. If that subtask spins, virtual time stands still.
func TestBarrierWaitsForLastCalls(t *testing.T) { testSeed(t, 8064) }

// TestBarrierBehindCalls has a seed in which a barrier waits behind an asynchronous
// operator whose output stays full until that barrier has passed.
func TestBarrierBehindCalls(t *testing.T) { testSeed(t, 7621) }

// TestRule runs a random job for each seed. The seeds cycle through five kinds of input.
func TestRule(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			testSeed(t, seed)
		})
	}
}

func testSeed(t *testing.T, seed uint64) {
	synctest.Test(t, func(t *testing.T) {
		switch r := rand.New(rand.NewPCG(seed, 0)); seed % 10 {
		case 0, 5:
			testDisorder(t, r)
		case 1, 6: // a single source that is idle as a whole leaves nothing behind
			testPunctual(t, r, 300*time.Millisecond, steadily, newInput(t, r, watchedFiles, false))
		case 2, 7:
			testPunctual(t, r, burstIdleness, inBursts, burstInputs(t, r)...)
		case 3: // its many restores take as long as four other seeds
			testRestores(t, r)
		default:
			testPunctual(t, r, oneOf(r, 0, time.Hour), steadily, randomInputs(t, r, 1+r.IntN(2), false)...)
		}
	})
}

func randomInputs(t *testing.T, r *rand.Rand, n int, disorder bool) (all []*input) {
	for range n {
		all = append(all, newInput(t, r, inputKind(r.IntN(int(inputKinds))), disorder))
	}
	return all
}

// delivery is a way in which the inputs get their records.
type delivery struct {
	feed     func(*run, *rand.Rand, []*input)
	settings []string // of the job
	// united makes two inputs meet before any operator. Results that wait in an operator behind only
	// one of them are late by the rule, if the other passes their time while the first is idle.
	united bool
}

var steadily = delivery{feed: (*run).feed}

// testPunctual checks that each operator of a random graph has the results of the batch computation.
func testPunctual(t *testing.T, r *rand.Rand, idleness time.Duration, how delivery, inputs ...*input) {
	var nodes []node
	for _, in := range inputs {
		nodes = append(nodes, node{name: fmt.Sprint("input of kind ", in.kind), want: in.all(), ordered: in.splitSize == 0})
	}
	if how.united && len(inputs) == 2 {
		union := unionNode(r, nodes[0], nodes[1])
		union.b = 1
		nodes[0].leaf = true
		nodes[1].leaf = true
		nodes = append(nodes, union)
	}
	for range 2 + r.IntN(3) {
		nodes = append(nodes, randomNode(r, nodes))
	}
	for i, n := range nodes {
		t.Logf("%d: %s, on %d and %d", i, n.name, n.a, n.b)
	}
	x := startRandom(t, r, func(env *weir.Env, sink weir.Sink[rec]) {
		streams := make([]records, len(nodes))
		for i, n := range nodes {
			uid := fmt.Sprint("op", i)
			if i < len(inputs) {
				streams[i] = inputs[i].read(env, uid, weir.Idleness(idleness))
			} else if streams[i] = n.declare(uid, streams[n.a], streams[n.b]); n.ordered {
				overtaken(uid+"-order", streams[i]).To(fmt.Sprint("overtaken", i), sink)
			}
			streams[i].To(fmt.Sprint(i), sink)
		}
	}, how.settings...)
	how.feed(x, r, inputs)
	for i, in := range inputs {
		if in.kind == watchedFiles && x.faults == 0 {
			x.await("event time has reached the last record", func() bool {
				return x.watermark(fmt.Sprint(i)) == slices.MaxFunc(in.all(), compare).At-in.bound-1
			})
		}
	}
	x.drain()
	for i, n := range nodes {
		if got, want := x.output(fmt.Sprint(i)), sorted(n.want); !slices.Equal(got, want) {
			t.Fatalf("results of %d (-want +got):\n%s", i, cmp.Diff(want, got))
		}
		if got := x.output(fmt.Sprint("overtaken", i)); len(got) > 0 {
			t.Fatalf("results of %d came after later ones of their key and split: %v", i, got)
		}
	}
	for _, v := range x.view().Vertices {
		if v.LateRecords > 0 {
			t.Errorf("%s has dropped %d late records", v.UID, v.LateRecords)
		}
	}
}

// count emits the number of records in each window as ID.
func count(uid string, w *weir.Windowed[int, rec]) records {
	return w.Aggregate(uid, func() uint32 { return 0 }, func(n uint32, _ rec) uint32 { return n + 1 },
		func(a, b uint32) uint32 { return a + b },
		func(key int, w window.Span, n uint32) rec { return rec{Key: key, At: w.End - 1, ID: n} })
}

// testDisorder checks that each record is in a result or counted as late, if records are out of order
// and pauses are longer than the idleness. After a fault, a record may be counted again.
func testDisorder(t *testing.T, r *rand.Rand) {
	inputs, tumbling := randomInputs(t, r, 2, true), window.Tumbling(200*time.Millisecond)
	total, late := len(inputs[0].all())+len(inputs[1].all()), weir.NewTag[rec]("late")
	x := startRandom(t, r, func(env *weir.Env, sink weir.Sink[rec]) {
		a, b := inputs[0].read(env, "a", weir.Idleness(time.Second)), inputs[1].read(env, "b", weir.Idleness(time.Second))
		a.To("0", sink)
		b.To("1", sink)
		all := byKey(a.Union(b))
		count("window", all.Window(tumbling)).To("counts", sink)
		count("updated", all.Window(tumbling).Lateness(time.Hour)).To("updates", sink)
		sessions := count("sessions", all.Window(window.Session(50*time.Millisecond)).LateTo(late))
		sessions.To("session-counts", sink)
		sessions.Side(late).To("late", sink)
		byKey(a).TemporalJoin(byKey(b)).Apply("join", func(l, _ rec) rec { return l }).To("joined", sink)
	})
	x.feed(r, inputs)
	x.drain()
	accounted := func(uid string, inResults, want int) {
		v := x.vertex(uid)
		got := inResults + int(v.LateRecords)
		for _, l := range v.Losses {
			if l.Cause == "no-version" {
				got += int(l.Records)
			}
		}
		if inResults > want || got < want || got > want && x.faults == 0 {
			t.Errorf("%s: of %d records, %d are in results, and %d counted as dropped", uid, want, inResults, got-inResults)
		}
	}
	accounted("window", int(sum(x.output("counts"))), total)
	accounted("sessions", int(sum(x.output("session-counts")))+len(x.output("late")), total)
	accounted("join", len(x.output("joined")), len(inputs[0].all()))
	last, inUpdates := map[pane]uint32{}, 0
	for _, u := range x.output("updates") {
		p := pane{u.Key, u.At}
		if last[p] > 0 && u.ID != last[p]+1 && x.faults == 0 {
			t.Errorf("an update of %v adds %d records", p, u.ID-last[p])
		}
		inUpdates, last[p] = inUpdates+int(u.ID-last[p]), u.ID
	}
	accounted("updated", inUpdates, total)
}
