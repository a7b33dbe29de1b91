package main

import (
	"slices"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/stream"
)

// In a quarter of the runs, each source reads its records in two phases of equal length. It reports the
// end of the first, as the enumerator of a real source does, and continues when a checkpoint has closed it.

// phase is the state of a source's first phase.
type phase struct {
	finished, closed bool
	finishedAfter    stream.CheckpointID // the last checkpoint that had started when it was finished
	committed        stream.CheckpointID // the last checkpoint that the subtask, of any vertex, was told to commit
}

func (w *world) phased() bool { return w.Seed%8 >= 6 && w.liveness == nil }

// awaitsPhase reports whether the source waits for the end of its first phase. A restore of a checkpoint
// from that time makes it wait again.
func (s *subtask) awaitsPhase() bool {
	p := &s.phase
	if !s.w.phased() || s.position != s.w.records/2 || p.closed {
		return false
	}
	if !p.finished {
		p.finished, p.finishedAfter = true, s.started
		s.reportPhase()
	}
	return true
}

// reportPhase tells the coordinator whether the source waits. A worker repeats that.
func (s *subtask) reportPhase() {
	s.report(coordinator.PhaseReported{Execution: s.execution, Finished: s.phase.finished && !s.phase.closed})
}

// notified commits a checkpoint, or lets the source continue if the notification closes its phase.
func (s *subtask) notified(n coordinator.NotifyCompleted) {
	if !n.ClosesPhase {
		s.completed(n.ID, n.Terminal)
	}
	p := &s.phase
	if !p.finished || p.closed || n.ID <= p.finishedAfter || !n.ClosesPhase && s.w.Mutant != AnyClosesPhase {
		return
	}
	p.closed = true
	s.w.Phases++
	s.reportPhase()
	for _, k := range s.w.hosts {
		for i := 0; k.worker != nil && i < len(k.worker.subtasks); i++ {
			if o := k.worker.subtasks[i]; o.execution.Incarnation == s.execution.Incarnation && o.phase.committed < n.ID {
				s.w.fail("I58", "%v begins its next phase before %v has committed checkpoint %d", s, o, n.ID)
				return
			}
		}
	}
	for o := range s.w.subtasks {
		own := func(r row) bool { return r.source == sourceOf(s.execution.Subtask) }
		if o.execution.Incarnation == s.execution.Incarnation && slices.ContainsFunc(o.due, own) {
			s.w.fail("I58", "%v begins its next phase while a result of its records waits in %v", s, o)
		}
	}
	for _, channel := range s.outputs {
		for _, m := range channel.items {
			if m.event.Kind == 0 {
				s.w.fail("I58", "%v begins its next phase while its record %d has not been processed", s, m.record.seq)
				return
			}
		}
	}
}
