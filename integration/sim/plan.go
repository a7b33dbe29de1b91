package main

import (
	"fmt"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// The vertices of the first pipeline. Those of the others follow in the same order.
const (
	sourceVertex job.VertexID = iota
	countVertex
	sinkVertex
	verticesPerRegion
)

// plan returns the plan of a job with one pipeline for each region:
// sources ─hash─▶ count ─rebalance─▶ sink.
func plan(regions int) *metapb.Plan {
	p := &metapb.Plan{FormatVersion: 1, Name: "sim"}
	previous := func(d metapb.Distribution) []*metapb.Input {
		return []*metapb.Input{{From: uint32(len(p.Operators) - 1), Distribution: d}}
	}
	for region := range regions {
		add := func(uid, state string, kind metapb.StateKind, op *metapb.Operator) {
			op.Uid, op.Name = uidIn(region, uid), uid
			op.States = append(op.States, &metapb.State{Name: "who", Kind: metapb.StateKind_STATE_KIND_UNION_LIST}, &metapb.State{Name: state, Kind: kind})
			p.Operators = append(p.Operators, op)
		}
		add("source", "position", metapb.StateKind_STATE_KIND_SPLIT_LIST, &metapb.Operator{
			Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE, Parallelism: sources,
		})
		add("count", "n", metapb.StateKind_STATE_KIND_VALUE, &metapb.Operator{
			Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, Inputs: previous(metapb.Distribution_DISTRIBUTION_HASH),
			KeySchema: []byte("key"), States: []*metapb.State{{Name: "due", Kind: metapb.StateKind_STATE_KIND_SPLIT_LIST}},
		})
		add("sink", "prepared", metapb.StateKind_STATE_KIND_SPLIT_LIST, &metapb.Operator{
			Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Parallelism: sinks,
			Inputs: previous(metapb.Distribution_DISTRIBUTION_REBALANCE),
		})
	}
	return p
}

// uidIn returns the uid of an operator in a region's pipeline.
func uidIn(region int, uid string) string {
	if region == 0 {
		return uid
	}
	return fmt.Sprintf("%s-%d", uid, region)
}

func regionOf(id job.SubtaskID) int { return int(id.Vertex / verticesPerRegion) }

// roleOf returns sourceVertex, countVertex or sinkVertex.
func roleOf(id job.SubtaskID) job.VertexID { return id.Vertex % verticesPerRegion }

// sourceOf numbers the source subtasks of all regions.
func sourceOf(id job.SubtaskID) int { return regionOf(id)*sources + id.Index }
