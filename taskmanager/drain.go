package taskmanager

import (
	"fmt"
	"math"
	"time"

	"github.com/weirstream/weir/proto/weirpb"
)

// drain is the state of a TaskManager that was asked to stop and waits for its subtasks to move
// away. Its heartbeats and registrations say that it is stopping. The leader then treats it as
// after `weir cluster drain`, and responds to each heartbeat with a weirpb.DrainStatus. Neither
// message names a TaskManager, so a TaskManager can drain only itself.
type drain struct {
	// possible is the last time at which the subtasks could possibly be moved: there was a leader,
	// and it knew another TaskManager that accepts subtasks.
	possible time.Time
	deadline time.Time // when the TaskManager stops in any case
	stop     func()    // stops the TaskManager
}

// minDrainPatience is the lower bound of drainPatience. It covers the takeover by a standby
// JobManager with the default timeouts.
const minDrainPatience = 20 * time.Second

// drainPatience returns how long a drain continues while no move is possible. A stop of the whole
// cluster should not take the full timeout, but it looks the same as a change of the leader, or as
// an eviction of all TaskManagers whose replacements are still starting.
func (t *TaskManager) drainPatience() time.Duration {
	return max(t.cfg.DrainTimeout/4, minDrainPatience)
}

// leaving reports whether the leader must assign no more slots here.
func (t *TaskManager) leaving() bool { return t.stopping || t.drain != nil }

// drainTimeoutMS returns the time that jobs have left to fetch their state and move, or 0 without a drain.
func (t *TaskManager) drainTimeoutMS() uint32 {
	if t.drain == nil {
		return 0
	}
	return uint32(min(max(0, time.Until(t.drain.deadline).Milliseconds()), math.MaxUint32))
}

// startDrain starts the drain, and calls stop when it has ended.
func (t *TaskManager) startDrain(stop func()) {
	if t.cfg.DrainTimeout == 0 || t.stopping {
		stop()
		return
	}
	t.drain = &drain{possible: time.Now(), deadline: time.Now().Add(t.cfg.DrainTimeout), stop: stop}
	if t.session == nil {
		t.drain.possible = t.leftAt
	}
	t.log.Info("draining before the stop; a second signal stops immediately", "workers", len(t.workers),
		"timeout", t.cfg.DrainTimeout)
	t.loop.After(t.cfg.DrainTimeout, func(*TaskManager) {
		t.endDrain(fmt.Sprintf("%v have passed (taskmanager.drain-timeout)", t.cfg.DrainTimeout))
	})
	t.pollDrain()
}

// pollDrain asks the leader for the status of the drain, without waiting for the next heartbeat.
func (t *TaskManager) pollDrain() {
	if t.checkDrain(); t.drain != nil {
		t.sendHeartbeat()
	}
}

// checkDrain ends the drain if there is no leader to send a weirpb.DrainStatus. If there is a
// leader, the lack of workers is not enough, because a worker may be about to start here.
func (t *TaskManager) checkDrain() {
	switch {
	case t.drain == nil, t.session != nil:
	case len(t.workers) == 0:
		t.endDrain("")
	case time.Since(t.drain.possible) >= t.drainPatience():
		t.endDrain("there is no leading JobManager")
	}
}

func (t *TaskManager) drainStatusReceived(s *weirpb.DrainStatus) {
	switch {
	case t.drain == nil:
	case s.Drained, s.NoTarget && len(t.workers) == 0:
		t.endDrain("")
	case !s.NoTarget:
		t.drain.possible = time.Now()
	case time.Since(t.drain.possible) >= t.drainPatience():
		t.endDrain("no other TaskManager accepts subtasks")
	}
}

// endDrain stops the TaskManager. problem says why subtasks are left; it is "" if there are none.
func (t *TaskManager) endDrain(problem string) {
	d := t.drain
	if d == nil {
		return
	}
	if t.drain = nil; problem == "" {
		t.log.Info("drained")
	} else {
		t.log.Warn("the drain is incomplete; the jobs that still run here restart from their last checkpoint",
			"cause", problem, "workers", len(t.workers))
	}
	d.stop()
}
