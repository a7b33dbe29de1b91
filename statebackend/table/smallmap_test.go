package table_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// mapStore is a store with one map state. Its keys are 0, 1, ….
type mapStore struct {
	*table.Store
	m *table.Map[string, string]
}

// restoreMaps returns a store with the entries of d, which is its cold tier.
func restoreMaps(t *testing.T, d *disk) mapStore {
	s := table.New(table.Options{Range: stream.AllKeyGroups, KeyWidth: 8, Cold: d, Fail: func(err error) { t.Fatal(err) }})
	m, err := table.NewMap(s, desc(1, "m", metapb.StateKind_STATE_KIND_MAP), stringKey{}, stringCodec{})
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range slices.Sorted(maps.Keys(d.m)) {
		if err := s.Load([]byte(k), d.m[k]); err != nil {
			t.Fatal(err)
		}
	}
	return mapStore{s, m}
}

func (s mapStore) check(t *testing.T, want []map[string]string) {
	t.Helper()
	n := 0
	for k, want := range want {
		s.SetWord(wordKey(uint64(k)))
		if got := maps.Collect(s.m.All()); !maps.Equal(got, want) || s.m.Len() != len(want) {
			t.Fatalf("key %d has %d entries %q, want %q", k, s.m.Len(), got, want)
		}
		n += len(want)
	}
	if !s.Spilled() && s.Entries() != n {
		t.Fatalf("the store counts %d entries, want %d", s.Entries(), n)
	}
}

// write writes a cut to d.
func (s mapStore) write(t *testing.T, c *table.Cut, d *disk) {
	for !s.CopyFrozen(100) {
	}
	if c.Full() {
		*d = disk{m: map[string][]byte{}}
	}
	if err := c.Encode(&ordered{disk: d, t: t}); err != nil {
		t.Fatal(err)
	}
	s.Durable(c)
}

// change makes the changes of one record. Values have lengths on both sides of the limits of a small map.
func (s mapStore) change(t *testing.T, r *rand.Rand, want []map[string]string, items, deletes int) {
	k := r.IntN(len(want))
	s.SetWord(wordKey(uint64(k)))
	for range 1 + r.IntN(4) {
		item := fmt.Sprint(r.IntN(items))
		switch x := r.IntN(100); {
		case x < deletes/8:
			s.m.Clear()
			clear(want[k])
		case x < deletes:
			s.m.Delete(item)
			delete(want[k], item)
		case x < 60:
			got, ok := s.m.Get(item)
			if v, has := want[k][item]; got != v || ok != has {
				t.Fatalf("%s of key %d is %q, %v, want %q, %v", item, k, got, ok, v, has)
			}
		default:
			n := r.IntN(3) * 9
			if x == 99 {
				n = 245 + r.IntN(15)
			}
			want[k][item] = strings.Repeat(fmt.Sprint(r.IntN(10)), n)
			s.m.Set(item, want[k][item])
		}
	}
}

// TestSmallMaps: maps that become small and large while cuts are copied, fail or complete, and while entries are
// evicted and loaded, equal Go's maps. Each complete cut restores the maps as they were at its freeze (I17, I38).
func TestSmallMaps(t *testing.T) {
	for seed := range testsize.Seeds(uint64(60)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runSmallMaps(t, rand.New(rand.NewPCG(seed, 3))) })
	}
}

func runSmallMaps(t *testing.T, r *rand.Rand) {
	d := &disk{m: map[string][]byte{}}
	s := restoreMaps(t, d)
	want := make([]map[string]string, []int{1, 5, 300}[r.IntN(3)])
	for k := range want {
		want[k] = map[string]string{}
	}
	items, deletes, evicts := []int{2, 10, 60}[r.IntN(3)], []int{0, 2, 24}[r.IntN(3)], r.IntN(2) == 0
	var cut *table.Cut
	var frozen []map[string]string
	for range 150 {
		for range r.IntN(3 + len(want)/2) {
			s.change(t, r, want, items, deletes)
		}
		var err error
		switch x := r.IntN(8); {
		case x < 3 && cut == nil:
			cut, err = s.Freeze(x == 0)
			frozen = nil
			for _, m := range want {
				frozen = append(frozen, maps.Clone(m))
			}
		case x == 0:
			s.Failed(cut)
			cut = nil
		case x < 3:
			s.write(t, cut, d)
			cut = nil
			restored := restoreMaps(t, d)
			if restored.check(t, frozen); r.IntN(4) == 0 {
				s, want = restored, frozen
			}
		case x == 3:
			s.CopyFrozen(r.IntN(50))
		case x == 4:
			_, err = s.LoadSpilled(1 + r.IntN(1000))
		case x == 5:
			s.check(t, want)
		case evicts:
			if cut == nil {
				c, _ := s.CutBundles(0, 1<<20)
				s.write(t, c, d)
			}
			for b := range s.Bundles() {
				s.DropClean(b)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	s.check(t, want)
}

// TestSmallMapsAreIncremental: a cut has the changed entries of a small map, not all of them, and the map takes
// less memory than its slots would.
func TestSmallMapsAreIncremental(t *testing.T) {
	const keys, items, slotBytes = 5000, 10, 40
	d := &disk{m: map[string][]byte{}}
	s := restoreMaps(t, d)
	for _, changed := range []int{items, 1} {
		for k := range uint64(keys) {
			s.SetWord(wordKey(k))
			for i := range changed {
				s.m.Set(fmt.Sprint(i), "x")
			}
		}
		c, err := s.Freeze(false)
		if err != nil {
			t.Fatal(err)
		}
		if s.write(t, c, d); c.Len() != keys*changed {
			t.Errorf("the cut has %d entries, want %d", c.Len(), keys*changed)
		}
	}
	if each := s.Memory() / (keys * items); each >= slotBytes {
		t.Errorf("an entry takes %d bytes", each)
	}
}
