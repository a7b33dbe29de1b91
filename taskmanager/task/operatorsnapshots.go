package task

import (
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// operatorSnapshots returns the part of the ack for each operator, without runs.
func (t *Task) operatorSnapshots() []*metapb.OperatorSnapshot {
	all := make([]*metapb.OperatorSnapshot, 0, len(t.chain))
	owned := stream.RangeOf(t.o.Subtask.Index, t.vertex.Parallelism)
	times := t.splitTimes()
	for _, in := range t.chain {
		s := &metapb.SubtaskSnapshot{
			Index: uint32(t.o.Subtask.Index), FirstGroup: uint32(owned.First), LastGroup: uint32(owned.Last),
			Ended: in.ended, Watermark: t.watermarkOf(in), UserEndHook: new(in.userEnd), SplitTimes: times[in],
		}
		if in.number == 0 {
			s.Progress = t.time.groups.aheadOf(s.Watermark, in.ended)
			if t.phase == ended {
				s.Unfired = t.end.unfired
			}
			s.ReleasedBy = t.releasedBy
			if t.reader != nil {
				s.ReleasedBy = t.reader.ReleasedBy()
			}
		}
		if in.setup != nil {
			in.setup.Snapshot(s)
		}
		if in.affinity != nil {
			s.OperatorStates[0].Affinities = in.affinity.snapshot()
		}
		all = append(all, &metapb.OperatorSnapshot{
			Uid: in.plan.Uid, Parallelism: uint32(t.vertex.Parallelism), Subtasks: []*metapb.SubtaskSnapshot{s},
		})
	}
	return all
}
