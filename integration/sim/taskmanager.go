package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/preload"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/align"
	"github.com/weirstream/weir/taskmanager/barriercore"
)

// taskManager models a host with its agent, which starts and stops the job's worker.
type taskManager struct {
	w          *world
	index      int
	life       int
	name       string // changes with each restart
	down       bool
	deaf       time.Duration // the host can't receive until this time
	mute       time.Duration // the host can't send until this time
	paused     time.Duration // the host is frozen until this time
	armed      int           // crash points until its worker crashes; 0 = never
	connection int           // incremented to drop the subtask messages in flight
	session    *session      // the most recent session
	seeking    bool          // it is looking for a leader
	epoch      uint64        // highest leader epoch seen
	worker     *worker       // nil = none
	exited     []execgraph.WorkerExited
	mount      mount
	disk       copyDisk
	sick       bool // it is outside the healthy quorum
	runsOther  bool // a worker of the other job runs here
}

// worker models the job's worker process.
type worker struct {
	id       uint64
	host     *taskManager
	paused   time.Duration // the process is frozen until this time
	answered time.Duration // when it has last answered a ping of its TaskManager
	cause    string        // why it has ended
	phase    workerPhase
	slots    int
	subtasks []*subtask // the last attempt of each

	leaderless bool // it has got no command since the leader was lost

	preloading *preloading // nil = none
	copyRound  *copyRound  // nil = none
	copies     []int       // the slots of its last round of copies
}

type workerPhase uint8

const (
	starting workerPhase = iota
	ready
	killed
)

func (k *taskManager) hostName() string { return fmt.Sprintf("host-%d", k.index) }

func (k *taskManager) start() {
	if k.has(DeadHost) {
		return
	}
	k.down, k.armed, k.name = false, 0, fmt.Sprintf("tm-%d.%d", k.index, k.life)
	k.disk = copyDisk{map[string]bool{}, map[copyVersion]bool{}}
	k.seek()
}

// crash kills all processes on the host, and restarts the host after a delay.
func (k *taskManager) crash() {
	if k.down {
		return
	}
	w := k.w
	w.HostCrashes++
	w.trace("crash of " + k.name)
	cause := w.newCause("the host has crashed")
	k.end(cause)
	k.down, k.runsOther, k.exited = true, false, nil
	k.life++
	k.session.breaks(cause, false)
	w.after(w.stretched(10, 30), "a host is back", k.start)
}

// end ends all subtasks.
func (k *taskManager) end(cause string) {
	if k.worker != nil {
		for _, s := range k.worker.subtasks {
			s.gone = true
		}
		k.worker.breakLinks(cause)
		k.worker = nil
	}
}

// exit ends the worker with the given id, if it still runs, and reports that to the leader.
func (k *taskManager) exit(e execgraph.WorkerExited) {
	if k.worker == nil || k.worker.id != e.ID {
		return
	}
	k.end(e.Reason)
	e.TaskManager = k.name
	if k.session == nil || k.session.up.cut {
		k.exited = append(k.exited, e)
		return
	}
	k.send("a worker has ended", func(l *leader) { l.workerExited(e) })
}

// send sends a message over the TaskManager's current session.
func (k *taskManager) send(what string, do func(l *leader)) {
	if s := k.session; s != nil {
		s.up.send(k.name+": "+what, func() { do(s.l) })
	}
}

func (k *taskManager) reachable() bool { return !k.down && max(k.deaf, k.mute, k.paused) <= k.w.now }

// isolate cuts the host's network for d, in one or both directions. Its subtasks continue to run,
// even if they are replaced.
func (k *taskManager) isolate(d time.Duration, in, out bool) {
	if !k.reachable() {
		return
	}
	if in {
		k.deaf = k.w.now + d
	}
	if out {
		k.mute = k.w.now + d
	}
	k.startHeartbeatTimeout(out)
}

// startHeartbeatTimeout breaks the session if the host is still unreachable after one lease.
// definite is passed to session.breaks.
func (k *taskManager) startHeartbeatTimeout(definite bool) {
	s := k.session
	k.w.after(k.w.lease, "the heartbeat of "+k.name+" times out", func() {
		if s != nil && k.session == s && !k.down && !k.reachable() {
			s.breaks(k.w.newCause("silence"), definite)
			k.leaderless()
		}
	})
}

// leaderless handles the end of the session on the TaskManager's side.
func (k *taskManager) leaderless() {
	k.leaderLost()
	k.seek()
}

// leaderLost tells the worker that its leader is lost.
func (k *taskManager) leaderLost() {
	if p := k.worker; p != nil {
		p.leaderless = true
		for _, s := range p.subtasks {
			s.step(barriercore.Event{Kind: barriercore.LeaderLost})
			if !s.gone && slices.Contains(s.blocked, true) {
				k.w.fail("I11", "%v has lost its leader, and keeps a channel blocked", s)
			}
		}
	}
}

// leaderFound is called before the worker executes a command, which shows that there is a leader.
func (p *worker) leaderFound() {
	if p.leaderless {
		p.leaderless = false
		for _, s := range p.subtasks {
			s.step(barriercore.Event{Kind: barriercore.LeaderFound})
		}
	}
}

// disconnect breaks the connection to the leader, and drops the messages in flight.
func (k *taskManager) disconnect() {
	k.connection++
	k.session.breaks(k.w.newCause("connection reset"), false)
	k.leaderless()
}

// seek makes the TaskManager find the leader after a delay, and register with it.
func (k *taskManager) seek() {
	if !k.seeking {
		k.seeking = true
		k.w.after(k.w.stretched(0, 12), k.name+" looks for a leader", k.tryRegister)
	}
}

func (k *taskManager) tryRegister() {
	l := k.w.leader
	switch s := k.session; {
	case k.down, s != nil && s.l == l && !s.up.cut:
		k.seeking = false
		return
	case !k.reachable() || !l.leads() || l.paused > k.w.now || k.epoch > l.epoch:
		k.w.after(k.w.stretched(1, 8), k.name+" still looks for a leader", k.tryRegister)
		return
	}
	if s := k.session; s != nil && !s.up.cut {
		k.leaderLost()
	}
	k.seeking, k.epoch, k.session = false, l.epoch, newSession(k, l)
	s, r := k.session, k.inventory()
	k.exited = nil
	k.send("registers", func(l *leader) { l.registered(s, r) })
}

// registration is the message with which a TaskManager registers.
type registration struct {
	execgraph.Registered
	slots     int // slots of the job's worker
	runsOther bool
}

// busy returns the number of slots that have a starting or running subtask.
func (r registration) busy() int {
	slots := map[int]bool{}
	for _, x := range r.Executions {
		if x.State.Live() {
			slots[x.Subtask.Index] = true
		}
	}
	return len(slots)
}

func (k *taskManager) inventory() registration {
	r := registration{Registered: execgraph.Registered{TaskManager: k.name, Exited: k.exited}, runsOther: k.runsOther}
	if p := k.worker; p != nil {
		r.slots, r.Copies = p.slots, p.copies
		r.Worker = &execgraph.Worker{TaskManager: k.name, Host: k.hostName(), ID: p.id, Ready: p.phase == ready}
		for _, s := range p.subtasks {
			r.Executions = append(r.Executions, s.status())
		}
	}
	return r
}

// deliver sends a leader's message to a subtask. The TaskManager refuses messages from a deposed
// leader.
func (k *taskManager) deliver(epoch uint64, what string, do func()) {
	life := k.life
	k.w.message(k, what, func() { k.arrive(life, epoch, what, do) })
}

func (k *taskManager) arrive(life int, epoch uint64, what string, do func()) {
	switch later := max(k.deaf, k.paused); {
	case k.down || k.life != life || epoch < k.epoch && k.w.Mutant != ObeyDeposed:
	case later > k.w.now:
		k.w.after(later-k.w.now, what, func() { k.arrive(life, epoch, what, do) })
	default:
		do()
	}
}

// ---- commands from the leader ----

// startWorker starts a worker for the job, and replaces any older one.
func (k *taskManager) startWorker(id uint64, slots int) {
	if k.worker != nil {
		k.exit(execgraph.WorkerExited{ID: k.worker.id, Reason: "another worker of the job takes its place"})
	}
	p := &worker{id: id, host: k, slots: slots, answered: k.w.now}
	k.worker, k.w.workers[id] = p, p
	k.w.after(k.w.between(0, 4), k.name+" has started a worker", func() {
		switch {
		case k.worker != p || p.phase != starting:
		case k.has(StartsHang):
			k.w.after(k.w.stallTimeout, k.name+" gives up a start", func() {
				k.exit(execgraph.WorkerExited{ID: id, Reason: k.w.newCause("its start hangs"), Stalled: true})
			})
		case k.w.faultChance(0.03), k.has(StartsFail):
			k.exit(execgraph.WorkerExited{ID: id, Reason: k.w.newCause("it did not start")})
		default:
			p.phase = ready
			k.infect(p)
			k.send("a worker is ready", func(l *leader) {
				l.send(execgraph.WorkerStarted{Worker: execgraph.Worker{TaskManager: k.name, Host: k.hostName(), ID: id}})
			})
		}
	})
}

func (k *taskManager) stopWorker(id uint64, reason string) {
	if p := k.worker; p != nil && p.id == id {
		p.phase = killed
		k.w.after(k.w.between(0, 2), k.name+" ends a worker", func() { k.exit(execgraph.WorkerExited{ID: id, Reason: reason}) })
	}
}

// cancel cancels the attempts of an incarnation. Occasionally one is stuck in user code, and its
// worker is killed.
func (k *taskManager) cancel(e execgraph.CancelAttempts) {
	if k.worker == nil {
		return
	}
	id := k.worker.id
	for _, s := range k.worker.subtasks {
		if s.gone || s.execution.Incarnation != e.Incarnation || s.execution.Attempt != e.Attempt {
			continue
		}
		if k.w.faultChance(0.01) || max(s.worker.paused, s.busy) > k.w.now+e.Grace {
			k.w.after(e.Grace, s.String()+" ignores its cancel", func() {
				k.exit(execgraph.WorkerExited{
					ID: id, Reason: k.w.newCause("a cancel was ignored"), Stuck: []job.SubtaskID{s.execution.Subtask},
				})
			})
			continue
		}
		k.w.after(k.w.between(0, 3), s.String()+" is cancelled", func() { s.stop(execgraph.TaskCanceled) })
	}
}

// deployment holds everything that an attempt needs to start.
type deployment struct {
	graph     *job.Graph
	part      restore.Subtask
	from      *metapb.CheckpointPointer
	channels  map[edge]*channel
	skips     []*metapb.Skip
	careful   bool
	locations map[job.SubtaskID]*worker
}

// deploy starts an attempt in the job's worker.
func (k *taskManager) deploy(x job.Execution, d deployment) {
	w, p := k.w, k.worker
	// Ignore a deployment for a job that has ended. Its files may be deleted, so a real attempt
	// would fail.
	if p == nil || p.phase != ready || w.store.over() {
		return
	}
	p.leaderFound()
	p.preloading = nil
	p.respondToCopies(preload.Loaded{Failure: "subtasks were deployed"})
	if roleOf(x.Subtask) == countVertex && slices.Contains(p.copies, x.Subtask.Index) {
		w.StartsAtCopies++
	}
	restored := stream.CheckpointID(d.from.GetCheckpointId())
	s := &subtask{
		w: w, host: k, worker: p, execution: x, graph: d.graph, started: restored, skips: d.skips, careful: d.careful,
		locations: d.locations, acks: map[stream.CheckpointID]coordinator.Acked{},
	}
	p.subtasks = slices.DeleteFunc(p.subtasks, func(old *subtask) bool {
		if old.execution.Subtask != x.Subtask {
			return false
		}
		if !old.gone {
			w.fail("I2", "%v starts on %s while %v lives there", s, k.name, old)
		}
		return true
	})
	p.subtasks = append(p.subtasks, s)
	k.checkSlots()
	s.connect(d.channels)
	s.barriers.Execute = s.execute
	s.barriers.Core = barriercore.New(align.Options{
		Channels: len(s.inputs), Restored: restored, Overtakes: slices.Repeat([]bool{true}, len(s.inputs)),
	}, stream.BarrierKind(d.from.GetKind()) == stream.StopBarrier)
	if s.openLinks(); s.gone {
		return
	}
	s.busy = k.mount.hangs // a system call can't be cancelled
	s.access(func(ok bool) {
		if !ok {
			s.fail(execgraph.Status{Failure: w.newCause("the checkpoint folder can't be opened")})
		}
		if !s.gone {
			s.open(d.part)
		}
	})
}

// open restores the attempt's state, and lets it run.
func (s *subtask) open(part restore.Subtask) {
	w := s.w
	if s.restore(part); s.gone {
		return
	}
	s.commit(s.started) // commit the transactions that the snapshot had prepared
	takes := w.between(0, 5)
	if s.host.has(LongRestore) {
		takes += w.liveness.until - w.now
	}
	w.after(takes, s.String()+" runs", func() {
		if !s.gone && s.worker.paused <= w.now {
			s.running = true
			s.wake()
			s.reportStatus()
		}
	})
	s.tick()
}

// connect connects the subtask to its input and output channels, and creates missing ones.
func (s *subtask) connect(channels map[edge]*channel) {
	get := func(from, to job.SubtaskID) *channel {
		e := edge{from, to}
		if channels[e] == nil {
			channels[e] = new(channel)
		}
		return channels[e]
	}
	x, g := s.execution.Subtask, s.graph
	if roleOf(x) > sourceVertex {
		for i := range g.Vertices[x.Vertex-1].Parallelism {
			s.inputs = append(s.inputs, get(job.SubtaskID{Vertex: x.Vertex - 1, Index: i}, x))
			s.inputs[i].reader = s
		}
	}
	if roleOf(x) < sinkVertex {
		for i := range g.Vertices[x.Vertex+1].Parallelism {
			s.outputs = append(s.outputs, get(x, job.SubtaskID{Vertex: x.Vertex + 1, Index: i}))
		}
	}
	s.blocked = make([]bool, len(s.inputs))
}

// stop ends the attempt and reports its terminal state.
func (s *subtask) stop(how execgraph.ExecutionState) {
	if !s.gone {
		s.gone, s.end = true, how
		s.reportStatus()
	}
}

// fail ends the attempt with a failure.
func (s *subtask) fail(failure execgraph.Status) {
	if !s.gone {
		s.failure = failure
		s.stop(execgraph.TaskFailed)
	}
}

// status returns the attempt's status as its agent reports it.
func (s *subtask) status() execgraph.Status {
	x := s.failure
	x.Execution, x.TaskManager, x.State = s.execution, s.host.name, s.end
	switch {
	case s.gone:
	case s.running:
		x.State = execgraph.TaskRunning
	default:
		x.State = execgraph.Initializing
	}
	return x
}

func (s *subtask) reportStatus() {
	x, k := s.status(), s.host
	k.send(fmt.Sprintf("%v is %v", s, x.State), func(l *leader) { l.send(x) })
}
