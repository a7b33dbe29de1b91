package job

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
)

var freeze = flag.Bool("freeze", false, "write the graphs of plans in testdata/released that have none yet")

// TestFrozenGraphs checks that a plan written by a released program still yields the graph that it
// did in that release. The program's workers derive the graph with their own code and the
// JobManager with the current code, and both refer to vertices and edges by number. Never change a
// .graph file.
//
// To add a plan, run a released program with WEIR_PLAN=testdata/released/NAME.plan, then this test
// with -freeze. TestReleasedGraphs in integration/released compiles this file against the released
// source, so it may use only APIs of that release.
func TestFrozenGraphs(t *testing.T) {
	plans, err := filepath.Glob("testdata/released/*.plan")
	if err != nil || len(plans) == 0 {
		t.Fatalf("no plans: %v", err)
	}
	for _, path := range plans {
		t.Run(filepath.Base(path), func(t *testing.T) {
			plan := new(metapb.Plan)
			written, err := os.ReadFile(path)
			if err = errors.Join(err, proto.Unmarshal(written, plan)); err != nil {
				t.Fatal(err)
			}
			got := graphsOf(t, "as written", plan)
			for i, op := range plan.Operators { // chains break where the parallelism changes
				if op.Parallelism == 0 && i%3 == 2 {
					op.Parallelism = 3
				}
			}
			got += graphsOf(t, "every third operator with a parallelism of its own", plan)
			golden := strings.TrimSuffix(path, ".plan") + ".graph"
			want, err := os.ReadFile(golden)
			if *freeze && errors.Is(err, os.ErrNotExist) {
				want, err = []byte(got), os.WriteFile(golden, []byte(got), 0o644)
			}
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(string(want), got); d != "" {
				t.Errorf("running jobs of the release have another graph (-released +today):\n%s", d)
			}
		})
	}
}

// graphsOf prints the graph of a plan at its submission, and after a rescale of single vertices.
func graphsOf(t *testing.T, title string, plan *metapb.Plan) string {
	t.Helper()
	submitted, err := NewGraph(plan, 3)
	if err != nil {
		t.Fatal(err)
	}
	var ps []*metapb.VertexParallelism
	for _, v := range submitted.Vertices {
		ps = append(ps, &metapb.VertexParallelism{Vertex: uint32(v.ID), Parallelism: 1 + uint32(v.ID)%2})
	}
	rescaled, err := NewGraphOf(plan, ps)
	if err != nil {
		t.Fatal(err)
	}
	return "# " + title + "\n" + printed(submitted) + "# " + title + ", rescaled\n" + printed(rescaled)
}

func printed(g *Graph) string {
	var b strings.Builder
	for _, v := range g.Vertices {
		fmt.Fprintf(&b, "vertex %d %s: operators %d, parallelism %d, hidden %t, root %t, inputs %d, outputs %d\n",
			v.ID, g.VertexUID(v.ID), v.Operators, v.Parallelism, v.Hidden, g.IsRoot(v.ID), v.Inputs, v.Outputs)
	}
	for i, e := range g.Edges {
		fmt.Fprintf(&b, "edge %d: vertex %d operator %d -> vertex %d operator %d input %d, %v\n", i, e.From,
			e.FromOperator, e.To, e.ToOperator, e.Input, e.Distribution)
	}
	fmt.Fprintf(&b, "regions %d, slots %d\n", g.Regions(), g.Slots())
	return b.String()
}
