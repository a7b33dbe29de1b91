package main

import (
	"slices"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/align"
)

// upload is a run that has not been written to the store yet.
type upload struct {
	id      stream.CheckpointID // the first checkpoint that lists it
	name    string
	content map[int]int
}

// upload writes the pending runs that p's ack lists. If a write fails, the checkpoint is declined
// and the run is retried with the next one, so that no ack lists a run that is not durable.
func (s *subtask) upload(p *pendingAck, writable bool) {
	st := s.w.store
	for len(s.pendingUploads) > 0 && s.pendingUploads[0].id <= p.id {
		if s.crashPoint() {
			return
		}
		if s.w.chance(s.w.flaky*0.2) || st.unmounted() || !writable {
			s.w.FailedUploads++
			if s.w.Mutant != IgnoreUploadError {
				s.decline(p, "upload failed")
				return
			}
		} else {
			st.objects[s.pendingUploads[0].name], st.uploaded[s.pendingUploads[0].name] = s.pendingUploads[0].content, true
		}
		s.pendingUploads = s.pendingUploads[1:]
	}
	if !s.crashPoint() && s.w.Mutant != AckEarly {
		s.partDone(p)
	}
}

// decline abandons a snapshot that this subtask has started, and reports that.
func (s *subtask) decline(p *pendingAck, reason string) {
	if p.declined {
		return
	}
	p.declined = true
	s.unacked = slices.DeleteFunc(s.unacked, func(q *pendingAck) bool { return q == p })
	s.report(coordinator.Declined{ID: p.id, Execution: s.execution, Reason: reason})
}

// leaderLost declines all checkpoints that the subtask has not acked, so that they can't complete.
func (s *subtask) leaderLost() {
	if s.gone || !s.running {
		return
	}
	for _, p := range slices.Clone(s.unacked) {
		s.decline(p, "the connection with the leader was lost")
	}
	if id := max(s.aligner.Aligning(), s.aligner.Capturing()); id != 0 {
		s.align(align.Event{Kind: align.BarrierCancelled, Channel: align.Local, Barrier: stream.Barrier{ID: id}})
	}
}
