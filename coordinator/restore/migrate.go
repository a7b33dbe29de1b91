package restore

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// Migrated returns m as today's release would have written it for plan. Only snapshots of programs of 0.1
// differ from that. typeOrder is Options.TypeOrder. m is not changed.
func Migrated(m *metapb.CheckpointMetadata, plan *metapb.Plan, typeOrder string) (*metapb.CheckpointMetadata, error) {
	m, err := withTypeOrders(m, plan, typeOrder)
	if err != nil {
		return nil, fmt.Errorf("%w: setting execution.state-recovery.type-order: %w", ErrIncompatible, err)
	}
	return withUnionsSplit(m, plan), nil
}

// withTypeOrders returns m with the orders of types that the user has stated.
func withTypeOrders(m *metapb.CheckpointMetadata, plan *metapb.Plan, setting string) (*metapb.CheckpointMetadata, error) {
	orders, err := advice.SplitTypeOrders(setting)
	if err != nil || len(orders) == 0 {
		return m, err
	}
	m = proto.CloneOf(m)
	for i, o := range orders {
		if slices.ContainsFunc(orders[:i], func(other advice.TypeOrder) bool { return other.UID == o.UID && other.State == o.State }) {
			return nil, fmt.Errorf("it names the state %q of operator %q twice", o.State, o.UID)
		}
		at := slices.IndexFunc(m.StateIds, func(id *metapb.StateID) bool { return id.Uid == o.UID && id.Name == o.State })
		var program []byte
		if n := slices.IndexFunc(plan.Operators, func(op *metapb.Operator) bool { return op.Uid == o.UID }); n >= 0 {
			program = stateOf(plan.Operators[n], o.State).GetValueSchema()
		}
		found := false
		for _, sub := range snapshotOf(m, o.UID).GetSubtasks() {
			if at < 0 || !slices.ContainsFunc(sub.Schemas, func(s *metapb.Schema) bool { return s.StateId == m.StateIds[at].Id }) {
				continue
			}
			found = true
			if sub.Schemas, err = statebackend.RecordOrder(sub.Schemas, m.StateIds[at].Id, o.Types, program); err != nil {
				return nil, fmt.Errorf("state %q of operator %q: %w", o.State, o.UID, err)
			}
		}
		if !found {
			return nil, fmt.Errorf("the snapshot has no keyed state %q of an operator %q", o.State, o.UID)
		}
	}
	return m, nil
}

// withUnionsSplit returns m with a snapshot for each further part of an operator that assigns event time
// to a union, if records are in flight to that part. In 0.1 one operator had all inputs of the union.
func withUnionsSplit(m *metapb.CheckpointMetadata, plan *metapb.Plan) *metapb.CheckpointMetadata {
	original := m
	for _, op := range plan.Operators {
		owner := job.OwnerOf(op.Uid)
		if owner == op.Uid || !op.GetEventTime() || len(op.KeySchema) > 0 || len(op.Inputs) != 1 || snapshotOf(m, op.Uid) != nil {
			continue
		}
		toPart := func(c *metapb.ChannelState) bool { return c.FromUid == plan.Operators[op.Inputs[0].From].Uid }
		hasRecords := func(s *metapb.SubtaskSnapshot) bool { return slices.ContainsFunc(s.ChannelStates, toPart) }
		if !slices.ContainsFunc(snapshotOf(m, owner).GetSubtasks(), hasRecords) {
			continue
		}
		if m == original {
			m = proto.CloneOf(m)
		}
		whole := snapshotOf(m, owner)
		part := &metapb.OperatorSnapshot{Uid: op.Uid, Parallelism: whole.Parallelism}
		for _, s := range whole.Subtasks {
			part.Subtasks = append(part.Subtasks, &metapb.SubtaskSnapshot{
				Index: s.Index, FirstGroup: s.FirstGroup, LastGroup: s.LastGroup, Watermark: s.Watermark, Ended: s.Ended,
				ChannelStates: slices.DeleteFunc(slices.Clone(s.ChannelStates), func(c *metapb.ChannelState) bool { return !toPart(c) }),
			})
			s.ChannelStates = slices.DeleteFunc(s.ChannelStates, toPart)
		}
		m.Operators = slices.Insert(m.Operators, slices.Index(m.Operators, whole)+1, part)
	}
	return m
}
