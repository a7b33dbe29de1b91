package snapshot

import (
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
)

// TestUnusedKeyedState checks that a savepoint has the schema of an enumerator's state only if that
// has entries.
func TestUnusedKeyedState(t *testing.T) {
	keys := ok(codec.ForKey[uint64]())
	for entries := range 2 {
		w := ok(Create(t.Context(), t.TempDir(), "job"))
		o := w.Planned(&metapb.Operator{
			Uid: "in#splits", Kind: metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR, KeySchema: keys.Schema(),
			States: []*metapb.State{{Name: "archive", Kind: metapb.StateKind_STATE_KIND_VALUE}},
		}, 1)
		for range entries {
			if err := o.PutEncoded("archive", keys.Append(nil, 1), nil, []byte("v"), 0); err != nil {
				t.Fatal(err)
			}
		}
		s := ok(Open(t.Context(), ok(w.Finish())))
		defer s.Close()
		if op, _ := s.Operator("in#splits"); len(op.Subtasks[0].Schemas) != entries {
			t.Errorf("%d schemas with %d entries", len(op.Subtasks[0].Schemas), entries)
		}
	}
}
