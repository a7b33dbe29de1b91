package execgraph

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file has the phases in which a job keeps running while the hosts of its next deployment
// preload their state. The graph only says where the subtasks are going to run, and by when.
// Package preload decides what the workers preload, and when that is enough.

const (
	// maxSpareLosses is the number of lost spare slots or workers after which a job moves without
	// its state.
	maxSpareLosses = 3
	// maxStartWait is how long a job that has just been moved may take to run, before it leaves
	// another TaskManager without a preload.
	maxStartWait = 5 * time.Second
)

// Plan is where the subtasks of the next deployment are going to run.
type Plan struct {
	Graph *job.Graph
	Slots []Slot
	// Deadline is the time by which the job should run in these slots.
	Deadline time.Time
}

// Plan returns the job's present graph and slots. The slots must not be changed.
func (g *Graph) Plan() Plan { return Plan{Graph: g.graph, Slots: g.slots} }

// Preloading returns the plan for which the job waits until it gets Preloaded. ok is false if there
// is none.
func (g *Graph) Preloading() (p Plan, ok bool) {
	c := &g.change
	if c.phase != rescalePreloading || g.state.Terminal() {
		return Plan{}, false
	}
	return Plan{c.target, c.slots, g.preloadDeadline()}, true
}

// Changing reports whether a rescale, a move or a hand-over is in progress.
func (g *Graph) Changing() bool { return g.change.phase != rescaleNone && !g.state.Terminal() }

// HandsOver reports whether the job prepares or holds slots for its successor.
func (g *Graph) HandsOver() bool { return g.Changing() && g.change.handOver }

// Moving reports whether the job has the slots for a change, and has not been deployed in them yet.
func (g *Graph) Moving() bool {
	return g.Changing() && g.change.phase != rescaleDeploying && !slices.Contains(g.change.spare, Slot{})
}

// StartDuration returns how long the subtasks of the last deployment took until they ran.
func (g *Graph) StartDuration() time.Duration { return g.startDuration }

// planSlots records the slots in which the target of the change would be deployed now.
func (s *step) planSlots() {
	c := &s.change
	c.slots = s.arrange(c.target, c.spare, c.sizes)[:c.target.Slots()]
}

// preloadDeadline returns the earliest deadline of the change and of the TaskManagers that wait for
// it. It is zero if one of them can't wait.
func (g *Graph) preloadDeadline() time.Time {
	deadline := g.change.deadline
	if len(g.leave) == 0 {
		return deadline
	}
	released := g.Slots()
	for _, slot := range g.change.slots {
		released[slot.TaskManager]--
	}
	for _, tm := range g.leave {
		n, used := released[tm]
		if waits := n > 0 || used && g.room > 0; waits && g.leaveBy[tm].Before(deadline) {
			deadline = g.leaveBy[tm]
		}
	}
	return deadline
}

// beginPreload is called when the slots and workers of a change are ready.
func (s *step) beginPreload() {
	c := &s.change
	s.planSlots()
	if !s.cfg.CanPreload || c.spareLosses >= maxSpareLosses || !s.mayPreload() {
		s.endPreload()
		return
	}
	c.phase = rescalePreloading
	s.emit(RescalePreloads{Own: c.own})
}

// mayPreload reports whether nothing calls for an immediate move.
func (s *step) mayPreload() bool { return s.allRunning() && s.now.Before(s.preloadDeadline()) }

// supervisePreload ends or interrupts the preload if the cluster or the job has changed.
func (s *step) supervisePreload() {
	c := &s.change
	s.planSlots()
	leaving := len(s.toLeave(s.slots))
	unfit := len(s.toLeave(c.spare))
	missing := c.target.Slots() - (len(s.slots) - leaving) - len(c.spare)
	switch {
	case c.own && !c.handOver && leaving == 0 && sameParallelism(c.target, s.graph): // the drain was undone
		s.abandonChange()
	case c.own && unfit > s.room:
		s.abandonChange()
	case !s.mayPreload(), unfit > s.room:
		s.endPreload()
	case unfit > 0 || slices.ContainsFunc(c.spare, s.lacksWorker):
		c.spareLosses++
		c.phase, c.since = rescalePreparing, s.now
		s.prepareRescale()
	case c.own && missing > 0 && missing <= s.room: // another TaskManager is drained
		c.spare = append(c.spare, make([]Slot, missing)...)
		c.phase, c.since = rescalePreparing, s.now
		s.requestSlots()
	}
}

func (g *Graph) lacksWorker(slot Slot) bool {
	w := g.workers[slot.TaskManager]
	return w == nil || !w.Ready
}

// endPreload lets the change continue with the state that has arrived.
func (s *step) endPreload() {
	c := &s.change
	if c.handOver {
		c.phase, c.leaving = rescaleReserved, len(s.toLeave(s.slots))
		s.emit(HandOverReady{c.slots})
	} else {
		c.phase = rescaleReady
		s.emit(RescaleReady{Own: c.own})
	}
	s.advanceRescale()
}

// abandonChange gives up a change that has not stopped the job, and releases its slots and workers.
func (s *step) abandonChange() {
	c := s.change
	if c.handOver && c.phase != rescaleReserved {
		s.emit(HandOverReady{s.arrange(c.target, nil, c.sizes)[:c.target.Slots()]})
	}
	s.wanted = c.before
	s.dropSpare()
	s.change = rescaling{}
	s.releaseWorkers()
}

// awaitsStartUntil returns the time until which a job that is being redeployed may still start in time to
// preload its state before it leaves its TaskManagers. It returns zero if the job should not wait.
func (s *step) awaitsStartUntil() time.Time {
	if !s.cfg.CanPreload || s.change.phase != rescaleDeploying || len(s.leave) == 0 {
		return time.Time{}
	}
	until := s.change.since.Add(maxStartWait)
	for _, tm := range s.leave {
		if s.leaveBy[tm].Before(until.Add(2 * maxStartWait)) {
			return time.Time{}
		}
	}
	return until
}

// prepareHandOver begins to get the slots and the state that the job's successor needs.
func (s *step) prepareHandOver(e PrepareHandOver) {
	if c := s.change; c.own && c.interruptible() {
		s.abandonChange()
	}
	need := max(0, e.Graph.Slots()-len(s.slots)+len(s.toLeave(s.slots)))
	if s.Changing() || !s.active() || need == 0 && sameParallelism(e.Graph, s.graph) {
		s.emit(HandOverReady{})
		return
	}
	s.beginChange(rescaling{target: e.Graph, own: true, handOver: true, deadline: e.Deadline}, 0)
	if !s.cfg.CanPreload || !s.allRunning() || !s.now.Before(e.Deadline) {
		s.abandonChange()
	} else if need > 0 {
		s.change.spare = make([]Slot, need)
		s.requestSlots()
	}
}

// superviseHandOver gives up the slots for the job's successor if the job has to restart or to move.
func (s *step) superviseHandOver() {
	if !s.allRunning() || len(s.toLeave(s.slots)) > s.change.leaving {
		s.abandonChange()
	}
}
