package convert

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/dynamic"
	"github.com/weirstream/weir/internal/flink/checkpoint"
	"github.com/weirstream/weir/internal/flink/javaio"
	"github.com/weirstream/weir/internal/statecheck"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/operator/windowing"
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

// noteFields adds the fields that e has added and dropped to s. e may be nil.
func noteFields(s *statecheck.State, prefix string, e *dynamic.Encoder) {
	if e == nil {
		return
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

func (t *table) warn(format string, args ...any) {
	if w := printableText(fmt.Sprintf(format, args...)); !slices.Contains(t.report.Warnings, w) {
		t.report.Warnings = append(t.report.Warnings, w)
	}
}

func (t *table) hint(line string) {
	if line = printableText(line); !slices.Contains(t.report.OwnHints, line) {
		t.report.OwnHints = append(t.report.OwnHints, line)
	}
}

// refusedFor records a refusal, and adds the hint for its reason.
func (t *table) refusedFor(reason error) {
	t.refused = true
	var drop *dynamic.DropError
	switch {
	case errors.As(reason, &drop) && drop.Allowable:
		t.hint("drop the fields that the program does not have:  -n")
	case errors.Is(reason, javaio.ErrUnsupported) && errors.As(reason, new(valueError)):
		t.hint("convert the bytes of such values in Go:  flink.Import with flink.Convert, in package savepoint/flink")
	}
}

// refuseAll returns the result for a checkpoint that is refused as a whole.
func (t *table) refuseAll(reason error) *Result {
	t.report.Reason, t.report.Restorable = printableText(reason.Error()), false
	return &Result{Report: t.report}
}

// suggest adds hints for Flink state that has no counterpart in the program.
func (t *table) suggest(all []*conversion) {
	found := false
	for _, c := range all {
		row := t.absent[c.from]
		if c.to != nil {
			row = t.program[c.to.Uid]
		}
		if c.to == nil && c.hasPosition() && c.im.AllowNonRestored {
			for _, uid := range c.similarOperators(all) {
				t.warn("-n drops the position of Flink's source %q, and the program's source %q has none, so records that are in the imported "+
					"state may be processed again, or others skipped: if they are the same source, pass --map-uid %[1]s=%[2]s", c.name(), uid)
			}
		}
		if row == nil {
			continue
		}
		for _, s := range row.States {
			if s.Verdict != statecheck.Unmapped {
				continue
			}
			if found = true; c.to == nil {
				t.suggestOperator(c, all)
				break
			}
			for _, free := range row.States {
				if free.Verdict == statecheck.New && free.Kind == s.Kind && !strings.HasPrefix(free.Name, reservedPrefix) {
					t.hint(statecheck.MappingHint("--map-state", row.UID+":"+s.Name, free.Name))
					break
				}
			}
		}
	}
	if found {
		t.hint("drop what no operator takes:  -n")
	}
}

// suggestOperator adds the hints for an operator that the program lacks.
func (t *table) suggestOperator(c *conversion, all []*conversion) {
	row, uids := t.absent[c.from], c.similarOperators(all)
	if uid := t.closest(c); len(uids) == 0 && uid != "" {
		uids = []string{uid}
	}
	for _, uid := range uids {
		t.hint(statecheck.MappingHint("--map-uid", row.UID, uid))
	}
	if len(uids) == 1 {
		row.Closest = uids[0]
	}
}

// similarOperators returns candidates for --map-uid if c is a source, a window or an interval join:
// the uids of the program's operators of the same kind that receive no state. These operators can't
// be matched by the names of their states, which differ from Flink's.
func (c *conversion) similarOperators(all []*conversion) (uids []string) {
	for _, op := range c.plan.Operators {
		same := false
		switch {
		case c.hasPosition():
			same = op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE
		case c.flinkState(windowContents) != nil:
			_, same, _ = windowing.ParseShape(op.StateShape) // convertWindows reports the error
		case c.flinkState(joinLeft) != nil:
			_, same = joining.ParseShape(op.StateShape)
		}
		feeds := func(other *conversion) bool { return other.to == op && len(other.from.States) > 0 }
		if same && !op.Hidden && !slices.ContainsFunc(all, feeds) {
			uids = append(uids, op.Uid)
		}
	}
	return uids
}

// closest returns the uid of an operator of the program that receives no state and declares all
// unmapped states of c, or "".
func (t *table) closest(c *conversion) string {
	for _, op := range c.plan.Operators {
		lacks := func(s statecheck.State) bool {
			return s.Verdict == statecheck.Unmapped && declaredState(op, s.Name) == nil && declaredState(op, counterparts[s.Name]) == nil
		}
		if row := t.program[op.Uid]; row != nil && row.Verdict == statecheck.New && !op.Hidden &&
			!slices.ContainsFunc(t.absent[c.from].States, lacks) {
			return op.Uid
		}
	}
	return ""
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
