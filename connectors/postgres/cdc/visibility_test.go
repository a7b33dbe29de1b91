package cdc

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestFilter compares the filter with a search of all pieces, for ids on both sides of a multiple of 2³².
func TestFilter(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		first := uint64(1+random.IntN(3))<<32 - uint64(random.IntN(40))
		var pieces []piece
		var ends []int
		var visible []map[uint64]bool
		for end, chunk, part, more := -30, uint64(0), uint64(0), true; more; {
			end, more = end+1+random.IntN(9), random.IntN(8) > 0
			xmax := first + uint64(random.IntN(30))
			text, seen := fmt.Sprintf("%d:%d:", first, xmax), map[uint64]bool{}
			for xid := first; xid < xmax; xid++ {
				if seen[xid] = random.IntN(4) > 0; !seen[xid] {
					text += fmt.Sprint(xid, ",")
				}
			}
			s, err := parseSnapshot(text)
			if err != nil {
				t.Fatal(err)
			}
			p := piece{1, chunk, part, !more || random.IntN(2) == 0, key{fmt.Sprint(end)}, s, 0}
			if !more {
				p.until, end = nil, math.MaxInt
			}
			if part++; p.last {
				chunk, part = chunk+1, 0
			}
			pieces, ends, visible = append(pieces, p), append(ends, end), append(visible, seen)
		}
		random.Shuffle(len(pieces), func(i, j int) { pieces[i], pieces[j] = pieces[j], pieces[i] })
		if arrange(slices.Clone(pieces[1:])) == nil || arrange(append(slices.Clone(pieces), pieces[0])) == nil {
			t.Fatalf("seed %d: a missing or a repeated piece is accepted", seed)
		}
		if err := arrange(pieces); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		queries := 0
		f := filter{pieces: pieces, compare: func(pairs [][2]key) ([]int, error) {
			queries++
			return compareNumbers(pairs)
		}}
		var want []bool
		for xid := first; xid < first+32; xid++ {
			f.begin(uint32(xid))
			for k := -35; k < 60; k++ {
				at, _ := slices.BinarySearch(ends, k)
				f.ask(key{fmt.Sprint(k)})
				if want = append(want, visible[at][xid]); f.seenByAll() && !visible[at][xid] {
					t.Fatalf("seed %d: key %d does not see transaction %d", seed, k, xid)
				}
			}
		}
		if got, _ := f.answer(); !slices.Equal(got, want) || queries > bits.Len(uint(len(pieces))) {
			t.Fatalf("seed %d: %d queries for %d pieces give %v", seed, queries, len(pieces), got)
		}
	}
}

func TestCompareNumbers(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	number := func() int64 { return int64(random.Uint64()) >> random.IntN(64) }
	for range 10000 {
		a, b, x, y := number(), number(), random.Uint32()>>random.IntN(32), random.Uint32()>>random.IntN(32)
		if random.IntN(2) == 0 {
			b = a
		}
		of := func(n int64, id uint32) key {
			return key{fmt.Sprint(n), fmt.Sprintf("%08x-0000-0000-0000-000000000000", id)}
		}
		if got := orderOfNumbers(of(a, x), of(b, y)); got != cmp.Or(cmp.Compare(a, b), cmp.Compare(x, y)) {
			t.Fatalf("%v and %v: %d", of(a, x), of(b, y), got)
		}
	}
}
