package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/jobmanager/execgraph"
)

// This file checks that each failure has an injected cause, and that no cause counts twice (I59).

const injected = "injected #"

// newCause returns a unique text for a failure that the simulator causes. The failures that follow
// from it repeat the text.
func (w *world) newCause(what string) string {
	w.causes++
	return fmt.Sprintf("%s%d: %s", injected, w.causes, what)
}

// justified reports whether the faults so far explain a failure that the cores have declared themselves.
func (w *world) justified(cause string) bool {
	says := func(texts ...string) bool {
		return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(cause, text) })
	}
	had := func(kinds ...FaultKind) bool {
		return slices.ContainsFunc(kinds, func(k FaultKind) bool { return w.Faults[k] > 0 })
	}
	sessions := had(CrashHost, PauseHost, Isolate, Deafen, Mute, Disconnect, DeadHost, FrozenHost, CutOffHost)
	stores := had(Flake, Unmount, SickMount, SickHostMount, StoreOutage)
	switch {
	case says("the connection to TaskManager"):
		return sessions
	case says("no TaskManager has reported", "not registered with the new leader"):
		return w.LeaderChanges > 0 && (sessions || had(PauseLeader) || w.PeerFailures > 0)
	case says("cancelled by its worker", "does not need this worker", "continues without"):
		return w.LeaderChanges > 0 || sessions // a command of an earlier session takes effect
	case says("another worker of the job takes its place"):
		// The leader that has replaced the worker of a lost session has failed the worker's regions
		// before. Only a later leader learns of the failure from the links to that worker.
		return w.LeaderChanges > 0 && sessions
	case says("could not use the checkpoint store"):
		return had(SickMount, SickHostMount)
	case says("checkpoints failed one after the other"):
		messages := w.LostMessages > 0 || w.Delayed > 0 || w.concurrent > 1 // the network reorders concurrent barriers
		return sessions || stores || messages || w.LeaderChanges > 0
	}
	return false
}

// checkFailure checks a failure that the current leader records. The end of the job has its own check.
func (l *leader) checkFailure(f execgraph.RegionFailed) {
	w := l.w
	if l.epoch != w.store.epoch || f.GivenUp {
		return
	}
	w.trace(fmt.Sprintf("failure %d, restart in %v: %s", f.Incident, f.Delay, f.Failure.Cause))
	_, cause, _ := strings.Cut(f.Failure.Cause, injected)
	if cause, _, _ = strings.Cut(cause, ":"); cause == "" && !w.justified(f.Failure.Cause) {
		w.fail("I59", "no fault explains the failure: %s", f.Failure.Cause)
	}
	if f.Incident <= l.incident {
		return
	}
	if cause != "" && cause == l.incidentCause {
		w.fail("I59", "one fault counts as two failures: %s", f.Failure.Cause)
	}
	l.incident, l.incidentCause = f.Incident, cause
	if w.Failures++; w.liveness.observes() {
		w.liveness.countFailure(f)
	}
}
