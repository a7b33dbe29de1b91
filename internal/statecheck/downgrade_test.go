package statecheck_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/internal/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// TestProgramWithoutArchive checks that a program of 0.3 is told why it can't restore an archive of
// watched files.
func TestProgramWithoutArchive(t *testing.T) {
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
	if r.Restorable || !strings.Contains(text(r), "only a file source of Weir 0.4 or later") {
		t.Errorf("restorable: %v\n%s", r.Restorable, text(r))
	}
}

// TestProgramWithoutInline checks that the loss of inline batches is not explained as a renamed field.
func TestProgramWithoutInline(t *testing.T) {
	for field, want := range map[string]string{"Inline": "needs the snapshot of a stop", "Other": "was renamed"} {
		pending := statecheck.State{Name: "pending", Verdict: statecheck.Migrated, DroppedFields: []string{field}}
		r := statecheck.Report{Operators: []statecheck.Operator{{UID: "out", States: []statecheck.State{pending}}}}
		if lost := r.Lost(); len(lost) != 1 || !strings.Contains(lost[0], want) {
			t.Errorf("without the field %s: %q", field, lost)
		}
	}
}
