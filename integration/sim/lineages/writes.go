package lineages

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// This file models the transactions of ha.Jobs.

// write queues a transaction, which fails with ha.ErrConflict unless its condition holds.
func (m *master) write(condition func(*ha.JobState) bool, apply func(*ha.JobState), then func(error)) {
	m.writes = append(m.writes, func() {
		var err error
		if s := m.jobs[m.id]; s == nil || !condition(s) {
			err = ha.ErrConflict
		} else {
			apply(s)
		}
		m.soon(func() {
			then(err)
			if m.writes = m.writes[1:]; len(m.writes) > 0 {
				m.soon(m.writes[0])
			}
		})
	})
	if len(m.writes) == 1 {
		m.soon(m.writes[0])
	}
}

func active(s *ha.JobState) bool { return s.Result == nil }

// persist executes a write of the core.
func (m *master) persist(w jobcore.Write) {
	written := func(err error) { m.feed(jobcore.Written{Write: w, Err: err}) }
	switch v := w.Value.(type) {
	case *metapb.Incarnation:
		m.write(active, func(s *ha.JobState) { s.Incarnation = v }, written)
	case *metapb.Intent:
		m.write(active, func(s *ha.JobState) { s.Intent = v }, written)
	case *metapb.Diagnosis:
		m.write(active, func(s *ha.JobState) { s.Diagnosis = v }, written)
	case *metapb.Operation:
		m.write(active, func(s *ha.JobState) { putOperation(s, v) }, written)
	case *metapb.JobRecord:
		m.write(func(*ha.JobState) bool { return true }, func(s *ha.JobState) { m.putRecord(s, v) }, written)
	case *metapb.CheckpointPointer:
		m.write(func(s *ha.JobState) bool { return indexOf(s, v) >= 0 },
			func(s *ha.JobState) { s.Pointers[indexOf(s, v)] = v }, written)
	case ha.OperationEnd:
		m.write(func(s *ha.JobState) bool { return v.Pointer == nil || indexOf(s, v.Pointer) >= 0 },
			func(s *ha.JobState) { m.endOperation(s, v) }, written)
	case *metapb.JobResult:
		v.LostDeletes = m.lostDeletes
		stats := m.statistics.Statistics(nil)
		if m.core.Committing() {
			stats = nil
		}
		m.write(active, func(s *ha.JobState) {
			m.log("%s is %s, retain=%v", m.id, v.State, v.Retain)
			m.facts.lostDeletes = v.LostDeletes != nil
			s.Result, s.Statistics, s.Intent = v, cmp.Or(stats, s.Statistics), nil
		}, func(err error) {
			m.state.Statistics = cmp.Or(stats, m.state.Statistics)
			written(err)
		})
	default:
		panic(fmt.Sprintf("weir: BUG: a job writes %T", v))
	}
}

// putRecord replaces a job's entry, and tells the oracle about a promotion.
func (m *master) putRecord(s *ha.JobState, rec *metapb.JobRecord) {
	before := s.Record
	if s.Record = rec; rec.RestoreFrom != before.RestoreFrom {
		m.Counts["promotions"]++
		m.started(rec, intent{after: rec.Follows, upgrade: true})
	}
	if rec.SourceReleased && !before.SourceReleased {
		m.log("%s releases %s", m.id, rec.RestoreFrom)
		if m.release && rec.RestoreMode == claim {
			m.deleteAsReleased(rec.RestoreFrom)
		}
	}
}

func (m *master) endOperation(s *ha.JobState, e ha.OperationEnd) {
	o := e.Operation
	m.log("%s: %s %s is %v %s%s", m.id, operations.Name(o.Kind), o.TriggerId, o.State, o.Location, o.Failure)
	if putOperation(s, o, e.Forget...); e.Pointer != nil {
		s.Pointers[indexOf(s, e.Pointer)] = e.Pointer
	}
	if o.Scheduled && o.State == metapb.Operation_STATE_COMPLETED {
		m.scheduled[o.TriggerId].completedBy = m.number
	}
	s.Intent = cmp.Or(e.Intent, s.Intent)
	m.putRecord(s, cmp.Or(e.Record, s.Record))
}

func (m *master) commitPointer(f coordinator.CommitPointer) {
	stats, p := m.statistics.Statistics(f.Pointer), proto.CloneOf(f.Pointer)
	m.write(active, func(s *ha.JobState) {
		if dropPointers(s, f.Delete); len(f.Delete) > 0 {
			m.Counts["commits-with-deletions"]++
		}
		s.Pointers, s.Statistics = append(s.Pointers, p), stats
		if m.checkpointed(s.Record, p); s.Record.JobParallelism > 1 {
			m.Counts["rescaled-checkpoints"]++
		}
	}, func(err error) {
		if err == nil {
			m.state.Statistics = stats
		}
		m.feed(coordinator.PointerCommitted{ID: f.ID, Outcome: outcome(err == nil)})
	})
}

func (m *master) persistFailures(all []*metapb.FailureRecord) {
	m.write(active, func(s *ha.JobState) { s.Failures = all }, func(err error) {
		if err == nil {
			m.state.Failures = all
		}
	})
}

func indexOf(s *ha.JobState, p *metapb.CheckpointPointer) int {
	return slices.IndexFunc(s.Pointers, func(q *metapb.CheckpointPointer) bool { return q.CheckpointId == p.CheckpointId })
}

func dropPointers(s *ha.JobState, ids []stream.CheckpointID) {
	s.Pointers = slices.DeleteFunc(slices.Clone(s.Pointers), func(p *metapb.CheckpointPointer) bool {
		return slices.Contains(ids, stream.CheckpointID(p.CheckpointId))
	})
}

func putOperation(s *ha.JobState, o *metapb.Operation, forget ...string) {
	s.Operations = append(slices.DeleteFunc(s.Operations, func(x *metapb.Operation) bool {
		return x.TriggerId == o.TriggerId || slices.Contains(forget, x.TriggerId)
	}), o)
}
