package task

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
)

// defaultWatermarkInterval is Flink's pipeline.auto-watermark-interval.
const defaultWatermarkInterval = 200 * time.Millisecond

// pausesInInterval bounds the number of extra watermarks in a WatermarkInterval that are sent because the input
// pauses. Each one flushes every channel.
const pausesInInterval = 20

// eventTime is the event time of a subtask.
//
//  1. The head merges the watermarks of its channels: the minimum counts (timeEvent). Channels
//     without event time and without a known end do not count if there are others.
//  2. When the minimum advances, so does Runtime.Watermark, and the timers up to it fire, slice by slice, before the
//     next record. A barrier may come between two slices: the snapshot then has the new watermark and the remaining
//     timers.
//  3. After the last timer the watermark is forwarded to chained operators and to consumers in other subtasks
//     (sendTime). A TimeKeeper in the chain does not forward it, but sends its own watermarks.
//
// After a restore every operator has the watermark of the snapshot, and sends it again. duetimers.go has
// the exceptions from the order of step 2.
type eventTime struct {
	inputs      *watermark.Merger // channels of the gate; nil without a gate
	withoutTime []int             // see ignoreChannelsWithoutTime; inputs treats them as idle
	later       []int             // channels of the second stream of Stream.Then, see ignoreLater
	timers      table.Timers      // of the head; nil if it has no timer callback
	merged      int64             // watermark of inputs; Runtime.Watermark follows as far as timers are loaded
	awaited     int64             // the highest time up to which timers were asked for
	passed      int64             // last watermark that the head has sent; less than Runtime.Watermark while timers fire
	ended       bool              // all inputs have ended
	idle        bool              // the head has sent IdleEvent
	latest      int64             // the highest watermark of all inputs before the restore
	lag         int64             // by which the head stays behind its channels, in ms; see Linker.Lifecycle

	groups groupProgress // see keygroups.go
	due    dueTimers

	// See idleness.go.
	channels  []channelTime
	resumed   map[resumer]uint64 // the highest number of a ResumeEvent so far
	suspended []*instance        // operators that combine no records at present

	// See graceperiod.go.
	gracePeriods []watermark.IdleGracePeriod // by channel
	graceEnd     time.Time                   // when the next of them ends; zero: none lasts
	activeAt     time.Time                   // of the last batch or ResumeEvent of any channel

	watermarkOps []*instance // operators that create watermarks
	splits       []operator.ActiveSplit
	ticked       time.Time          // of the last tick
	tickedIn     uint64             // records that the head had taken by then
	wake         time.Time          // when a watermark operator wants to be asked again; zero: not before the next tick
	ahead        bool               // the source is too far ahead of others, so it is not read
	tooFar       []int32            // splits that are too far ahead; scratch of askWatermarkOps
	paused       []int32            // splits that the reader was told not to read, in order
	stalled      bool               // the outputs had no room since the last tick
	reports      []watermark.Report // scratch of askWatermarkOps
	every        time.Duration      // time between two ticks

	tickedInPause time.Time // of the last tick that a pause of the input has caused
}

// resumeTime sets the watermarks of all operators to those of the restored snapshot.
func (t *Task) resumeTime() {
	e := &t.time
	for _, in := range t.chain {
		in.reached = watermark.Min
		if in.restored.Uid != "" {
			in.reached = in.restored.Watermark
		}
		for _, r := range in.resume {
			r.ResumeWatermark(in.reached)
		}
		if in.timeKeeper != nil {
			in.timeKeeper.Resume(resumeAt(in))
			in.watermarkState.tick.Holder = -1
			in.watermarkState.tick.Latest, in.watermarkState.report.Low = watermark.Min, watermark.Min
			e.watermarkOps = append(e.watermarkOps, in)
		}
		if t.o.Program.Operators[in.index].Combines {
			if in.combining = new(combining); t.rt.Restored {
				t.suspendCombining(in)
			}
		}
	}
	e.awaited, e.latest = watermark.Min, latestOf(t.chain[0])
	if e.latest > watermark.Min {
		e.latest -= e.lag
	}
	e.every, e.ticked, e.tickedInPause = t.o.WatermarkInterval, t.begun, t.begun
	t.rt.Watermark, e.passed, e.merged = watermark.Min, watermark.Min, watermark.Min
	if t.fed {
		t.rt.Watermark = t.chain[0].reached
		t.rt.Ending = t.rt.Watermark == watermark.Max
	}
	if t.gate != nil && !t.isSource() {
		t.rt.Watermark = t.chain[0].reached
		if t.chain[0].timeKeeper != nil {
			t.rt.Watermark = watermark.Min
		}
		if t.backend != nil {
			e.groups = t.chain[0].restored.Progress
		}
		e.inputs = watermark.New(t.gate.Channels(), t.rt.Watermark)
		t.rt.Ending = t.rt.Watermark == watermark.Max
		e.channels, e.resumed = make([]channelTime, t.gate.Channels()), map[resumer]uint64{}
		t.ignoreChannelsWithoutTime()
		t.ignoreLater()
		t.initGracePeriods()
		for ch := 0; t.rt.Restored && ch < len(e.channels); ch++ {
			t.reportWatermark(ch)
		}
	}
}

// ignoreChannelsWithoutTime takes the channels without event time out of the minimum, if there are
// others. They never send a watermark, so they would hold event time back for ever. Those of
// bounded sources stay: timers wait for such a table until it is loaded. The table of
// Keyed.JoinTable never counts.
func (t *Task) ignoreChannelsWithoutTime() {
	var withoutTime []int
	someTimed := false
	for ch := range t.gate.Channels() {
		switch {
		case t.o.Graph.IsTable(t.edgeOf(ch)):
			t.time.channels[ch].table = true
			withoutTime = append(withoutTime, ch)
		case t.gate.Timed(ch):
			someTimed = true
		case !t.o.Program.Operators[t.edgeOf(ch).FromOperator].Bounded:
			withoutTime = append(withoutTime, ch)
		}
	}
	if !someTimed {
		return
	}
	t.time.withoutTime = withoutTime
	for _, ch := range withoutTime {
		t.time.inputs.Pause(ch)
	}
}

// edgeOf returns the edge of a channel of the gate.
func (t *Task) edgeOf(ch int) job.Edge {
	input, _ := t.gate.ChannelInput(ch)
	return t.o.Graph.Edges[t.vertex.Inputs[input]]
}

// restoreChannelsWithoutTime is called when a channel has ended. If only channels without event
// time are left, event time advances to the latest watermark of the others. It ends if they are all
// broadcast channels or of a table, because then no result can follow.
func (t *Task) restoreChannelsWithoutTime() (changed bool) {
	e := &t.time
	for ch := range t.gate.Channels() {
		if !e.inputs.HasEnded(ch) && !slices.Contains(e.withoutTime, ch) {
			return false
		}
	}
	latest := max(e.inputs.Latest(), e.latest)
	for _, ch := range e.withoutTime {
		if t.edgeOf(ch).Distribution == metapb.Distribution_DISTRIBUTION_BROADCAST || e.channels[ch].table {
			e.inputs.End(ch)
		} else {
			e.inputs.Advance(ch, latest)
			e.inputs.Pause(ch)
		}
	}
	return true
}

// watermarkOf returns the watermark of an operator for the snapshot. The head's is Runtime.Watermark, even if its
// timers have not all fired.
func (t *Task) watermarkOf(in *instance) int64 {
	if in.number == 0 && in.timeKeeper == nil && in.forwardInOrder == nil {
		return t.rt.Watermark
	}
	return in.reached
}

// timeEvent handles a WatermarkEvent, IdleEvent or ResumeEvent of a channel.
func (t *Task) timeEvent(ch int, e stream.Event) error {
	m := t.time.inputs
	if m == nil {
		return t.enumeratorEvent(e)
	}
	c := &t.time.channels[ch]
	if c.table {
		return nil
	}
	wasIdle := c.idle
	switch c.idle = e.Kind == stream.IdleEvent; {
	case c.idle:
		c.idles++
		t.startGraceIfDelayed(ch, time.UnixMilli(e.Time))
		t.inputsChanged(m.Pause(ch))
	case e.Kind == stream.ResumeEvent:
		t.channelResumed(ch, e)
	case e.Time == watermark.Max:
		t.endTime(ch)
	default:
		if e.Time > watermark.Min {
			e.Time -= t.time.lag
		}
		if e.Time > c.behind {
			c.resumed = nil
		}
		t.inputsChanged(m.Advance(ch, e.Time))
	}
	if wasIdle && !c.idle {
		t.time.gracePeriods[ch].SetIdle(false, t.rt.Turn)
		t.reportWatermark(ch)
	}
	return nil
}

// endTime removes a channel whose records or event time have ended from the minimum.
func (t *Task) endTime(ch int) {
	if m := t.time.inputs; m != nil {
		changed := m.End(ch)
		if len(t.time.withoutTime) > 0 {
			changed = t.restoreChannelsWithoutTime() || changed
		}
		t.time.ended = t.time.ended || m.Ended()
		t.inputsChanged(changed)
	}
}

// inputsChanged is called after each event of the inputs; changed is the result of the Merger.
func (t *Task) inputsChanged(changed bool) {
	m := t.time.inputs
	if !changed || t.chain[0].timeKeeper != nil {
		return
	}
	t.time.merged = m.At()
	t.advanceWatermark()
	if m.Idle() != t.time.idle {
		t.time.idle = m.Idle()
		if t.rt.Watermark == t.time.passed { // else advanceTime calls sendHeadTime
			t.sendHeadTime()
		}
	}
}

// sendHeadTime sends the head's watermark, and IdleEvent if all inputs are idle.
func (t *Task) sendHeadTime() {
	t.sendTime(t.chain[0], stream.Event{Kind: stream.WatermarkEvent, Time: t.time.passed})
	if t.time.idle {
		t.sendTime(t.chain[0], t.idleEvent())
	}
}

// timersLeft reports whether timers up to the merged watermark may still have to fire.
func (t *Task) timersLeft() bool {
	return t.rt.Watermark > t.time.passed || t.time.merged > t.rt.Watermark
}

// advanceWatermark advances Runtime.Watermark to the merged watermark, as far as the timers are loaded.
func (t *Task) advanceWatermark() {
	e := &t.time
	if e.merged <= t.rt.Watermark || t.chain[0].timeKeeper != nil || e.ended && !t.timersLoaded() {
		return
	}
	if loaded := t.awaitTimers(e.merged); loaded < e.merged {
		t.rt.Watermark = max(t.rt.Watermark, loaded)
		return
	}
	if e.ended && !t.rt.Ending {
		// The last step before the end goes to the latest watermark of all inputs. Then the result does not depend
		// on which input ended first: timers that are set while this step's timers fire are pending at the end.
		if t.rt.Watermark > e.passed {
			return
		}
		if at := max(e.inputs.Latest(), e.latest); at > t.rt.Watermark && at < watermark.Max {
			t.rt.Watermark = at
			return
		}
		t.rt.Ending = true
	}
	t.rt.Watermark = e.merged
}

// mustAdvanceTime reports whether advanceTime comes before the next record. A restored watermark is
// held back while timers up to it are loaded, and records are processed meanwhile: some timers up to it may
// not have fired before the snapshot, and their results would be late downstream.
func (t *Task) mustAdvanceTime() bool {
	return t.rt.Watermark > t.time.passed && (t.rt.Ending || t.awaitTimers(t.rt.Watermark) == t.rt.Watermark)
}

// advanceTime fires a slice of the timers up to Runtime.Watermark. After the last one it sends the watermark.
func (t *Task) advanceTime() (progress bool, err error) {
	if t.stopped() { // nothing may be emitted after a stop barrier
		return t.stepEvents()
	}
	if t.rt.Ending && !t.timersLoaded() { // restored after the inputs had ended
		return t.stepEvents()
	}
	if done, err := t.fireEventTimers(); !done {
		return true, err
	}
	return true, t.passWatermark()
}

// fireEventTimers fires a slice of the timers up to Runtime.Watermark, and reports whether none is left.
func (t *Task) fireEventTimers() (done bool, err error) {
	e := &t.time
	t.doing(0, inTimer)
	for range timerSlice {
		if e.timers == nil {
			break
		}
		d, ok := e.timers.Due(t.rt.Watermark)
		if !ok {
			break
		}
		t.rt.Operator = 0
		if err := t.fireTimer(d, operator.EventTimeDomain); err != nil {
			return false, err
		}
		if t.rt.Attention.Load() {
			return false, nil
		}
	}
	if e.timers != nil {
		if next, ok := e.timers.Next(); ok && next <= t.rt.Watermark { // a barrier may come first
			_, err := t.stepEvents()
			return false, err
		}
	}
	return true, nil
}

// passWatermark tells the head that all timers up to Runtime.Watermark have fired, and sends the watermark.
func (t *Task) passWatermark() error {
	e, at := &t.time, t.rt.Watermark
	if err := t.flushOperators(0); err != nil {
		return err
	}
	e.passed, e.groups = at, e.groups.aheadOf(at, false)
	head := t.chain[0]
	for _, l := range head.listen {
		t.doing(0, inWatermark)
		t.rt.Operator, t.rt.Time = head.number, operator.NoTime
		if err := l.OnWatermark(at); err != nil {
			return err
		}
	}
	if head.forwardInOrder == nil {
		head.reached = at
	}
	if at < watermark.Max || t.phase == running { // else EndOfInput follows
		t.sendHeadTime()
	}
	return t.failed()
}

func (t *Task) timersLoaded() bool { return t.backend == nil || t.backend.Store().TimersLoaded() }

// awaitTimers returns the time up to which the event-time timers are loaded, but at most at. The next turns load
// those up to at.
func (t *Task) awaitTimers(at int64) (loaded int64) {
	e := &t.time
	if e.timers == nil || t.timersLoaded() {
		return at
	}
	if loaded = t.backend.Store().AwaitTimers(e.timers, at); loaded < at && at > e.awaited {
		e.awaited = at
		t.wakeUp() // the backend has had its part of this turn
	}
	return loaded
}

// finishTimers reports whether all timers up to Runtime.Watermark have fired. It fires those that were set or loaded
// after the watermark had passed them, which would wait for the next one.
func (t *Task) finishTimers() (done bool, err error) {
	e := &t.time
	if t.timersLeft() {
		return false, nil
	}
	if e.timers == nil {
		return true, nil
	}
	if next, ok := e.timers.Next(); !ok || next > t.rt.Watermark {
		return true, nil
	}
	if !t.room() {
		return false, nil
	}
	t.wakeUp() // for the next one
	if d, ok := e.timers.Due(t.rt.Watermark); ok {
		t.rt.Operator, t.atKey = 0, true
		t.doing(0, inTimer)
		err = t.fireTimer(d, operator.EventTimeDomain)
	}
	return false, err
}

// sendTime sends an event of event time of operator in. An asynchronous operator or a Backlog delays it until the
// results of earlier records are emitted.
func (t *Task) sendTime(in *instance, e stream.Event) {
	if in.forwardInOrder != nil {
		in.forwardInOrder(e)
		return
	}
	t.forwardTime(in, e)
}

// forwardTime sends an event of event time of operator in now.
func (t *Task) forwardTime(in *instance, e stream.Event) {
	if e.Kind == stream.WatermarkEvent {
		in.reached = max(in.reached, e.Time)
	}
	t.broadcastTime(in, e)
}

// broadcastTime sends an event of event time to the operator's consumers in other subtasks, and to chained
// operators that are no TimeKeeper.
func (t *Task) broadcastTime(from *instance, e stream.Event) {
	for _, o := range from.outputs {
		o.Broadcast(e)
	}
	for _, in := range from.next {
		if in.timeKeeper != nil {
			continue
		}
		if e.Kind == stream.WatermarkEvent && e.Time > in.reached {
			t.rt.Operator, t.rt.Time = in.number, operator.NoTime
			t.doing(in.number, inWatermark)
			for _, f := range in.flush {
				t.rt.Fail(f.Flush())
			}
			for _, l := range in.listen {
				t.rt.Fail(l.OnWatermark(e.Time))
			}
		}
		if e.Kind == stream.IdleEvent && in.combining != nil {
			in.combining.idles++
			t.suspendCombining(in)
		}
		t.sendTime(in, e)
	}
}

// flushOperators calls Flush of the chain's operators, beginning with number from.
func (t *Task) flushOperators(from int) error {
	for _, in := range t.chain[from:] {
		for _, f := range in.flush {
			t.rt.Operator, t.rt.Time = in.number, operator.NoTime
			t.doing(in.number, inFlush)
			if err := f.Flush(); err != nil {
				return fmt.Errorf("flush: %w", err)
			}
		}
	}
	return t.failed()
}
