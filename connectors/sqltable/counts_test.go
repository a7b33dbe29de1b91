package sqltable

import (
	"math/rand/v2"
	"testing"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/internal/codectest"
)

// TestFloors takes a table through batches of any size. Its own changes are never a loss, and emptying it always is.
func TestFloors(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var rows, floor int64
		count := func(changes int64) (lost bool) {
			limit := minCounted + min(countedPerChange*changes, maxCounted)
			c := tally{changes: changes, limit: limit, floors: map[int64]int64{floorRow: floor}, rows: map[int64]int64{floorRow: min(rows, limit)}}
			floor, lost = c.next(floorRow)
			return lost
		}
		for step := range 100 {
			emptied := rows > 0 && random.IntN(10) == 0
			if emptied {
				rows = 0
			}
			if count(0) != emptied {
				t.Fatalf("seed %d, step %d: the table was emptied: %v, and the count says otherwise", seed, step, emptied)
			}
			changes := random.Int64N(1 << random.IntN(18))
			rows = max(0, rows-changes+random.Int64N(3)*changes)
			if count(changes) || floor > rows {
				t.Fatalf("seed %d, step %d: %d changes count as a loss, or the floor %d is above the %d rows", seed, step, changes, floor, rows)
			}
		}
	}
}

// TestLossesGolden holds the state "losses", and the subtask numbers of floors in the fence table.
func TestLossesGolden(t *testing.T) {
	codectest.Golden(t,
		"\x01\x01\x0dsettledLosses\x00\x2cstruct{Table string;Job string;Losses int64}",
		"\x01t\x01j\x02\x00\x00\x00\x00\x00\x00\x00",
		settledLosses{"t", "j", 2})
	if table, partition := floorRowOf(dialect.Part{}), floorRowOf(dialect.Part{Bounds: "k < 5"}); table != -3 || partition != -63552752 {
		t.Errorf("the floors have the subtask numbers %d and %d", table, partition)
	}
}
