package execgraph

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// keyedGraph returns a graph whose vertices have these parallelisms.
func keyedGraph(t *testing.T, parallelism ...int) *job.Graph {
	plan := &metapb.Plan{}
	for i, p := range parallelism {
		plan.Operators = append(plan.Operators, &metapb.Operator{
			Uid: fmt.Sprint("v", i), Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE, Parallelism: uint32(p),
		})
	}
	g, err := job.NewGraph(plan, 1)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// slotsOf returns a slot for each letter, which is its TaskManager. A dash is a missing slot.
func slotsOf(letters string) (all []Slot) {
	for _, c := range letters {
		if all = append(all, Slot{string(c)}); c == '-' {
			all[len(all)-1] = Slot{}
		}
	}
	return all
}

// movedPercent returns the share of a vertex's key groups that change their TaskManager.
func movedPercent(before, after []Slot) int {
	moved := 0
	for g := range stream.KeyGroups {
		if before[stream.SubtaskOf(stream.KeyGroup(g), len(before))] != after[stream.SubtaskOf(stream.KeyGroup(g), len(after))] {
			moved++
		}
	}
	return (100*moved + stream.KeyGroups/2) / stream.KeyGroups
}

func TestPlacementFollowsState(t *testing.T) {
	for _, c := range []struct {
		slots, spare, leave string
		parallelism, moved  int
	}{
		{"abcd", "e", "", 5, 30},
		{"abecd", "", "", 4, 30},
		{"aabbccdd", "ee", "", 10, 20},
		{"abcdabcd", "ee", "", 10, 30},
		{"abcd", "efgh", "", 8, 50},
		{"aabb", "", "", 2, 0},
		{"abcd", "e", "b", 4, 25},
		{"abcd", "e", "b", 5, 30},
		{"a-cd", "", "", 3, 33},
	} {
		g := &Graph{graph: keyedGraph(t, len(c.slots)), slots: slotsOf(c.slots), leave: []string{c.leave}}
		after := g.arrange(keyedGraph(t, c.parallelism), slotsOf(c.spare), []uint64{1})[:c.parallelism]
		if moved := movedPercent(g.slots, after); moved != c.moved {
			t.Errorf("%+v: %v moves %d %%", c, after, moved)
		}
	}
}

// TestLargestStateDecides rescales two vertices that share the slots, and that want different orders.
func TestLargestStateDecides(t *testing.T) {
	g := &Graph{graph: keyedGraph(t, 4, 4), slots: slotsOf("abcd")}
	for want, sizes := range map[string][]uint64{"abecd": {1000, 1}, "abcde": {1, 1000}} {
		if got := g.arrange(keyedGraph(t, 5, 4), slotsOf("e"), sizes); !slices.Equal(got, slotsOf(want)) {
			t.Errorf("sizes %v: got %v, want %s", sizes, got, want)
		}
	}
}

// TestArrangeUsesEachSlotOnce checks from seeds that no slot is lost or doubled, that none stays missing
// or on a TaskManager to leave while a better one is left over, and that an unchanged job stays in place.
func TestArrangeUsesEachSlotOnce(t *testing.T) {
	for seed := range uint64(2000) {
		rng := rand.New(rand.NewPCG(seed, 0))
		draw := func(n int) (all []Slot) {
			for range n {
				all = append(all, slotsOf(string("abcde-"[rng.IntN(6)]))...)
			}
			return all
		}
		g := &Graph{graph: keyedGraph(t, 1+rng.IntN(9), 1+rng.IntN(9)), leave: []string{"a", "b"}[:rng.IntN(3)]}
		g.slots = draw(g.graph.Slots())
		target, spare := keyedGraph(t, 1+rng.IntN(9), 1+rng.IntN(9)), draw(rng.IntN(4))
		sizes := []uint64{rng.Uint64N(3), rng.Uint64N(1000)}
		got := g.arrange(target, spare, sizes)
		rank := func(s Slot) int {
			if s == (Slot{}) {
				return 2
			}
			return min(1, slices.Index(g.leave, s.TaskManager)+1)
		}
		for _, used := range got[:target.Slots()] {
			if slices.ContainsFunc(got[target.Slots():], func(s Slot) bool { return rank(s) < rank(used) }) {
				t.Fatalf("seed %d: %v uses %q for %d slots, leaving %v", seed, got, used, target.Slots(), g.leave)
			}
		}
		count := map[Slot]int{}
		for _, s := range slices.Concat(g.slots, spare) {
			count[s]++
		}
		for _, s := range got {
			count[s]--
		}
		for s, n := range count {
			if n != 0 && s != (Slot{}) {
				t.Fatalf("seed %d: %v and %v have become %v", seed, g.slots, spare, got)
			}
		}
		g.leave = nil
		if same := g.arrange(g.graph, nil, sizes); !slices.Contains(g.slots, Slot{}) && !slices.Equal(same, g.slots) {
			t.Fatalf("seed %d: %v has become %v without a change", seed, g.slots, same)
		}
	}
}
