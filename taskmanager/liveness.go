package taskmanager

import (
	"cmp"
	"fmt"
	"time"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/proto/weirpb"
)

// The agent pings its workers, and asks the kernel about those that do not answer. It counts ticks
// and not time, so that its own pauses are not held against a worker.
const (
	// lostTicks is the number of ticks in twice heartbeat.timeout.
	lostTicks = 10
	// pausedTicks is the number of ticks without a message after which a worker counts as paused.
	// By then it has missed two pings.
	pausedTicks = 3
	// reapTimeout is how long the agent waits for the exit of a killed worker that does not run.
	reapTimeout = 2 * time.Second
	// defaultStallTimeout applies under a JobManager that does not send jobmanager.stall-timeout.
	defaultStallTimeout = config.DefaultStallTimeout
	// maxDoublings bounds the stall timeout to half an hour by default.
	maxDoublings = 6
)

// activity is what a process does, according to the kernel.
type activity uint8

const (
	sleeping activity = iota // it waits for events, or its activity is unknown
	working                  // it uses a CPU, waits for one, or is being paged in
	blocked                  // all threads are in uninterruptible sleep, or in a frozen cgroup of version 1
	stopped                  // by a signal or a debugger, or in a frozen cgroup of version 2
)

// observable is a Process that can freeze without the agent. The workers of local mode are not.
type observable interface {
	activity() activity
}

// stallTimeout returns how long the disk, or the start of a worker, may make no progress.
func (t *TaskManager) stallTimeout() time.Duration {
	return cmp.Or(t.firstStallTimeout, defaultStallTimeout) << min(t.stalls, maxDoublings)
}

// watch schedules the next tick of the worker.
func (w *worker) watch(p observable) {
	tick := 2 * w.tm.timeout / lostTicks
	w.tm.loop.After(tick, func(*TaskManager) {
		if w.listed() {
			w.checkAlive(p, tick)
			w.watch(p)
		}
	})
}

// checkAlive pings the worker, and kills it if it has neither answered nor worked for lostTicks.
// A worker that is still building its program answers no pings, and may rightly sleep in user
// code. It is killed only if it can't run.
func (w *worker) checkAlive(p observable, tick time.Duration) {
	t, pings := w.tm, w.pings
	w.silentTicks++
	if w.paused() {
		t.send(&weirpb.FromTaskManager{Message: &weirpb.FromTaskManager_FromSubtasks{FromSubtasks: &weirpb.FromSubtasks{
			JobId: w.start.JobId,
			Event: &weirpb.FromSubtasks_Paused{Paused: &weirpb.WorkerPaused{WorkerId: w.start.WorkerId}},
		}}})
	}
	if w.phase == workerStopping {
		return
	}
	if pings {
		w.send(&weirpb.ToWorker{LeaderEpoch: t.epoch, Message: &weirpb.ToWorker_Heartbeat{Heartbeat: &weirpb.Heartbeat{}}})
	}
	if w.silentTicks == 1 { // it has just sent a message
		w.idleTicks = 1
		return
	}
	a := p.activity()
	switch {
	case a == blocked, a == stopped, a == sleeping && pings:
		w.idleTicks++
	case !pings:
		w.idleTicks = 0
	}
	switch {
	case a == blocked && w.phase == workerStarting: // it may wait for the pages of its binary
		if limit := t.stallTimeout(); time.Duration(w.idleTicks)*tick >= limit {
			t.stalls++
			w.killStalled(fmt.Sprintf("worker killed: its start has made %v", stallError(limit)))
		}
	case w.idleTicks >= lostTicks:
		w.killUnresponsive(a, fmt.Sprintf("for %v (twice heartbeat.timeout)", 2*t.timeout))
	}
}

// paused reports whether the worker should answer pings and does not.
func (w *worker) paused() bool { return w.pings && w.silentTicks >= pausedTicks }

func (w *worker) killUnresponsive(a activity, deadline string) {
	state := "uses no CPU"
	if a == stopped || a == blocked {
		state = "is stopped or frozen"
	}
	w.unresponsive = true
	w.kill(fmt.Sprintf("worker killed: it has not responded %s, and its process %s", deadline, state))
}

func (w *worker) killStalled(reason string) {
	if !w.killed {
		w.stalled = true
		w.kill(reason)
	}
}

// stallError says that something on this host has made no progress for that time.
type stallError time.Duration

// Error implements error.
func (e stallError) Error() string {
	return fmt.Sprintf("no progress for %v (jobmanager.stall-timeout)", time.Duration(e))
}

// abandonLater reports the exit of a killed worker even if the process can't end, as in a system
// call on a hung mount. With SIGKILL pending it runs no more code of the program, so I2 holds.
func (w *worker) abandonLater(p observable) {
	w.tm.loop.After(reapTimeout, func(*TaskManager) {
		switch {
		case !w.listed():
		case p.activity() == working: // the kernel is freeing its memory
			w.abandonLater(p)
		default:
			w.reason += fmt.Sprintf("; process %d has not exited %v after the kill: check the host for a hung mount",
				w.process.PID(), reapTimeout)
			w.processEnded(Exit{})
		}
	})
}
