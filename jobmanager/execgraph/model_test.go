package execgraph

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
)

// model simulates a cluster of TaskManagers around one execution graph. The messages of one
// TaskManager stay in order, and those of different ones interleave randomly. It injects faults:
// workers and TaskManagers die, subtasks and transactions fail, and cancellations are ignored.
type model struct {
	t      *testing.T
	seed   uint64
	rng    *rand.Rand
	now    time.Time
	timer  time.Time
	g      *Graph
	pool   taskmanagers.Pool
	queues [4][]func() // one per TaskManager, and one for the JobManager
	tms    [3]*modelTM
	faults bool
	steps  int
	log    []string

	terminal JobState
	deploys  int
	cancels  int
	rescaled int
	moved    int
	resets   int
	left     string // TaskManager that the job must leave at the end, or ""
}

type modelTM struct {
	name   string
	up     bool
	life   int
	worker *modelWorker
}

type modelWorker struct {
	id       uint64
	live     map[job.SubtaskID]Execution
	reported map[job.SubtaskID]Status // last status of each subtask
}

const jobManagerQueue = 3 // index in model.queues

func modelGraph(t *testing.T) *job.Graph {
	hash := func(from uint32) []*metapb.Input {
		return []*metapb.Input{{From: from, Distribution: metapb.Distribution_DISTRIBUTION_HASH}}
	}
	g, err := job.NewGraph(&metapb.Plan{Operators: []*metapb.Operator{
		{Uid: "a", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
		{Uid: "a2", Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Inputs: hash(0)},
		{Uid: "b", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE, Parallelism: 1},
	}}, 2)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func newModel(t *testing.T, seed uint64, restart job.RestartPolicy) *model {
	m := &model{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1000, 0), faults: true}
	for i := range m.tms {
		m.tms[i] = &modelTM{name: fmt.Sprintf("tm%d", i)}
		m.join(i)
	}
	cfg := Config{Epoch: 1, Restart: restart, SlotTimeout: 1000 * time.Hour, StateAtRisk: m.stateAtRisk}
	m.g = New(cfg, Start{Graph: modelGraph(t)})
	m.step(Schedule{})
	return m
}

func (m *model) fail(format string, args ...any) {
	m.t.Helper()
	for _, line := range m.log[max(0, len(m.log)-60):] {
		m.t.Log(line)
	}
	m.t.Fatalf("seed %d: %s", m.seed, fmt.Sprintf(format, args...))
}

func (m *model) join(i int) {
	m.tms[i].up = true
	m.pool.Add(m.tms[i].name, 1)
	m.grants()
}

func (m *model) index(name string) int {
	for i, tm := range m.tms {
		if tm.name == name {
			return i
		}
	}
	m.fail("no TaskManager %q", name)
	return 0
}

func (m *model) grants() {
	for _, g := range m.pool.Grants() {
		m.queues[jobManagerQueue] = append(m.queues[jobManagerQueue], func() {
			m.step(SlotsGranted{g.Number, g.TaskManagers, g.Free, g.Leave, g.Room, g.LeaveBy, g.Copies, g.NoSlot})
		})
	}
}

// send queues a message to the named TaskManager; the function do simulates its arrival. The
// message is dropped if the TaskManager dies first.
func (m *model) send(name string, do func(i int, tm *modelTM)) {
	i := m.index(name)
	life := m.tms[i].life
	m.queues[i] = append(m.queues[i], func() {
		if tm := m.tms[i]; tm.up && tm.life == life {
			do(i, tm)
		}
	})
}

// reply queues an event from TaskManager i to the graph.
func (m *model) reply(i int, e Event) {
	life := m.tms[i].life
	if s, ok := e.(Status); ok {
		m.tms[i].worker.reported[s.Subtask] = s
	}
	m.queues[i] = append(m.queues[i], func() {
		if m.tms[i].up && m.tms[i].life == life {
			m.step(e)
		}
	})
}

// reset simulates a connection reset: it drops all messages to and from a TaskManager, which then
// registers again.
func (m *model) reset(i int) {
	tm := m.tms[i]
	back := Registered{TaskManager: tm.name}
	if w := tm.worker; w != nil {
		back.Worker = &Worker{TaskManager: tm.name, ID: w.id, Ready: true, Data: tm.name}
		for _, id := range slices.SortedFunc(maps.Keys(w.reported), func(a, b job.SubtaskID) int {
			return strings.Compare(a.String(), b.String())
		}) {
			back.Executions = append(back.Executions, w.reported[id])
		}
	}
	m.queues[i], m.resets = nil, m.resets+1
	m.log = append(m.log, "connection of "+tm.name+" is reset")
	// Sometimes the leader notices the broken connection before the registration.
	if m.rng.IntN(2) == 0 {
		m.reply(i, TaskManagerMissing{tm.name})
	}
	m.reply(i, back)
}

// stateAtRisk holds for every third seed, as long as faults happen.
func (m *model) stateAtRisk() bool { return m.faults && m.seed%3 == 0 }

func (m *model) step(e Event) {
	m.log = append(m.log, fmt.Sprintf("%v <- %T%+v", m.now.Sub(time.Unix(1000, 0)), e, e))
	before, _ := m.g.State()
	running := slices.DeleteFunc(slices.Clone(m.g.regions), func(r *region) bool { return r.phase != regionRunning })
	effects := m.g.Step(m.now, e, nil)
	_, checkpointed := e.(RescaleNow)
	_, skips := e.(RestartNow) // only a region that fails anyway
	stopped := slices.ContainsFunc(running, func(r *region) bool { return r.phase != regionRunning && r.planned })
	if stopped && m.stateAtRisk() && !checkpointed && !skips {
		m.fail("I53: a running region is stopped without a checkpoint, although its state is at risk")
	}
	for _, effect := range effects {
		m.log = append(m.log, fmt.Sprintf("      -> %T%+v", effect, effect))
		m.carryOut(effect)
	}
	if after, _ := m.g.State(); before.Terminal() && after != before {
		m.fail("I6: %v was terminal and is now %v", before, after)
	}
}

func (m *model) chance(n int) bool { return m.faults && m.rng.IntN(n) == 0 }

func (m *model) carryOut(effect Effect) {
	respond := func(e Event) { m.queues[jobManagerQueue] = append(m.queues[jobManagerQueue], func() { m.step(e) }) }
	switch e := effect.(type) {
	case RequestSlots:
		m.pool.Request("job", e.Number, e.N, e.Have, e.Wanted)
		m.grants()
	case ReleaseSlots:
		m.pool.Release("job")
	case StartWorker:
		m.send(e.TaskManager, func(i int, tm *modelTM) {
			if m.chance(8) {
				m.reply(i, WorkerExited{TaskManager: tm.name, ID: e.ID, Reason: "did not start"})
				return
			}
			tm.worker = &modelWorker{e.ID, map[job.SubtaskID]Execution{}, map[job.SubtaskID]Status{}}
			m.reply(i, WorkerStarted{Worker{TaskManager: tm.name, ID: e.ID, Data: tm.name}})
		})
	case StopWorker:
		m.send(e.TaskManager, func(i int, tm *modelTM) {
			if tm.worker != nil && tm.worker.id == e.ID {
				m.exit(i, "stopped")
			}
		})
	case RestoreSnapshot:
		respond(SnapshotReady{Number: e.Number})
	case PersistIncarnation:
		if m.chance(10) {
			respond(IncarnationPersisted{Number: e.Number, Problem: "unknown result"})
		} else {
			respond(IncarnationPersisted{Number: e.Number})
		}
	case Deploy:
		m.deploy(e)
	case Confirm:
		for _, x := range e.Executions {
			m.send(x.TaskManager, func(i int, tm *modelTM) {
				// Sometimes omit the confirmation, so that the graph has to time out.
				if tm.worker != nil && !m.chance(8) {
					m.reply(i, Confirmed{tm.name, x.Incarnation})
				}
			})
		}
	case CancelAttempts:
		m.cancels++
		m.send(e.TaskManager, func(i int, tm *modelTM) { m.cancel(i, e) })
	case RescaleReady: // in production the JobMaster takes a checkpoint first
		respond(RescaleNow{})
	case Rescaled:
		m.rescaled++
		if got, want := m.g.Job().Slots(), len(m.g.slots); got != want {
			m.fail("rescaled to %d slots, the graph has %d", want, got)
		}
	case SetTimer:
		m.timer = e.At
	case JobTerminal:
		respond(ResultPersisted{e.State})
		m.terminal = e.State
	}
}

func (m *model) deploy(e Deploy) {
	m.deploys++
	for _, x := range e.Executions {
		for _, tm := range m.tms {
			if tm.worker != nil {
				if old, live := tm.worker.live[x.Subtask]; live {
					m.fail("I2: %v is deployed as %v while %v lives on %s", x.Subtask, x.Attempt, old.Attempt, tm.name)
				}
			}
		}
		m.send(x.TaskManager, func(i int, tm *modelTM) {
			if tm.worker == nil || tm.worker.id != x.Worker {
				return
			}
			tm.worker.live[x.Subtask] = x
			for _, state := range []ExecutionState{Initializing, TaskRunning} {
				if m.chance(40) {
					delete(tm.worker.live, x.Subtask)
					m.reply(i, Status{Execution: x.Execution, State: TaskFailed, Failure: "user code"})
					return
				}
				m.reply(i, Status{Execution: x.Execution, State: state})
			}
		})
	}
}

func (m *model) cancel(i int, e CancelAttempts) {
	w := m.tms[i].worker
	if w == nil {
		return
	}
	if m.chance(5) {
		m.exit(i, "killed: a cancel was ignored for 2s")
		return
	}
	for _, s := range m.g.Job().Subtasks() {
		if x, live := w.live[s]; live && x.Attempt == e.Attempt && x.Incarnation == e.Incarnation {
			delete(w.live, s)
			m.reply(i, Status{Execution: x.Execution, State: TaskCanceled})
		}
	}
}

// exit ends the worker process of a TaskManager.
func (m *model) exit(i int, reason string) {
	tm := m.tms[i]
	if tm.worker == nil {
		return
	}
	id := tm.worker.id
	tm.worker = nil
	m.reply(i, WorkerExited{TaskManager: tm.name, ID: id, Reason: reason})
}

func (m *model) fault() {
	i := m.rng.IntN(len(m.tms))
	tm := m.tms[i]
	switch m.rng.IntN(12) {
	case 10, 11:
		if tm.up {
			m.reset(i)
		}
	case 8, 9: // give the TaskManager a random standing
		m.place(tm.name, taskmanagers.Standing(m.rng.IntN(3)))
	case 6, 7:
		p := make([]*metapb.VertexParallelism, len(m.g.graph.Vertices))
		for v := range p {
			p[v] = &metapb.VertexParallelism{Vertex: uint32(v), Parallelism: uint32(1 + m.rng.IntN(3))}
		}
		g, err := job.NewGraphOf(m.g.graph.Plan, p)
		if err != nil {
			m.t.Fatal(err)
		}
		m.step(Rescale{Graph: g, Fewer: m.rng.IntN(2) == 0})
	case 0, 1:
		m.exit(i, "signal: killed")
	case 2:
		if !tm.up {
			m.join(i)
			return
		}
		tm.up, tm.worker = false, nil
		tm.life++
		m.pool.Remove(tm.name)
		m.queues[jobManagerQueue] = append(m.queues[jobManagerQueue], func() {
			m.step(TaskManagerLost{TaskManager: tm.name, Reason: "connection closed"})
		})
		m.grants()
	case 3:
		if w := tm.worker; w != nil {
			for _, s := range m.g.Job().Subtasks() {
				if x, live := w.live[s]; live {
					delete(w.live, s)
					m.reply(i, Status{Execution: x.Execution, State: TaskFailed, Failure: "user code"})
					return
				}
			}
		}
	case 4:
		if m.rng.IntN(3) == 0 {
			m.step(RestartNow{m.rng.IntN(len(m.g.regions)), "a record is skipped"})
			return
		}
		m.step(FailRegions{Reason: "too many checkpoints failed"})
	case 5: // deliver a stale event
		switch s := m.g.Job().Subtasks()[m.rng.IntN(len(m.g.Job().Subtasks()))]; m.rng.IntN(4) {
		case 0:
			m.step(Status{
				Execution: job.Execution{Subtask: s, Attempt: job.Attempt{Epoch: 1}}, State: TaskFailed, Fatal: true,
			})
		case 1:
			m.step(WorkerExited{TaskManager: tm.name, ID: 0, Reason: "stale", UserError: true})
		case 2:
			m.step(SlotsGranted{Number: 0, TaskManagers: []string{tm.name, tm.name}})
		case 3:
			m.step(WorkerStarted{Worker{TaskManager: tm.name, ID: 0}})
		}
	}
}

func (m *model) place(name string, st taskmanagers.Standing) {
	m.pool.Place(taskmanagers.Place{TaskManager: name, Standing: st})
	m.grants()
}

// openAll sets the standing of all TaskManagers to Open.
func (m *model) openAll() {
	for _, tm := range m.tms {
		m.place(tm.name, taskmanagers.Open)
	}
}

// slotsOn returns the number of slots that the job has on a TaskManager.
func (m *model) slotsOn(name string) (n int) {
	for _, s := range m.g.slots {
		if s.TaskManager == name {
			n++
		}
	}
	return n
}

// turn delivers one message. If no message is queued, it advances the clock to the graph's timer
// instead. It returns false if there is neither a message nor a timer.
func (m *model) turn() bool {
	m.steps++
	var ready []int
	for i, q := range m.queues {
		if len(q) > 0 {
			ready = append(ready, i)
		}
	}
	if len(ready) == 0 {
		if m.timer.IsZero() {
			return false
		}
		if m.faults && m.timer.Sub(m.now) > time.Hour {
			return true // skip the slot timeout, so that another fault happens first
		}
		m.now, m.timer = m.timer, time.Time{}
		m.step(Tick{})
		return true
	}
	i := ready[m.rng.IntN(len(ready))]
	do := m.queues[i][0]
	m.queues[i] = m.queues[i][1:]
	m.now = m.now.Add(time.Duration(m.rng.IntN(50)) * time.Millisecond)
	do()
	return true
}

func (m *model) allRunning() bool {
	for _, s := range m.g.Job().Subtasks() {
		if x, _ := m.g.Execution(s); x.State != TaskRunning {
			return false
		}
	}
	return true
}

// play injects random faults, then heals the cluster and checks that the job recovers.
func (m *model) play() {
	for range 60 + m.rng.IntN(200) {
		if m.rng.IntN(12) == 0 {
			m.fault()
		}
		m.turn()
	}
	m.faults = false
	for i, tm := range m.tms {
		if !tm.up {
			m.join(i)
		}
	}
	if i := m.rng.IntN(2 * len(m.tms)); i < len(m.tms) {
		m.left = m.tms[i].name
		m.moved = m.slotsOn(m.left)
	}
	for _, tm := range m.tms {
		st := taskmanagers.Open
		if tm.name == m.left {
			// The graph may not know yet that it has lost its slot there.
			slotless := m.moved == 0 || len(m.queues[jobManagerQueue]) > 0
			if st = taskmanagers.Avoided + taskmanagers.Standing(m.rng.IntN(2)); slotless && m.g.wanted.Slots() == 3 {
				// The job needs all three slots, so closing a TaskManager would block it forever.
				st = taskmanagers.Avoided
			}
		}
		m.place(tm.name, st)
	}
	// Run until the job is stable and has moved off the TaskManager m.left. A job that uses all
	// three slots cannot move, so don't wait for that.
	for !m.allRunning() || m.g.change.phase != rescaleNone || len(m.g.slots) < 3 && m.slotsOn(m.left) > 0 {
		if !m.turn() {
			m.fail("nothing happens and the job does not run; it is %v", m.g.state)
		}
		if m.steps > 5000 {
			m.fail("the job does not run after %d steps", m.steps)
		}
	}
	for _, q := range m.queues {
		for len(q) > 0 { // deliver the remaining messages, so that graph and pool agree
			m.turn()
			q = m.queues[jobManagerQueue]
		}
	}
	if !m.allRunning() || m.g.change.phase != rescaleNone {
		return // a late message caused a failure or a rescale
	}
	for _, g := range m.pool.Grants() {
		m.fail("the pool has a new grant although nothing changed: %+v", g)
	}
	m.openAll()
	if free, want := m.pool.Free(), 3-len(m.g.slots); free != want {
		m.fail("%d slots are free, want %d: the pool and the graph disagree", free, want)
	}
	for i, tm := range m.tms {
		has := m.slotsOn(tm.name)
		if free := m.pool.FreeOn(tm.name); free != 1-has {
			m.fail("%d slots are free on %s, where the graph has %d (slots %v)", free, m.tms[i].name, has, m.g.slots)
		}
	}
	if m.g.state != Running {
		m.fail("everything runs and the job is %v", m.g.state)
	}
	for _, s := range m.g.Job().Subtasks() {
		x, _ := m.g.Execution(s)
		w := m.tms[m.index(x.TaskManager)].worker
		// Skip workers that died so recently that the graph has not been notified.
		if w != nil && w.id == x.Worker && w.live[s].Attempt != x.Attempt {
			m.fail("%v runs as %v in the graph, but the worker has %+v", s, x.Attempt, w.live[s])
		}
	}
}

// TestModel checks, for many seeds, that the job recovers from random faults, never has two live
// attempts of a subtask (I2), and releases all slots when it is cancelled.
func TestModel(t *testing.T) {
	policy := job.DefaultRestart
	deploys, cancels, rescaled, moved, resets := 0, 0, 0, 0, 0
	for seed := range uint64(1000) {
		m := newModel(t, seed, policy)
		m.play()
		for _, tm := range m.tms {
			if tm.worker == nil {
				continue
			}
			for s, x := range tm.worker.live {
				if now, _ := m.g.Execution(s); now.Attempt != x.Attempt {
					m.fail("I2: %v of %v lives beside %v", s, x.Attempt, now.Attempt)
				}
			}
		}
		deploys, cancels, rescaled, moved, resets = deploys+m.deploys, cancels+m.cancels, rescaled+m.rescaled,
			moved+m.moved, resets+m.resets
		m.step(CancelJob{})
		for m.g.state != Canceled {
			if !m.turn() || m.steps > 6000 {
				m.fail("the job is not cancelled but %v", m.g.state)
			}
		}
		m.openAll()
		if free := m.pool.Free(); free != 3 {
			m.fail("%d of 3 slots are free at the end", free)
		}
	}
	if deploys < 3000 || cancels < 1000 || rescaled < 500 || moved < 100 || resets < 1000 {
		t.Errorf("only %d deployments, %d cancels, %d rescales, %d moves and %d resets", deploys, cancels, rescaled,
			moved, resets)
	}
}

// TestModelCancel checks that a job which is cancelled at a random point, amid random faults, ends
// as CANCELED and releases all slots and workers.
func TestModelCancel(t *testing.T) {
	for seed := range testsize.Seeds(uint64(1000)) {
		m := newModel(t, seed, job.DefaultRestart)
		at := m.rng.IntN(150)
		for i := range 200 {
			if i == at {
				m.step(CancelJob{})
			}
			if m.rng.IntN(12) == 0 {
				m.fault()
			}
			m.turn()
		}
		m.faults = false
		for i, tm := range m.tms {
			if !tm.up {
				m.join(i)
			}
		}
		for m.turn() && m.steps < 5000 {
		}
		if m.g.state != Canceled || m.terminal != Canceled {
			m.fail("the job was cancelled, its result is %v and it is %v", m.terminal, m.g.state)
		}
		m.openAll()
		if free := m.pool.Free(); free != 3 {
			m.fail("%d of 3 slots are free at the end", free)
		}
		for _, tm := range m.tms {
			if tm.worker != nil {
				m.fail("worker %d still runs on %s", tm.worker.id, tm.name)
			}
		}
	}
}

// TestModelGivesUp checks that a job whose restart strategy is NoRestart ends as FAILED when it
// loses workers.
func TestModelGivesUp(t *testing.T) {
	for seed := range uint64(200) {
		m := newModel(t, seed, job.RestartPolicy{Kind: job.NoRestart})
		m.faults = false
		for !m.allRunning() {
			m.turn()
		}
		m.exit(0, "signal: killed")
		m.exit(1, "signal: killed")
		m.exit(2, "signal: killed")
		for m.g.state != Failed {
			if !m.turn() || m.steps > 2000 {
				m.fail("the job is not failed but %v", m.g.state)
			}
		}
		for m.turn() && m.steps < 3000 {
		}
		if m.terminal != Failed || m.g.state != Failed {
			m.fail("the job ended %v and is %v", m.terminal, m.g.state)
		}
	}
}

// TestOtherRegionKeepsRunning checks that the loss of a worker restarts only the regions that ran
// in it (I32).
func TestOtherRegionKeepsRunning(t *testing.T) {
	m := newModel(t, 1, job.DefaultRestart)
	m.faults = false
	for !m.allRunning() {
		m.turn()
	}
	b := job.SubtaskID{Vertex: 2}
	before, _ := m.g.Execution(b)
	a1, _ := m.g.Execution(job.SubtaskID{Vertex: 0, Index: 1})
	if a1.TaskManager == before.TaskManager {
		t.Fatal("both slots are on one TaskManager")
	}
	m.exit(m.index(a1.TaskManager), "signal: killed")
	m.turn()
	for !m.allRunning() {
		m.turn()
		if x, _ := m.g.Execution(b); x != before {
			m.fail("I32: %v was %+v and is %+v", b, before, x)
		}
	}
	if a, _ := m.g.Execution(job.SubtaskID{}); a.Incarnation <= before.Incarnation {
		t.Errorf("region a still runs incarnation %d", a.Incarnation)
	}
}
