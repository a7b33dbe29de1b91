package statecheck_test

import (
	"slices"
	"testing"

	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// TestDrops checks that only stored values count as dropped: a state without entries does not.
func TestDrops(t *testing.T) {
	plan := &metapb.Plan{Operators: []*metapb.Operator{{Uid: "kept", States: []*metapb.State{{Name: "other"}}}}}
	operator := func(uid string, entries ...[]byte) *metapb.OperatorSnapshot {
		states := []*metapb.OperatorState{{Name: "list", Kind: metapb.StateKind_STATE_KIND_LIST, Entries: entries}}
		return &metapb.OperatorSnapshot{Uid: uid, Subtasks: []*metapb.SubtaskSnapshot{{OperatorStates: states}}}
	}
	for _, c := range []struct {
		stored *metapb.OperatorSnapshot
		want   []string
	}{
		{operator("kept"), nil},
		{operator("gone"), nil},
		{operator("kept", []byte{1}), []string{`the list state "list" of operator "kept"`}},
		{operator("gone", []byte{1}), []string{`the state of operator "gone"`}},
	} {
		m := &metapb.CheckpointMetadata{Operators: []*metapb.OperatorSnapshot{c.stored}}
		if got := statecheck.Check(m, plan, statecheck.Options{AllowNonRestored: true}).Drops(); !slices.Equal(got, c.want) {
			t.Errorf("%v: got %q, want %q", c.stored, got, c.want)
		}
	}
}
