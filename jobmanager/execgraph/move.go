package execgraph

import (
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
)

// This file moves a job off the TaskManagers that are drained (emptied of all jobs) or blocked
// (excluded after failures). If all regions run, the move works like a rescale to the same
// parallelism: the job takes a checkpoint first, so that few records are processed twice. If a
// region is not running, the job can't complete a checkpoint. The job then moves without a
// checkpoint, unless that could lose state (I53).

const moveReason = "tasks of the job are being moved to another TaskManager"

// toLeave returns the indexes of the slots that are on TaskManagers that the job should leave.
func (s *step) toLeave(slots []Slot) (indexes []int) {
	if len(s.leave) == 0 {
		return nil
	}
	for i, sl := range slots {
		if slices.Contains(s.leave, sl.TaskManager) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// allRunning reports whether the subtasks of all regions run.
func (s *step) allRunning() bool {
	return !slices.ContainsFunc(s.regions, func(r *region) bool { return r.phase != regionRunning })
}

// stopLosesState reports whether a stop of all regions without a checkpoint may lose state (I53).
func (s *step) stopLosesState() bool {
	running := slices.ContainsFunc(s.regions, func(r *region) bool { return r.phase == regionRunning })
	return running && s.cfg.StateAtRisk != nil && s.cfg.StateAtRisk()
}

// maybeMove begins the move of a running job. It requests replacements for the slots that the job
// must leave, but only when other TaskManagers have room for all of them. Until then the subtasks
// keep running where they are. The result is true if the job has slots to leave, even if the move
// has not begun.
func (s *step) maybeMove() bool {
	n := len(s.toLeave(s.slots))
	if n == 0 || n > s.room || s.missingSlots() || !s.allRunning() {
		return n > 0
	}
	// A move has no deadline of its own, so it passes the timeout -1, which means no limit. The
	// preload is limited only by the deadlines for leaving the TaskManagers (see preloadDeadline).
	s.beginChange(rescaling{target: s.graph, own: true, deadline: job.PreloadDeadline(s.now, -1)}, n)
	return true
}

// moveNow moves the job off drained or blocked TaskManagers without taking a checkpoint first. It
// handles the case in which some region is not running, so that the job can't complete a
// checkpoint. All regions share the job's slots, so moveNow first stops any regions that still run.
// If stopping them could lose state, the move is postponed (I53). The result is true if deployments
// must wait for the move.
func (s *step) moveNow() bool {
	if s.change.phase != rescaleNone && s.change.phase != rescaleDeploying || s.now.Before(s.awaitsStartUntil()) {
		return false
	}
	leaving := s.toLeave(s.slots)
	if len(leaving) == 0 || len(leaving) > s.room || s.missingSlots() || s.allRunning() || s.stopLosesState() {
		return false
	}
	if s.stopPlanned(moveReason); !s.allDown() {
		return true
	}
	for _, i := range leaving {
		s.slots[i] = Slot{}
	}
	s.slotsMissingSince = s.now
	s.requestSlots()
	s.releaseWorkers()
	return true
}

// replaceSpares requests a replacement for each spare slot that is on a TaskManager that the job
// must leave. For example, the job must leave a TaskManager that is blocked because the job's
// worker has failed to start there. Spare slots are the additional slots of a rescale, a move or a
// hand-over. Nothing is replaced unless other TaskManagers have room for all the replacements.
func (s *step) replaceSpares() {
	c := &s.change
	leaving := s.toLeave(c.spare)
	if len(leaving) == 0 || len(leaving) > s.room {
		return
	}
	for _, i := range leaving {
		c.spare[i] = Slot{}
	}
	c.since, c.retryAt = s.now, time.Time{}
	s.requestSlots()
}
