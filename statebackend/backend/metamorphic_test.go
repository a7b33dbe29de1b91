package backend_test

import (
	"flag"
	"fmt"
	"testing"

	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/table"
)

var (
	seeds = flag.Uint64("seeds", configurations*eachSeeds, "seeds of the metamorphic test, shared by the backends")
	first = flag.Uint64("seed", 0, "first seed")
)

func newHeap(o table.Options, r backend.ListOptions) (Backend, error) {
	return backend.New(backend.Options{Table: o, Runs: r})
}

const (
	configurations = 8
	// enoughSeeds of each take every path, whichever they are: the rarest, a restore by
	// another version of the program with few keys, is taken by two in five.
	enoughSeeds = 25
)

// TestMetamorphic runs the seeds in turn over a backend without a cold tier, one with room for all
// state in memory, and one with little room.
func TestMetamorphic(t *testing.T) {
	newPebble := func(o table.Options, r backend.ListOptions) (Backend, error) {
		return backend.New(backend.Options{Table: o, Runs: r, Cold: true})
	}
	newLazy := func(o table.Options, r backend.ListOptions) (Backend, error) {
		return backend.New(backend.Options{Table: o, Runs: r, Cold: true, LoadLimit: 1})
	}
	spilled := func(b Backend) bool { return b.(*backend.Backend).Spilled() }
	var sum [configurations]Stats
	for seed := *first; seed < *first+testsize.Seeds(*seeds); seed++ {
		var c Config
		switch seed % configurations {
		case 0:
			c = Config{Make: newHeap, Keys: 40, Steps: 130}
		case 1:
			c = Config{Make: newHeap, Keys: 15, Steps: 130, InlineLimit: 4 << 10}
		case 2:
			c = Config{Make: newPebble, Spilled: spilled, Keys: 60, Steps: 130, Budget: 40 << 10}
		case 3:
			c = Config{Make: newPebble, Spilled: spilled, Keys: 200, Steps: 100, Budget: 60 << 10, InlineLimit: 2 << 10}
		case 4: // every restore is lazy, and all is loaded in time
			c = Config{Make: newLazy, Spilled: spilled, Keys: 60, Steps: 130}
		case 5: // loading and eviction in turn
			c = Config{Make: newLazy, Spilled: spilled, Keys: 60, Steps: 130, Budget: 40 << 10, InlineLimit: 2 << 10}
		case 6: // cuts may be full while restored runs are still read in the store
			c = Config{Make: newLazy, Spilled: spilled, Keys: 20, Steps: 80, Edges: true}
		case 7: // large keys are evicted, and keys that have gone are in the cold tier
			c = Config{Make: newLazy, Spilled: spilled, Keys: 20, Steps: 60, Budget: 40 << 10, InlineLimit: 2 << 10, Edges: true}
		}
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			add(&sum[seed%configurations], Run(t, c, seed))
		})
	}
	if testsize.Seeds(*seeds) < configurations*enoughSeeds {
		return
	}
	pieces := 0
	for i, s := range sum {
		pieces += s.Pieces
		if s.Completed == 0 || s.Aborted == 0 || s.Failed == 0 || s.Crashes == 0 || s.Rescales == 0 || s.DuringCut == 0 || s.Evolved == 0 || i != 1 && s.Operands == 0 || i > 1 && s.Spilled == 0 || i != 1 && s.Packed == 0 {
			t.Errorf("configuration %d did not take every path: %+v", i, s)
		}
		if i > 5 && (s.Cleared == 0 || s.Large == 0 || s.Audited == 0) || i == 6 && s.FullAfterFailed == 0 {
			t.Errorf("configuration %d did not reach every edge: %+v", i, s)
		}
		t.Logf("configuration %d: %+v", i, s)
	}
	if pieces == 0 {
		t.Error("no list of several schemas in any run")
	}
}

// TestFaults: any operation of the store and of the local disk may fail, return an unknown result,
// or damage bytes. A snapshot then fails, or the attempt ends and another starts from the last
// completed checkpoint. Reads never return wrong values.
func TestFaults(t *testing.T) {
	newPebble := func(o table.Options, r backend.ListOptions) (Backend, error) {
		return backend.New(backend.Options{Table: o, Runs: r, Cold: true, LoadLimit: 1})
	}
	var sum Stats
	for seed := *first; seed < *first+testsize.Seeds(*seeds/5); seed++ {
		c := Config{Make: newHeap, Keys: 40, Steps: 130, Faults: 0.003}
		if seed%2 > 0 {
			c = Config{Make: newPebble, Keys: 60, Steps: 130, Budget: 40 << 10, InlineLimit: 1 << 10, Faults: 0.003}
		}
		c.Edges = seed%4 == 3
		if c.Edges {
			c.Keys, c.Steps = 20, 80
		}
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { add(&sum, Run(t, c, seed)) })
	}
	t.Logf("%+v", sum)
	if testsize.Seeds(*seeds) >= 100 && (sum.Injected == 0 || sum.Failed == 0 || sum.Died == 0 || sum.Completed == 0) {
		t.Errorf("not every path was taken: %+v", sum)
	}
}

func add(a *Stats, b Stats) {
	a.Completed += b.Completed
	a.Aborted += b.Aborted
	a.Failed += b.Failed
	a.Crashes += b.Crashes
	a.Rescales += b.Rescales
	a.Spilled += b.Spilled
	a.DuringCut += b.DuringCut
	a.Evolved += b.Evolved
	a.Operands += b.Operands
	a.Pieces += b.Pieces
	a.Packed += b.Packed
	a.Injected += b.Injected
	a.Died += b.Died
	a.Cleared += b.Cleared
	a.Large += b.Large
	a.Audited += b.Audited
	a.FullAfterFailed += b.FullAfterFailed
}
