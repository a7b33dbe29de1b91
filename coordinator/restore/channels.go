package restore

import (
	"fmt"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Channel holds in-flight records of one input of an old subtask, as assigned to a new subtask. On
// a hash edge the new subtask takes only the records of its own key groups; otherwise it takes all
// of them.
type Channel struct {
	Input  int // index into the operator's inputs
	State  *metapb.ChannelState
	Folder string // the folder that State.File is relative to
	// Groups are the key groups of the old subtask, if the edge is a hash edge. Records of other
	// key groups are ignored.
	Groups stream.KeyGroupRange
	Name   string // see nameChannels
}

// nameChannels gives the channels of all subtasks their names, which are the same for any program and
// parallelism. The digest alone would not do, because two channels may have equal records. Skips
// persist the names, so their form must never change.
func nameChannels(m *metapb.CheckpointMetadata, all []Subtask) {
	parts := map[*metapb.ChannelState]int{}
	for _, op := range m.Operators {
		for _, s := range op.Subtasks {
			for _, c := range s.ChannelStates {
				parts[c] = len(parts)
			}
		}
	}
	for _, s := range all {
		for _, op := range s.Operators {
			for i, c := range op.Channels {
				op.Channels[i].Name = fmt.Sprintf("in flight in checkpoint %d, part %d (%.4x)", m.CheckpointId, parts[c.State], c.State.Digest)
			}
		}
	}
}

// divideChannels assigns the in-flight records of an operator's old subtasks to rs, which has one
// element for each new subtask. Each record goes to exactly one subtask, unless the edge is now a
// broadcast. Order is preserved: a subtask gets its records in the order of the old subtasks and of
// their channels.
func divideChannels(g *job.Graph, index int, snapshot *metapb.OperatorSnapshot, rs []*Operator, o Options) error {
	turn := 0
	for _, s := range snapshot.Subtasks {
		for _, c := range s.ChannelStates {
			in, d, err := inputOf(g, index, c)
			switch {
			case err != nil && o.AllowNonRestored:
				continue
			case err != nil:
				return err
			}
			groups := stream.AllKeyGroups
			give := func(i int) {
				rs[i].Channels = append(rs[i].Channels, Channel{Input: in, State: c, Folder: o.Folder, Groups: groups})
			}
			switch {
			case d == metapb.Distribution_DISTRIBUTION_HASH:
				// If the edge was a hash edge in the snapshot too, its records belong to the old
				// subtask's key groups. Otherwise they may belong to any key group.
				if c.Distribution == d {
					groups = stream.KeyGroupRange{
						First: stream.KeyGroup(s.FirstGroup), Last: stream.KeyGroup(s.LastGroup),
					}
				}
				for i := range rs {
					if _, shared := stream.RangeOf(i, len(rs)).Intersect(groups); shared {
						give(i)
					}
				}
			case d == metapb.Distribution_DISTRIBUTION_BROADCAST:
				for i := range rs {
					give(i)
				}
			case len(rs) == len(snapshot.Subtasks):
				give(int(s.Index))
			default:
				give(turn % len(rs))
				turn++
			}
		}
	}
	return nil
}

// inputOf finds the input that receives the in-flight records c, among the inputs of
// g.Plan.Operators[index]. It chooses the input with the same number as in the snapshot, if that
// input still has the same producer. Otherwise it chooses the only input from c's producer.
func inputOf(g *job.Graph, index int, c *metapb.ChannelState) (input int, d metapb.Distribution, err error) {
	op := g.Plan.Operators[index]
	found := -1
	for i, in := range op.Inputs {
		if g.Plan.Operators[in.From].Uid != c.FromUid {
			continue
		}
		if i == int(c.Input) {
			found = i
			break
		}
		if found != -1 {
			found = -2 // ambiguous, unless the input with that number follows
			continue
		}
		found = i
	}
	refuse := func(what string) error {
		return fmt.Errorf("%w: %d records were in flight from operator %q to input %d of %q, %s; "+
			"start from a savepoint, which has none; or undo that change until the job has processed them; "+
			"or allow non-restored state, which drops them",
			ErrIncompatible, c.Records, c.FromUid, c.Input, op.Uid, what)
	}
	switch found {
	case -1:
		return 0, 0, refuse("which no longer takes its input from there")
	case -2:
		return 0, 0, refuse("which has several inputs from there now, none of that number")
	}
	for _, e := range g.Edges {
		if e.ToOperator == index && e.Input == found {
			if e.Distribution == metapb.Distribution_DISTRIBUTION_DIRECT {
				return 0, 0, refuse("where records name their subtask now")
			}
			return found, e.Distribution, nil
		}
	}
	// The planner keeps the codec of an edge that it has turned into a chain.
	if in := op.Inputs[found]; len(in.RecordSchema) > 0 {
		return found, in.Distribution, nil
	}
	return 0, 0, refuse("which are chained to one another now")
}
