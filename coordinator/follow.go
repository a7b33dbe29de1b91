package coordinator

import (
	"slices"
	"time"

	"github.com/weirstream/weir/proto/metapb"
)

// In a blue/green upgrade the new job follows the old one. It has no periodic checkpoints. Each of its checkpoints has
// a target, the newest completed checkpoint of the old job: subtasks hold the barrier until they have the target's
// source positions and watermarks, and never pass them (taskmanager/task/follow.go). Sinks get no records. So the new
// job only drops results that the old one publishes, whatever happens to either.
//
// The last target is the checkpoint with which the old job has stopped, once that is committed. The checkpoint that
// reaches it is the switch: its pointer is the first without Following. Before that pointer the old program may be
// started again; after it the job is like any other. Targets are not on record: a new leader asks the old job again.

// follower is the state of a job before the switch.
type follower struct {
	target  Followed // the newest; without Metadata: none yet
	reached uint64   // id of the newest target that a completed checkpoint has
}

const (
	// followRetry is the pause before a target is tried again.
	followRetry = 200 * time.Millisecond
	// firstResults is the time from the switch to the next checkpoint, with which sinks publish again. It may come
	// before their first results, so each further interval is four times as long, up to that of the job.
	firstResults = 10 * time.Millisecond
)

// Following reports whether the job follows another one, and which checkpoint of that it has reached under this leader.
func (c *Coordinator) Following() (reached uint64, following bool) {
	if c.follower == nil {
		return 0, false
	}
	return c.follower.reached, true
}

// Newest is the pointer of the newest completed checkpoint; nil if there is none.
func (c *Coordinator) Newest() *metapb.CheckpointPointer {
	if len(c.completed) == 0 {
		return nil
	}
	return c.completed[len(c.completed)-1].Pointer
}

// SplitsInFlight reports whether the barrier of m has overtaken splits on their way to a source of plan. The state of the
// source then lacks them, so a job can't follow from or to m.
func SplitsInFlight(m *metapb.CheckpointMetadata, plan *metapb.Plan) bool {
	return slices.ContainsFunc(m.Operators, func(op *metapb.OperatorSnapshot) bool {
		return kindOf(plan, op.Uid) == metapb.OperatorKind_OPERATOR_KIND_SOURCE &&
			slices.ContainsFunc(op.Subtasks, func(s *metapb.SubtaskSnapshot) bool { return len(s.ChannelStates) > 0 })
	})
}

func kindOf(plan *metapb.Plan, uid string) metapb.OperatorKind {
	for _, op := range plan.Operators {
		if op.Uid == uid {
			return op.Kind
		}
	}
	return metapb.OperatorKind_OPERATOR_KIND_UNSPECIFIED
}

// Positions returns the part of m that subtasks of plan need to follow: splits, watermarks, ends and named results.
func Positions(m *metapb.CheckpointMetadata, plan *metapb.Plan) (all []*metapb.OperatorSnapshot) {
	for _, op := range m.Operators {
		kind, part := kindOf(plan, op.Uid), &metapb.OperatorSnapshot{Uid: op.Uid}
		for _, s := range op.Subtasks {
			p := &metapb.SubtaskSnapshot{Watermark: s.Watermark, Ended: s.Ended, Results: s.Results}
			if kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE || kind == metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR {
				p.OperatorStates = s.OperatorStates
			}
			part.Subtasks = append(part.Subtasks, p)
		}
		all = append(all, part)
	}
	return all
}

// behind reports whether a checkpoint towards the newest target is to be triggered.
func (c *Coordinator) behind() bool {
	m := c.follower.target.Metadata
	return len(c.open) == 0 && m.GetCheckpointId() > c.follower.reached && !SplitsInFlight(m, c.graph.Plan)
}

// aim gives p the newest target.
func (c *Coordinator) aim(p *checkpoint, effects []Effect) []Effect {
	p.target = c.follower.target
	f := Follow{ID: p.id, Target: p.target, To: p.executions()}
	if d := c.newestUsable(); d != nil {
		f.From = d.Metadata
	}
	return append(effects, f)
}

// reachedTarget is called when p, which has a target, is complete.
func (c *Coordinator) reachedTarget(now time.Time, p *checkpoint, effects []Effect) []Effect {
	c.follower.reached, c.triggerAt = p.target.Metadata.CheckpointId, now
	if !p.target.Last {
		return effects
	}
	c.follower, c.soon, c.triggerAt = nil, firstResults, now.Add(firstResults)
	return append(effects, Switched{p.id})
}
