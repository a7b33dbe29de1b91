package statecheck_test

import (
	"slices"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// TestDisposable checks that bookkeeping prevents neither a rollback nor the removal of its sink.
func TestDisposable(t *testing.T) {
	plan := program(t, func(env *weir.Env) error {
		orders(env).To("out", discard{})
		return nil
	})
	g, err := job.NewGraph(plan, 1)
	if err != nil {
		t.Fatal(err)
	}
	for _, uid := range []string{"out", "removed"} {
		for name, want := range map[string]bool{"published": true, "taken": false} {
			m := snapshotOf(t, plan)
			op := m.Operators[slices.IndexFunc(m.Operators, func(op *metapb.OperatorSnapshot) bool { return op.Uid == "out" })]
			op.Uid = uid
			op.Subtasks[0].OperatorStates = []*metapb.OperatorState{{
				Name: name, Kind: metapb.StateKind_STATE_KIND_UNION_LIST, Mark: metapb.OperatorState_MARK_BOOKKEEPING, Entries: [][]byte{{1}},
			}}
			if r := statecheck.Check(m, plan, statecheck.Options{Graph: g}); r.Restorable != want || len(r.Lost()) > 0 {
				t.Errorf("state %q of %q: %v, and %q is lost", name, uid, r.Err(), r.Lost())
			}
		}
	}
}
