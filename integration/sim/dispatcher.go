package main

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/preload"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
)

// dispatcher is a leader's view of the cluster: the registered TaskManagers and the owners of their
// slots. Its messages reach the JobMaster immediately; messages from the JobMaster are delayed.
type dispatcher struct {
	sessions       map[string]*session // by TaskManager
	pool           taskmanagers.Pool
	liveness       *taskmanagers.Liveness
	placement      *taskmanagers.Placement
	livenessTimer  int
	placementTimer int
	reconciling    bool     // the job's running executions are not known yet
	granted        []string // the job's slots in the last grant
	fromMaster     link     // messages from the JobMaster
	otherOn        string   // the TaskManager that runs the other job, or ""
	otherRequests  uint64   // number of the other job's slot requests
}

// The ids of the two jobs that compete for slots.
const (
	thisJob  = job.ID("this")
	otherJob = job.ID("other")
)

func (l *leader) openDispatcher() {
	w := l.w
	l.dispatcher = dispatcher{
		sessions: map[string]*session{}, liveness: taskmanagers.NewLiveness(w.lease),
		reconciling: w.store.deployment != nil && !w.store.over(),
		fromMaster:  link{w: w, blockedUntil: func() time.Duration { return l.paused }},
	}
	on := w.store.exclusions
	if w.Mutant == ForgetDrains {
		on = nil
	}
	l.placement = taskmanagers.NewPlacement(w.blocklist, w.clock(), on)
	l.requestOtherSlot()
}

// registered handles the registration of a TaskManager, which may be reconnecting.
func (l *leader) registered(s *session, r registration) {
	if l.dead {
		return
	}
	old := l.sessions[r.TaskManager]
	l.sessions[r.TaskManager] = s
	if old != nil {
		old.end()
		if r.Worker != nil && l.coordinator == nil { // the job has ended, and the stop command was lost
			l.dismiss(r.TaskManager, r.Worker.ID)
		}
		if r.runsOther && l.otherOn != r.TaskManager {
			l.stopOther(r.TaskManager)
		}
		l.stepLiveness(taskmanagers.Reconnected{TaskManager: r.TaskManager})
		l.send(execgraph.TaskManagerMissing{TaskManager: r.TaskManager})
		for _, x := range r.Executions {
			if x.State == execgraph.TaskRunning {
				l.w.Returns++
			}
		}
		l.found(r.Registered)
		l.grant()
		return
	}
	l.pool.Add(r.TaskManager, l.w.slots)
	l.pool.SetHost(r.TaskManager, s.k.hostName())
	l.place(taskmanagers.Registered{TaskManager: r.TaskManager, Host: s.k.hostName()})
	if r.runsOther {
		l.adoptOther(r.TaskManager)
	}
	switch {
	case l.reconciling:
		if r.Worker != nil && l.w.Mutant != SlotTwice {
			l.pool.Reserve(thisJob, r.TaskManager, r.slots, r.busy())
		}
		l.found(r.Registered)
	case r.Worker != nil:
		l.dismiss(r.TaskManager, r.Worker.ID)
		if len(r.Copies) > 0 {
			l.found(r.Registered)
		}
	}
	l.grant()
}

// found passes the workers and executions that a TaskManager reports to the execution graph.
func (l *leader) found(r execgraph.Registered) {
	for _, x := range r.Exited {
		l.workerLostOn(x)
	}
	l.send(preload.Reconnected{TaskManager: r.TaskManager, HasCopies: len(r.Copies) > 0})
	l.send(r)
}

// dismiss stops a worker that the job does not need.
func (l *leader) dismiss(name string, worker uint64) {
	l.command(name, "stop a worker that came too late", func(k *taskManager) {
		k.stopWorker(worker, "the job continues without it")
	})
}

// disconnected handles the end of a session. If definite is set, the TaskManager is lost
// immediately; otherwise the liveness core decides.
func (l *leader) disconnected(s *session, reason string, definite bool) {
	switch {
	case l.dead || l.sessions[s.taskManager] != s:
	case definite:
		l.lost(s.taskManager, reason)
	default:
		l.stepLiveness(taskmanagers.Disconnected{TaskManager: s.taskManager, Address: s.taskManager, Reason: reason})
	}
}

// stepLiveness passes an event to the liveness core and executes its effects.
func (l *leader) stepLiveness(e taskmanagers.LivenessEvent) {
	for _, f := range l.liveness.Step(l.w.clock(), e, nil) {
		switch f := f.(type) {
		case taskmanagers.Missing:
			l.send(execgraph.TaskManagerMissing{TaskManager: f.TaskManager})
		case taskmanagers.CheckPort:
			l.after(l.w.between(0, 3), "the port was checked: "+f.TaskManager, func() {
				if !l.dead {
					l.stepLiveness(taskmanagers.PortChecked{
						TaskManager: f.TaskManager, Refused: l.w.hasExited(f.TaskManager),
					})
				}
			})
		case taskmanagers.Lost:
			l.lost(f.TaskManager, f.Reason)
		case taskmanagers.SetTimer:
			l.wake(&l.livenessTimer, f.At, func() { l.stepLiveness(taskmanagers.Tick{}) })
		}
	}
}

// hasExited reports whether a TaskManager's process has ended.
func (w *world) hasExited(name string) bool {
	return !slices.ContainsFunc(w.hosts, func(k *taskManager) bool { return !k.down && k.name == name })
}

// wake schedules do for the time at, replacing the timer's earlier setting. The zero time cancels
// the timer.
func (l *leader) wake(timer *int, at time.Time, do func()) {
	*timer++
	if n := *timer; !at.IsZero() {
		l.after(max(0, time.Duration(at.UnixNano())-l.w.now), fmt.Sprintf("leader %d: timer", l.epoch), func() {
			if n == *timer && !l.dead {
				do()
			}
		})
	}
}

// lost removes a TaskManager and its slots from the cluster.
func (l *leader) lost(taskManager, reason string) {
	l.sessions[taskManager].end()
	delete(l.sessions, taskManager)
	if l.otherOn == taskManager {
		l.otherOn = ""
	}
	l.pool.Remove(taskManager)
	l.place(taskmanagers.Gone{TaskManager: taskManager})
	l.send(execgraph.TaskManagerLost{TaskManager: taskManager, Reason: reason})
	l.grant()
}

// place passes an event to the placement core and executes its effects. The caller must call grant
// afterwards.
func (l *leader) place(e taskmanagers.PlacementEvent) {
	for _, f := range l.placement.Step(l.w.clock(), e, nil) {
		l.w.liveness.checkPlacement(f)
		switch f := f.(type) {
		case taskmanagers.Place:
			l.pool.Place(f)
		case taskmanagers.PersistExclusions:
			l.write("exclusions", func() { l.w.store.exclusions = proto.CloneOf(f.Exclusions) }, func() {})
		case taskmanagers.BlockJob:
			l.w.JobBlocks++
			l.pool.Block(f.Job, f.Blocks)
		case taskmanagers.Blocked:
			l.w.Blocked++
		case taskmanagers.PlacementTimer:
			l.wake(&l.placementTimer, f.At, func() {
				l.place(taskmanagers.PlacementTick{})
				l.grant()
			})
		}
	}
}

// requestSlots passes the JobMaster's slot request to the pool, after a delay.
func (l *leader) requestSlots(e execgraph.RequestSlots) {
	l.fromMaster.send("slots are requested", func() {
		l.pool.Request(thisJob, e.Number, e.N, e.Have, e.Wanted)
		l.pool.RequestCopies(thisJob, e.Copies, e.Avoid)
		l.granted = e.Have
		l.grant()
	})
}

// placeLater passes an event of the JobMaster to the placement core, after a delay.
func (l *leader) placeLater(e taskmanagers.PlacementEvent) {
	l.fromMaster.send(fmt.Sprintf("%T%+[1]v", e), func() {
		l.place(e)
		l.grant()
	})
}

// grant sends the pool's new slot grants to the jobs.
func (l *leader) grant() {
	for _, g := range l.pool.Grants() {
		if g.Job == otherJob {
			l.deployOther(g.TaskManagers[0])
			continue
		}
		l.checkGrant(g)
		l.checkCopyPlaces(g)
		l.granted = g.TaskManagers
		l.send(execgraph.SlotsGranted{
			Number: g.Number, TaskManagers: g.TaskManagers, Free: g.Free, Leave: g.Leave, Room: g.Room, LeaveBy: g.LeaveBy,
			Copies: g.Copies, NoSlot: g.NoSlot,
		})
	}
	l.checkPool()
}

// command sends a command to a TaskManager under the leader's epoch. It does nothing if that
// TaskManager has no session.
func (l *leader) command(name, what string, do func(k *taskManager)) {
	s := l.sessions[name]
	if s == nil || l.crashPoint() {
		return
	}
	s.down.send(fmt.Sprintf("leader %d to %s: %s", l.epoch, name, what), func() {
		if k := s.k; k.session == s || k.w.Mutant == ObeyDeposed {
			do(k)
		}
	})
}

// ---- drained TaskManagers ----

// drain drains the TaskManager for the duration d, so that it gets no new tasks.
func (k *taskManager) drain(d time.Duration) {
	w, name := k.w, k.name
	if l := w.leader; l.leads() && l.paused <= w.now && !k.down {
		delete(w.undrained, name)
		l.place(taskmanagers.Drain{TaskManager: name, Reason: "for a while", Deadline: job.PreloadDeadline(w.clock(), w.fetchTimeout())})
		l.grant()
	}
	w.after(d, name+" may have tasks again", func() { w.undrain(name) })
}

// undrain reverts a drain. It retries until that is persisted, because the leader may die first.
func (w *world) undrain(name string) {
	l := w.leader
	if w.undrained[name] = true; l.leads() && l.paused <= w.now {
		if !drained(w.store.exclusions, name) && !drained(l.placement.Exclusions(), name) && len(l.transactions) == 0 {
			return
		}
		l.place(taskmanagers.Drain{TaskManager: name, Undo: true})
		l.grant()
	}
	w.after(w.stretched(5, 15), name+" is still drained", func() { w.undrain(name) })
}

func drained(x *metapb.Exclusions, name string) bool {
	return slices.ContainsFunc(x.GetDrained(), func(x *metapb.Exclusion) bool { return x.Name == name })
}
