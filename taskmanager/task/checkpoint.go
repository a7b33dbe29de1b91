package task

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/align"
)

// snapshot is a checkpoint of this subtask from its barrier to its ack.
type snapshot struct {
	id      stream.CheckpointID
	ack     *weirpb.CheckpointAck
	keyed   statebackend.Snapshot // nil if there is no keyed state
	frozen  time.Time
	aborted bool // it will not be acked
	open    int  // number of parts that are still being written: keyed state, records in flight
}

// startHeld starts the checkpoint of the held barrier, if it may start.
func (t *Task) startHeld() (started bool, err error) {
	f := t.held
	if may, err := t.mayStart(f.Barrier); !may || err != nil {
		return false, err
	}
	t.held, t.atKey = nil, false
	return true, t.checkpoint(*f)
}

// mayStart reports whether the subtask has emitted all that comes before the complete barrier b. No record follows
// a barrier that is held, unless its checkpoint has failed, or else the subtask takes none (draining).
func (t *Task) mayStart(b stream.Barrier) (bool, error) {
	switch {
	case b.Kind == stream.TerminalBarrier:
		return t.phase != expiring && t.phase != ending, nil
	case b.Kind == stream.StopBarrier && t.phase == running: // the stop publishes the results of all timers that are due
		return t.finishTimers()
	case b.ClosesPhase:
		return t.phase != expiring && t.phase != ending && !t.timersLeft() && !slices.ContainsFunc(t.asyncs, operator.Asynchronous.Pending), nil
	}
	return true, nil
}

// checkpoint starts a checkpoint whose barrier is complete. It forwards the barrier first, so that the work here does
// not delay it (I50), and then freezes the state. An error of an operator's Prepare or Snapshot fails the attempt; an
// error of the backend only declines the checkpoint.
func (t *Task) checkpoint(f align.Effect) error {
	begin := t.o.Now()
	id := f.Barrier.ID
	if f.Barrier.Kind == stream.TerminalBarrier && t.phase != ended {
		t.aborted(id, fmt.Sprintf("the barrier is terminal, but the subtask is %v", t.phase))
		return nil
	}
	if f.Barrier.Kind == stream.StopBarrier {
		t.silent = id
	}
	if err := t.flushOperators(0); err != nil {
		return err
	}
	if err := t.markCommit(&f.Barrier); err != nil {
		return err
	}
	t.broadcast(stream.Event{Kind: stream.BarrierEvent, Barrier: f.Barrier})
	t.watchBarrier(f.Barrier)
	t.rt.Stopping = f.Barrier.Kind == stream.StopBarrier
	err := t.prepare(id)
	if t.rt.Stopping = false; err != nil {
		return err
	}
	if in := t.o.Program.Instrument; in != nil {
		if err := in.Prepared(id); err != nil {
			return err
		}
	}
	t.reportDropped()
	t.meter.own.delay, t.meter.own.alignment = f.StartDelay, f.Alignment
	capturing := t.aligner.Capturing() == id
	if capturing {
		t.beginCapture(id)
	}
	s := &snapshot{id: id, ack: &weirpb.CheckpointAck{
		CheckpointId: uint64(id), Subtask: t.subtask(), Attempt: t.attempt(), Operators: t.operatorSnapshots(),
		RecordsIn: proto.Uint64(t.meter.own.in), PassedRecord: t.passed, WorkedUids: t.workedUIDs(id),
		Timings: &weirpb.CheckpointTimings{StartDelayNs: int64(f.StartDelay), AlignmentNs: int64(f.Alignment), Unaligned: f.Barrier.Unaligned, ProcessedBytes: t.processed()},
	}}
	if t.gate != nil { // objects of the restored checkpoint must outlive it
		s.ack.StillReads = t.gate.StillReads()
	}
	if t.backend != nil {
		freeze := t.backend.Freeze
		if f.Barrier.Kind == stream.StopBarrier {
			freeze = t.backend.FreezeLast
		}
		frozen, err := freeze(id)
		if err == nil && t.copying != nil {
			t.copied() // Freeze has copied the remaining entries
		}
		if err != nil {
			t.decline(id, fmt.Errorf("freeze keyed state: %w", err))
			return nil
		}
		if f.Barrier.Kind == stream.FullBarrier {
			frozen.MakeFull()
		}
		s.keyed = frozen
	}
	s.frozen = t.o.Now()
	s.ack.Timings.SyncNs = int64(s.frozen.Sub(begin))
	s.ack.Timings.LongestStallNs = s.ack.Timings.SyncNs
	t.snapshots = append(t.snapshots, s)
	if s.keyed != nil {
		s.open++
		t.copying = s
	}
	if capturing {
		s.open++
		t.capturing = s
	}
	t.ackIfWhole(s)
	return nil
}

// ackIfWhole acks a snapshot if all of its parts have been written.
func (t *Task) ackIfWhole(s *snapshot) {
	if s.open > 0 {
		return
	}
	t.drop(s)
	switch {
	case !s.aborted:
		t.o.Reporter.Ack(s.ack)
	case s.keyed != nil: // the coordinator will not learn of its files
		t.backend.Failed(s.keyed)
	}
}

// drop removes a snapshot from the list, because it is acked or never will be.
func (t *Task) drop(s *snapshot) {
	t.snapshots = slices.DeleteFunc(t.snapshots, func(o *snapshot) bool { return o == s })
}

// prepare calls the operators' Prepare and Snapshot, and updates the head's splits.
func (t *Task) prepare(id stream.CheckpointID) error {
	for _, in := range t.chain {
		t.rt.Operator = in.number
		t.doing(in.number, inPrepare)
		for _, p := range in.prepare {
			if err := p.Prepare(id); err != nil {
				return fmt.Errorf("prepare %v: %w", id, err)
			}
		}
		for _, s := range in.snapshot {
			if err := s.Snapshot(id); err != nil {
				return fmt.Errorf("snapshot for %v: %w", id, err)
			}
		}
	}
	t.rt.Operator = 0
	t.doing(0, "")
	t.monitor.begins(callPrepare)
	if err := t.head.snapshot(); err != nil {
		return fmt.Errorf("snapshot for %v: %w", id, err)
	}
	return t.failed()
}

// yieldEvery is how long background work, such as loading restored state, may keep a core. The scheduler would
// allow each subtask 10 ms or more. Channels start small and grow with each round trip, which would take that
// time for every subtask of the worker.
const yieldEvery = 500 * time.Microsecond

// advance does a slice of the backend's work. While a snapshot is being copied it also measures how long that stalls
// the loop.
func (t *Task) advance() (busy bool) {
	s := t.copying
	if s == nil {
		busy = t.backend.Advance(copySlice)
		if busy && t.rt.Turn.Sub(t.yielded) >= yieldEvery {
			runtime.Gosched()
			t.yielded = t.o.Now()
		}
		return busy
	}
	begin := t.o.Now()
	busy = t.backend.Advance(copySlice)
	// Copying takes as long as the last turn, up to maxCopying, so it uses at most half of the time. One slice for each
	// turn is not enough: if user code takes seconds for a batch, copying would take minutes.
	limit, copied := min(t.lastTurn, maxCopying), t.backend.Store().CopyFrozen(0)
	for !copied && t.o.Now().Sub(begin) < limit {
		copied = t.backend.Store().CopyFrozen(copySlice)
	}
	if stall := int64(t.o.Now().Sub(begin)); stall > s.ack.Timings.LongestStallNs {
		s.ack.Timings.LongestStallNs = stall
	}
	if copied {
		t.copied()
	}
	return busy
}

// copied is called when all entries of a snapshot are copied. Its run can be written now.
func (t *Task) copied() {
	t.toWrite = append(t.toWrite, t.copying)
	t.copying = nil
	t.write()
}

// write starts writing the next run. Runs are written one at a time, because each refers to the one before.
func (t *Task) write() {
	if t.writing != nil || len(t.toWrite) == 0 {
		return
	}
	s := t.toWrite[0]
	t.toWrite = t.toWrite[1:]
	t.writing = s
	t.async.Go(func() {
		r, err := finish(s.keyed, t)
		t.Post(Command{Kind: finished, snapshot: s, result: r, Err: err})
	})
}

func finish(s statebackend.Snapshot, t *Task) (r statebackend.Result, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v\n%s", v, debug.Stack())
		}
	}()
	return s.Finish(t.rt.Context)
}

// written handles the end of writing keyed state: with an error it declines the checkpoint.
func (t *Task) written(c Command) error {
	s := c.snapshot
	t.writing = nil
	defer t.write()
	s.open--
	if c.Err != nil {
		t.backend.Failed(s.keyed)
		if s.aborted {
			t.rt.Log.Warn("keyed state of an aborted checkpoint could not be written", "checkpoint", s.id, "error", c.Err)
		} else {
			t.giveUp(s, fmt.Errorf("write keyed state: %w", c.Err))
		}
		t.ackIfWhole(s)
		return nil
	}
	sub := s.ack.Operators[0].Subtasks[0]
	sub.Runs, sub.Schemas = c.result.Runs, c.result.Schemas
	if len(sub.Runs) == 0 && isEnumerator(t.chain[0].plan) {
		sub.Schemas = nil // an unused archive must not keep a program without one from starting
	}
	s.ack.NewBytes += uint64(c.result.NewBytes)
	s.ack.Unverified, s.ack.Unrepaired = c.result.Unverified, c.result.Unrepaired
	s.ack.Timings.AsyncNs = int64(c.posted.Sub(s.frozen))
	t.ackIfWhole(s)
	return nil
}

// giveUp declines a checkpoint whose snapshot has been started.
func (t *Task) giveUp(s *snapshot, err error) {
	s.aborted = true
	t.decline(s.id, err)
}

// cancelBarrier cancels a checkpoint that will not complete.
func (t *Task) cancelBarrier(id stream.CheckpointID, reason string) error {
	return t.cancelBarriers(id, id, reason)
}

// cancelBarriers cancels the checkpoints from first to id.
func (t *Task) cancelBarriers(first, id stream.CheckpointID, reason string) error {
	t.rt.Log.Debug("checkpoint aborted", "checkpoint", id, "first", first, "reason", reason)
	t.delayed = slices.DeleteFunc(t.delayed, func(c Command) bool { return c.Barrier.ID <= id })
	t.dropAcks(first, id) // here, because the aligner knows only the last checkpoint
	return t.align(align.Event{Kind: align.BarrierCancelled, Channel: align.Local, Barrier: stream.Barrier{ID: id}})
}

// leaderLost cancels the checkpoints that this subtask has not acked, because they can't complete without that ack.
// Barriers that arrive before a command of the next leader are cancelled too: other channels might wait for barriers
// that were never injected, or were cancelled on their way.
func (t *Task) leaderLost() error {
	t.leaderless = true
	t.endTimeAlignment()
	for _, s := range slices.Clone(t.snapshots) {
		t.dropAcks(s.id, s.id)
	}
	for _, c := range slices.Clone(t.delayed) {
		if err := t.cancelBarrier(c.Barrier.ID, "the leader was lost"); err != nil {
			return err
		}
	}
	if t.held != nil {
		if err := t.cancelBarrier(t.held.Barrier.ID, "the leader was lost"); err != nil {
			return err
		}
	}
	if id := max(t.aligner.Aligning(), t.aligner.Capturing()); id != 0 {
		return t.cancelBarrier(id, "the leader was lost")
	}
	return nil
}

// withoutLeader reports whether the leader is lost, so that barriers that arrive must be cancelled.
func (t *Task) withoutLeader() bool { return t.leaderless && !t.leaderFound.Load() }

// cancelOrphan cancels a checkpoint whose barrier has arrived on a channel while there is no leader.
func (t *Task) cancelOrphan(id stream.CheckpointID) error {
	if id <= t.orphaned {
		return nil
	}
	t.orphaned = id
	return t.cancelBarrier(id, "its leader is lost")
}

// aborted cancels a checkpoint that has not been started here, also downstream, and declines it.
func (t *Task) aborted(id stream.CheckpointID, reason string) {
	if t.held != nil && t.held.Barrier.ID <= id {
		t.held = nil
	}
	t.broadcast(stream.Event{Kind: stream.CancelBarrierEvent, Barrier: stream.Barrier{ID: id}})
	t.decline(id, errors.New(reason))
}

// dropAcks marks the started checkpoints from first to last as aborted, so that they are not acked. Their runs are
// still written: they stay in the run list, and make the next snapshot smaller.
func (t *Task) dropAcks(first, last stream.CheckpointID) {
	is := func(id stream.CheckpointID) bool { return first <= id && id <= last }
	if t.held != nil && is(t.held.Barrier.ID) {
		t.held = nil
	}
	for _, s := range slices.Clone(t.snapshots) {
		if !is(s.id) {
			continue
		}
		s.aborted = true
		if t.capturing == s {
			t.capturing = nil
			t.gate.DropCapture()
			s.open--
			t.ackIfWhole(s)
		}
	}
	if is(t.waiting.id) {
		t.waiting = waitingBarrier{}
	}
	if is(t.silent) {
		t.silent = 0 // the stop has failed: sources continue
	}
}

func (t *Task) decline(id stream.CheckpointID, err error) {
	t.o.Reporter.Decline(&weirpb.CheckpointDecline{
		CheckpointId: uint64(id), Subtask: t.subtask(), Attempt: t.attempt(),
		Reason: err.Error(), Cause: CauseOf(err, t.o.LocalDirs),
	})
}
