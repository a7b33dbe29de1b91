package table_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/zeebo/xxh3"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// TestSetAfterGet: Set writes through the pointer that Get has found only while that slot is dirty and in its
// place. Whatever happens between the two, the key has the new value, and so has the next cut.
func TestSetAfterGet(t *testing.T) {
	cut := func(w *world) *table.Cut {
		c, err := w.s.Freeze(false)
		if err != nil {
			w.t.Fatal(err)
		}
		for !w.s.CopyFrozen(1 << 20) {
		}
		w.s.Durable(c)
		return c
	}
	for name, between := range map[string]func(w *world){
		"nothing": func(*world) {},
		"clear":   func(w *world) { w.num.Clear() },
		"cut":     func(w *world) { cut(w) },
		"eviction run": func(w *world) {
			c, _ := w.s.CutBundles(0, 1000)
			w.s.Durable(c)
		},
		"rebuild": func(w *world) { table.Rebuild(w.num) },
	} {
		for _, words := range []bool{true, false} {
			w := newWorld(t, words, nil)
			w.key(7)
			w.num.Set(1)
			w.key(7)
			w.num.Get()
			between(w)
			w.num.Set(2)
			w.key(7)
			if v, ok := w.num.Get(); v != 2 || !ok || cut(w).Len() != 1 {
				t.Errorf("%s, words %v: the value is %d, %v, or the cut lacks it", name, words, v, ok)
			}
		}
	}
}

// TestInPlace compares a value that is changed in place whenever possible with a map, while the
// table grows beyond the size at which it is prefetched, keys are cleared, and cuts are copied. Each
// cut must have the values as they were at its freeze (I17).
func TestInPlace(t *testing.T) {
	for seed := range testsize.Seeds(uint64(3)) {
		r := rand.New(rand.NewPCG(seed, 3))
		d := &disk{m: map[string][]byte{}}
		w := newWorld(t, false, nil)
		find, inPlace := table.InPlace(w.num), 0
		keys, hashes := make([]string, 30_000), make([]uint64, 30_000)
		for i := range keys {
			keys[i] = fmt.Sprintf("%0*d", r.IntN(40), i) + []string{"\x00", "", "", ""}[r.IntN(4)]
			hashes[i] = xxh3.Hash(stringKey{}.Append(nil, keys[i]))
		}
		selectKey := func(s *table.Store, i int) { s.SetKey(hashes[i], stringKey{}.Append(nil, keys[i])) }
		sums := map[int]int64{}
		for range 4 {
			frozen := maps.Clone(sums)
			cut, err := w.s.Freeze(false)
			if err != nil {
				t.Fatal(err)
			}
			for range 2000 {
				batch, ahead := make([]int, 1+r.IntN(80)), []uint64{r.Uint64()}
				for j := range batch {
					batch[j] = r.IntN(len(keys))
					ahead = append(ahead, hashes[batch[j]])
				}
				w.s.Warm(ahead)
				w.s.CopyFrozen(r.IntN(10))
				for _, i := range batch {
					var got int64
					if r.IntN(50) == 0 {
						selectKey(w.s, i)
						w.num.Clear()
						delete(sums, i)
						continue
					} else if p := (*int64)(find(hashes[i], keys[i])); p != nil {
						*p++
						got, inPlace = *p, inPlace+1
					} else {
						selectKey(w.s, i)
						w.num.Update(func(x int64, _ bool) int64 { got = x + 1; return got })
					}
					if sums[i]++; got != sums[i] {
						t.Fatalf("seed %d: %q has %d, want %d", seed, keys[i], got, sums[i])
					}
				}
			}
			for !w.s.CopyFrozen(1 << 20) {
			}
			if err := cut.Encode(d); err != nil {
				t.Fatal(err)
			}
			w.s.Durable(cut)
			restored := newWorld(t, false, nil)
			for k, v := range d.m {
				if err := restored.s.Load([]byte(k), v); err != nil {
					t.Fatal(err)
				}
			}
			for i := range keys {
				selectKey(restored.s, i)
				if got, _ := restored.num.Get(); got != frozen[i] {
					t.Fatalf("seed %d: the cut has %d for %q, want %d", seed, got, keys[i], frozen[i])
				}
			}
		}
		if inPlace < len(keys) || w.s.Memory() < table.WarmFrom {
			t.Errorf("seed %d: only %d changes were in place, in %d bytes", seed, inPlace, w.s.Memory())
		}
	}
}

// TestInPlaceComparesKeys: of keys with the same hash, only the stored one is found. The others differ from it
// in one byte or in their length, or have the bytes of its encoding.
func TestInPlaceComparesKeys(t *testing.T) {
	for n := range 40 {
		for zero := range n + 1 {
			stored := []byte(strings.Repeat("k", n))
			if zero < n {
				stored[zero] = 0
			}
			enc := stringKey{}.Append(nil, string(stored))
			w, hash := newWorld(t, false, nil), xxh3.Hash(enc)
			w.s.SetKey(hash, enc)
			w.num.Set(1)
			find := table.InPlace(w.num)
			if found := find(hash, string(stored)) != nil; found != (zero == n) {
				t.Errorf("%q is found: %v", stored, found)
			}
			others := []string{string(stored) + "k", string(stored[min(n, 1):]), string(enc[:len(enc)-2]), string(enc)}
			for i := range stored {
				others = append(others, string(stored[:i])+"x"+string(stored[i+1:]))
			}
			for _, other := range others {
				if other != string(stored) && find(hash, other) != nil {
					t.Errorf("%q has found the value of %q", other, stored)
				}
			}
		}
	}
}

// TestInPlaceCountsAsHit: a table in which nine of ten records change a value in place keeps its whole
// budget while the other records bring new keys.
func TestInPlaceCountsAsHit(t *testing.T) {
	const records, hot, budget = 600_000, 3000, 1 << 20
	d := &disk{m: map[string][]byte{}}
	s := table.New(table.Options{
		Range: stream.AllKeyGroups, Cold: d, Budget: budget, KeyLen: codec.Length(stringKey{}), Fail: func(err error) { t.Fatal(err) },
	})
	v, err := table.NewValue(s, desc(1, "num", metapb.StateKind_STATE_KIND_VALUE), int64Codec{})
	if err != nil {
		t.Fatal(err)
	}
	find, hand := table.InPlace(v), 0
	for i := range records {
		key := fmt.Sprint("hot", i%hot)
		if i%10 == 0 {
			key = fmt.Sprint("new", i)
		}
		enc := stringKey{}.Append(nil, key)
		if p := (*int64)(find(xxh3.Hash(enc), key)); p != nil {
			*p++
			continue
		}
		s.SetKey(xxh3.Hash(enc), enc)
		v.Update(func(x int64, _ bool) int64 { return x + 1 })
		for ; s.Memory() > s.Limit(); hand = (hand + 1) % s.Bundles() {
			cut, _ := s.CutBundles(hand, 0)
			if err := cut.Encode(d); err != nil {
				t.Fatal(err)
			}
			s.Durable(cut)
			s.DropClean(hand)
		}
	}
	if evicted := s.ColdTraffic().Evictions; evicted < 3*uint64(s.Entries()) {
		t.Fatalf("the test did not take its path: only %d entries were evicted", evicted)
	}
	if s.Limit() != budget || s.ColdTraffic().Reads > records/100 {
		t.Errorf("the limit is %d of %d bytes, after %d reads of the cold tier", s.Limit(), budget, s.ColdTraffic().Reads)
	}
}
