package statecheck

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
)

// TestDrill has each kind of state against a sink that handles drills, and one that does not.
func TestDrill(t *testing.T) {
	type transaction struct {
		Checkpoint uint64
		ID         string
	}
	c, err := codec.For[transaction]()
	if err != nil {
		t.Fatal(err)
	}
	entries := [][]byte{c.Append(nil, transaction{Checkpoint: 7})}
	for _, row := range []struct {
		state               *metapb.OperatorState
		withheld, mayCommit bool
	}{
		{state: &metapb.OperatorState{Name: "marked", Mark: metapb.OperatorState_MARK_RESULTS, PublishedBy: []uint64{7}}, withheld: true},
		{state: &metapb.OperatorState{Name: "edited", Mark: metapb.OperatorState_MARK_RESULTS}, withheld: true},
		{state: &metapb.OperatorState{Name: "transactions"}, withheld: true}, // the Kafka sink of a release without marks
		{state: &metapb.OperatorState{Name: "transactions", Mark: metapb.OperatorState_MARK_BOOKKEEPING}},
		{state: &metapb.OperatorState{Name: "unmarked"}, mayCommit: true},
	} {
		row.state.Entries, row.state.Schema = entries, c.Schema()
		m := &metapb.CheckpointMetadata{Operators: []*metapb.OperatorSnapshot{
			{Uid: "out", Subtasks: []*metapb.SubtaskSnapshot{{}, {OperatorStates: []*metapb.OperatorState{row.state}}}},
		}}
		original := proto.CloneOf(m)
		for _, handles := range []bool{false, true} {
			plan := &metapb.Plan{Operators: []*metapb.Operator{
				{Uid: "in", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
				{Uid: "out", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Commits: true, HandlesDrills: handles},
			}}
			left := WithholdResults(m, plan).Operators[0].Subtasks[1].OperatorStates[0]
			if withheld := len(left.Entries) == 0; withheld != (row.withheld && !handles) || !proto.Equal(m, original) {
				t.Errorf("%v, handles drills %v: the sink gets %v", row.state, handles, left)
			}
			warnings := strings.Join(DrillWarnings(m, plan), "\n")
			named, mayCommit := strings.HasPrefix(warnings, `sink "out"`), strings.Contains(warnings, "production's transactions")
			if named == handles || mayCommit != (row.mayCommit && !handles) {
				t.Errorf("%v, handles drills %v: the warnings are %q", row.state, handles, warnings)
			}
		}
	}
}

// TestDrillKeepsStateOfFunctions: the list of a function may have the name and the fields of a sink's.
func TestDrillKeepsStateOfFunctions(t *testing.T) {
	type order struct{ Checkpoint uint64 }
	c, err := codec.For[order]()
	if err != nil {
		t.Fatal(err)
	}
	state := &metapb.OperatorState{Name: "pending", Schema: c.Schema(), Entries: [][]byte{c.Append(nil, order{7})}}
	m := &metapb.CheckpointMetadata{Operators: []*metapb.OperatorSnapshot{
		{Uid: "buffer", Subtasks: []*metapb.SubtaskSnapshot{{OperatorStates: []*metapb.OperatorState{state}}}},
	}}
	if got := WithholdResults(m, &metapb.Plan{Operators: []*metapb.Operator{{Uid: "buffer"}}}); !proto.Equal(got, m) {
		t.Errorf("the drill restores %v", got)
	}
}
