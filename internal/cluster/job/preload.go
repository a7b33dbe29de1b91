package job

import (
	"cmp"
	"fmt"
	"time"

	"github.com/weirstream/weir/proto/metapb"
)

// noLimit stands for a timeout that never expires. It is far from overflowing a time.Duration.
const noLimit = 10 * 365 * 24 * time.Hour

// PreloadDeadline returns the time by which a planned move must be complete, if it was requested at
// the given time with that fetch timeout. It returns zero if the timeout is 0, which asks for no
// preload. A negative timeout has no limit.
func PreloadDeadline(requested time.Time, timeoutMS int64) time.Time {
	switch {
	case timeoutMS == 0:
		return time.Time{}
	case timeoutMS < 0 || timeoutMS > noLimit.Milliseconds():
		return requested.Add(noLimit)
	}
	return requested.Add(time.Duration(timeoutMS) * time.Millisecond)
}

// ScaledLike returns the graph of g's plan in which each vertex has the parallelism that its first
// operator has in other. renamed has the uids in other of the operators that have another one there.
func (g *Graph) ScaledLike(other *Graph, renamed map[string]string) *Graph {
	parallelism := map[string]int{}
	for _, v := range other.Vertices {
		for _, op := range v.Operators {
			parallelism[other.Plan.Operators[op].Uid] = v.Parallelism
		}
	}
	var vertices []*metapb.VertexParallelism
	for _, v := range g.Vertices {
		uid := g.Head(v.ID).Uid
		n := cmp.Or(parallelism[cmp.Or(renamed[uid], uid)], min(v.Parallelism, other.Slots()))
		vertices = append(vertices, &metapb.VertexParallelism{Vertex: uint32(v.ID), Parallelism: uint32(n)})
	}
	scaled, err := NewGraphOf(g.Plan, vertices)
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: scale a graph like another: %v", err))
	}
	return scaled
}
