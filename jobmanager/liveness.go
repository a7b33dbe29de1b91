package jobmanager

import (
	"context"
	"time"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/session"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
)

// taskmanagers.Liveness decides when a TaskManager with a broken connection is declared lost. Until
// then the TaskManager counts as "missing": it keeps its slots, its tasks run without checkpoints,
// and messages to it are dropped. If it reconnects, each JobMaster compares its execution graph
// with the subtasks that the TaskManager reports.

// liveness holds the Liveness state machine and its timer. It is owned by the dispatcher's loop.
type liveness struct {
	core  *taskmanagers.Liveness
	timer *loop.Timer
	// blocked holds the TaskManagers whose port refused probePort's connection while they were
	// alive.
	blocked map[string]bool
}

// stepLiveness passes e to the Liveness state machine and applies the resulting effects.
func (d *Dispatcher) stepLiveness(e taskmanagers.LivenessEvent) {
	a := &d.liveness
	for _, f := range a.core.Step(time.Now(), e, nil) {
		switch f := f.(type) {
		case taskmanagers.Missing:
			d.log.Warn("the connection to a TaskManager broke; its tasks continue if it reconnects",
				"taskmanager", f.TaskManager)
			d.notifyMissing(f.TaskManager)
		case taskmanagers.CheckPort:
			d.loop.Go("check port", func(ctx context.Context) event {
				refused := session.PortRefuses(ctx, f.Address)
				return func(d *Dispatcher) {
					d.stepLiveness(taskmanagers.PortChecked{TaskManager: f.TaskManager, Refused: refused})
				}
			})
		case taskmanagers.Lost:
			d.removeTaskManager(f.TaskManager, f.Reason)
		case taskmanagers.SetTimer:
			if a.timer != nil {
				a.timer.Stop()
			}
			if a.timer = nil; !f.At.IsZero() {
				a.timer = d.loop.After(time.Until(f.At), func(d *Dispatcher) { d.stepLiveness(taskmanagers.Tick{}) })
			}
		}
	}
}

// probePort tries to connect to the presence port of a newly registered TaskManager. A TaskManager
// keeps this port open while it lives, so a refused connection normally proves that its process has
// exited. The probe detects a firewall that refuses all connections, which makes that proof
// invalid.
func (d *Dispatcher) probePort(tm *session.TaskManager) {
	if tm.Hello.PresenceAddress != "" {
		d.loop.Go("probe port", func(ctx context.Context) event {
			refused := session.PortRefuses(ctx, tm.Hello.PresenceAddress)
			return func(d *Dispatcher) { d.portProbed(tm, refused) }
		})
	}
}

// portProbed records the result of probePort, unless tm has disconnected in the meantime.
func (d *Dispatcher) portProbed(tm *session.TaskManager, refused bool) {
	id := tm.ID()
	if d.taskManager(id) != tm {
		return
	}
	delete(d.liveness.blocked, id)
	if refused {
		d.liveness.blocked[id] = true
		d.log.Warn("a TaskManager's presence port refuses connections, as behind a firewall: "+
			"if its process exits, its jobs restart only after heartbeat.timeout",
			"taskmanager", id, "address", tm.Hello.PresenceAddress)
	}
}

// notifyMissing notifies all JobMasters that the connection to a TaskManager is broken.
func (d *Dispatcher) notifyMissing(id string) {
	for _, m := range d.jobTable.masters() {
		m.Missing(id)
	}
}

// handleReconnect handles a TaskManager that registers again before it was declared lost. The
// dispatcher may not have noticed yet that the old connection broke.
func (d *Dispatcher) handleReconnect(tm *session.TaskManager) {
	d.log.Info("TaskManager is back", "taskmanager", tm.ID(), "workers", len(tm.Hello.Workers))
	d.stepLiveness(taskmanagers.Reconnected{TaskManager: tm.ID()})
	d.notifyMissing(tm.ID())
	for _, w := range tm.Hello.Workers {
		if e := d.jobTable.get(job.ID(w.JobId)); e.master == nil && e.phase != jobBroken {
			// The job no longer runs, so an earlier StopWorker command must have been lost.
			d.stopWorker(tm, w)
		}
	}
	for _, m := range d.jobTable.masters() {
		m.Registered(tm)
	}
	d.grant()
}
