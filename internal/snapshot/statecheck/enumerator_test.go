package statecheck_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// TestEnumeratorWithoutKeyedState checks that a source whose enumerator has no keyed state is told
// why it can't restore that of watched files.
func TestEnumeratorWithoutKeyedState(t *testing.T) {
	plan := program(t, func(env *weir.Env) error {
		env.From("in", file.Lines(t.TempDir(), file.Watch(time.Second))).To("out", discardText{})
		return nil
	})
	m := snapshotOf(t, plan)
	for _, op := range plan.Operators {
		op.KeySchema = nil
		op.States = slices.DeleteFunc(op.States, func(s *metapb.State) bool { return s.Name == "archive" })
	}
	r := statecheck.Check(m, plan, statecheck.Options{})
	if r.Restorable || !strings.Contains(text(r), "an archive of watched files") {
		t.Errorf("restorable: %v\n%s", r.Restorable, text(r))
	}
}
