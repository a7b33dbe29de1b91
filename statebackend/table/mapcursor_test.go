package table_test

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
)

// TestMapCursor: between the steps of a cursor, its map changes, leaves memory, comes back and is restored. The
// cursor returns each entry that exists throughout, in order, and with its present value.
func TestMapCursor(t *testing.T) {
	for seed := range testsize.Seeds(uint64(60)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runCursor(t, seed) })
	}
}

func runCursor(t *testing.T, seed uint64) {
	r := rand.New(rand.NewPCG(seed, 0))
	size := []int{4, 60, 2500}[seed%3]
	d := &disk{m: map[string][]byte{}}
	w := newWorld(t, seed%2 == 0, d)
	present, due := map[string]int64{}, map[string]int64{}
	change := func(n int) {
		for range n {
			i := r.IntN(size)
			name := fmt.Sprint(strings.Repeat("x", i%2*9), i) // half of the keys have the same first bytes
			w.key(1 + r.IntN(2))
			w.dict.Set(name, -1) // in a neighbour of the map
			w.key(0)
			if r.IntN(4) == 0 {
				w.dict.Delete(name)
				delete(present, name)
				delete(due, name)
			} else {
				present[name] = r.Int64()
				w.dict.Set(name, present[name])
			}
		}
	}
	var c table.MapCursor
	disturb := func() {
		switch r.IntN(8) {
		case 0, 1:
			w.evict(r, d)
		case 2:
			for more := true; more && r.IntN(100) > 0; {
				var err error
				if more, err = w.s.LoadSpilled(300); err != nil {
					t.Fatal(err)
				}
			}
		case 3:
			w = w.restored(d, d)
			c.Reset(bytes.Clone(c.Position()))
		}
	}
	for range 5 {
		change(size)
		disturb()
		c.Reset(nil)
		due = maps.Clone(present)
		last := ""
		for more := true; more; {
			w.key(0)
			for range 1 + r.IntN(1+size/3) {
				name, value, ok := table.NextEntry(w.dict, &c)
				if more = ok; !ok {
					break
				}
				if want, exists := present[name]; !exists || value != want || name <= last {
					t.Fatalf("got %s = %d after %q, want %d, %v", name, value, last, want, exists)
				}
				last = name
				delete(due, name)
			}
			if more {
				change(r.IntN(1 + size/10))
				disturb()
			}
		}
		if len(due) > 0 {
			t.Fatalf("the cursor has missed %d of %d entries", len(due), len(present))
		}
	}
}

// TestMapCursorAllocations: a cursor that is used again allocates nothing for a map in memory.
func TestMapCursorAllocations(t *testing.T) {
	s := newWorld(t, true, nil).s
	keys, err := codec.ForKey[int64]()
	if err != nil {
		t.Fatal(err)
	}
	m, err := table.NewMap(s, desc(6, "numbers", metapb.StateKind_STATE_KIND_MAP), keys, int64Codec{})
	if err != nil {
		t.Fatal(err)
	}
	s.SetWord(wordKey(0))
	for i := range int64(100) {
		m.Set(i, i)
	}
	var c table.MapCursor
	sum := int64(0)
	allocations := testing.AllocsPerRun(9, func() {
		c.Reset(nil)
		for _, v, ok := table.NextEntry(m, &c); ok; _, v, ok = table.NextEntry(m, &c) {
			sum += v
		}
	})
	if allocations != 0 || sum != 10*4950 {
		t.Errorf("got %v allocations and the sum %d", allocations, sum)
	}
}
