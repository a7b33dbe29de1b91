package main

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/jobmanager/preload"
	"github.com/weirstream/weir/jobmanager/storecheck"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/barriercore"
)

// leader models a leading JobManager: its dispatcher and the job's JobMaster, which executes the
// effects of the job's core.
type leader struct {
	w          *world
	epoch      uint64
	jobManager int // index in world.jobManagers
	dead       bool
	paused     time.Duration // the process is frozen until this time
	armed      int           // crash points until it crashes; 0 = never
	deposed    *leader       // the previous leader, which may still believe that it leads
	dispatcher

	core          *jobcore.Core
	metadata      *ha.JobState             // the core's
	graph         *execgraph.Graph         // the core's
	coordinator   *coordinator.Coordinator // the core's; nil once the job is cleaned up
	transactions  []transaction            // queued transactions, committed in order
	skips         []*metapb.Skip           // those that are known to be persisted
	rescaleAt     time.Duration            // when the last rescale asked for its checkpoint
	abortedCopies []string                 // by trigger id
	deployedAt    time.Duration
	preloadWatch  preloadWatch
	copies        copyWatch

	graphTimer, coordinatorTimer, storeTimer int

	incident      int    // the last one that the execution graph has counted
	incidentCause string // the injected cause of its first failure, or ""

	triggered   stream.CheckpointID // the last triggered checkpoint
	acked       map[stream.CheckpointID][]string
	knownDamage []string // the damaged files that the leader has learned of
}

// lead elects a new leader without notifying the current one. Writes that the current leader has
// sent still arrive, and are valid until the election is over.
func (w *world) lead() {
	l := &leader{w: w, deposed: w.leader, acked: map[stream.CheckpointID][]string{}}
	l.copies = copyWatch{sent: map[string][]int{}, harmless: map[string]bool{}}
	if old := w.leader; old != nil {
		if !old.leads() {
			l.deposed = old.deposed
		}
		old.deposed = nil
		l.jobManager = (old.jobManager + 1) % len(w.jobManagers)
	}
	w.leader = l
	w.after(w.between(0, 6), "a leader is elected", func() {
		if w.leader != l || l.dead {
			return
		}
		w.store.epoch++
		l.epoch = w.store.epoch
		l.openDispatcher()
		l.openMaster()
		l.send(storecheck.Tick{})
		l.after(w.between(1, 8), fmt.Sprintf("leader %d has read the checkpoints", l.epoch), l.takeOver)
	})
	for _, k := range w.hosts {
		k.seek()
	}
}

// leads reports whether l has been elected and is alive. It may have been deposed without noticing.
func (l *leader) leads() bool { return !l.dead && l.epoch > 0 }

// runsJob reports whether l has taken over the job and still runs it.
func (l *leader) runsJob() bool { return !l.gone() && l.core.TakenOver() }

func (l *leader) gone() bool {
	return l.dead || l.coordinator == nil || l.coordinator.Phase() == coordinator.PhaseStopped
}

// openMaster creates the job's JobMaster from the persisted state.
func (l *leader) openMaster() {
	w, s := l.w, l.w.store
	if s.cleaned {
		return
	}
	l.metadata, l.skips = s.metadata(), slices.Clone(s.skips)
	for _, d := range s.integrity.GetDamaged() {
		l.knownDamage = append(l.knownDamage, d.Path)
	}
	switch m, n := l.metadata, len(l.metadata.Pointers); {
	case w.Mutant == ForgetReservation:
		m.CheckpointID = 0
	case w.Mutant == RestoreOlder && n > 1:
		m.Pointers = m.Pointers[:n-1]
	case w.Mutant == RunAgain:
		m.Result = nil
	case w.Mutant == ForgetPromises:
		m.Operations = nil
	case w.Mutant == ForgetDamage:
		m.Statistics = nil
	}
	var err error
	if l.core, err = jobcore.New(w.clock(), jobcore.Config{
		ClusterID: "sim", Plan: w.plan, Settings: w.settings(), KeptOperations: keptOperations,
		Graph: execgraph.Config{
			Epoch: l.epoch, WorkerIDs: l.epoch << 40, CancelGrace: w.cancelGrace, SlotTimeout: time.Hour,
			ConfirmTimeout: w.reportWindow, CopiesPause: w.copiesPause,
		},
		MaxSlots: func() int { return w.slots }, Skips: func() []*metapb.Skip { return l.skips },
		Open: l.pool.Offers, StallTimeout: w.stallTimeout, MayStepDown: func() bool { return true },
	}, l.metadata); err != nil {
		panic(err)
	}
	l.graph, l.coordinator = l.core.Graph, l.core.Coordinator
}

// settings returns the job's settings. Some of them differ from leader to leader.
func (w *world) settings() submission.Settings {
	if w.liveness != nil {
		return w.defaultSettings()
	}
	return submission.Settings{
		Parallelism: w.parallelism, SlotWait: 10 * time.Millisecond, SkipsPerHour: w.skipsPerHour, Fallback: "ask",
		StandbyCopies: w.hasCopies(),
		Checkpoint: coordinator.Config{
			Interval: 20 * time.Millisecond, Timeout: 60 * time.Millisecond, MinPause: w.pause(), Concurrent: w.concurrent,
			TolerableFailures: w.rng.IntN(coordinator.DefaultTolerableFailures + 1), Retained: w.retained,
			IDBatch: 1 + w.rng.IntN(4), OrphansAfter: 15 * time.Millisecond, VerifyInterval: 25 * time.Millisecond,
			Alignment: w.alignment, AlignmentTimeout: w.alignmentTimeout,
			CostlyWrites: w.chance(0.5), LocalFolder: w.Mutant != IgnoreFolder,
		},
		Restart: job.RestartPolicy{
			Kind: job.ExponentialDelay, Initial: time.Millisecond, Max: 8 * time.Millisecond, Multiplier: 1.5,
			ResetAfter: time.Hour,
		},
	}
}

// takeOver reads the job's checkpoints from the store and starts the core.
func (l *leader) takeOver() {
	switch w := l.w; {
	case l.gone():
	case w.store.unmounted(), max(l.mount().hangs, l.mount().fails) > w.now && len(l.metadata.Pointers) > 0:
		l.after(w.stretched(1, 8), "the checkpoints are read again", l.takeOver)
	default:
		l.send(jobcore.Loaded{Completed: w.store.read(l.metadata.Pointers)})
		if l.core.Careful() && (w.phased() || w.liveness != nil) { // in other runs, the end of the input ends an adopted replay
			l.reportProgress(l.deployedAt)
		}
		if w.Mutant == AdoptInPart {
			l.after(w.reportWindow/2, "subtasks that are gone start again by themselves", l.adoptInPart)
		}
	}
}

// receive handles a message from a subtask to the coordinator.
func (l *leader) receive(e coordinator.Event) {
	if l.paused > l.w.now {
		l.after(0, fmt.Sprintf("leader %d receives %T", l.epoch, e), func() { l.receive(e) })
		return
	}
	if l.gone() {
		return
	}
	if a, ok := e.(coordinator.Acked); ok {
		x := l.executionOf(a.Execution.Subtask)
		if x != a.Execution {
			l.w.LateAcks++
		}
		if l.w.Mutant == LateAcks && a.ID < l.triggered {
			a.ID, a.Execution = l.triggered, x
			e = a
		}
		for _, op := range a.Operators {
			for _, run := range op.Subtasks[0].Runs {
				if run.FirstAck == uint64(a.ID) {
					l.acked[a.ID] = append(l.acked[a.ID], run.Id)
				}
			}
		}
	}
	l.send(e)
}

// send queues an event for the job's core.
func (l *leader) send(e jobcore.Event) {
	if l.gone() {
		return
	}
	if l.core.Idle() {
		l.w.busy = append(l.w.busy, l)
	}
	l.core.Send(e)
}

// settle passes the queued events to the core and executes the effects, until the queue is empty.
func (l *leader) settle() {
	defer func() {
		if r := recover(); r != nil {
			l.w.fail("BUG", "%v", r)
		}
	}()
	for !l.core.Idle() && !l.gone() {
		for _, effect := range l.core.Step(l.w.clock()) {
			if l.crashPoint() {
				return
			}
			l.w.trace(fmt.Sprintf("leader %d: %T", l.epoch, effect))
			switch f := effect.(type) {
			case execgraph.Effect:
				l.carryOutGraph(f)
			case coordinator.Effect:
				l.carryOut(f)
			case storecheck.Effect:
				l.carryOutStores(f)
			case preload.Effect:
				l.carryOutPreload(f)
			case jobcore.Preload:
				l.preload(f)
			case taskmanagers.PlacementEvent:
				l.placeLater(f)
			case operations.Copy:
				l.copy(f)
			case operations.AbortCopy:
				l.abortedCopies = append(l.abortedCopies, f.Trigger)
			case operations.Respond:
				l.w.checkResponse(f)
			case operations.TakeCheckpoint:
				if f.Wanted.Restart {
					l.rescaleAt = l.w.now
				}
			case operations.RescaleNow:
				l.checkRescale()
			case jobcore.Write:
				l.persist(f)
			case jobcore.Deploy:
				l.deploy(f)
			case jobcore.CleanUp:
				l.close(f.Folder)
			}
		}
	}
}

// request simulates an asynchronous store request: do runs after a delay, and then receives the
// result after another. Once the request is sent, it is applied even if the leader dies.
func request[T any](l *leader, after time.Duration, what string, do func() T, then func(T)) {
	w := l.w
	l.after(after+w.between(0, 1), fmt.Sprintf("leader %d: %s", l.epoch, what), func() {
		if l.dead {
			return
		}
		w.after(w.between(0, 2), what, func() {
			result := do()
			l.after(w.between(0, 2), "done: "+what, func() {
				if !l.gone() {
					then(result)
				}
			})
		})
	})
}

// requestEvent makes a store request whose result is an event for the coordinator.
func (l *leader) requestEvent(after time.Duration, what string, e func() coordinator.Event) {
	request(l, after, what, e, func(e coordinator.Event) { l.send(e) })
}

func (l *leader) carryOut(effect coordinator.Effect) {
	w := l.w
	s := w.store
	switch e := effect.(type) {
	case coordinator.ReserveIDs:
		request(l, e.After, "reserve ids", func() coordinator.Outcome {
			return s.commit(l.epoch, func() { s.reserved = e.UpTo })
		}, func(outcome coordinator.Outcome) {
			if outcome != coordinator.Unknown || w.Mutant != DeadCounter {
				l.send(coordinator.IDsReserved{UpTo: e.UpTo, Outcome: outcome})
			}
		})
	case coordinator.Trigger:
		if w.taken[e.Barrier.ID] {
			w.fail("I7", "checkpoint id %d is used twice", e.Barrier.ID)
		}
		if e.Barrier.ID > s.reserved && l.epoch == s.epoch {
			w.fail("I7", "checkpoint id %d is used, only those up to %d are reserved", e.Barrier.ID, s.reserved)
		}
		w.taken[e.Barrier.ID] = true
		l.triggered = e.Barrier.ID
		l.checkStop(e.Barrier)
		for _, x := range e.Roots {
			l.sendTo(x, "barrier", func(t *subtask) {
				t.step(barriercore.Event{Kind: barriercore.BarrierInjected, Barrier: e.Barrier})
			})
		}
	case coordinator.Abort:
		for _, x := range e.To {
			l.sendTo(x, "abort", func(t *subtask) {
				t.step(barriercore.Event{Kind: barriercore.Aborted, First: e.First, ID: e.Last})
			})
		}
	case coordinator.WriteMetadata:
		l.writeMetadata(e)
	case coordinator.CommitPointer:
		l.commitPointer(e)
	case coordinator.ReadPointer:
		w.ReadBacks++
		l.requestEvent(e.After, "read pointer", func() coordinator.Event {
			if w.chance(w.flaky) {
				return coordinator.PointerRead{ID: e.ID, Outcome: coordinator.Unknown}
			}
			_, found := s.pointers[e.ID]
			return coordinator.PointerRead{ID: e.ID, Outcome: coordinator.OK, Found: found}
		})
	case coordinator.NotifyCompleted:
		for _, x := range e.To {
			l.sendTo(x, "completed", func(t *subtask) { t.notified(e) })
		}
	case coordinator.DeletePointers:
		if e.After == 0 { // otherwise it is a retry
			l.checkDeletion(e.IDs)
		}
		l.requestEvent(e.After, "delete pointers", func() coordinator.Event {
			return coordinator.PointersDeleted{
				IDs: e.IDs, Outcome: s.commit(l.epoch, func() { s.deletePointers(e.IDs) }),
			}
		})
	case coordinator.DeleteObjects:
		l.requestObjects("delete objects", func(ok bool) coordinator.Event {
			if w.chance(w.flaky) || s.unmounted() || !ok {
				return coordinator.ObjectsDeleted{Names: e.Names, Outcome: coordinator.Failed}
			}
			if w.Mutant != KeepObjects {
				s.delete(e.Names)
			}
			return coordinator.ObjectsDeleted{Names: e.Names, Outcome: coordinator.OK}
		})
	default:
		l.carryOutRest(effect)
	}
}

func (l *leader) carryOutRest(effect coordinator.Effect) {
	w := l.w
	switch e := effect.(type) {
	case coordinator.RestoreFrom:
		if (e.Problem != "" || len(e.Skipped) > 0) && !w.store.everDamaged(w.store.newest()) && l.epoch == w.store.epoch {
			w.fail("I5", "the newest checkpoint is whole, and is not restored: %s", e.Problem)
		}
	case coordinator.SetTimer:
		l.wake(&l.coordinatorTimer, e.At, func() { l.send(coordinator.Tick{}) })
	case coordinator.FailJob:
		l.checkRestart()
	case coordinator.CheckFolder:
		l.checkFolder(e)
	case coordinator.VerifyFile:
		l.verifyFile(e)
	case coordinator.Verdict:
		l.checkVerdict(e)
	case coordinator.Repair:
		for _, x := range e.To {
			l.sendTo(x, "repair", func(t *subtask) { t.repair = append(t.repair, e.Runs...) })
		}
	case coordinator.Finished:
		w.checkResults(e.Results, e.Problem)
	case coordinator.ListObjects:
		l.requestObjects("list objects", func(ok bool) coordinator.Event {
			if !ok {
				return coordinator.ObjectsListed{Outcome: coordinator.Failed}
			}
			return coordinator.ObjectsListed{Names: slices.Sorted(maps.Keys(w.store.objects)), Outcome: coordinator.OK}
		})
	case coordinator.DrainSources:
		for _, x := range e.To {
			l.sendTo(x, "drain", func(t *subtask) { t.drained = true })
		}
	case coordinator.LeadershipLost:
		l.dead = true
	case coordinator.Report:
		if o, ok := e.Info.(coordinator.OrphansInfo); ok {
			w.Orphans += o.Objects
		}
		if f, ok := e.Info.(coordinator.CheckpointFailedInfo); ok {
			w.Aborts++
			if w.Mutant == DeleteOnAbort {
				w.store.delete(l.acked[f.ID])
			}
		}
	}
}

func (l *leader) writeMetadata(e coordinator.WriteMetadata) {
	l.requestObjects("write metadata", func(ok bool) coordinator.Event {
		if !ok {
			return coordinator.MetadataWritten{ID: e.ID, Outcome: coordinator.Failed, Problem: "mount"}
		}
		file, err := metapb.EncodeMetadata(e.Metadata)
		if err != nil {
			l.w.fail("BUG", "%v", err)
		}
		return coordinator.MetadataWritten{
			ID: e.ID, Outcome: l.w.store.put(e.Object, file), Size: uint64(len(file)), Problem: "store",
		}
	})
}

func (l *leader) commitPointer(e coordinator.CommitPointer) {
	w := l.w
	m, err := metapb.DecodeMetadata(w.metadataOf(e.ID))
	if err != nil && l.epoch == w.store.epoch {
		w.fail("I3", "pointer %d is to be committed: %v", e.ID, err)
	}
	if w.Mutant == NotifyFirst {
		for _, id := range l.graph.Job().Subtasks() {
			l.sendTo(l.executionOf(id), "completed", func(t *subtask) { t.completed(e.ID, e.Pointer.Terminal) })
		}
	}
	l.checkDeletion(e.Delete)
	p, integrity := proto.CloneOf(e.Pointer), l.coordinator.Integrity()
	if w.Mutant == ForgetPins {
		e.Pointer.Pins = nil
	}
	l.requestEvent(0, "commit pointer", func() coordinator.Event {
		outcome := w.store.commit(l.epoch, func() {
			w.DeferredDeletes += len(e.Delete)
			w.store.deletePointers(e.Delete)
			w.store.putPointer(p, m)
			w.store.integrity = integrity
		})
		if outcome == coordinator.Unknown && w.Mutant == UnknownIsFailure {
			outcome = coordinator.Failed
		}
		return coordinator.PointerCommitted{ID: e.ID, Outcome: outcome, Problem: "store"}
	})
}

func (w *world) metadataOf(id stream.CheckpointID) []byte {
	file, _ := w.store.objects[id.String()+"/_metadata"].([]byte)
	return file
}

// sendTo sends a message to an attempt. A worker that does not run the attempt ignores it.
func (l *leader) sendTo(x job.Execution, what string, do func(*subtask)) {
	at, _ := l.graph.Execution(x.Subtask)
	s := l.sessions[at.TaskManager]
	if s == nil || at.Attempt != x.Attempt || l.crashPoint() {
		return
	}
	k := s.k
	k.deliver(l.epoch, fmt.Sprintf("leader %d: %s to %v", l.epoch, what, x.Subtask), func() {
		if k.worker == nil || k.worker.paused > l.w.now {
			return
		}
		k.worker.leaderFound()
		for _, t := range k.worker.subtasks {
			if t.execution == x && !t.gone && t.running {
				do(t)
			}
		}
	})
}
