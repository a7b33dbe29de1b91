package execgraph

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file implements the preload, in which a job keeps running while the hosts of its next
// deployment download the job's state. Without the preload, the job's output would pause for the
// whole download. The graph only says where the subtasks are going to run, and by when. Package
// preload decides what the workers download, and when they have downloaded enough.

const (
	// maxSpareLosses limits how often a preload may be interrupted. A rescale or a move preloads state
	// in spare slots, which the job holds in addition to its current ones. Each loss of a spare slot,
	// or of its worker, interrupts the preload. After maxSpareLosses interruptions, the rescale or
	// move continues without a preload, and the subtasks download their state after they have been
	// deployed.
	maxSpareLosses = 3
	// maxStartWait limits how long the graph postpones a move so that the job can finish starting. A
	// job may still be starting after a rescale or an earlier move when one of its TaskManagers is
	// drained. The job must then move away from that TaskManager. Only a running job can preload its
	// state for a move, so a short wait is worthwhile.
	maxStartWait = 5 * time.Second
)

// Plan is a job graph together with a slot for each subtask index. It describes where the subtasks
// run now (Graph.Plan), where they are going to run (Graph.Preloading), or where their standby
// copies are (Graph.Copies).
type Plan struct {
	Graph *job.Graph
	Slots []Slot
	// Deadline is the time by which the job should run in these slots.
	Deadline time.Time
}

// Plan returns the job's present graph and slots. The slots must not be changed.
func (g *Graph) Plan() Plan { return Plan{Graph: g.graph, Slots: g.slots} }

// Preloading returns the next deployment, for which the workers should preload the state. ok is
// false if no preload is in progress. A preload ends at the latest when the graph receives the
// event Preloaded.
func (g *Graph) Preloading() (p Plan, ok bool) {
	c := &g.change
	if c.phase != rescalePreloading || g.state.Terminal() {
		return Plan{}, false
	}
	return Plan{c.target, c.slots, g.preloadDeadline()}, true
}

// Changing reports whether the job is being rescaled, is moving to other TaskManagers, or is
// preparing to hand its state over to its successor in an upgrade.
func (g *Graph) Changing() bool { return g.change.phase != rescaleNone && !g.state.Terminal() }

// HandsOver reports whether the job is preparing or holding slots for the job that succeeds it in
// an upgrade (see PrepareHandOver).
func (g *Graph) HandsOver() bool { return g.Changing() && g.change.handOver }

// Moving reports whether the job is about to change its slots in a rescale, a move or a hand-over
// (an upgrade). The result is true from the time when all slots for the change have been granted
// until the deployment in those slots begins.
func (g *Graph) Moving() bool {
	return g.Changing() && g.change.phase != rescaleDeploying && !slices.Contains(g.change.spare, Slot{})
}

// StartDuration returns how long the most recent start of a region took. A start lasts from the
// region's deployment until all its subtasks are running.
func (g *Graph) StartDuration() time.Duration { return g.startDuration }

// planSlots computes the slot in which each subtask will run after the rescale, move or upgrade
// that is in progress. It chooses among the job's current slots and the additional (spare) ones,
// and stores the result in rescaling.slots.
func (s *step) planSlots() {
	c := &s.change
	c.slots = s.arrange(c.target, c.spare, c.sizes)[:c.target.Slots()]
}

// preloadDeadline returns the time by which the rescale, move or upgrade in progress must be
// complete. A zero result means that no preload is allowed.
//
// The result is normally the operation's own deadline. However, the job may have to leave a
// TaskManager by an earlier time (SlotsGranted.LeaveBy). That earlier time is the result if the
// operation delays the job's departure from that TaskManager. This is so in two cases. In the
// first, the operation itself frees a slot on that TaskManager. In the second, the job keeps its
// slots there, but other TaskManagers have room, so the job could move once the operation has
// ended.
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

// beginPreload starts the preload once the slots and workers for a rescale, a move or an upgrade
// are ready. If a preload is not possible, the operation continues without one.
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

// mayPreload reports whether the job can afford to wait for a preload: all its regions run, and the
// deadline has not passed.
func (s *step) mayPreload() bool { return s.allRunning() && s.now.Before(s.preloadDeadline()) }

// supervisePreload checks whether the preload for a rescale, a move or an upgrade can continue. The
// preload ends early if the job can't wait any longer. If a slot must be replaced or added, the
// preload is interrupted until that slot and its worker are ready. A move that is no longer needed
// is abandoned.
//
// A spare slot must be replaced if it is on a TaskManager that the job must leave. If no other
// TaskManager has room for the replacement, the outcome depends on the operation. A rescale that a
// Rescale event has requested ends its preload early and proceeds. A move, the hand-over for an
// upgrade, or a rescale that the graph has begun itself is abandoned.
func (s *step) supervisePreload() {
	c := &s.change
	s.planSlots()
	leaving := len(s.toLeave(s.slots))
	unfit := len(s.toLeave(c.spare))
	missing := c.target.Slots() - (len(s.slots) - leaving) - len(c.spare)
	switch {
	case c.own && !c.handOver && leaving == 0 && sameParallelism(c.target, s.graph): // the job no longer has to leave any TaskManager
		s.abandonChange()
	case c.own && unfit > s.room:
		s.abandonChange()
	case !s.mayPreload(), unfit > s.room:
		s.endPreload()
	case unfit > 0 || slices.ContainsFunc(c.spare, s.lacksWorker):
		c.spareLosses++
		c.phase, c.since = rescalePreparing, s.now
		s.prepareRescale()
	case c.own && missing > 0 && missing <= s.room: // the job must leave one more TaskManager
		c.spare = append(c.spare, make([]Slot, missing)...)
		c.phase, c.since = rescalePreparing, s.now
		s.requestSlots()
	}
}

func (g *Graph) lacksWorker(slot Slot) bool {
	w := g.workers[slot.TaskManager]
	return w == nil || !w.Ready
}

// endPreload stops waiting for downloads. The rescale, move or upgrade continues with as much state
// as the hosts of the next deployment have downloaded so far. endPreload emits HandOverReady for an
// upgrade, and RescaleReady otherwise.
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

// abandonChange gives up a rescale, move or hand-over for which the job has not been stopped yet.
// It releases the slots and workers that were acquired for that change.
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

// awaitsStartUntil returns the time until which the graph postpones the next move, so that the job
// can finish starting. The wait applies if a TaskManager of the job is drained while the job is
// still starting after a rescale or an earlier move. The wait is useful because only a running job
// can preload its state for the next move.
//
// The result is zero if the wait does not apply, or if the job can't preload. It is also zero if
// the deadline for leaving a TaskManager allows no time for a preload.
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

// prepareHandOver begins to prepare an upgrade. The job acquires the slots that its successor job
// needs, so that the workers in those slots can preload the state.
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

// superviseHandOver releases the slots that the job holds for its successor in an upgrade, if the
// job has to restart or to move. The job may then need those slots itself.
func (s *step) superviseHandOver() {
	if !s.allRunning() || len(s.toLeave(s.slots)) > s.change.leaving {
		s.abandonChange()
	}
}
