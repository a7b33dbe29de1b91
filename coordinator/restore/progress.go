package restore

import (
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// This file divides what the old subtasks knew besides their state: how far event time had come, and
// whether their input had ended (I64).

// restoredInput describes the input of an operator's subtasks, as compared with that in the snapshot.
type restoredInput struct {
	redistributed bool  // a subtask may get records that another one would have got
	reopened      bool  // see Reopened
	latest        int64 // see latestWatermarks
}

// redistributed returns restoredInput.redistributed for each operator of g's plan. An operator without
// keys is affected by a rescale of the operators before it too, even if it keeps its parallelism.
func redistributed(m *metapb.CheckpointMetadata, g *job.Graph) []bool {
	ops := g.Plan.Operators
	moved := make([]bool, len(ops))
	open := make([]bool, len(ops)) // the operator may still emit records
	shuffled := make([]bool, len(ops))
	for _, e := range g.Edges {
		shuffled[e.ToOperator] = shuffled[e.ToOperator] || e.Distribution != metapb.Distribution_DISTRIBUTION_FORWARD
	}
	for i, op := range ops { // the plan lists producers before their consumers
		old := snapshotOf(m, op.Uid)
		ended := endedOf(old)
		moved[i] = old != nil && len(old.Subtasks) != g.Vertices[g.VertexOf(i)].Parallelism
		open[i] = ended != EndedAll
		if op.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE || isKeyed(op) {
			continue // splits and key groups stay with their subtask
		}
		// Behind a shuffle no subtask ends before its producers. If one has, then the shuffle is new.
		newShuffle := shuffled[i] && (old == nil || ended == EndedMixed)
		for _, in := range op.Inputs {
			moved[i] = moved[i] || open[in.From] && (moved[in.From] || newShuffle)
		}
	}
	return moved
}

// latestWatermarks returns for each operator of g's plan the highest watermark that has been on its way
// there, or NoWatermark. At the end of its input an operator advances to the highest watermark of all
// inputs, which decides how often a periodic timer fires. A producer that had ended, or that was merged
// with a slower one, does not send that watermark again.
func latestWatermarks(m *metapb.CheckpointMetadata, g *job.Graph) []int64 {
	ops := g.Plan.Operators
	latest := slices.Repeat([]int64{NoWatermark}, len(ops))
	for i, op := range ops {
		assignsTime := len(op.KeySchema) == 0 && op.GetEventTime()
		for _, s := range snapshotOf(m, op.Uid).GetSubtasks() {
			if s.Watermark < finalWatermark {
				latest[i] = max(latest[i], s.Watermark)
			}
			if t := s.SplitTimes; t != nil && t.Latest < finalWatermark {
				latest[i], assignsTime = max(latest[i], t.Latest), true
			}
		}
		for n, in := range op.Inputs {
			ofTable := func(e job.Edge) bool { return e.ToOperator == i && e.Input == n && g.IsTable(e) }
			if !assignsTime && !slices.ContainsFunc(g.Edges, ofTable) {
				latest[i] = max(latest[i], latest[in.From])
			}
		}
	}
	return latest
}

// takeProgress sets Watermark, LatestWatermark, Ended and Progress of the new subtasks rs of op. Their
// channels must be assigned.
func takeProgress(rs []*Operator, op *metapb.Operator, snapshot *metapb.OperatorSnapshot, in restoredInput) {
	ended, lowest := endedOf(snapshot), finalWatermark
	for _, s := range snapshot.Subtasks {
		lowest = min(lowest, s.Watermark)
	}
	keyed := isKeyed(op)
	// The operator state of a subtask that had not ended may come to any new subtask.
	sharesState := slices.ContainsFunc(snapshot.Subtasks, func(s *metapb.SubtaskSnapshot) bool { return !s.Ended && subtaskHasEntries(s) })
	for i, r := range rs {
		r.Watermark, r.Ended = lowest, ended // a record without a key may come from any old subtask
		if in.latest > NoWatermark {
			r.LatestWatermark = &in.latest
		}
		if len(snapshot.Subtasks) == 0 {
			r.Watermark = NoWatermark
			continue
		}
		if !in.redistributed {
			r.Watermark, r.Ended = snapshot.Subtasks[i].Watermark, EndedNone
			if snapshot.Subtasks[i].Ended {
				r.Ended = EndedAll
			}
		}
		if keyed {
			r.Progress = progressOf(snapshot, stream.RangeOf(i, len(rs)))
			r.Watermark = lowestWatermark(r.Progress)
			open := func(p *metapb.GroupProgress) bool { return !p.Ended }
			if r.Ended == EndedMixed && !sharesState && len(r.Channels) == 0 && !slices.ContainsFunc(r.Progress, open) {
				r.Ended = EndedAll
			}
		}
		if in.reopened {
			reopen(r)
		}
		// A subtask without keys may take over the input of one that had not ended.
		if r.Watermark == finalWatermark && r.Ended == EndedMixed && !keyed {
			r.Watermark = NoWatermark
		}
		r.Progress = slices.DeleteFunc(r.Progress, func(p *metapb.GroupProgress) bool {
			return p.Watermark <= r.Watermark && (!p.Ended || r.Ended == EndedAll)
		})
	}
}

// reopen makes r forget the end of its input, because more records will arrive.
func reopen(r *Operator) {
	r.Ended = EndedNone
	if r.Watermark == finalWatermark {
		r.Watermark = NoWatermark
	}
	for _, p := range r.Progress {
		p.Ended = false
		if p.Watermark == finalWatermark {
			p.Watermark = NoWatermark
		}
	}
}

// progressOf returns the progress of all the given key groups, in ascending order. Adjacent ranges
// differ, so that the list does not grow from one rescale to the next.
func progressOf(snapshot *metapb.OperatorSnapshot, groups stream.KeyGroupRange) (all []*metapb.GroupProgress) {
	add := func(first, last uint32, watermark int64, ended bool) {
		first, last = max(first, uint32(groups.First)), min(last, uint32(groups.Last))
		switch n := len(all); {
		case first > last:
		case n > 0 && all[n-1].Watermark == watermark && all[n-1].Ended == ended:
			all[n-1].LastGroup = last
		default:
			all = append(all, &metapb.GroupProgress{FirstGroup: first, LastGroup: last, Watermark: watermark, Ended: ended})
		}
	}
	for _, s := range snapshot.Subtasks {
		next := s.FirstGroup
		for _, p := range s.Progress {
			if p.FirstGroup > next {
				add(next, p.FirstGroup-1, s.Watermark, s.Ended)
			}
			add(p.FirstGroup, p.LastGroup, max(s.Watermark, p.Watermark), s.Ended || p.Ended)
			next = p.LastGroup + 1
		}
		add(next, s.LastGroup, s.Watermark, s.Ended)
	}
	return all
}

func lowestWatermark(progress []*metapb.GroupProgress) int64 {
	if len(progress) == 0 {
		return NoWatermark
	}
	lowest := finalWatermark
	for _, p := range progress {
		lowest = min(lowest, p.Watermark)
	}
	return lowest
}
