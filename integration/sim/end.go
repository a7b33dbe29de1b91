package main

import (
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/barriercore"
)

// This file models the work that barriers must wait for. The results of the count wait in its state for a
// while, as if for a timer or an asynchronous call. The last records of a source and the last results of
// the count come from an end-of-input hook, which takes several ticks. Like a real one, it leaves its
// progress in no snapshot until it has ended.

// hookResults is the number of waiting results that the count leaves to its end-of-input hook.
const hookResults = 6

// defers reports whether the run has such work. Those of the liveness mode can't afford its ticks.
func (w *world) defers() bool { return w.Seed%3 == 0 && w.liveness == nil }

// hookRecords returns how many of a source's records its end-of-input hook emits.
func (w *world) hookRecords() int {
	if !w.defers() {
		return 0
	}
	return w.records / 8
}

// emitDue emits some of the results that wait, and advances the end of the input.
func (s *subtask) emitDue() {
	switch {
	case s.gone || s.barriers.Stopped():
	case s.input == barriercore.Ending && s.hookSteps < len(s.due):
		s.emit(s.due[s.hookSteps])
		s.hookSteps++
	case s.input == barriercore.Ending:
		s.due = nil
		s.finishInput()
	case s.input == barriercore.Expiring && len(s.due) <= hookResults:
		s.input = barriercore.Ending
	case len(s.due) > 0:
		n := min(s.w.rng.IntN(8), len(s.due)) // as many as it takes records, or a barrier would time out
		for _, r := range s.due[:n] {
			s.emit(r)
		}
		s.due = s.due[n:]
	}
}

// takeUnderPressure models a subtask whose outputs are full at times while its input ends. Only then does
// it take the barriers that are next in its channels, if the core allows.
func (s *subtask) takeUnderPressure() {
	for ch, in := range s.inputs {
		if s.gone || s.barriers.Draining(s.input) {
			return
		}
		if !s.blocked[ch] && len(in.items) > 0 && s.w.chance(0.5) {
			s.take(ch)
		}
	}
}

// finishInput is called when the end-of-input hook has run.
func (s *subtask) finishInput() {
	s.input, s.hookSteps = barriercore.Ended, 0
	s.broadcast(stream.Event{Kind: stream.EndOfInputEvent})
	s.report(coordinator.InputEnded{Execution: s.execution})
	s.step(barriercore.Event{Kind: barriercore.Retry})
}
