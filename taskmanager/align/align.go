package align

import (
	"fmt"
	"time"

	"github.com/weirstream/weir/stream"
)

// Mode is the processing guarantee.
type Mode uint8

const (
	// ExactlyOnce: no record from behind a barrier is in its snapshot.
	ExactlyOnce Mode = iota
	// AtLeastOnce: no channel is blocked. Records from behind a barrier may be in the snapshot, and are processed again
	// after a restore.
	AtLeastOnce
)

// phase of an Aligner.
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

// Options of an Aligner.
type Options struct {
	Channels int
	// Restored is the checkpoint restored from: its barrier and older ones are ignored.
	Restored stream.CheckpointID
	Mode     Mode
	// Overtakes has for each channel whether a barrier may overtake its records; nil: on no channel.
	Overtakes []bool
	// AwaitProducers lets a barrier overtake only when it has been seen on all channels. It must be set if a
	// subtask downstream has channels that are not overtaken. That subtask would block a barrier that is forwarded
	// early, and the back pressure could then stop the very producer whose barrier it waits for.
	AwaitProducers bool
}

// Aligner aligns the barriers of one subtask attempt. It aligns one checkpoint at a time; a barrier of a newer one
// aborts it.
type Aligner struct {
	mode      Mode
	overtakes []bool
	await     bool // Options.AwaitProducers

	phase   phase
	arrived []bool // by channel: the current barrier has arrived, or its capture is complete
	ended   []bool // by channel: EndOfInput has arrived
	sent    []bool // by channel: the current barrier has been seen, or has arrived
	unsent  int    // number of the other channels
	missing int    // number of channels without the current barrier
	strict  int    // number of them whose records it may not overtake
	open    int    // number of channels being captured
	live    int    // number of channels that have not ended

	current    stream.Barrier
	first      time.Duration // when the first barrier of current arrived
	startDelay time.Duration // see Effect
	injected   time.Duration // time of the injection: the earliest that follows from the barriers' ages

	last    stream.CheckpointID // highest id started or aborted here
	started stream.CheckpointID // highest id started here

	counts []count // of AtLeastOnce, by ascending id
}

// count is the state of a checkpoint in mode AtLeastOnce.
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

// Aligning returns the checkpoint whose barrier some channels wait for, or 0.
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

// Overdue reports whether the current barrier would overtake, but is still missing on channels
// whose records it may not overtake.
func (a *Aligner) Overdue() bool { return a.phase == aligning && a.current.Unaligned && a.strict > 0 }

// Due returns when Step must be called with a TimeUp event; false: never.
func (a *Aligner) Due() (at time.Duration, ok bool) {
	if a.phase != aligning || a.current.Unaligned || a.current.AlignmentTimeout <= 0 {
		return 0, false
	}
	return a.injected + a.current.AlignmentTimeout, true
}

// Step handles one event that happened at now, and appends the resulting effects. now may come from any monotonic
// clock, but always from the same one.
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

// meet makes the checkpoint of b the current one, if it is not already. It returns false if that checkpoint has ended
// here.
func (a *Aligner) meet(now time.Duration, ch int, b stream.Barrier, effects []Effect) ([]Effect, bool) {
	switch {
	case b.ID <= a.last:
		return effects, false // aborted or superseded here
	case a.phase == aligning && b.ID < a.current.ID:
		return effects, false
	case a.phase == aligning && b.ID > a.current.ID:
		effects = a.abort(effects)
	case a.phase == capturing: // ids increase on a channel, so the capture can't be completed any more
		effects = a.abortCapture(effects)
	}
	if a.phase == flowing {
		a.begin(now, b)
	}
	if !a.sent[ch] {
		a.sent[ch] = true
		a.unsent--
	}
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

// seen handles a barrier that has arrived behind other records and may overtake them.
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

// overtake starts the current checkpoint if its barrier may overtake the records on all channels that it is missing on.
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

// startAll starts the current checkpoint, unblocks the channels that wait for it, and captures the others.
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
	for ch, arrived := range a.arrived { // from here on arrived means: not being captured
		if !arrived {
			effects = append(effects, Effect{Kind: Capture, Channel: ch, Barrier: a.current})
		}
	}
	return effects
}

// start ends the alignment of the current checkpoint with a Start effect.
func (a *Aligner) start(now time.Duration, effects []Effect) []Effect {
	a.current.Age = now - a.injected
	a.current.AtCommit = a.current.AtCommit && !a.current.Unaligned && a.mode == ExactlyOnce
	a.last, a.started, a.phase = a.current.ID, a.current.ID, flowing
	return append(effects, Effect{Kind: Start, Barrier: a.current, StartDelay: a.startDelay, Alignment: now - a.first})
}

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

// abortCapture ends the capture of the current checkpoint.
func (a *Aligner) abortCapture(effects []Effect) []Effect {
	a.phase = flowing
	clear(a.arrived)
	return append(effects, Effect{Kind: AbortStarted, Barrier: stream.Barrier{ID: a.current.ID, Kind: a.current.Kind}})
}

func (a *Aligner) cancel(id stream.CheckpointID, effects []Effect) []Effect {
	// Ids increase on every channel, so after a cancellation of id the barriers of older checkpoints will not arrive
	// either.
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
		// Its barrier may still come on another channel, and has perhaps reached
		// somebody downstream by another way.
		a.last = id
		effects = append(effects, Effect{Kind: Abort, Barrier: stream.Barrier{ID: id}})
	case id == a.started:
		effects = append(effects, Effect{Kind: AbortStarted, Barrier: stream.Barrier{ID: id}})
	}
	return effects
}

// count counts a barrier in mode AtLeastOnce. Channels are not blocked, so one may be any number of barriers ahead of
// another, and several checkpoints may be in progress.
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
	// Ids increase on every channel, so older checkpoints can't complete any more.
	for range i {
		effects = a.discount(effects)
	}
	c = &a.counts[0]
	a.current, a.first, a.startDelay, a.injected = c.barrier, c.first, c.startDelay, c.injected
	a.counts = a.counts[1:]
	return a.start(now, effects)
}

// discount aborts the oldest checkpoint that is being counted.
func (a *Aligner) discount(effects []Effect) []Effect {
	b := a.counts[0].barrier
	a.counts = a.counts[1:]
	a.last = b.ID
	return append(effects, Effect{Kind: Abort, Barrier: stream.Barrier{ID: b.ID, Kind: b.Kind}})
}
