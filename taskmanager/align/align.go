package align

import (
	"fmt"
	"time"

	"github.com/weirstream/weir/stream"
)

// Mode is the processing guarantee.
type Mode uint8

const (
	// ExactlyOnce blocks each channel whose barrier has arrived, so that the snapshot has no effects
	// of records from after the barrier.
	ExactlyOnce Mode = iota
	// AtLeastOnce blocks no channel. The snapshot may then have the effects of records from after the
	// barrier, and a restore processes those records again.
	AtLeastOnce
)

// phase is the state of an Aligner in mode ExactlyOnce. Between checkpoints, the aligner is in the
// phase flowing. While it waits for the barriers of a checkpoint, it is in the phase aligning.
// After a barrier has overtaken records, it is in the phase capturing until those records have been
// copied.
//
//	           first barrier of an id > last, others missing
//	┌───────┐ ──────────────────────────────────────────────▶ ┌────────┐
//	│flowing│                                                 │aligning│─┐ same id: Block
//	└───────┘ ◀────────────────────────────────────────────── └────────┘◀┘ newer id: Abort,
//	     ▲     last barrier: Start · cancel(id ≥ current): Abort   │         align that one
//	     │                                                         │ unaligned, and no channel
//	     │     last Captured: CaptureComplete     ┌─────────┐      │ that must align is missing:
//	     └─────────────────────────────────────── │capturing│ ◀────┘ Start, Capture the others
//	           cancel, newer id: AbortStarted     └─────────┘
type phase uint8

const (
	flowing phase = iota
	aligning
	capturing
)

// Options configures an Aligner.
type Options struct {
	Channels int
	// Restored is the checkpoint that the subtask starts from. The aligner ignores the barriers up to
	// this id, because those checkpoints have ended.
	Restored stream.CheckpointID
	Mode     Mode
	// Overtakes says for each channel whether a barrier may overtake the records on that channel. A
	// channel whose entry is false is called strict. If Overtakes is nil, all channels are strict.
	Overtakes []bool
	// AwaitProducers lets a barrier overtake records only after every producer of this subtask has
	// sent the barrier. On each channel, the barrier must then have arrived or be in the queue
	// (BarrierSeen). The option must be set if a subtask downstream has strict channels, or the job
	// could deadlock.
	//
	// Suppose that this subtask S feeds a subtask D, and that a producer P feeds both S and D. The
	// channel from P to D is strict. If S forwarded the barrier before P had sent it, D would block
	// the channel from S, and wait for the barrier from P. The output buffers of S would fill up, and
	// S would stop reading from P. So the output buffers of P would fill up too, and P would never
	// send its barrier.
	AwaitProducers bool
}

// Aligner aligns the barriers of one subtask attempt. It aligns one checkpoint at a time, which is
// called the current one. The barrier of a newer checkpoint aborts the current one.
type Aligner struct {
	mode      Mode
	overtakes []bool
	await     bool // the value of Options.AwaitProducers

	phase phase
	// arrived says for each channel whether the current barrier has arrived. The entry of a channel
	// that is being captured becomes true when the capture ends.
	arrived []bool
	ended   []bool // by channel: EndOfInput has arrived
	sent    []bool // by channel: the producer has sent the current barrier; it may still be queued
	unsent  int    // number of channels on which the current barrier has not been sent
	missing int    // number of channels on which the current barrier has not arrived
	strict  int    // number of strict channels on which the current barrier has not arrived
	open    int    // number of channels being captured
	live    int    // number of channels that have not ended

	current    stream.Barrier
	first      time.Duration // when the first barrier of the current checkpoint arrived
	startDelay time.Duration // Barrier.Age of the current checkpoint's first barrier to arrive
	// injected estimates when the current checkpoint was triggered, on this subtask's clock. Each
	// arriving barrier gives one estimate: the time of its arrival minus its Age. Age does not include
	// the time that the barrier has spent in queues, so every estimate is somewhat too late. The
	// aligner therefore keeps the earliest one.
	injected time.Duration

	last    stream.CheckpointID // highest id started or aborted here
	started stream.CheckpointID // highest id started here

	counts []count // the checkpoints in progress in mode AtLeastOnce, by ascending id
}

// count tracks one checkpoint in mode AtLeastOnce. In that mode the aligner blocks no channel, and
// only counts the barriers that have arrived.
type count struct {
	barrier    stream.Barrier
	arrived    int
	first      time.Duration
	startDelay time.Duration
	injected   time.Duration
}

// New returns the aligner of a subtask.
func New(o Options) *Aligner {
	a := &Aligner{
		mode: o.Mode, overtakes: o.Overtakes, arrived: make([]bool, o.Channels), ended: make([]bool, o.Channels),
		live: o.Channels, last: o.Restored, started: o.Restored,
		await: o.AwaitProducers, sent: make([]bool, o.Channels),
	}
	if a.overtakes == nil {
		a.overtakes = make([]bool, o.Channels)
	}
	return a
}

// Aligning returns the id of the checkpoint that is being aligned, or 0 if there is none. During an
// alignment, the subtask is still waiting for the barrier on some channels.
func (a *Aligner) Aligning() stream.CheckpointID {
	if a.phase == aligning {
		return a.current.ID
	}
	return 0
}

// Capturing returns the checkpoint whose in-flight records are being captured, or 0.
func (a *Aligner) Capturing() stream.CheckpointID {
	if a.phase == capturing {
		return a.current.ID
	}
	return 0
}

// Overdue reports whether the current barrier is ready to overtake, but still waits for strict
// channels. The subtask then reads those channels first.
func (a *Aligner) Overdue() bool { return a.phase == aligning && a.current.Unaligned && a.strict > 0 }

// Due returns the time at which the alignment timeout of the current barrier expires. The caller
// must then send TimeUp. ok is false if no timeout is pending.
func (a *Aligner) Due() (at time.Duration, ok bool) {
	if a.phase != aligning || a.current.Unaligned || a.current.AlignmentTimeout <= 0 {
		return 0, false
	}
	return a.injected + a.current.AlignmentTimeout, true
}

// Step handles one event that happened at now, and appends the resulting effects. now may come from
// any monotonic clock, but always from the same one.
func (a *Aligner) Step(now time.Duration, e Event, effects []Effect) []Effect {
	switch e.Kind {
	case BarrierArrived:
		a.check(e)
		if a.mode == AtLeastOnce {
			return a.count(now, e.Barrier, effects)
		}
		return a.barrier(now, e.Channel, e.Barrier, effects)
	case BarrierSeen:
		a.check(e)
		return a.seen(now, e.Channel, e.Barrier, effects)
	case BarrierInjected:
		if len(a.arrived) != 0 {
			panic(fmt.Sprintf("weir: BUG: I9: barrier %d injected into a subtask with %d channels", e.Barrier.ID, len(a.arrived)))
		}
		// The abort of a checkpoint may reach the subtask before the injected barrier does. The subtask
		// has then already sent a cancellation downstream. It ignores the barrier, because a barrier must
		// not be sent after its cancellation (I9).
		if e.Barrier.ID <= a.last {
			return effects
		}
		a.begin(now, e.Barrier)
		return a.start(now, effects)
	case BarrierCancelled:
		return a.cancel(e.Barrier.ID, effects)
	case EndOfInput:
		a.check(e)
		if a.ended[e.Channel] {
			return effects
		}
		a.ended[e.Channel] = true
		if a.live--; a.live == 0 {
			effects = append(effects, Effect{Kind: InputEnded})
		}
		return effects
	case TimeUp:
		return a.overtake(now, effects)
	case Captured:
		a.check(e)
		return a.captured(e.Channel, effects)
	}
	panic(fmt.Sprintf("weir: BUG: align event of kind %d", e.Kind))
}

func (a *Aligner) check(e Event) {
	if e.Channel < 0 || e.Channel >= len(a.arrived) {
		panic(fmt.Sprintf("weir: BUG: align event on channel %d of %d", e.Channel, len(a.arrived)))
	}
}

// meet records that barrier b has arrived on channel ch, or is in the queue of that channel. It
// makes the checkpoint of b the current one, and aborts an older checkpoint that is still being
// aligned or captured.
//
// meet returns false if the checkpoint of b has already been started or aborted in this subtask, or
// if a newer checkpoint is being aligned. The caller then ignores b.
func (a *Aligner) meet(now time.Duration, ch int, b stream.Barrier, effects []Effect) ([]Effect, bool) {
	switch {
	case b.ID <= a.last:
		// The checkpoint has already been started or aborted in this subtask, so b is late and is
		// ignored. Blocking b's channel would be unsafe, because this checkpoint's barriers on all other
		// channels may already have arrived. No barrier of this checkpoint would then be left to unblock
		// the channel (I11).
		return effects, false
	case a.phase == aligning && b.ID < a.current.ID:
		// Ignore b, because its checkpoint can no longer be aligned. Another channel has already
		// delivered the barrier of a newer checkpoint. Ids increase on each channel, so that channel will
		// not deliver a barrier with the id of b.
		return effects, false
	case a.phase == aligning && b.ID > a.current.ID:
		// Ids increase on each channel, and b is newer than the current barrier. So the current barrier
		// will never arrive on channel ch.
		effects = a.abort(effects)
	case a.phase == capturing:
		// The aligner handles one checkpoint at a time, so the barrier of a newer checkpoint aborts the
		// capture of the current one.
		effects = a.abortCapture(effects)
	}
	if a.phase == flowing {
		a.begin(now, b)
	}
	if !a.sent[ch] {
		a.sent[ch] = true
		a.unsent--
	}
	// Merge the flags of b into the current barrier. The flag Unaligned is set if any channel's
	// barrier has it: a barrier that has overtaken records on one path from the sources overtakes here
	// too. The flag AtCommit stays set only if every channel's barrier has it. AtCommit says that the
	// barrier lies between two transactions of a database that the job reads.
	a.current.Unaligned = a.current.Unaligned || b.Unaligned
	a.current.AtCommit = a.current.AtCommit && b.AtCommit
	a.injected = min(a.injected, now-b.Age)
	return effects, true
}

// begin starts the alignment of b.
func (a *Aligner) begin(now time.Duration, b stream.Barrier) {
	a.phase = aligning
	a.current, a.first, a.startDelay, a.injected = b, now, b.Age, now-b.Age
	a.missing, a.strict = len(a.arrived), 0
	clear(a.sent)
	a.unsent = len(a.sent)
	for _, may := range a.overtakes {
		if !may {
			a.strict++
		}
	}
}

// barrier is called when the subtask has processed all records before barrier b on channel ch. It
// blocks the channel, unless b is the last barrier that the checkpoint waits for.
func (a *Aligner) barrier(now time.Duration, ch int, b stream.Barrier, effects []Effect) []Effect {
	effects, ok := a.meet(now, ch, b, effects)
	if !ok {
		return effects
	}
	if a.arrived[ch] {
		panic(fmt.Sprintf("weir: BUG: I9: barrier %d came twice on channel %d", b.ID, ch))
	}
	a.arrived[ch] = true
	a.missing--
	if !a.overtakes[ch] {
		a.strict--
	}
	if a.missing > 0 {
		effects = append(effects, Effect{Kind: Block, Channel: ch})
		return a.overtake(now, effects)
	}
	return a.startAll(now, effects)
}

// seen handles the event BarrierSeen: barrier b is in the queue of channel ch, behind unprocessed
// records. The channel is not blocked yet, because those records belong before the snapshot.
func (a *Aligner) seen(now time.Duration, ch int, b stream.Barrier, effects []Effect) []Effect {
	if a.mode == AtLeastOnce {
		return effects
	}
	effects, ok := a.meet(now, ch, b, effects)
	if !ok {
		return effects
	}
	return a.overtake(now, effects)
}

// overtake starts the current checkpoint, if that is allowed, although its barrier has not arrived
// on all channels. The barrier must be unaligned or past its timeout, and it must have arrived on
// all strict channels. With Options.AwaitProducers, the barrier must also have arrived or be in the
// queue (BarrierSeen) on each other channel.
func (a *Aligner) overtake(now time.Duration, effects []Effect) []Effect {
	if a.phase != aligning {
		return effects
	}
	if due, timed := a.Due(); timed && now >= due {
		a.current.Unaligned = true
	}
	if !a.current.Unaligned || a.strict > 0 || a.await && a.unsent > 0 {
		return effects
	}
	return a.startAll(now, effects)
}

// startAll starts the current checkpoint. It then unblocks the channels on which the barrier has
// arrived, and emits a Capture effect for each of the other channels.
func (a *Aligner) startAll(now time.Duration, effects []Effect) []Effect {
	blocked := len(a.arrived) > 1 && a.missing < len(a.arrived)
	effects = a.start(now, effects)
	if blocked {
		effects = append(effects, Effect{Kind: UnblockAll})
	}
	if a.missing == 0 {
		clear(a.arrived)
		return effects
	}
	a.phase, a.open = capturing, a.missing
	// Capture each channel on which the barrier has not arrived. From here until the capture ends,
	// a.arrived[ch] means that channel ch has nothing left to capture.
	for ch, arrived := range a.arrived {
		if !arrived {
			effects = append(effects, Effect{Kind: Capture, Channel: ch, Barrier: a.current})
		}
	}
	return effects
}

// start ends the alignment of the current checkpoint with a Start effect.
func (a *Aligner) start(now time.Duration, effects []Effect) []Effect {
	a.current.Age = now - a.injected
	// The flag AtCommit says that the barrier lies between two transactions of a database that the job
	// reads. The flag is kept only if the snapshot reflects exactly the records before the barrier,
	// because only then does the snapshot lie between those transactions too. An unaligned snapshot
	// reflects fewer records, and a snapshot in mode AtLeastOnce may reflect more.
	a.current.AtCommit = a.current.AtCommit && !a.current.Unaligned && a.mode == ExactlyOnce
	a.last, a.started, a.phase = a.current.ID, a.current.ID, flowing
	return append(effects, Effect{Kind: Start, Barrier: a.current, StartDelay: a.startDelay, Alignment: now - a.first})
}

// captured records that the capture of channel ch has ended. If ch was the last channel being
// captured, it emits CaptureComplete.
func (a *Aligner) captured(ch int, effects []Effect) []Effect {
	if a.phase != capturing {
		return effects // the capture was aborted meanwhile
	}
	if a.arrived[ch] {
		panic(fmt.Sprintf("weir: BUG: I9: capture %d of channel %d has ended twice", a.current.ID, ch))
	}
	a.arrived[ch] = true
	if a.open--; a.open > 0 {
		return effects
	}
	a.phase = flowing
	clear(a.arrived)
	return append(effects, Effect{Kind: CaptureComplete, Barrier: a.current})
}

// abort ends the alignment of the current checkpoint without a snapshot.
func (a *Aligner) abort(effects []Effect) []Effect {
	a.last, a.phase = a.current.ID, flowing
	clear(a.arrived)
	return append(effects, Effect{Kind: Abort, Barrier: stream.Barrier{ID: a.current.ID, Kind: a.current.Kind}}, Effect{Kind: UnblockAll})
}

// abortCapture gives up the capture of the current checkpoint. It emits no UnblockAll, because
// startAll unblocked the channels when the capture began.
func (a *Aligner) abortCapture(effects []Effect) []Effect {
	a.phase = flowing
	clear(a.arrived)
	return append(effects, Effect{Kind: AbortStarted, Barrier: stream.Barrier{ID: a.current.ID, Kind: a.current.Kind}})
}

// cancel handles the cancellation of the checkpoint with the given id. It aborts that checkpoint,
// and each older checkpoint whose barrier is still missing on some channel.
func (a *Aligner) cancel(id stream.CheckpointID, effects []Effect) []Effect {
	// The cancellation also ends an older checkpoint that is being aligned or captured. The barrier of
	// the older checkpoint may still be missing on the channel on which the cancellation has come. Ids
	// increase on every channel, so that barrier will never arrive there. If the aligner kept waiting
	// for it, channels would stay blocked (I11).
	switch {
	case a.phase == aligning && id >= a.current.ID:
		effects = a.abort(effects)
	case a.phase == capturing && id >= a.current.ID:
		effects = a.abortCapture(effects)
		if id == a.started {
			return effects
		}
	}
	for len(a.counts) > 0 && a.counts[0].barrier.ID <= id {
		effects = a.discount(effects)
	}
	switch {
	case id > a.last:
		// The subtask has not begun to align this checkpoint. Setting a.last makes the aligner ignore any
		// barrier of the checkpoint that arrives later, so such a barrier blocks no channel.
		//
		// The Abort effect makes the subtask send the cancellation downstream. A subtask there may have
		// got the barrier on another channel. Without the cancellation, it would keep waiting for the
		// barrier on the channel from this subtask.
		a.last = id
		effects = append(effects, Effect{Kind: Abort, Barrier: stream.Barrier{ID: id}})
	case id == a.started:
		effects = append(effects, Effect{Kind: AbortStarted, Barrier: stream.Barrier{ID: id}})
	}
	return effects
}

// count records the arrival of barrier b in mode AtLeastOnce, and starts the checkpoint once its
// barrier has arrived on all channels. This mode blocks no channel, so one channel may be any
// number of barriers ahead of another channel. Several checkpoints may therefore be in progress.
func (a *Aligner) count(now time.Duration, b stream.Barrier, effects []Effect) []Effect {
	if b.ID <= a.last {
		return effects
	}
	i := 0
	for i < len(a.counts) && a.counts[i].barrier.ID < b.ID {
		i++
	}
	if i == len(a.counts) || a.counts[i].barrier.ID > b.ID {
		a.counts = append(a.counts, count{})
		copy(a.counts[i+1:], a.counts[i:])
		a.counts[i] = count{barrier: b, first: now, startDelay: b.Age, injected: now - b.Age}
	}
	c := &a.counts[i]
	c.barrier.Unaligned = c.barrier.Unaligned || b.Unaligned
	c.injected = min(c.injected, now-b.Age)
	if c.arrived++; c.arrived < len(a.arrived) {
		return effects
	}
	// The barrier b has now arrived on all channels, so abort the older checkpoints that are still in
	// progress. Each channel delivers its barriers in the order of their ids. An older barrier that is
	// still missing on a channel will therefore never arrive.
	for range i {
		effects = a.discount(effects)
	}
	c = &a.counts[0]
	a.current, a.first, a.startDelay, a.injected = c.barrier, c.first, c.startDelay, c.injected
	a.counts = a.counts[1:]
	return a.start(now, effects)
}

// discount aborts the oldest checkpoint that is in progress in mode AtLeastOnce, and removes it
// from a.counts.
func (a *Aligner) discount(effects []Effect) []Effect {
	b := a.counts[0].barrier
	a.counts = a.counts[1:]
	a.last = b.ID
	return append(effects, Effect{Kind: Abort, Barrier: stream.Barrier{ID: b.ID, Kind: b.Kind}})
}
