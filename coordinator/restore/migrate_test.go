package restore

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
)

// TestUnionInFlight checks that each part of an operator that assigns event time to a union gets the
// records from its own source, also if the Deploy only refers to them.
func TestUnionInFlight(t *testing.T) {
	p := &metapb.Plan{}
	m := inFlight(2, "a", 0, forward)
	for i, names := range [][2]string{{"a", "op"}, {"b", "op#2"}} {
		p.Operators = append(p.Operators, &metapb.Operator{Uid: names[0], Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE}, &metapb.Operator{
			Uid: names[1], EventTime: new(true), Inputs: []*metapb.Input{{From: uint32(2 * i), Distribution: forward, RecordSchema: []byte{1}}},
		})
		for _, s := range m.Operators[0].Subtasks {
			c := s.ChannelStates[i]
			c.FromUid, c.Input, c.Pieces, c.Digest, c.File = names[0], uint32(i), []byte(c.File), []byte(c.File), ""
		}
	}
	before := proto.CloneOf(m)
	for parallelism, want := range map[int]string{1: "op 0.0 1.0|op#2 0.1 1.1", 2: "op 0.0|op 1.0|op#2 0.1|op#2 1.1"} {
		all, err := Plan(m, graph(t, p, parallelism), Options{})
		var got []string
		for _, s := range all {
			operators := s.references()
			err = errors.Join(err, Resolve(operators, m))
			text := operators[0].Uid
			for _, c := range operators[0].Channels {
				text += " " + string(c.State.Pieces)
			}
			got = append(got, text)
		}
		if err != nil || strings.Join(got, "|") != want || !proto.Equal(m, before) {
			t.Errorf("parallelism %d: %q, want %q; error %v", parallelism, got, want, err)
		}
	}
}
