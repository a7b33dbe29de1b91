package main

import (
	"fmt"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/barriercore"
)

// capture collects a subtask's in-flight rows for one unaligned checkpoint.
type capture struct {
	id       stream.CheckpointID
	open     []bool
	rows     [][]row // by channel
	restored []row
}

// peekBarriers tells the core about barriers that are queued behind records, and about an
// expired alignment timeout.
func (s *subtask) peekBarriers() {
	for ch, in := range s.inputs {
		for i := 0; i < len(in.items); i++ {
			m := &in.items[i]
			b := m.event.Barrier
			if m.event.Kind != stream.BarrierEvent || m.seen || !b.Unaligned && b.AlignmentTimeout == 0 {
				continue
			}
			m.seen = true
			if s.capture != nil && s.capture.open[ch] && s.captureChannel(ch) {
				s.step(barriercore.Event{Kind: barriercore.Captured, Channel: ch})
				break // captureChannel has changed in.items
			}
			b.Age += s.w.now - m.since
			s.step(barriercore.Event{Kind: barriercore.BarrierSeen, Channel: ch, Barrier: b})
			break
		}
	}
	if due, ok := s.barriers.Aligner().Due(); ok && s.w.now >= due {
		s.step(barriercore.Event{Kind: barriercore.TimeUp})
	}
}

func (s *subtask) beginCapture(id stream.CheckpointID) {
	s.capture = &capture{
		id: id, open: make([]bool, len(s.inputs)), rows: make([][]row, len(s.inputs)),
		restored: append([]row(nil), s.restored...),
	}
	for _, in := range s.inputs {
		for i := range in.items {
			in.items[i].kept = false // reset the flag of an earlier capture
		}
	}
}

// captureChannel captures the rows that are queued before the barrier in channel ch. If the barrier
// has arrived, it removes the barrier from the queue and returns true.
func (s *subtask) captureChannel(ch int) bool {
	k, in := s.capture, s.inputs[ch]
	k.open[ch] = true
	s.w.Captured++
	for i := range in.items {
		m := &in.items[i]
		if m.event.Kind == stream.BarrierEvent && m.event.Barrier.ID >= k.id {
			if m.event.Barrier.ID > k.id {
				return false
			}
			in.items = append(in.items[:i:i], in.items[i+1:]...)
			k.open[ch] = false
			return true
		}
		s.keep(ch, m)
	}
	return false
}

// keep adds a row to the current capture, unless it is already captured.
func (s *subtask) keep(ch int, m *message) {
	if s.capture != nil && s.capture.open[ch] && m.event.Kind == 0 && !m.kept {
		m.kept = true
		s.capture.rows[ch] = append(s.capture.rows[ch], m.record)
	}
}

// endsCapture reports whether m is the barrier that the capture of channel ch is waiting for, and
// ends that capture if so.
func (s *subtask) endsCapture(ch int, m message) bool {
	if s.capture == nil || !s.capture.open[ch] || m.event.Barrier.ID != s.capture.id {
		return false
	}
	s.capture.open[ch] = false
	s.step(barriercore.Event{Kind: barriercore.Captured, Channel: ch})
	return true
}

// storeCapture stores the captured rows and adds them to the ack.
func (s *subtask) storeCapture() {
	k := s.capture
	s.capture = nil
	x := s.execution
	from := s.graph.VertexUID(x.Subtask.Vertex - 1)
	snapshot := s.acks[k.id].Operators[0].Subtasks[0]
	add := func(rows []row) {
		if len(rows) == 0 || s.w.Mutant == NoCapture {
			return
		}
		c := &metapb.ChannelState{
			FromUid: from, Distribution: distribution(roleOf(x.Subtask)), Records: uint64(len(rows)),
		}
		if s.w.chance(0.5) {
			c.Pieces = s.w.store.blob(rows)
		} else {
			c.File = fmt.Sprintf("%v/inflight-%v-%v-%d", k.id, x.Attempt, x.Subtask, len(snapshot.ChannelStates))
			c.Attempt = x.Attempt.String()
			s.w.store.objects[c.File] = rows
		}
		snapshot.ChannelStates = append(snapshot.ChannelStates, c)
	}
	add(k.restored)
	for _, rows := range k.rows {
		add(rows)
	}
	s.w.after(s.w.between(0, 6), fmt.Sprintf("%v stored what is in flight to %d", s, k.id), func() {
		s.step(written(k.id, nil))
	})
}

func distribution(v job.VertexID) metapb.Distribution {
	if v == countVertex {
		return metapb.Distribution_DISTRIBUTION_HASH
	}
	return metapb.Distribution_DISTRIBUTION_REBALANCE
}

// rowsOf returns the in-flight rows of a channel state.
func (st *store) rowsOf(c *metapb.ChannelState) []row {
	if c.File == "" {
		rows, _ := st.blobs[string(c.Pieces)].([]row)
		return rows
	}
	rows, there := st.objects[c.File].([]row)
	if !there {
		st.w.fail("I12", "records in flight are in %s, which is gone", c.File)
	}
	return rows
}

// restoreChannels restores in-flight rows. From a keyed channel it takes only the rows of this
// subtask's key groups.
func (s *subtask) restoreChannels(channels []restore.Channel) {
	if s.w.Mutant == SkipInFlight {
		return
	}
	v := s.execution.Subtask.Vertex
	mine := stream.RangeOf(s.execution.Subtask.Index, s.graph.Vertices[v].Parallelism)
	for _, c := range channels {
		for _, r := range s.w.store.rowsOf(c.State) {
			if roleOf(s.execution.Subtask) == sinkVertex || mine.Contains(groupOf(r.key)) {
				s.restored = append(s.restored, r)
				s.w.InFlight++
			}
		}
	}
}
