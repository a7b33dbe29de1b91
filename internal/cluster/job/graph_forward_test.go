package job_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// TestForwardEdgeOfARescale checks that an edge between two vertices is a forward edge only while
// both have the same parallelism. Rescaling one of them makes it a rebalanced edge, and rescaling
// back makes it a forward edge again. Chained operators stay chained.
func TestForwardEdgeOfARescale(t *testing.T) {
	forward := metapb.Distribution_DISTRIBUTION_FORWARD
	op := func(uid string, kind metapb.OperatorKind, from ...uint32) *metapb.Operator {
		o := &metapb.Operator{Uid: uid, Kind: kind}
		for _, f := range from {
			o.Inputs = append(o.Inputs, &metapb.Input{From: f, Distribution: forward})
		}
		return o
	}
	plan := &metapb.Plan{Name: "union", Operators: []*metapb.Operator{ // a ∪ b → union → sink
		op("a", metapb.OperatorKind_OPERATOR_KIND_SOURCE), op("b", metapb.OperatorKind_OPERATOR_KIND_SOURCE),
		op("union", metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, 0, 1),
		op("sink", metapb.OperatorKind_OPERATOR_KIND_SINK, 2),
	}}
	for _, c := range []struct {
		a, b, union int
		want        string
	}{
		{2, 2, 2, "a→union forward, b→union forward"},
		{2, 2, 3, "a→union rebalance, b→union rebalance"},
		{2, 3, 3, "a→union rebalance, b→union forward"},
		{1, 1, 1, "a→union forward, b→union forward"},
	} {
		g, err := job.NewGraphOf(plan, []*metapb.VertexParallelism{
			{Vertex: 0, Parallelism: uint32(c.a)}, {Vertex: 1, Parallelism: uint32(c.b)},
			{Vertex: 2, Parallelism: uint32(c.union)},
		})
		if err != nil {
			t.Fatal(err)
		}
		var edges []string
		for _, e := range g.Edges {
			d := strings.ToLower(strings.TrimPrefix(e.Distribution.String(), "DISTRIBUTION_"))
			edges = append(edges, fmt.Sprintf("%s→%s %s", g.VertexUID(e.From), g.VertexUID(e.To), d))
		}
		if got := strings.Join(edges, ", "); got != c.want {
			t.Errorf("%d, %d → %d: %s, want %s", c.a, c.b, c.union, got, c.want)
		}
	}
}

// TestEqualParallelismForwards checks that, with ForwardsEqualParallelism, an edge from an operator
// with its own parallelism is a forward edge whenever both vertices have the same number of
// subtasks.
func TestEqualParallelismForwards(t *testing.T) {
	for _, asked := range []bool{true, false} {
		plan := &metapb.Plan{ForwardsEqualParallelism: asked, Operators: []*metapb.Operator{
			{Uid: "source", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE, Parallelism: 2},
			{Uid: "sink", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Inputs: []*metapb.Input{
				{Distribution: metapb.Distribution_DISTRIBUTION_FORWARD},
			}},
		}}
		for n := 1; n <= 3; n++ {
			submitted, err := job.NewGraph(plan, n)
			if err != nil {
				t.Fatal(err)
			}
			deployed, err := job.NewGraphOf(plan, []*metapb.VertexParallelism{
				{Parallelism: 2}, {Vertex: 1, Parallelism: uint32(n)},
			})
			if err != nil {
				t.Fatal(err)
			}
			want := job.Edge{To: 1, ToOperator: 1, Distribution: metapb.Distribution_DISTRIBUTION_REBALANCE}
			if asked && n == 2 {
				want.Distribution, want.Provisional = metapb.Distribution_DISTRIBUTION_FORWARD, true
			}
			if submitted.Edges[0] != want || deployed.Edges[0] != want {
				t.Errorf("asked %t, parallelism %d: %+v and %+v, want %+v", asked, n, submitted.Edges[0],
					deployed.Edges[0], want)
			}
		}
	}
}
