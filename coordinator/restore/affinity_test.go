package restore

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/weirstream/weir/proto/metapb"
)

// TestEntriesFollowSplits checks that each entry is restored once, in order and beside its split, also
// if the Deploy has references.
func TestEntriesFollowSplits(t *testing.T) {
	source := &metapb.Operator{Uid: "in", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE, States: []*metapb.State{
		{Name: "calls", Kind: split}, {Name: splitsState, Kind: split},
	}}
	rapid.Check(t, func(t *rapid.T) {
		snapshot, want := &metapb.OperatorSnapshot{Uid: "in"}, map[string][]byte{}
		for i := range rapid.IntRange(1, 4).Draw(t, "from") {
			calls, splits := &metapb.OperatorState{Name: "calls", Kind: split}, &metapb.OperatorState{Name: splitsState, Kind: split}
			for s := range rapid.IntRange(1, 3).Draw(t, "splits") {
				splits.Entries = append(splits.Entries, fmt.Append(nil, i, s))
			}
			calls.Affinities = rapid.SliceOfN(rapid.Int32Range(0, int32(len(splits.Entries)-1)), 0, 6).Draw(t, "calls")
			for n, a := range calls.Affinities {
				name := string(splits.Entries[a])
				calls.Entries, want[name] = append(calls.Entries, []byte{byte(10*i + n)}), append(want[name], byte(10*i+n))
			}
			snapshot.Subtasks = append(snapshot.Subtasks, &metapb.SubtaskSnapshot{OperatorStates: []*metapb.OperatorState{calls, splits}})
		}
		divided, err := redistribute(source, snapshot, rapid.IntRange(1, 5).Draw(t, "to"), Options{})
		if err != nil {
			t.Fatal(err)
		}
		followAffinities(divided, snapshot, source, snapshot)
		got := map[string][]byte{}
		for _, o := range divided {
			r := Subtask{Operators: []Operator{o}}.references()[0]
			if missing := resolve(r, snapshot); missing != "" {
				t.Fatal(missing)
			}
			calls, splits := r.OperatorStates[0], r.OperatorStates[1]
			for n, e := range calls.Entries {
				name := string(splits.Entries[calls.Affinities[n]])
				got[name] = slices.Concat(got[name], e)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("entries by split %v, want %v", got, want)
		}
	})
}
