package task

import (
	"slices"
	"time"

	"github.com/weirstream/weir/stream/watermark"
)

// This file gives the channels of a subtask a watermark.IdleGracePeriod after a pause.
//
// A watermark operator does that for the splits of one reader, and an enumerator for its readers.
// Readers without an enumerator, and different sources, know nothing of each other. Their common
// pause shows only where their channels meet.

// initGracePeriods finds the idleness of each channel. It stays 0 if the head makes its own
// watermarks.
func (t *Task) initGracePeriods() {
	e := &t.time
	e.gracePeriods = make([]watermark.IdleGracePeriod, len(e.channels))
	for i, op := range t.o.Program.Operators {
		if op.Idleness == 0 || t.chain[0].timeKeeper != nil {
			continue
		}
		paths := pathsFrom(t.o.Graph, i)
		for ch := range e.channels {
			if paths[t.edgeOf(ch).FromOperator] != toNone {
				e.channels[ch].idleness = max(e.channels[ch].idleness, op.Idleness)
			}
		}
	}
}

// timedChannels returns the channels that count for event time unless they are idle.
func (e *eventTime) timedChannels() (all []int) {
	for ch, c := range e.channels {
		if !c.table && !e.inputs.HasEnded(ch) && !slices.Contains(e.withoutTime, ch) && !slices.Contains(e.later, ch) {
			all = append(all, ch)
		}
	}
	return all
}

// startGraceAfterPause is called for the first copy of a ResumeEvent. paths are those of its
// watermark operator, and since is the beginning of the pause that the event ends.
func (t *Task) startGraceAfterPause(paths []path, since time.Time) {
	e := &t.time
	if e.activeAt.After(since) {
		since = e.activeAt
	}
	e.activeAt = t.rt.Turn
	all := e.timedChannels()
	// The readers of one source may have paused together while another source was active.
	ofSource := slices.DeleteFunc(slices.Clone(all), func(ch int) bool { return paths[t.edgeOf(ch).FromOperator] == toNone })
	t.renewGracePeriods(ofSource, t.pauseOf(ofSource, since))
	t.renewGracePeriods(all, t.pauseOf(all, since))
	t.applyGracePeriods()
}

// pauseOf describes a pause of the channels that ends now.
func (t *Task) pauseOf(channels []int, since time.Time) watermark.Pause {
	e := &t.time
	p := watermark.Pause{Begin: since, End: t.rt.Turn, AllIdle: true, High: watermark.Min}
	unread := watermark.Max
	for _, ch := range channels {
		p.AllIdle = p.AllIdle && e.gracePeriods[ch].Idle()
		p.High = max(p.High, e.inputs.Of(ch))
		if p.AllIdle && t.gate.HasUnread(ch) { // it may have records from before this pause
			unread = min(unread, e.inputs.Of(ch))
		}
	}
	p.High = min(p.High, unread)
	return p
}

// startGraceIfDelayed is called for an IdleEvent of channel ch. If back pressure has delayed the
// event, the pause may be over, and the records before it have hidden the pause from
// startGraceAfterPause.
func (t *Task) startGraceIfDelayed(ch int, sent time.Time) {
	e := &t.time
	e.gracePeriods[ch].SetIdle(true, sent)
	idleness := e.channels[ch].idleness
	if idleness == 0 || t.rt.Turn.Sub(sent) < watermark.MinPause(idleness) {
		return
	}
	t.renewGracePeriods(e.timedChannels(), watermark.Pause{Begin: sent.Add(-idleness), End: t.rt.Turn})
	t.inputsChanged(t.applyGracePeriods())
}

func (t *Task) renewGracePeriods(channels []int, p watermark.Pause) {
	for _, ch := range channels {
		t.time.gracePeriods[ch].Renew(p, t.time.channels[ch].idleness)
	}
}

// applyGracePeriods ends the grace periods that are over, and passes the others to the Merger. An
// idle channel keeps its grace period while its next event is queued, because that event may have
// come in time.
func (t *Task) applyGracePeriods() (changed bool) {
	e := &t.time
	var wait time.Duration
	for ch := range e.gracePeriods {
		switch g := &e.gracePeriods[ch]; {
		case !g.Lasts():
		case g.Idle() && t.gate.HasUnread(ch):
			wait = earlier(wait, defaultWatermarkInterval)
		default:
			wait = earlier(wait, g.Expire(t.rt.Turn))
		}
	}
	e.graceEnd = time.Time{}
	if wait > 0 {
		e.graceEnd = t.rt.Turn.Add(wait)
	}
	return e.inputs.SetGracePeriods(e.gracePeriods)
}

// expireGracePeriods calls applyGracePeriods if that is due. Otherwise wait is the time until it
// is; 0: never.
func (t *Task) expireGracePeriods() (progress bool, wait time.Duration) {
	if t.time.graceEnd.IsZero() || t.phase != running || t.stopped() {
		return false, 0
	}
	if left := t.time.graceEnd.Sub(t.rt.Turn); left > 0 {
		return false, left
	}
	t.inputsChanged(t.applyGracePeriods())
	return true, 0
}
