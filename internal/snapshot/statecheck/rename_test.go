package statecheck_test

import (
	"strings"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
)

// TestRenames checks going back over renames in keyed state, operator state and records in flight.
// A program that would read wrong values is refused, and the tags that the hints name let it start.
func TestRenames(t *testing.T) {
	schema := func(names string) []byte {
		return codec.NewSchema("T", 0, "struct{ID int8;"+strings.Join(strings.Fields(names), " int8;")+" int8}")
	}
	plan := func(place, names string) *metapb.Plan {
		p := keeping[int8](t)
		switch op := p.Operators[1]; place {
		case "records":
			op.Inputs[0].RecordSchema = schema(names)
		case "operator":
			op.States[0].Kind = metapb.StateKind_STATE_KIND_SPLIT_LIST
			fallthrough
		default:
			op.States[0].ValueSchema = schema(names)
		}
		return p
	}
	const cannot, another = "field A was renamed to X", "would read another field's values"
	for _, c := range []struct {
		stored, program  string
		released         bool
		problem, warning string
	}{
		{"X<A>", "A", false, "", ""},
		{"X<A>", "A", true, cannot, ""},
		{"X<A>", "A<X>", true, "", ""},
		{"X<A>", "X", true, "", ""},
		{"X<A>", "N", false, "", " in X"},
		{"B<X,A> A<Y,B>", "A B", false, another, ""},
		{"B<X,A> A<Y,B>", "B A", false, "", another},
		{"B<X,A> A<Y,B>", "A<Y> B<X>", false, "", ""},
		{"B<X,A> A<Y,B>", "X<A> Y<B>", false, "", ""},
		{"B<A> C<B>", "A B", false, another, ""},
		{"X<A> A", "A", false, another, ""},
		{"Y<X,A> X", "X<A>", false, another, ""},
		{"X<A> A", "A<A>", false, "", " in X"},
		{"X<A> A", "A X N", false, "", ""},
		{"B<A> C<B>", "B C", false, "", ""},
		{"A B", "A<B> B<A>", false, "", "have no effect"},
	} {
		for _, place := range []string{"keyed", "operator", "records"} {
			t.Run(place+" "+c.stored+" to "+c.program, func(t *testing.T) {
				before, now := plan(place, c.stored), plan(place, c.program)
				m := snapshotOf(t, before)
				for _, op := range m.Operators {
					if op.Uid == "spent" && place == "records" {
						op.Subtasks[0].ChannelStates = []*metapb.ChannelState{
							{FromUid: before.Operators[0].Uid, RecordSchema: schema(c.stored), Records: 1, Pieces: []byte{1}},
						}
					}
				}
				now.ReversesRenames = !c.released
				expect(t, statecheck.Check(m, now, statecheck.Options{}), c.problem, c.warning)
				if c.problem != "" {
					expect(t, statecheck.Check(m, now, statecheck.Options{AllowNonRestored: true}), "", c.problem)
				}
			})
		}
	}
}
