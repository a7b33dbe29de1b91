package execgraph

import (
	"cmp"
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/stream"
)

// This file decides which slot each subtask gets after a change of parallelism or a move.

// affinity measures how well a TaskManager suits the subtasks with a given index. The field weight
// is proportional to the amount of their keyed state that is already on that TaskManager.
type affinity struct {
	index       int
	taskManager string
	weight      float64
}

// stateBytes returns the size of the keyed state of each vertex, or nil if it is unknown.
func (g *Graph) stateBytes() []uint64 {
	if g.cfg.StateBytes == nil {
		return nil
	}
	return g.cfg.StateBytes()
}

// affinities computes how much state the subtasks of a new job graph would already find on each
// TaskManager. The parameter target is that job graph. The parameter now is the current placement
// of the state, and the parameter sizes has the size of each vertex's state.
//
// The result has one amount for each pair of a subtask index and a TaskManager that have state in
// common, the largest amount first. An amount is a sum over all vertices, because subtask i of
// every vertex runs in slot i. In that sum, each vertex is weighted by the size of its state.
func affinities(now Plan, target *job.Graph, sizes []uint64) []affinity {
	if now.Graph == nil {
		return nil
	}
	var all []affinity
	known := map[affinity]int{} // index into all, for each pair of subtask index and TaskManager
	for v, size := range sizes {
		before, after := now.Graph.Vertices[v].Parallelism, target.Vertices[v].Parallelism
		for i, j := 0, 0; size > 0 && i < before && j < after; {
			old, next := stream.RangeOf(i, before), stream.RangeOf(j, after)
			if shared, ok := old.Intersect(next); ok {
				key := affinity{index: j, taskManager: now.Slots[i].TaskManager}
				if _, ok := known[key]; !ok {
					known[key] = len(all)
					all = append(all, key)
				}
				all[known[key]].weight += float64(size) * float64(shared.Size())
			}
			if old.Last < next.Last {
				i++
			} else {
				j++
			}
		}
	}
	slices.SortStableFunc(all, func(a, b affinity) int { return cmp.Compare(b.weight, a.weight) })
	return all
}

// arrange assigns a slot to each subtask index of target, the job graph to be deployed. It chooses
// among the job's current slots and the slots in the parameter spare. The spare slots are
// additional ones that were requested for a rescale or a move. Element i of the result is the slot
// for index i, or the zero Slot if there are too few slots. Any slots that are left over follow at
// the end.
//
// To keep downloads small, the first choice for an index is the TaskManager that has the most state
// of the subtasks with that index. The second choice is a TaskManager that has a standby copy of
// that state. The third is the current slot of the index, and the last is any remaining slot. A
// TaskManager that the job should leave is used only if the others have too few slots.
func (g *Graph) arrange(target *job.Graph, spare []Slot, sizes []uint64) []Slot {
	have, n := slices.Concat(g.slots, spare), target.Slots()
	leaves := func(slot Slot) bool { return slices.Contains(g.leave, slot.TaskManager) }
	unused, missing := map[Slot]int{}, n
	for _, slot := range have {
		if slot == (Slot{}) {
			continue
		}
		if unused[slot]++; !leaves(slot) {
			missing--
		}
	}
	order := make([]Slot, n)
	take := func(i int, slot Slot) {
		if order[i] != (Slot{}) || unused[slot] == 0 || leaves(slot) && missing <= 0 {
			return
		}
		order[i] = slot
		if unused[slot]--; leaves(slot) {
			missing--
		}
	}
	for _, a := range slices.Concat(affinities(g.Plan(), target, sizes), affinities(g.Copies(), target, sizes)) {
		take(a.index, Slot{a.taskManager})
	}
	for i := range min(n, len(have)) {
		take(i, have[i])
	}
	for i, next := 0, 0; i < n && next < len(have); {
		if take(i, have[next]); order[i] == (Slot{}) {
			next++
		} else {
			i++
		}
	}
	for _, slot := range have {
		if unused[slot] > 0 {
			unused[slot]--
			order = append(order, slot)
		}
	}
	return order
}

// switchTo makes target the current job graph, and assigns a slot to each subtask index. The method
// arrange chooses those slots, and gets the parameters spare and sizes. All regions must be idle or
// in back-off.
func (g *Graph) switchTo(target *job.Graph, spare []Slot, sizes []uint64) {
	slots := g.arrange(target, spare, sizes)
	g.proposeCopies(target, slots, sizes)
	g.slots = slots
	g.setGraph(target) // truncates the slots to the number that the target needs
}
