package sqltable

import (
	"math/rand/v2"
	"testing"

	"github.com/weirstream/weir/connectors/internal/dialect"
	"github.com/weirstream/weir/internal/testutil/codectest"
)

// TestMinimums takes a table through batches of any size. Its own changes are never a loss, and
// emptying it always is.
func TestMinimums(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var table checkedTable
		for step := range 100 {
			emptied := table.rows > 0 && random.IntN(10) == 0
			if emptied {
				table.rows = 0
			}
			if table.count(effect{}, 0) != emptied {
				t.Fatalf("seed %d, step %d: the table was emptied: %v, and the count says otherwise", seed, step, emptied)
			}
			changes := random.Int64N(1 << random.IntN(18))
			removals := changes * random.Int64N(3) / 2
			table.rows = max(0, table.rows-removals) + random.Int64N(2)*(changes-removals)
			if table.count(effect{changes, removals}, random.IntN(4)) || table.minimum > table.rows {
				t.Fatalf("seed %d, step %d: %d changes count as a loss, or the minimum is above the rows: %+v", seed, step, changes, table)
			}
		}
	}
}

// TestDeleteBesideInserts lets a DELETE miss the rows that four subtasks insert meanwhile. It also limits the
// cost of the counts before that.
func TestDeleteBesideInserts(t *testing.T) {
	for _, changes := range []int64{1, 100, 3000} {
		table := checkedTable{rows: 1e6}
		checkpoint := func() (lost bool) {
			for subtask := 3; subtask >= 0; subtask-- {
				table.rows += changes
				lost = table.count(effect{changes: changes}, subtask) || lost
			}
			return lost
		}
		checkpoint()
		table.read = 0
		if checkpoint() || table.read > 4*(minCounted+3*changes) {
			t.Errorf("%d changes of each subtask are a loss, or the counts have read too many rows: %d", changes, table.read)
		}
		table.rows = 4 * changes
		if !checkpoint() {
			t.Errorf("%d changes of each subtask have hidden the DELETE", changes)
		}
	}
}

// checkedTable is the table of a sink with four subtasks.
type checkedTable struct{ rows, minimum, read int64 }

func (f *checkedTable) count(e effect, subtask int) (lost bool) {
	c := rowCheck{effect: e, threshold: thresholdOf(e.changes, 1, subtask, 4), minimums: map[int64]int64{minimumRow: f.minimum}}
	c.rows = map[int64]int64{minimumRow: min(f.rows, c.limit(minimumRow))}
	f.read += c.rows[minimumRow]
	f.minimum, lost = c.next(minimumRow)
	return lost
}

// TestLossesGolden holds the state "losses", and the subtask numbers of minimums in the fence
// table.
func TestLossesGolden(t *testing.T) {
	codectest.Golden(t,
		"\x01\x01\x0dsettledLosses\x00\x2cstruct{Table string;Job string;Losses int64}",
		"\x01t\x01j\x02\x00\x00\x00\x00\x00\x00\x00",
		settledLosses{"t", "j", 2})
	if table, partition := minimumRowOf(dialect.Part{}), minimumRowOf(dialect.Part{Bounds: "k < 5"}); table != -3 || partition != -63552752 {
		t.Errorf("the minimums have the subtask numbers %d and %d", table, partition)
	}
}
