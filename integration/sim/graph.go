package main

import (
	"maps"
	"slices"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// carryOutGraph executes an effect of the execution graph.
func (l *leader) carryOutGraph(f execgraph.Effect) {
	switch f := f.(type) {
	case execgraph.RequestSlots:
		l.requestSlots(f)
	case execgraph.ReleaseSlots:
		l.fromMaster.send("slots are released", func() {
			l.pool.Release(thisJob)
			l.grant()
		})
	case execgraph.StartWorker:
		l.command(f.TaskManager, "start a worker", func(k *taskManager) { k.startWorker(f.ID, f.Slots) })
	case execgraph.ShrinkWorker:
		l.command(f.TaskManager, "shrink a worker", func(k *taskManager) {
			if k.worker != nil {
				k.worker.slots = 0
			}
		})
	case execgraph.StopWorker:
		l.command(f.TaskManager, "stop a worker", func(k *taskManager) { k.stopWorker(f.ID, f.Reason) })
	case execgraph.RestoreSnapshot:
		if l.w.Mutant == RestoreEarly && l.core.Snapshot().Subtasks != nil {
			l.send(execgraph.SnapshotReady{Number: f.Number})
		}
	case execgraph.TakenOver:
		l.takenOver(f)
	case execgraph.Confirm:
		l.confirm(f)
	case execgraph.CancelAttempts:
		l.cancel(f)
	case execgraph.SetTimer:
		l.wake(&l.graphTimer, f.At, func() { l.send(execgraph.Tick{}) })
	case execgraph.RescalePreloads:
		l.watchPreload(f)
	case execgraph.RegionFailed:
		if l.checkFailure(f); l.copies.harmless[f.Failure.Cause] {
			l.w.fail("I63", "a region fails because a worker with only copies has ended: %s", f.Failure.Cause)
		}
	case execgraph.JobTerminal:
		if s := l.w.store; f.State != execgraph.Canceled && !s.everDamaged(s.newest()) && l.epoch == s.epoch {
			l.w.fail("I11", "the job has failed: %s", f.Failure.Cause)
		}
	}
}

// putIncarnation persists a deployment.
func (s *store) putIncarnation(inc *metapb.Incarnation) {
	switch restored, newest := stream.CheckpointID(inc.Restored.GetCheckpointId()), s.newest(); {
	case inc.Number <= s.deployment.GetNumber() && s.deployment.LeaderEpoch == inc.LeaderEpoch: // a retry
		return
	case restored != newest:
		s.w.fail("I5", "checkpoint %d is restored, the newest is %d", restored, newest)
	case s.result != nil:
		s.w.fail("I6", "incarnation %d of a job that is %s", inc.Number, s.result.State)
	}
	if s.deployment != nil && s.deployment.Vertices[countVertex].Parallelism != inc.Vertices[countVertex].Parallelism {
		s.w.Rescales++
	}
	s.deployment, s.incarnation = inc, job.Incarnation(inc.Number)
}

// deploy sends the new attempts to their workers.
func (l *leader) deploy(f jobcore.Deploy) {
	w, g, from := l.w, l.graph.Job(), l.core.Snapshot().Pointer
	w.Restores++
	switch {
	case from.GetTerminal() && stream.BarrierKind(from.Kind) == stream.StopBarrier:
		w.StopRestores++
	case from.GetTerminal():
		w.TerminalRestores++
	}
	l.checkDeployment(f)
	l.useCopies(f)
	if l.deployedAt = w.now; f.Diagnosis.Careful {
		w.CarefulReplays++
		l.reportProgress(w.now)
	}
	w.fabric[f.Incarnation] = map[edge]*channel{}
	parts := map[job.SubtaskID]restore.Subtask{}
	for _, p := range l.core.Snapshot().Subtasks {
		parts[p.ID] = p
	}
	slots, locations := l.graph.Slots(), l.locations()
	for _, name := range slices.Sorted(maps.Keys(slots)) {
		l.command(name, "deploy", func(k *taskManager) {
			if k.worker != nil {
				k.worker.slots = slots[name]
			}
			for _, x := range f.Executions {
				if x.TaskManager == name {
					k.deploy(x.Execution, deployment{
						g, parts[x.Subtask], from, w.fabric[f.Incarnation], f.Skips, f.Diagnosis.Careful, locations,
					})
				}
			}
		})
	}
}

// cancel tells a worker to cancel attempts.
func (l *leader) cancel(f execgraph.CancelAttempts) {
	l.command(f.TaskManager, "cancel", func(k *taskManager) { k.cancel(f) })
	if l.w.Mutant != CancelIsEnd {
		return
	}
	for _, id := range l.graph.Job().Subtasks() {
		if x, _ := l.graph.Execution(id); x.TaskManager == f.TaskManager && x.Incarnation == f.Incarnation {
			l.send(execgraph.Status{Execution: x.Execution, State: execgraph.TaskCanceled})
		}
	}
}

func (l *leader) workerExited(e execgraph.WorkerExited) {
	l.workerLostOn(e)
	l.noteCopyExit(e)
	l.send(e)
}

// workerLostOn tells the dispatcher about a worker exit, if it was unexpected.
func (l *leader) workerLostOn(e execgraph.WorkerExited) {
	if l.runsJob() {
		if mine, ok := l.graph.WorkerOn(e.TaskManager); ok && mine.ID == e.ID && len(e.Stuck) == 0 {
			l.placeLater(taskmanagers.Failed{TaskManager: e.TaskManager, Job: thisJob})
		}
	}
}

// executionOf returns the current execution of a subtask.
func (l *leader) executionOf(id job.SubtaskID) job.Execution {
	x, _ := l.graph.Execution(id)
	return x.Execution
}

// checkDeployment checks that a region is deployed as a whole, and only when none of its old
// subtasks still runs in the job's workers (I2).
func (l *leader) checkDeployment(f jobcore.Deploy) {
	w := l.w
	region := regionOf(f.Executions[0].Subtask)
	counts := l.graph.Job().Vertices[job.VertexID(region)*verticesPerRegion+countVertex].Parallelism
	if n := sources + counts + sinks; len(f.Executions) != n {
		w.fail("I2", "incarnation %d starts %d of %d subtasks", f.Incarnation, len(f.Executions), n)
	}
	for _, k := range w.hosts {
		mine, ok := l.graph.WorkerOn(k.name)
		if !ok || k.worker == nil || k.worker.id != mine.ID || l.epoch != w.store.epoch {
			continue
		}
		for _, s := range k.worker.subtasks {
			if !s.gone && regionOf(s.execution.Subtask) == region {
				w.fail("I2", "incarnation %d starts while %v lives on %s", f.Incarnation, s, k.name)
			}
		}
	}
}
