package table_test

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// TestMapRemembersItsLastEntry: reads, changes and deletions of a few keys' maps in any order, with growing tables and
// cuts between them, equal those of Go's maps. A map remembers the entry that it found last.
func TestMapRemembersItsLastEntry(t *testing.T) {
	keys, err := codec.ForKey[string]()
	if err != nil {
		t.Fatal(err)
	}
	s := table.New(table.Options{Range: stream.AllKeyGroups, KeyLen: codec.Length(keys), Fail: func(err error) { t.Fatal(err) }})
	m, err := table.NewMap(s, desc(1, "m", metapb.StateKind_STATE_KIND_MAP), keys, int64Codec{})
	if err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(1, 1))
	want := map[string]map[string]int64{}
	for range 20_000 {
		k := string(rune('a' + r.IntN(5)))
		s.SetKey(keys.Hash(k), keys.Append(nil, k))
		if want[k] == nil {
			want[k] = map[string]int64{}
		}
		for range 1 + r.IntN(4) {
			item := string(rune('A' + r.IntN(200)))
			switch r.IntN(5) {
			case 0:
				m.Delete(item)
				delete(want[k], item)
			case 1:
				x, ok := m.Get(item)
				if y, has := want[k][item]; x != y || ok != has {
					t.Fatalf("%s of %s is %d, %v, want %d, %v", item, k, x, ok, y, has)
				}
			case 2:
				m.Set(item, 7)
				want[k][item] = 7
			default:
				m.Update(item, func(x int64, ok bool) int64 {
					if _, has := want[k][item]; has != ok {
						t.Fatalf("%s of %s: %v", item, k, ok)
					}
					return x + 1
				})
				want[k][item]++
			}
		}
		if r.IntN(500) == 0 {
			c, err := s.Freeze(false)
			if err != nil {
				t.Fatal(err)
			}
			for !s.CopyFrozen(16) {
			}
			s.Durable(c)
		}
		if got := maps.Collect(m.All()); r.IntN(100) == 0 && !maps.Equal(got, want[k]) {
			t.Fatalf("%s has %v, want %v", k, got, want[k])
		}
	}
}
