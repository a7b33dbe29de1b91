package convert

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// Result is the result of Import. Its JSON form is that of `weir check` with the location. Sizes are
// those in Flink's snapshot.
type Result struct {
	*statecheck.Report
	Location string `json:"location,omitempty"` // of the savepoint; "" if none was written
}

// table builds the report of an import, which has a row for each operator and each state.
type table struct {
	report  *statecheck.Report
	program map[string]*statecheck.Operator // by uid
	absent  map[*checkpoint.Operator]*statecheck.Operator
	refused bool // some state can't be imported
}

// newTable returns a table in which all states of the program are new.
func newTable(c *checkpoint.Checkpoint, plan *metapb.Plan) *table {
	t := &table{
		report:  statecheck.Check(&metapb.CheckpointMetadata{CheckpointId: uint64(c.ID)}, plan, statecheck.Options{}),
		program: map[string]*statecheck.Operator{}, absent: map[*checkpoint.Operator]*statecheck.Operator{},
	}
	for _, row := range t.report.Operators {
		t.program[row.UID] = &row
	}
	t.report.Operators, t.report.OwnHints = []statecheck.Operator{}, []string{}
	return t
}

// rowFor returns the row for a Flink operator and its counterpart in the program, which may be nil.
func (t *table) rowFor(from *checkpoint.Operator, to *metapb.Operator) *statecheck.Operator {
	row := t.absent[from]
	if to != nil {
		row = t.program[to.Uid]
	}
	if row == nil {
		row = &statecheck.Operator{UID: cmp.Or(to.GetUid(), from.String()), Absent: to == nil, States: []statecheck.State{}}
		if to != nil {
			t.program[to.Uid] = row
		} else {
			t.absent[from] = row
		}
	}
	row.Verdict, row.Parallelism = statecheck.Worse(statecheck.Mapped, row.Verdict), from.Parallelism
	if !to.GetHidden() {
		row.Bytes = uint64(from.Bytes)
	}
	return row
}

// namedRow returns the row of a state of the program. The pointer is valid until another row is
// added.
func namedRow(op *statecheck.Operator, name string) *statecheck.State {
	i := slices.IndexFunc(op.States, func(s statecheck.State) bool { return s.Name == name })
	if i < 0 {
		i, op.States = len(op.States), append(op.States, statecheck.State{Name: name, Verdict: statecheck.New})
	}
	return &op.States[i]
}

// stateRow adds a row for a state that only Flink has.
func stateRow(op *statecheck.Operator, s *checkpoint.State) *statecheck.State {
	row := statecheck.State{Name: s.Name, Kind: s.Kind.String(), Verdict: statecheck.New}
	if kind, ok := stateKinds[s.Kind]; ok {
		row.Kind = statecheck.KindOf(kind)
	}
	if s.Value != nil {
		row.Stored = s.Value.String()
	}
	op.States = append(op.States, row)
	return &op.States[len(op.States)-1]
}

// note raises the verdict of s to v, and adds a detail, which may be "".
func note(s *statecheck.State, v statecheck.Verdict, detail string) {
	if s.Verdict == statecheck.Incompatible {
		return // its detail is the reason
	}
	if s.Verdict = statecheck.Worse(s.Verdict, v); !strings.Contains(s.Detail, detail) {
		s.Detail = strings.TrimPrefix(s.Detail+"; "+detail, "; ")
	}
}

// mapKeyPath is the beginning of the paths of fields in the keys of a map state.
const mapKeyPath = "{key}."

// noteFields adds to the row s of operator uid what e has added, dropped and lost. e may be nil.
func (t *table) noteFields(uid string, s *statecheck.State, prefix string, e *dynamic.Encoder) {
	if e == nil {
		return
	}
	for _, l := range e.Lost() {
		what := lossText("the value", strings.TrimSuffix(prefix+l.Path, "."), l.What)
		note(s, statecheck.Migrated, what)
		t.warn("operator %q, state %q: %s", uid, s.Name, what)
	}
	for _, f := range e.Added() {
		note(s, statecheck.Migrated, "field "+prefix+f+" is new")
	}
	for _, f := range e.Dropped() {
		if f = printableText(prefix + f); !slices.Contains(s.DroppedFields, f) {
			note(s, statecheck.Migrated, "field "+f+" is dropped")
			s.DroppedFields = append(s.DroppedFields, f)
		}
	}
}

// lossText returns the sentence for a dynamic.Loss. whole is its subject if path is "".
func lossText(whole, path, what string) string {
	if path == "" {
		return whole + " " + what
	}
	return "field " + path + " " + what
}

func (t *table) warn(format string, args ...any) {
	if w := printableText(fmt.Sprintf(format, args...)); !slices.Contains(t.report.Warnings, w) {
		t.report.Warnings = append(t.report.Warnings, w)
	}
}

func (t *table) hint(lines ...string) {
	for _, line := range lines {
		if line = printableText(line); !slices.Contains(t.report.OwnHints, line) {
			t.report.OwnHints = append(t.report.OwnHints, line)
		}
	}
}

// collect adds the problems in err, which may be nil, to all. Unless label is "", they are of the
// entry that label and key name.
func (t *table) collect(all *dynamic.Problems, label string, key any, err error) {
	if err == nil {
		return
	}
	if t.refused = true; label != "" {
		label += " " + dynamic.Quote(key)
	}
	all.Add(label, err)
}

// Hints for what only a function of the user can convert.
const (
	convertValues = "flink.Import with flink.Convert, in package savepoint/flink, converts the bytes of such values in Go"
	convertKeys   = "flink.Import with flink.ConvertKeys, in package savepoint/flink, converts keys in Go"
)

// refusedFor records a refusal, and adds the hints for its reason. hook is one of the hints above,
// or "" if the reason is neither a key nor a value.
func (t *table) refusedFor(reason error, hook string) {
	t.refused = true
	if drop, ok := errors.AsType[*dynamic.DropError](reason); ok && drop.Allowable {
		t.hint(advice.DropImportedFields().String())
	} else if hook == convertKeys || hook != "" && errors.Is(reason, javaio.ErrUnsupported) {
		t.hint(hook)
	}
}

// refuseEntries adds problems of entries to the verdict and the detail of a row.
func (t *table) refuseEntries(verdict *statecheck.Verdict, detail *string, all dynamic.Problems, hook string) {
	for _, p := range all {
		if *verdict != statecheck.Incompatible {
			*verdict, *detail = statecheck.Incompatible, ""
		}
		*detail = strings.TrimPrefix(*detail+"; "+p.Error(), "; ")
		t.refusedFor(p, hook)
	}
}

// refuseAll returns the result for a checkpoint that is refused as a whole.
func (t *table) refuseAll(reason error) *Result {
	t.report.Reason, t.report.Restorable = printableText(reason.Error()), false
	return &Result{Report: t.report}
}

// result completes the report.
func (t *table) result() *Result {
	r := t.report
	for _, row := range t.program {
		if len(row.States) > 0 || row.Detail != "" {
			r.Operators = append(r.Operators, *row)
		}
	}
	for _, row := range t.absent {
		r.Operators = append(r.Operators, *row)
	}
	for i := range r.Operators {
		op := &r.Operators[i]
		op.UID, op.Detail = printableText(op.UID), printableText(op.Detail)
		for i := range op.States {
			s := &op.States[i]
			s.Name, s.Detail, s.Stored = printableText(s.Name), printableText(s.Detail), printableText(s.Stored)
			op.Verdict = statecheck.Worse(op.Verdict, s.Verdict)
		}
		slices.SortStableFunc(op.States, func(a, b statecheck.State) int { return cmp.Compare(a.Name, b.Name) })
		if op.Absent && op.Verdict != statecheck.Mapped {
			r.Dropped += op.Bytes
		} else if !op.Absent {
			r.Bytes += op.Bytes
		}
	}
	slices.SortFunc(r.Operators, func(a, b statecheck.Operator) int {
		return cmp.Or(cmp.Compare(a.UID, b.UID), cmp.Compare(a.Verdict, b.Verdict))
	})
	t.hint(advice.Lines(statecheck.DropHints(r.Operators)...)...)
	if r.Restorable = r.Err() == nil; r.Restorable && t.refused {
		panic("weir: BUG: a refusal is missing from the table") // entries were skipped because of it
	}
	return &Result{Report: r}
}

// printableText escapes the characters of s that a terminal might interpret. Names in Flink's files
// may contain any.
func printableText(s string) string {
	var b strings.Builder
	for _, r := range s {
		if strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
