package sources

import (
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/align"
	"github.com/weirstream/weir/taskmanager/barriercore"
	"github.com/weirstream/weir/taskmanager/sourcecore"
)

// item is an event, a message of an enumerator, or else a record.
type item struct {
	event   stream.Event
	message *sourcecore.Message
	record  byte
	seen    bool // the aligner knows this barrier
}

func (it item) isBarrier() bool { return it.event.Kind == stream.BarrierEvent }

type channel struct {
	items   []item
	blocked bool
	report  *sourcecore.Report // the latest one that the producer has not taken
}

// head is the model of an enumerator, a reader or the join, with the shell of its core.
type head interface {
	step()
	execute(sourcecore.Effect) sourcecore.Event
	addTo(*snapshot)
}

// subtask is one attempt of a subtask.
type subtask struct {
	w               *world
	execution       job.Execution
	operator        int
	parallelism     int
	slowness        int
	inputs, outputs []*channel
	barriers        barriercore.Driver
	driver          sourcecore.Driver
	head            head

	committed  stream.CheckpointID
	input      barriercore.Phase
	reportedAt time.Duration
}

// deploy replaces all subtasks.
func (w *world) deploy(from *snapshot) {
	l := &w.leader
	w.subtasks = nil
	for _, x := range l.executions {
		v := l.graph.Vertices[x.Subtask.Vertex]
		s := &subtask{
			w: w, execution: x, operator: v.Operators[0], parallelism: v.Parallelism,
			slowness: 1 << w.rng.IntN(5), committed: l.newestID,
		}
		for _, in := range l.graph.Plan.Operators[s.operator].Inputs {
			for _, producer := range w.subtasks {
				if producer.operator == int(in.From) {
					c := new(channel)
					producer.outputs = append(producer.outputs, c)
					s.inputs = append(s.inputs, c)
				}
			}
		}
		w.subtasks = append(w.subtasks, s)
	}
	for _, s := range w.subtasks {
		s.barriers.Execute = s.executeBarrier
		s.barriers.Core = barriercore.New(align.Options{
			Channels: len(s.inputs), Restored: l.newestID, AwaitProducers: true,
			Overtakes: slices.Repeat([]bool{s.operator == joinOperator}, len(s.inputs)),
		}, false)
		s.driver.Execute = s.execute
		switch s.operator {
		case tableEnumerator, streamEnumerator:
			s.head, s.driver.Core = newEnumerator(s, from)
		case tableReader, streamReader:
			s.head, s.driver.Core = newReader(s, from)
		default:
			s.head, s.driver.Core = newJoin(s, from)
		}
		s.handle(sourcecore.Event{Kind: sourcecore.Started})
	}
}

// owns reports whether the subtask gets a record, or a split that begins with it.
func (s *subtask) owns(record byte) bool {
	return int(record)%s.parallelism == s.execution.Subtask.Index
}

// share returns the subtask's part of restored records.
func (s *subtask) share(records []byte) []byte {
	return slices.DeleteFunc(slices.Clone(records), func(r byte) bool { return !s.owns(r) })
}

func (s *subtask) handle(e sourcecore.Event) {
	_ = s.driver.Handle(s.w.now(), e) // execute never fails
}

func (s *subtask) execute(f sourcecore.Effect) (sourcecore.Event, error) {
	if f.Kind == sourcecore.ReportStatus {
		s.reportStatus()
		return sourcecore.Event{}, nil
	}
	return s.head.execute(f), nil
}

func (s *subtask) report(e coordinator.Event) { s.w.send(func() { s.w.leader.step(e) }) }

func (s *subtask) reportStatus() {
	s.reportedAt = s.w.Took
	status := s.driver.Core.Status()
	e := coordinator.PhaseReported{Execution: s.execution, Loaded: status.Loaded, Finished: status.Finished}
	for _, index := range status.HeldFor {
		e.HeldFor = append(e.HeldFor, int(index))
	}
	s.report(e)
	if s.input == barriercore.Ended {
		s.report(coordinator.InputEnded{Execution: s.execution})
	}
}

func (s *subtask) turn() {
	if s.w.Took-s.reportedAt >= time.Second {
		s.reportStatus()
	}
	if s.input != barriercore.Ended {
		s.head.step()
	}
	if s.barriers.BarrierWaiting() {
		s.stepBarriers(barriercore.Event{Kind: barriercore.Retry})
	}
	for _, ch := range s.w.rng.Perm(len(s.inputs)) {
		c := s.inputs[ch]
		if i := slices.IndexFunc(c.items, item.isBarrier); i > 0 && !c.items[i].seen && c.items[i].event.Barrier.Unaligned {
			c.items[i].seen = true
			s.stepBarriers(barriercore.Event{Kind: barriercore.BarrierSeen, Channel: ch, Barrier: c.items[i].event.Barrier})
		}
		if !c.blocked && !s.barriers.Draining(s.input) && len(c.items) > 0 && s.w.rng.IntN(2) == 0 {
			s.take(ch)
		}
	}
}

func (s *subtask) take(ch int) {
	c := s.inputs[ch]
	it := c.items[0]
	c.items = c.items[1:]
	switch {
	case it.isBarrier():
		s.stepBarriers(barriercore.Event{Kind: barriercore.BarrierArrived, Channel: ch, Barrier: it.event.Barrier})
	case it.event.Kind == stream.CancelBarrierEvent:
		s.stepBarriers(barriercore.Event{Kind: barriercore.BarrierCancelled, Channel: ch, Barrier: it.event.Barrier})
	case it.event.Kind == stream.EndOfInputEvent:
		s.stepBarriers(barriercore.Event{Kind: barriercore.EndOfInput, Channel: ch})
	case it.message != nil:
		s.handle(sourcecore.Event{Kind: sourcecore.Received, Message: it.message})
	default:
		s.head.(*join).receive(it.record)
	}
}

func (s *subtask) emit(to int, it item) { s.outputs[to].items = append(s.outputs[to].items, it) }

func (s *subtask) broadcast(it item) {
	for to := range s.outputs {
		s.emit(to, it)
	}
}

func (s *subtask) end() {
	s.input = barriercore.Ended
	s.broadcast(item{event: stream.Event{Kind: stream.EndOfInputEvent}})
	s.reportStatus()
}

func (s *subtask) stepBarriers(e barriercore.Event) {
	e.Phase = s.input
	_ = s.barriers.Handle(s.w.Took, e) // executeBarrier never fails
}

// executeBarrier implements barriercore.Driver.Execute. Snapshots are durable immediately.
func (s *subtask) executeBarrier(f barriercore.Effect) (next barriercore.Event, _ error) {
	j, isJoin := s.head.(*join)
	switch id := f.Barrier.ID; f.Kind {
	case barriercore.Block:
		s.inputs[f.Channel].blocked = true
	case barriercore.UnblockAll:
		for _, c := range s.inputs {
			c.blocked = false
		}
	case barriercore.InputEnded:
		if isJoin {
			s.input = barriercore.Expiring
		}
	case barriercore.AskReady:
		next = barriercore.Event{Kind: barriercore.ReadyKnown, Ready: !isJoin || len(j.calls) == 0}
	case barriercore.Start:
		s.broadcast(item{event: stream.Event{Kind: stream.BarrierEvent, Barrier: f.Barrier}})
		s.head.addTo(s.w.leader.snapshots[id])
		next = barriercore.Event{Kind: barriercore.Written, ID: id}
	case barriercore.Capture:
		s.capture(s.inputs[f.Channel], s.w.leader.snapshots[id])
		next = barriercore.Event{Kind: barriercore.Captured, Channel: f.Channel}
	case barriercore.StoreCapture:
		next = barriercore.Event{Kind: barriercore.Written, ID: id}
	case barriercore.Ack:
		s.report(coordinator.Acked{ID: id, Execution: s.execution})
	case barriercore.Cancel:
		s.broadcast(item{event: stream.Event{Kind: stream.CancelBarrierEvent, Barrier: f.Barrier}})
	case barriercore.Decline:
		s.report(coordinator.Declined{ID: id, Execution: s.execution})
	}
	return next, nil
}

// capture stores the records that a barrier overtakes. With AwaitProducers, the barrier is in the queue.
func (s *subtask) capture(c *channel, to *snapshot) {
	barrier := slices.IndexFunc(c.items, item.isBarrier)
	for _, it := range c.items[:barrier] {
		if it.event.Kind == 0 {
			s.w.Overtaken++
			to.inFlight = append(to.inFlight, it.record)
		}
	}
	c.items = slices.Delete(c.items, barrier, barrier+1)
}

func (s *subtask) completed(n coordinator.NotifyCompleted) {
	e := sourcecore.Event{Kind: sourcecore.PhaseClosed, Checkpoint: n.ID}
	for _, index := range n.Released {
		e.Released = append(e.Released, uint32(index))
	}
	if !n.ClosesPhase {
		s.committed = max(s.committed, n.ID)
		s.report(coordinator.Committed{ID: n.ID, Execution: s.execution})
	}
	if s.w.mutant == ReleaseEarly && s.operator == streamReader || s.w.mutant == SweepEarly && s.operator == joinOperator {
		n.ClosesPhase = true
		e.Released = s.driver.Core.Status().HeldFor
	}
	if n.ClosesPhase && s.input != barriercore.Ended {
		s.handle(e)
	}
}
