package statecheck_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// TestProgramWithoutKeyedState checks that a program of 0.3 is told why it can't restore the keyed
// state of watched files.
func TestProgramWithoutKeyedState(t *testing.T) {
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

// TestProgramWithoutBacklog checks that a program which joins a row with all its partners in one step takes
// a snapshot only between two such rows.
func TestProgramWithoutBacklog(t *testing.T) {
	plan := program(t, func(env *weir.Env) error {
		rows := weir.AsTable("rows", env.From("in", file.Lines(t.TempDir()), weir.Parallelism(1)).
			Map("changes", func(s string) weir.Change[string, string] { return weir.Change[string, string]{Key: s} }, weir.Parallelism(1)))
		rows.Join("joined", rows, func(_, row string) (string, bool) { return row, true }, func(a, _ string) string { return a }).
			Changes().Map("keys", func(c weir.Change[string, string]) string { return c.Key }).To("out", discardText{})
		return nil
	})
	m := snapshotOf(t, plan)
	for i, op := range plan.Operators {
		m.Operators[i].ViewInputs = job.ViewInputs(plan, i)
		op.States = slices.DeleteFunc(op.States, func(s *metapb.State) bool { return s.Name == "backlog" })
	}
	for _, drop := range []bool{false, true} {
		r := statecheck.Check(m, plan, statecheck.Options{AllowNonRestored: drop})
		if hints := r.Hints(); r.Restorable || len(hints) != 1 || !strings.Contains(hints[0], "later snapshot") {
			t.Errorf("with -n %v: restorable: %v, hints: %q\n%s", drop, r.Restorable, hints, text(r))
		}
	}
	at := slices.IndexFunc(m.Operators, func(op *metapb.OperatorSnapshot) bool { return op.Uid == "joined#match" })
	for _, sub := range m.Operators[at].Subtasks {
		sub.OperatorStates[0].Entries = nil
	}
	if err := statecheck.Check(m, plan, statecheck.Options{}).Err(); err != nil {
		t.Errorf("with an empty backlog: %v", err)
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
