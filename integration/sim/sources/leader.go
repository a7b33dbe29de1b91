package sources

import (
	"math"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/barriercore"
)

// leader is the shell of the coordinator. Its stores never fail: the simulation of a job covers that.
type leader struct {
	w           *world
	config      coordinator.Config
	coordinator *coordinator.Coordinator
	timer       time.Time

	// Persisted.
	epoch       uint64
	incarnation job.Incarnation
	graph       *job.Graph
	executions  []job.Execution
	reserved    stream.CheckpointID
	newestID    stream.CheckpointID
	newest      coordinator.Completed
	snapshots   map[stream.CheckpointID]*snapshot
}

func (l *leader) start(w *world) {
	l.w = w
	l.config = coordinator.Config{
		Interval: time.Duration(w.rng.IntN(4)) * 100 * time.Millisecond, Timeout: 20 * time.Second,
		Alignment: coordinator.Alignment(w.rng.IntN(2)), TolerableFailures: math.MaxInt32,
	}
	l.snapshots = map[stream.CheckpointID]*snapshot{0: w.input.initial}
	l.takeOver()
	l.restart()
}

// takeOver replaces the coordinator, which adopts the running subtasks.
func (l *leader) takeOver() {
	for _, s := range l.w.subtasks {
		s.stepBarriers(barriercore.Event{Kind: barriercore.LeaderLost})
	}
	l.epoch++
	l.coordinator = coordinator.New(l.config, coordinator.Identity{Epoch: l.epoch})
	e := coordinator.TookOver{Reserved: l.reserved, Incarnation: l.incarnation}
	if l.newestID > 0 {
		e.Completed = append(e.Completed, l.newest)
	}
	l.step(e)
	if l.graph != nil {
		l.step(coordinator.Adopted{Graph: l.graph, Executions: l.executions})
		l.command(l.executions, func(*subtask) {})
	}
}

// restart restores the newest checkpoint with a random parallelism.
func (l *leader) restart() {
	w := l.w
	l.step(coordinator.AttemptsLost{Executions: l.executions})
	graph, err := job.NewGraph(plan(), 1+w.rng.IntN(3))
	if err != nil {
		panic("weir: BUG: " + err.Error())
	}
	l.graph = graph
	l.incarnation++
	l.executions = nil
	for _, id := range graph.Subtasks() {
		attempt := job.Attempt{Epoch: l.epoch, N: uint32(l.incarnation)}
		l.executions = append(l.executions, job.Execution{Subtask: id, Attempt: attempt, Incarnation: l.incarnation})
	}
	l.step(coordinator.Deployed{Graph: graph, Executions: l.executions, Restored: l.newestID})
	w.deploy(l.snapshots[l.newestID])
	for _, x := range l.executions {
		l.step(coordinator.SubtaskRunning{Execution: x})
	}
}

func (l *leader) tick() {
	if !l.timer.IsZero() && !l.w.now().Before(l.timer) {
		l.timer = time.Time{}
		l.step(coordinator.Tick{})
	}
}

func (l *leader) step(e coordinator.Event) {
	var results []coordinator.Event
	for _, effect := range l.coordinator.Step(l.w.now(), e, nil) {
		switch f := effect.(type) {
		case coordinator.SetTimer:
			l.timer = f.At
		case coordinator.ReserveIDs:
			l.reserved = f.UpTo
			results = append(results, coordinator.IDsReserved{UpTo: f.UpTo, Outcome: coordinator.OK})
		case coordinator.Trigger:
			l.trigger(f)
		case coordinator.Abort:
			abort := barriercore.Event{Kind: barriercore.Aborted, First: f.First, ID: f.Last}
			l.command(f.To, func(s *subtask) { s.stepBarriers(abort) })
		case coordinator.WriteMetadata:
			l.newest.Metadata = f.Metadata
			results = append(results, coordinator.MetadataWritten{ID: f.ID, Outcome: coordinator.OK})
		case coordinator.CommitPointer:
			l.newestID = f.ID
			l.newest.Pointer = f.Pointer
			l.w.checkSnapshot(l.snapshots[f.ID], f.Pointer.Terminal)
			results = append(results, coordinator.PointerCommitted{ID: f.ID, Outcome: coordinator.OK})
		case coordinator.DeletePointers:
			results = append(results, coordinator.PointersDeleted{IDs: f.IDs, Outcome: coordinator.OK})
		case coordinator.NotifyCompleted:
			l.command(f.To, func(s *subtask) { s.completed(f) })
			l.w.finished = l.w.finished || f.Terminal // the end of an earlier phase may be announced later
		}
	}
	for _, result := range results {
		l.step(result)
	}
}

func (l *leader) trigger(f coordinator.Trigger) {
	if l.w.mutant == ClosingOvertakes && f.Barrier.ClosesPhase {
		f.Barrier.Unaligned = true
	}
	l.snapshots[f.Barrier.ID] = new(snapshot)
	l.command(f.Roots, func(s *subtask) {
		s.stepBarriers(barriercore.Event{Kind: barriercore.BarrierInjected, Barrier: f.Barrier})
	})
}

// command sends a command to each of the executions, which shows them that there is a leader. It has no
// effect after a restart.
func (l *leader) command(to []job.Execution, do func(*subtask)) {
	for _, x := range to {
		l.w.send(func() {
			if i := slices.Index(l.executions, x); i >= 0 {
				l.w.subtasks[i].stepBarriers(barriercore.Event{Kind: barriercore.LeaderFound})
				do(l.w.subtasks[i])
			}
		})
	}
}
