package statecheck

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/proto/metapb"
)

// randomTablePlan returns a source with three Picks, and maps, keyed operators, tables and joins behind them.
func randomTablePlan(random *rand.Rand) *metapb.Plan {
	plan := &metapb.Plan{Operators: []*metapb.Operator{{Uid: "log", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE, Reloads: true}}}
	for i := uint32(1); i < 12; i++ {
		op := &metapb.Operator{Uid: fmt.Sprint(i), Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, Inputs: []*metapb.Input{{}}}
		plan.Operators = append(plan.Operators, op)
		if i <= 3 {
			op.PickedTable = "table" + op.Uid
			continue
		}
		op.Inputs = []*metapb.Input{{From: 1 + random.Uint32N(i-1)}, {From: 1 + random.Uint32N(i-1)}}
		if random.IntN(4) > 0 {
			op.KeySchema = []byte{1}
			op.KeepsTable = random.IntN(3) > 0
			op.Inputs[0].Held = op.KeepsTable && random.IntN(2) == 0
		}
	}
	return plan
}

// TestUnchangedTables: no program is refused its own snapshot, also if an edit has dropped the tables of
// some operators, or an import has dropped the Picks.
func TestUnchangedTables(t *testing.T) {
	for seed := range uint64(3000) {
		random := rand.New(rand.NewPCG(seed, 0))
		plan := randomTablePlan(random)
		edited, imported := seed%3 == 1, seed%3 == 2
		m := &metapb.CheckpointMetadata{}
		for i, op := range plan.Operators {
			if imported && op.PickedTable != "" {
				continue
			}
			stored := &metapb.OperatorSnapshot{Uid: op.Uid}
			if !edited || random.IntN(2) == 0 {
				stored.PickedTables = job.PickedTables(plan, i)
			}
			m.Operators = append(m.Operators, stored)
		}
		if err := Check(m, plan, Options{}).Err(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}
