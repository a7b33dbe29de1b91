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

// Core tracks the checkpoints of one subtask attempt. Its first four fields hold the checkpoints in
// the states delayed, aligning, waiting and writing, which the package comment describes. A
// checkpoint changes its state by moving from one field to a later one.
type Core struct {
	delayed []delayed // in the order of their arrival
	aligner *align.Aligner
	waiting *Effect     // the Start effect that is postponed, or nil
	writing []*snapshot // in the order of their ids

	lastAligned stream.CheckpointID // the last checkpoint whose alignment has succeeded
	// forwarded is the last checkpoint whose barrier the subtask has forwarded (the effect Start). It
	// is reset to 0 when the core emits Abandon for that checkpoint.
	forwarded stream.CheckpointID
	stop      stream.CheckpointID // the checkpoint at whose stop barrier the subtask has stopped, or 0

	leaderless bool // the leader was lost, and no leader has sent a command since

	// deferredFor is the checkpoint for which the subtask postpones due timers, so that it reaches the
	// checkpoint's barrier sooner. It comes from the newest DeferTimers event, and is 0 if there was
	// no such event, if the checkpoint was aborted, or if the leader was lost. Timers are postponed
	// from the time deferredFrom until the alignment of the barrier has ended (see DefersTimers).
	deferredFor  stream.CheckpointID
	deferredFrom time.Duration

	now     time.Duration  // the time of the current call of Step
	effects []Effect       // the effects of the current call of Step
	aligned []align.Effect // a reused buffer for the aligner's effects
}

// delayed is a BarrierInjected event that came while the end-of-input hooks were running. The core
// holds it back until the hooks have finished.
type delayed struct {
	Event
	since time.Duration
}

// snapshot tracks a checkpoint in the state writing. That state begins with the effect Start, and
// ends with the effect Ack or Discard.
type snapshot struct {
	id        stream.CheckpointID
	writes    int  // number of Written events that are still to come
	capturing bool // its records in flight are being captured
	failed    bool // it was aborted or declined, so it will not be acked
}

// New returns the core of a subtask. The parameter stopped is true if the subtask only has to
// finish a stop of the job. That happens if the job has failed after the stop's checkpoint had
// completed, but before the stop was finished. The subtask then restarts from that checkpoint only
// to commit it, and must emit nothing.
func New(o align.Options, stopped bool) Core {
	c := Core{aligner: align.New(o)}
	if stopped {
		c.stop = o.Restored
	}
	return c
}

// Stopped reports whether the subtask has forwarded a stop barrier, which is the barrier of the
// savepoint with which a job is stopped. The subtask must emit nothing afterwards, because no later
// checkpoint would commit what it emits (I27).
func (c *Core) Stopped() bool { return c.stop != 0 }

// BarrierWaiting reports whether a barrier is aligned, but its checkpoint can't start yet.
func (c *Core) BarrierWaiting() bool { return c.waiting != nil }

// Draining reports whether the shell must take nothing from its inputs, not even a barrier. That is
// so in two cases.
//
// The first case is that the end-of-input hooks are running. A barrier must then stay in its
// channel, because it would start a snapshot between two steps of a hook (see receive).
//
// The second case is that the waiting barrier closes a phase of a source
// (stream.Barrier.ClosesPhase). The aligner has already unblocked the channels. If the shell read
// them, it would process records from after the barrier before the snapshot is taken. A waiting
// stop barrier or terminal barrier needs no such care, because no record follows it unless its
// checkpoint has failed.
func (c *Core) Draining(phase Phase) bool {
	return phase == Ending || c.waiting != nil && c.waiting.Barrier.ClosesPhase
}

// DefersTimers reports whether the shell must postpone due timers, and process records instead.
//
// Timers normally fire before the next record, and one watermark can make so many timers due that
// firing them takes hours. A barrier that is queued behind the next record, and may not overtake
// it, would wait for all those timers. A DeferTimers event limits this wait for one checkpoint. The
// result becomes true when MaxTimerWait has passed since that event. It becomes false again when
// the alignment of the checkpoint has ended.
func (c *Core) DefersTimers(now time.Duration) bool {
	return c.deferredFor > c.lastAligned && now >= c.deferredFrom && c.waiting == nil && c.stop == 0
}

// LastAligned returns the last checkpoint whose alignment has succeeded in this attempt, or 0. The
// checkpoint as a whole need not have completed.
func (c *Core) LastAligned() stream.CheckpointID { return c.lastAligned }

// Failed reports whether checkpoint id, which is being written, was aborted or declined.
func (c *Core) Failed(id stream.CheckpointID) bool { return c.snapshot(id).failed }

// Aligner returns the aligner, so that the shell can query it. Only the core may call its Step.
func (c *Core) Aligner() *align.Aligner { return c.aligner }

// Step handles one event, and appends its effects to dst. now may come from any monotonic clock,
// but always from the same one.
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

// emit appends an effect that refers to checkpoint id.
func (c *Core) emit(kind EffectKind, id stream.CheckpointID) {
	c.effects = append(c.effects, Effect{Kind: kind, Barrier: stream.Barrier{ID: id}})
}

// receive handles a barrier or its cancellation.
func (c *Core) receive(e Event) {
	switch {
	case c.leaderless && (e.Kind == BarrierArrived || e.Kind == BarrierSeen):
		// Without a leader, the barrier is cancelled. The leader may have died after it had triggered
		// only some of the sources. In that case the barrier never arrives on the other channels, and no
		// leader aborts the checkpoint. If the barrier blocked this channel, the channel would stay
		// blocked until the next leader's first checkpoint (I11).
		c.abort(e.Barrier.ID, e.Barrier.ID)
	case e.Phase == Ending && e.Kind == BarrierInjected:
		// The barrier is delayed until the end-of-input hooks have finished, because a snapshot does not
		// record the progress of a hook. If a snapshot were taken between two steps of a hook, the
		// checkpoint would commit the results of the first steps. After a restore the hook would run from
		// its beginning, and emit those results again (I8).
		c.delayed = append(c.delayed, delayed{e, c.now})
	default:
		c.pass(e)
	}
}

// resume passes the delayed barriers to the aligner once the end-of-input hooks have run.
//
// A barrier that is passed may have to wait for timers and asynchronous calls, and the core then
// asks the shell about them (AskReady). In that case the remaining barriers stay delayed until the
// shell has responded. The core can hold only one waiting barrier, so passing the next barrier
// would replace the one that waits.
func (c *Core) resume(phase Phase) {
	for phase != Ending && len(c.delayed) > 0 && !c.asks() {
		d := c.delayed[0]
		c.delayed = c.delayed[1:]
		d.Phase = phase
		d.Barrier.Age += c.now - d.since
		c.pass(d.Event)
	}
}

// asks reports whether the last effect of the current step is AskReady.
func (c *Core) asks() bool {
	return len(c.effects) > 0 && c.effects[len(c.effects)-1].Kind == AskReady
}

// alignKinds maps the kinds of events that concern the aligner to those of package align.
var alignKinds = [...]align.EventKind{
	BarrierArrived: align.BarrierArrived, BarrierInjected: align.BarrierInjected, BarrierSeen: align.BarrierSeen,
	BarrierCancelled: align.BarrierCancelled, EndOfInput: align.EndOfInput, TimeUp: align.TimeUp, Captured: align.Captured,
}

// pass passes e to the aligner, and acts on the effects that the aligner returns.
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
			c.endAlignment(f)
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

// endAlignment handles the end of an alignment. Most checkpoints start immediately. A few kinds
// of barriers must first wait for the results of timers and asynchronous calls; see tryStart.
func (c *Core) endAlignment(f align.Effect) {
	b := f.Barrier
	// Clear c.stop, so that a subtask that has paused at a stop barrier resumes. The coordinator
	// triggers no checkpoint while a stop is in progress. The new barrier b therefore proves that any
	// earlier stop has failed, even if the message that aborted that stop was lost.
	c.lastAligned, c.stop, c.waiting = b.ID, 0, nil
	start := Effect{Kind: Start, Barrier: b, StartDelay: f.StartDelay, Alignment: f.Alignment}
	waits := b.Kind == stream.TerminalBarrier || b.Kind == stream.StopBarrier || b.ClosesPhase
	// The checkpoint starts immediately if its barrier is of a kind that need not wait.
	//
	// It also starts immediately if the barrier has overtaken records. The aligner's Capture effects
	// then follow in this same step, and the shell must get the Start before them. This second
	// condition is only defensive: if a barrier is of a kind that must wait, the coordinator never
	// allows it to overtake records.
	if !waits || c.aligner.Capturing() == b.ID {
		c.start(start)
		return
	}
	c.waiting = new(start)
	c.effects = append(c.effects, Effect{Kind: Wait, Barrier: b})
}

// tryStart starts the checkpoint of the waiting barrier, unless timers or asynchronous calls may
// still emit results that belong before the barrier.
//
// Most barriers need not wait for timers and calls. Their snapshots store the pending timers and
// calls, and the next checkpoint commits what these emit.
//
// A stop barrier or a terminal barrier must wait, because no checkpoint follows it. Results that
// were emitted after such a barrier would never be published (I27, I28). While the subtask still
// has input, a stop barrier waits only for timers, and its snapshot stores the pending calls. If
// the coordinator has sent DeferTimers for a stop, the wait for timers is limited to MaxTimerWait.
// The job that is restored from the stop's checkpoint then fires the remaining timers.
//
// A barrier that closes a phase of a source must wait too. Otherwise the source would begin its
// next phase while records of the closed phase were still in flight (I58).
func (c *Core) tryStart(phase Phase) {
	if c.waiting == nil {
		return
	}
	b := c.waiting.Barrier
	switch terminal := b.Kind == stream.TerminalBarrier; {
	case b.Kind == stream.StopBarrier && b.ID == c.deferredFor && c.now >= c.deferredFrom && phase != Ending:
		// The stop barrier no longer waits for due timers, because the coordinator has sent DeferTimers
		// for it and MaxTimerWait has passed since then. The snapshot stores the remaining timers, and
		// they fire when a job is restored from that snapshot.
		c.startWaiting()
	case phase == Expiring || phase == Ending:
		// The end of the input has made all event-time timers due, and the end-of-input hooks run
		// directly after those timers. Both may still emit results. So the barrier keeps waiting until
		// the shell sends Retry in phase Ended.
	case terminal && phase == Running: // the job must not finish while this subtask still has input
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

// start emits the Start effect f, and begins to track the writes of its snapshot.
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

// endCapture handles the end of the capture for s: the shell has copied the records before the
// barrier on all channels. endCapture tells the shell to store those records, or to drop them if s
// has failed meanwhile.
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

// written handles the end of a write. A failed write declines the checkpoint (I23). The coordinator
// needs only one reason to abort, so later errors, and errors after an abort, are not reported.
func (c *Core) written(s *snapshot, err error) {
	s.writes--
	if err != nil && !s.failed {
		s.failed = true
		c.decline(s.id, err)
	}
	c.settle(s)
}

// settle acks or discards s once its capture and all its writes have ended. Even a failed snapshot
// is discarded only after its writes have ended. Discard releases the state that was frozen for the
// snapshot, and the writes still read that state.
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

// loseLeader aborts the checkpoints that the subtask has not acked. The lost leader can't get their
// acks, and a new leader knows nothing of these checkpoints. If the subtask has already acked the
// checkpoint of a stop, that checkpoint may have completed. The subtask therefore stays stopped,
// and emits nothing until a leader tells it that the stop has failed.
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

// abort ends the checkpoints whose ids are in the range [first, last], in whichever state they are.
// It also drops any barrier in the state delayed whose id is below that range. The aligner would
// ignore such a barrier anyway, because after the abort the aligner accepts only ids above the
// range.
func (c *Core) abort(first, last stream.CheckpointID) {
	c.delayed = slices.DeleteFunc(c.delayed, func(d delayed) bool { return d.Barrier.ID <= last })
	if first <= c.deferredFor && c.deferredFor <= last {
		c.deferredFor = 0
	}
	// The core itself marks the whole range as failed, because several checkpoints of the range may be
	// in the state writing. The aligner would report the abort of only the newest checkpoint that it
	// has started.
	c.fail(first, last)
	c.pass(Event{Kind: BarrierCancelled, Channel: align.Local, Barrier: stream.Barrier{ID: last}})
}

// fail makes sure that the checkpoints whose ids are in the range [first, last] are not acked. It
// applies to the checkpoints that are waiting or writing.
//
// Writes that have begun continue. The state backend keeps the files that they produce, so the next
// snapshot does not have to write the same data again.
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

// cancel ends and declines checkpoint id, whose barrier has not been forwarded. It also sends a
// cancellation downstream. A subtask there may have got the checkpoint's barrier on another
// channel, and would otherwise keep waiting for the barrier from this subtask (I11).
//
// If c.waiting holds the barrier of this checkpoint or of an older one, cancel drops that barrier.
// The ids on a channel must increase (I9), so that barrier can't be forwarded after the
// cancellation.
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
