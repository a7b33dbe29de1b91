package backend_test

import (
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/statebackend/objstore"
)

// TestFewHits: while nearly every record reads and rewrites a value of the cold tier, each finds the
// last value of its key, and slabs are used again instead of becoming garbage.
func TestFewHits(t *testing.T) {
	testsize.Large(t)
	const keys, records, budget, longest = 60_000, 150_000, 8 << 20, 1000
	store, err := objstore.OpenFS(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	b, _, rows := coldBackend(t, store, "e1.n1", budget)
	defer b.Close()
	r := rand.New(rand.NewPCG(1, 2))
	text := fillPad(make([]byte, 1<<16), 1)
	want := make([]string, keys)
	var before, after runtime.MemStats
	var next [32]uint64
	written := 0
	for i := range 2 * records {
		if i == records {
			runtime.ReadMemStats(&before)
			written = 0
		}
		if i%len(next) == 0 {
			for b.Advance(4096) {
			}
			for j := range next {
				next[j] = r.Uint64N(keys)
				b.Store().Ahead(codec.HashWord(next[j], 8), next[j], nil)
			}
			b.Store().FetchAhead()
		}
		key := next[i%len(next)]
		at(b, key)
		if got, _ := rows.Get(); got != want[key] {
			t.Fatalf("record %d: key %d has %.8x, want %.8x", i, key, got, want[key])
		}
		want[key] = text[r.IntN(len(text)-longest):][:longest-key%longest]
		rows.Set(want[key])
		written += len(want[key])
	}
	runtime.ReadMemStats(&after)
	if b.Store().Limit() == budget {
		t.Fatal("the test did not take its path: the table has many hits")
	}
	times := float64(after.TotalAlloc-before.TotalAlloc) / float64(written)
	t.Logf("%.1f times the bytes of the values were allocated", times)
	if times > maxAllocated { // Get takes one of them
		t.Errorf("want at most %d times", maxAllocated)
	}
}
