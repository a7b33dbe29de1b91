package barriercore

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/align"
)

// The reasons for which the core itself declines a checkpoint.
var (
	errCancelled     = errors.New("its barrier was cancelled")
	errEarlyTerminal = errors.New("the barrier is terminal, but the subtask is RUNNING")
)

// Core has the checkpoints of one subtask attempt. The state of a checkpoint is the field that holds it.
type Core struct {
	delayed []delayed // in the order of their arrival
	aligner *align.Aligner
	waiting *Effect     // the Start that waits; nil: none
	writing []*snapshot // in the order of their ids

	complete  stream.CheckpointID // the last checkpoint whose barrier was complete
	forwarded stream.CheckpointID // the checkpoint of the last Start; 0 after its Abandon
	stop      stream.CheckpointID // the stop barrier that the subtask has passed; 0: none

	leaderless bool // no command has come since the leader was lost

	// The checkpoint for which timers are deferred, or 0, and from when on.
	deferredFor  stream.CheckpointID
	deferredFrom time.Duration

	now     time.Duration  // of the present step
	effects []Effect       // of the present step
	aligned []align.Effect // scratch
}

// delayed is an event that waits for the end-of-input hooks.
type delayed struct {
	Event
	since time.Duration
}

// snapshot is a checkpoint from its Start to its Ack or Discard.
type snapshot struct {
	id        stream.CheckpointID
	writes    int  // number of Written events that are still to come
	capturing bool // its records in flight are being captured
	failed    bool // it was aborted or declined, so it will not be acked
}

// New returns the core of a subtask. stopped says that o.Restored is the checkpoint of a stop, which the
// subtask has then passed.
func New(o align.Options, stopped bool) Core {
	c := Core{aligner: align.New(o)}
	if stopped {
		c.stop = o.Restored
	}
	return c
}

// Stopped reports whether the subtask has passed a stop barrier. It must emit nothing then, because no
// checkpoint would commit those results (I27).
func (c *Core) Stopped() bool { return c.stop != 0 }

// BarrierWaiting reports whether a complete barrier waits for its Start.
func (c *Core) BarrierWaiting() bool { return c.waiting != nil }

// Draining reports whether the shell must take nothing from its inputs, not even a barrier while
// its outputs are full. While the end-of-input hooks run, a barrier of a channel waits there for
// the reason for which an injected one is delayed. And what follows a waiting barrier that closes a
// phase must not get into its snapshot. Other waiting barriers are followed by records only if
// their checkpoint has failed.
func (c *Core) Draining(phase Phase) bool {
	return phase == Ending || c.waiting != nil && c.waiting.Barrier.ClosesPhase
}

// DefersTimers reports whether the shell must take records although timers are due, in order to reach
// a barrier that can't overtake those records. One watermark can make hours of timers due.
func (c *Core) DefersTimers(now time.Duration) bool {
	return c.deferredFor > c.complete && now >= c.deferredFrom && c.waiting == nil && c.stop == 0
}

// LastComplete returns the last checkpoint whose barrier was complete in this attempt, or 0.
func (c *Core) LastComplete() stream.CheckpointID { return c.complete }

// Failed reports whether checkpoint id, which is being written, was aborted or declined.
func (c *Core) Failed(id stream.CheckpointID) bool { return c.snapshot(id).failed }

// Aligner returns the aligner, for its queries. Only the core may call its Step.
func (c *Core) Aligner() *align.Aligner { return c.aligner }

// Step handles one event, and appends its effects to dst. now may come from any monotonic clock, but
// always from the same one.
func (c *Core) Step(now time.Duration, e Event, dst []Effect) []Effect {
	c.now, c.effects = now, dst
	switch e.Kind {
	case BarrierArrived, BarrierInjected, BarrierSeen, BarrierCancelled:
		c.receive(e)
	case EndOfInput, TimeUp, Captured:
		c.pass(e)
	case Aborted:
		c.abort(e.First, e.ID)
	case LeaderLost:
		c.loseLeader()
	case LeaderFound:
		c.leaderless = false
	case DeferTimers:
		if e.ID > c.deferredFor {
			c.deferredFor, c.deferredFrom = e.ID, now+MaxTimerWait
		}
	case Retry:
		c.tryStart(e.Phase)
		c.resume(e.Phase)
	case ReadyKnown:
		if e.Ready {
			c.startWaiting()
		}
		c.resume(e.Phase)
	case Written:
		c.written(c.snapshot(e.ID), e.Err)
	default:
		panic(fmt.Sprintf("weir: BUG: barrier event of kind %d", e.Kind))
	}
	return c.effects
}

// emit adds an effect on checkpoint id.
func (c *Core) emit(kind EffectKind, id stream.CheckpointID) {
	c.effects = append(c.effects, Effect{Kind: kind, Barrier: stream.Barrier{ID: id}})
}

// receive handles a barrier or its cancellation.
func (c *Core) receive(e Event) {
	switch {
	case c.leaderless && (e.Kind == BarrierArrived || e.Kind == BarrierSeen):
		// The leader may have died after it had triggered only some of the sources. The barrier would
		// then block its channel until the next leader's first checkpoint, since nobody aborts it (I11).
		c.abort(e.Barrier.ID, e.Barrier.ID)
	case e.Phase == Ending && e.Kind == BarrierInjected:
		// No snapshot has the progress of a hook. One that is taken between two of its steps would commit
		// some of the hook's results, and after a restore the hook would emit them again (I8).
		c.delayed = append(c.delayed, delayed{e, c.now})
	default:
		c.pass(e)
	}
}

// resume handles the delayed events once the hooks have run. It pauses at a question, because the next
// barrier would replace the waiting one before the answer has started it.
func (c *Core) resume(phase Phase) {
	for phase != Ending && len(c.delayed) > 0 && !c.asks() {
		d := c.delayed[0]
		c.delayed = c.delayed[1:]
		d.Phase = phase
		d.Barrier.Age += c.now - d.since
		c.pass(d.Event)
	}
}

// asks reports whether the present step has asked a question.
func (c *Core) asks() bool {
	return len(c.effects) > 0 && c.effects[len(c.effects)-1].Kind == AskReady
}

// alignKinds has the aligner's kind for each event that it gets.
var alignKinds = [...]align.EventKind{
	BarrierArrived: align.BarrierArrived, BarrierInjected: align.BarrierInjected, BarrierSeen: align.BarrierSeen,
	BarrierCancelled: align.BarrierCancelled, EndOfInput: align.EndOfInput, TimeUp: align.TimeUp, Captured: align.Captured,
}

// pass passes e to the aligner, and acts on its effects.
func (c *Core) pass(e Event) {
	before := c.waiting
	c.aligned = c.aligner.Step(c.now, align.Event{Kind: alignKinds[e.Kind], Channel: e.Channel, Barrier: e.Barrier}, c.aligned[:0])
	for _, f := range c.aligned {
		switch id := f.Barrier.ID; f.Kind {
		case align.Block:
			c.effects = append(c.effects, Effect{Kind: Block, Channel: f.Channel})
		case align.UnblockAll:
			c.effects = append(c.effects, Effect{Kind: UnblockAll})
		case align.InputEnded:
			c.effects = append(c.effects, Effect{Kind: InputEnded})
		case align.Start:
			c.completeBarrier(f)
		case align.Capture:
			c.effects = append(c.effects, Effect{Kind: Capture, Channel: f.Channel, Barrier: f.Barrier})
		case align.CaptureComplete:
			c.endCapture(c.snapshot(id))
		case align.Abort:
			c.cancel(id, errCancelled)
		case align.AbortStarted:
			c.fail(id, id)
		}
	}
	if c.waiting != before {
		c.tryStart(e.Phase)
	}
}

// completeBarrier starts the checkpoint whose barrier the aligner has completed, or makes it wait.
func (c *Core) completeBarrier(f align.Effect) {
	b := f.Barrier
	// A barrier after a stop barrier shows that the stop has failed, even if its abort was lost.
	c.complete, c.stop, c.waiting = b.ID, 0, nil
	start := Effect{Kind: Start, Barrier: b, StartDelay: f.StartDelay, Alignment: f.Alignment}
	waits := b.Kind == stream.TerminalBarrier || b.Kind == stream.StopBarrier || b.ClosesPhase
	// The coordinator lets none of these overtake. A capture could not wait: its effects follow in this step.
	if !waits || c.aligner.Capturing() == b.ID {
		c.start(start)
		return
	}
	c.waiting = new(start)
	c.effects = append(c.effects, Effect{Kind: Wait, Barrier: b})
}

// tryStart starts the checkpoint of the waiting barrier, unless the subtask may still emit results
// that belong before it. An ordinary barrier passes such results, because the snapshot has their
// timers and calls, and the next checkpoint commits them. After a stop or the job's end there is no
// next checkpoint (I27, I28), and the sources that wait for the end of a phase would continue too
// early (I58).
func (c *Core) tryStart(phase Phase) {
	if c.waiting == nil {
		return
	}
	b := c.waiting.Barrier
	switch terminal := b.Kind == stream.TerminalBarrier; {
	case b.Kind == stream.StopBarrier && b.ID == c.deferredFor && c.now >= c.deferredFrom && phase != Ending:
		c.startWaiting() // the job that continues from this stop fires the remaining timers
	case phase == Expiring || phase == Ending:
		// The end of the input has made all timers due, and the hooks follow them without a pause.
	case terminal && phase == Running: // the job would finish without the rest of this subtask's input
		c.cancel(b.ID, errEarlyTerminal)
	case b.Kind == stream.StopBarrier && phase == Running, b.ClosesPhase && !terminal:
		c.effects = append(c.effects, Effect{Kind: AskReady, Barrier: b})
	default:
		c.startWaiting()
	}
}

func (c *Core) startWaiting() {
	start := *c.waiting
	c.waiting = nil
	c.start(start)
}

// start emits the Start effect f, and awaits the parts of its snapshot.
func (c *Core) start(f Effect) {
	id := f.Barrier.ID
	if f.Barrier.Kind == stream.StopBarrier {
		c.stop = id
	}
	c.forwarded = id
	c.writing = append(c.writing, &snapshot{id: id, writes: 1, capturing: c.aligner.Capturing() == id})
	c.effects = append(c.effects, f)
}

func (c *Core) snapshot(id stream.CheckpointID) *snapshot {
	for _, s := range c.writing {
		if s.id == id {
			return s
		}
	}
	panic(fmt.Sprintf("weir: BUG: checkpoint %d is not being written", id))
}

// endCapture is called when the barrier of s has arrived on all captured channels.
func (c *Core) endCapture(s *snapshot) {
	s.capturing = false
	if s.failed {
		c.abandon()
		c.settle(s)
		return
	}
	s.writes++
	c.emit(StoreCapture, s.id)
}

// written handles the end of a write. Only the first error of a checkpoint is reported (I23), and none after
// an abort, which the coordinator knows of.
func (c *Core) written(s *snapshot, err error) {
	s.writes--
	if err != nil && !s.failed {
		s.failed = true
		c.decline(s.id, err)
	}
	c.settle(s)
}

// settle acks or discards s if none of its parts is open.
func (c *Core) settle(s *snapshot) {
	if s.writes > 0 || s.capturing {
		return
	}
	c.writing = slices.DeleteFunc(c.writing, func(o *snapshot) bool { return o == s })
	if s.failed {
		c.emit(Discard, s.id)
	} else {
		c.emit(Ack, s.id)
	}
}

// loseLeader aborts the checkpoints that the subtask has not acked, because no leader completes them any
// more. A stop that it has acked may have completed, so the subtask stays stopped.
func (c *Core) loseLeader() {
	c.leaderless, c.deferredFor = true, 0
	for _, s := range slices.Clone(c.writing) {
		c.fail(s.id, s.id)
	}
	for len(c.delayed) > 0 {
		c.abort(c.delayed[0].Barrier.ID, c.delayed[0].Barrier.ID)
	}
	if c.waiting != nil {
		c.abort(c.waiting.Barrier.ID, c.waiting.Barrier.ID)
	}
	if id := max(c.aligner.Aligning(), c.aligner.Capturing()); id != 0 {
		c.abort(id, id)
	}
}

// abort ends the checkpoints from first to last, in whichever state they are. The aligner ignores all
// barriers up to last from now on, so earlier ones that are delayed end too.
func (c *Core) abort(first, last stream.CheckpointID) {
	c.delayed = slices.DeleteFunc(c.delayed, func(d delayed) bool { return d.Barrier.ID <= last })
	if first <= c.deferredFor && c.deferredFor <= last {
		c.deferredFor = 0
	}
	c.fail(first, last) // the aligner knows only the last checkpoint that it has started
	c.pass(Event{Kind: BarrierCancelled, Channel: align.Local, Barrier: stream.Barrier{ID: last}})
}

// fail makes sure that no checkpoint from first to last whose barrier was complete is acked. Its writes
// continue: the runs stay in the run list, and make the next snapshot smaller.
func (c *Core) fail(first, last stream.CheckpointID) {
	is := func(id stream.CheckpointID) bool { return id != 0 && first <= id && id <= last }
	if c.waiting != nil && is(c.waiting.Barrier.ID) {
		c.waiting = nil
	}
	if is(c.forwarded) {
		c.abandon()
	}
	for _, s := range slices.Clone(c.writing) {
		if is(s.id) {
			s.failed, s.capturing = true, false
			c.settle(s)
		}
	}
	if is(c.stop) {
		c.stop = 0 // the stop has failed, so the subtask continues
	}
}

func (c *Core) abandon() {
	c.emit(Abandon, c.forwarded)
	c.forwarded = 0
}

// cancel ends checkpoint id, whose barrier has not been forwarded. The subtasks downstream may have
// that barrier on other channels, and would wait for it on this one (I11). A waiting barrier must
// not follow the cancellation of a later one (I9).
func (c *Core) cancel(id stream.CheckpointID, reason error) {
	if c.waiting != nil && c.waiting.Barrier.ID <= id {
		c.waiting = nil
	}
	c.emit(Cancel, id)
	c.decline(id, reason)
}

func (c *Core) decline(id stream.CheckpointID, err error) {
	c.effects = append(c.effects, Effect{Kind: Decline, Barrier: stream.Barrier{ID: id}, Err: err})
}
