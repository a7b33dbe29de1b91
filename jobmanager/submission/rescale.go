package submission

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// GraphOf returns the graph of a job. parallelism is the default from the job's settings. If the
// job has been rescaled, the values in rec take precedence.
func GraphOf(plan *metapb.Plan, parallelism int, rec *metapb.JobRecord) (*job.Graph, error) {
	g, err := job.NewGraph(plan, cmp.Or(int(rec.JobParallelism), parallelism))
	if err != nil || len(rec.Parallelism) == 0 {
		return g, err
	}
	ps := make([]*metapb.VertexParallelism, len(g.Vertices))
	for i, v := range g.Vertices {
		ps[i] = &metapb.VertexParallelism{Vertex: uint32(v.ID), Parallelism: uint32(v.Parallelism)}
	}
	writesTransactions := func(operator int) bool { return plan.Operators[operator].View == job.ViewTransactions }
	for _, p := range rec.Parallelism {
		at := slices.IndexFunc(plan.Operators, func(op *metapb.Operator) bool { return op.Uid == p.Uid })
		switch {
		case at < 0 || plan.Operators[at].Hidden:
			return nil, fmt.Errorf("the job has no operator %q", p.Uid)
		case p.Parallelism == 0 || p.Parallelism > stream.KeyGroups:
			return nil, fmt.Errorf("parallelism %d of operator %q is not possible, the maximum is %d", p.Parallelism,
				p.Uid, stream.KeyGroups)
		case p.Parallelism > 1 && slices.ContainsFunc(g.Vertices[g.VertexOf(at)].Operators, writesTransactions):
			return nil, fmt.Errorf("operator %q runs in the subtask that writes whole transactions, and there can be only one", p.Uid)
		}
		ps[g.VertexOf(at)].Parallelism = p.Parallelism // applies to the operator's whole chain
	}
	return job.NewGraphOf(plan, ps)
}

// Rescaled returns a copy of rec with the parallelism that the rescale op requests.
func Rescaled(rec *metapb.JobRecord, op *metapb.Operation) *metapb.JobRecord {
	r := proto.CloneOf(rec)
	r.JobParallelism = cmp.Or(op.JobParallelism, r.JobParallelism)
	for _, p := range op.Parallelism {
		r.Parallelism = slices.DeleteFunc(r.Parallelism, func(q *metapb.OperatorParallelism) bool {
			return q.Uid == p.Uid
		})
		r.Parallelism = append(r.Parallelism, p)
	}
	slices.SortFunc(r.Parallelism, func(a, b *metapb.OperatorParallelism) int { return cmp.Compare(a.Uid, b.Uid) })
	return r
}
