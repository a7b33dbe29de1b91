package task

import (
	"slices"

	"github.com/weirstream/weir/stream/watermark"
)

// This file has what the subtasks behind a source do at a barrier that closes a phase.

// stepEvents handles the events that wait at the inputs, unless the subtask is draining.
func (t *Task) stepEvents() (bool, error) {
	if t.draining() {
		return false, nil
	}
	return t.head.stepEvents()
}

// ignoreLater takes the channels of the second stream of Stream.Then out of the minimum of event time. Its
// sources are held, so the windows of the first stream would otherwise all wait for its end. A subtask
// whose part of the first stream has ended is then idle, until awaitLater.
func (t *Task) ignoreLater() {
	head, timed := t.chain[0], false
	if t.releasedBy = head.restored.ReleasedBy; len(t.releasedBy) > 0 || len(head.plan.KeySchema) > 0 {
		return
	}
	for ch := range t.gate.Channels() {
		timed = timed || t.gate.Timed(ch)
	}
	for ch := range t.gate.Channels() {
		if timed && head.plan.Inputs[t.edgeOf(ch).Input].Held && !slices.Contains(t.time.withoutTime, ch) {
			t.time.later = append(t.time.later, ch)
			t.time.inputs.Pause(ch)
		}
	}
}

// awaitLater is called at each barrier that closes a phase. If the first stream has ended, the second counts
// from now on, also after a restore. So all consumers see the subtask active before any of its sources is released.
func (t *Task) awaitLater() {
	e, head, changed := &t.time, t.chain[0].plan, false
	if len(e.later) == 0 {
		return
	}
	for ch := range t.gate.Channels() {
		if !e.inputs.HasEnded(ch) && !head.Inputs[t.edgeOf(ch).Input].Held {
			return
		}
	}
	for _, ch := range e.later {
		changed = !e.channels[ch].idle && e.inputs.Advance(ch, watermark.Min) || changed
	}
	e.later, t.releasedBy = nil, []string{head.Uid}
	t.inputsChanged(changed)
}
