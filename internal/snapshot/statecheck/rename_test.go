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
	const another = "would read another field's values"
	for _, c := range []struct {
		stored, program  string
		problem, warning string
	}{
		{"X<A>", "A", "", ""},
		{"X<A>", "A<X>", "", ""},
		{"X<A>", "X", "", ""},
		{"X<A>", "N", "", " in X"},
		{"B<X,A> A<Y,B>", "A B", another, ""},
		{"B<X,A> A<Y,B>", "B A", "", another},
		{"B<X,A> A<Y,B>", "A<Y> B<X>", "", ""},
		{"B<X,A> A<Y,B>", "X<A> Y<B>", "", ""},
		{"B<A> C<B>", "A B", another, ""},
		{"X<A> A", "A", another, ""},
		{"Y<X,A> X", "X<A>", another, ""},
		{"X<A> A", "A<A>", "", " in X"},
		{"X<A> A", "A X N", "", ""},
		{"B<A> C<B>", "B C", "", ""},
		{"A B", "A<B> B<A>", "", "have no effect"},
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
				expect(t, statecheck.Check(m, now, statecheck.Options{}), c.problem, c.warning)
				if c.problem != "" {
					expect(t, statecheck.Check(m, now, statecheck.Options{AllowNonRestored: true}), "", c.problem)
				}
			})
		}
	}
}
