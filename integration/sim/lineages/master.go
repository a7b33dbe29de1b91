package lineages

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

const (
	claim       = metapb.RestoreMode_RESTORE_MODE_CLAIM
	taskManager = "tm" // the only TaskManager, which has slots for all jobs
)

// master models the I/O of package jobmaster around the real jobcore.Core.
type master struct {
	*leader
	id, folder string
	facts      *facts
	core       *jobcore.Core
	state      *ha.JobState // the core's
	statistics history.History

	stepping, closed       bool
	writes                 []func()
	graphTimer, coordTimer int           // numbers of the current timers
	responses              []func(error) // callbacks, by request number
	cuts                   map[stream.CheckpointID]*cut
	worker                 uint64 // id of the job's worker, or 0
	task                   *subtask
	lostDeletes            []string // for the result
	manifestRevision       int

	// For the oracle.
	failures int
	unread   bool // the job has ended without reading its checkpoints
}

// copyOf returns a copy of s with its own pointers and operations. The other messages are shared,
// because they are never modified.
func copyOf(s *ha.JobState) *ha.JobState {
	c := *s
	c.Pointers, c.Operations = nil, nil
	for _, p := range s.Pointers {
		c.Pointers = append(c.Pointers, proto.CloneOf(p))
	}
	for _, o := range s.Operations {
		c.Operations = append(c.Operations, proto.CloneOf(o))
	}
	return &c
}

func (l *leader) startMaster(s *ha.JobState) {
	if l.facts[s.Record.JobId].inherited {
		l.fail("I56", "%s, a job of an earlier site, gets a JobMaster", s.ID)
	}
	if l.release {
		s.Record = recordAsReleased(s.Record)
	}
	core, err := jobcore.New(l.clock(), jobcore.Config{
		ClusterID: l.clusterID, Plan: plan, KeptOperations: 16, Graph: execgraph.Config{Epoch: l.epoch, ConfirmTimeout: 5 * time.Second},
		Settings: submission.Settings{
			Parallelism: 1, Checkpoint: l.checkpoints, CheckpointDir: dirOf(s.Record),
			Restart: job.RestartPolicy{Kind: job.FixedDelay, Attempts: l.restarts, Delay: l.upTo(2 * time.Second)},
		},
		MaxSlots: func() int { return 2 }, Skips: func() []*metapb.Skip { return nil },
	}, s)
	if err != nil {
		panic("weir: BUG: " + err.Error())
	}
	id := s.Record.JobId
	m := &master{
		leader: l, id: id, folder: folderOf(s.Record), facts: l.facts[id], core: core, state: s,
		cuts: map[stream.CheckpointID]*cut{},
	}
	m.statistics.Load(s)
	l.masters[id] = m
	m.run(m.load)
}

// load reads the job's checkpoints. A worker of an earlier leader has died with that leader, and
// its TaskManager may or may not have survived.
func (m *master) load() {
	m.lag()
	e, err := m.read()
	for ; err != nil; e, err = m.read() {
		m.sleep(2 * time.Second)
	}
	if m.state.Incarnation == nil {
		m.seekSource()
	}
	if m.feed(e); !m.core.TakenOver() {
		m.deliver(pick[jobcore.Event](m.world,
			execgraph.WorkerPortClosed{TaskManager: taskManager}, execgraph.Registered{TaskManager: taskManager}))
		m.lag()
		m.seekSource()
	}
}

// seekSource reads the snapshot that a job without checkpoints was started from. A snapshot that can't be
// read counts as unavailable, because no fault of the model loses one that a job needs (I34).
func (m *master) seekSource() {
	for !m.closed && m.core.NeedsSource() {
		rec := m.core.Record()
		s, err := m.open(rec.RestoreFrom)
		if err == nil {
			source := m.source(s, rec.RestoreFrom)
			if err = source.CheckOrigin(rec); err == nil {
				m.feed(jobcore.SourceRead{Source: source})
				return
			}
		}
		m.feed(jobcore.SourceRead{Problem: err.Error()})
		m.sleep(2 * time.Second)
	}
}

func (m *master) read() (e jobcore.Loaded, _ error) {
	lenient := m.core.Cancelled() || m.state.Result != nil
	for _, p := range m.state.Pointers {
		c := coordinator.Completed{Pointer: p}
		switch s, err := m.open(p.Path); {
		case err == nil:
			c.Metadata = s.metadata
		case lenient:
			c.Problem, m.unread = err.Error(), true
		default:
			return e, err
		}
		e.Completed = append(e.Completed, c)
	}
	return e, nil
}

// feed sends an event to the core, and executes effects until the core is idle.
func (m *master) feed(e jobcore.Event) {
	if m.closed {
		return
	}
	if m.core.Send(e); m.stepping {
		return
	}
	for m.stepping = true; !m.core.Idle(); {
		for _, f := range m.core.Step(m.clock()) {
			m.apply(f)
		}
	}
	m.stepping = false
	m.updateManifest()
}

// deliver feeds an event after the duration of one effect.
func (m *master) deliver(e jobcore.Event) { m.soon(func() { m.feed(e) }) }

func (m *master) setTimer(timer *int, at time.Time, tick jobcore.Event) {
	*timer++
	if n := *timer; !at.IsZero() {
		m.after(&m.process, at.Sub(m.clock()), func() {
			if *timer == n {
				m.feed(tick)
			}
		})
	}
}

func (m *master) apply(f jobcore.Effect) {
	switch f := f.(type) {
	case execgraph.Effect:
		m.applyGraphEffect(f)
	case coordinator.Effect:
		m.applyCoordEffect(f)
	case operations.Respond:
		m.responses[f.Request](f.Problem)
	case operations.Copy:
		m.run(func() {
			e := operations.Copied{Trigger: f.Trigger, Problem: m.copy(f.From, f.To)}
			if s := m.snapshots[f.To]; s != nil && f.Identify {
				e.ID = s.id
				m.scheduled[f.Trigger].written = true
			}
			m.feed(e)
		})
	case operations.PersistEnd:
		m.statistics.SavepointEnded(f.Operation)
	case operations.RescaleNow:
		m.Counts["rescale-restarts"]++
	case jobcore.Write:
		m.persist(f)
	case jobcore.Deploy:
		m.deploy(jobcore.Executions(f.Executions), m.core.Snapshot().Pointer.GetPath())
	case jobcore.NeedsChanged:
		m.collect()
	case jobcore.AwaitCollection:
		m.run(func() {
			m.awaitCollection()
			m.feed(jobcore.Collected{})
		})
	case jobcore.CleanUp:
		m.run(func() { m.cleanUp(f.Folder) })
	}
}

func (m *master) applyGraphEffect(f execgraph.Effect) {
	switch f := f.(type) {
	case execgraph.RequestSlots:
		m.deliver(execgraph.SlotsGranted{
			Number: f.Number, TaskManagers: slices.Repeat([]string{taskManager}, f.N), Free: f.N,
		})
	case execgraph.StartWorker:
		m.worker = f.ID
		m.deliver(execgraph.WorkerStarted{Worker: execgraph.Worker{TaskManager: taskManager, ID: f.ID}})
	case execgraph.StopWorker:
		if f.ID == m.worker {
			m.killWorker(f.Reason)
		}
	case execgraph.CancelAttempts:
		m.task.end(execgraph.TaskCanceled, "")
	case execgraph.RegionFailed:
		m.log("%s fails: %s", m.id, f.Failure.Cause)
		if m.failures++; f.GivenUp && m.failures > m.restarts {
			m.facts.disturbed = true
		}
		m.statistics.Fail(f, m.core.Graph.Job())
		m.persistFailures(m.statistics.FailuresToPersist())
	case execgraph.SetTimer:
		m.setTimer(&m.graphTimer, f.At, execgraph.Tick{})
	}
}

func (m *master) killWorker(why string) {
	if m.task != nil {
		m.task.dead = true
	}
	if m.worker != 0 {
		m.deliver(execgraph.WorkerExited{TaskManager: taskManager, ID: m.worker, Reason: why})
		m.worker = 0
	}
}

func (m *master) applyCoordEffect(f coordinator.Effect) {
	t := m.task
	switch f := f.(type) {
	case coordinator.ReserveIDs:
		m.write(active, func(s *ha.JobState) { s.CheckpointID = f.UpTo }, func(err error) {
			m.feed(coordinator.IDsReserved{UpTo: f.UpTo, Outcome: outcome(err == nil)})
		})
	case coordinator.Trigger:
		t.later(m.latency(), func() { t.barrier(f.Barrier) })
	case coordinator.NotifyCompleted:
		t.later(m.latency(), func() { t.completed(f) })
	case coordinator.DrainSources:
		t.endInput()
	case coordinator.WriteMetadata:
		m.soon(func() {
			at, c := m.folder+"/"+f.ID.String(), m.cuts[f.ID]
			if m.reachable(at) {
				m.put(&snapshot{cut: c, path: at, job: m.id, files: c.files, metadata: m.asStored(f.Metadata)})
			}
			m.feed(coordinator.MetadataWritten{ID: f.ID, Outcome: outcome(m.reachable(at))})
		})
	case coordinator.CommitPointer:
		m.commitPointer(f)
	case coordinator.DeletePointers:
		m.soon(func() {
			dropPointers(m.jobs[m.id], f.IDs)
			m.deliver(coordinator.PointersDeleted{IDs: f.IDs, Outcome: coordinator.OK})
		})
	case coordinator.DeleteObjects:
		m.run(func() {
			m.feed(coordinator.ObjectsDeleted{Names: f.Names, Outcome: outcome(m.remove(m.folder, f.Names))})
		})
	case coordinator.ListObjects:
		m.soon(func() {
			m.feed(coordinator.ObjectsListed{Names: m.objects(m.folder), Outcome: outcome(m.reachable(m.folder))})
		})
	case coordinator.SetTimer:
		m.setTimer(&m.coordTimer, f.At, coordinator.Tick{})
	case coordinator.Report:
		m.statistics.Record(f.Info)
	}
}

func outcome(ok bool) coordinator.Outcome {
	if ok {
		return coordinator.OK
	}
	return coordinator.Failed
}

// copy writes a savepoint. It returns the reason for a failure, or "".
func (m *master) copy(from, to string) string {
	m.lag()
	s, err := m.open(from)
	if err != nil || !m.reachable(to) {
		return "the store can't be reached"
	}
	if !m.whole(s, from) {
		return "a file is missing"
	}
	if m.snapshots[to] == nil { // an earlier leader may have written it already
		files, metadata := []file{{Name: "state"}}, proto.CloneOf(s.metadata)
		metadata.Operators[0].Subtasks[0].Runs = runsOf(files)
		metadata.SelfContained, metadata.Folder = true, ""
		m.files[file{Folder: to, Name: "state"}] = true
		m.put(&snapshot{cut: s.cut, path: to, savepoint: true, files: files, metadata: metadata})
	}
	m.lag()
	return ""
}

func (m *master) cleanUp(folder bool) {
	m.writeManifest()
	if folder {
		for !m.remove(m.folder, m.objects(m.folder)) {
			m.sleep(time.Second)
		}
		if jobcore.Claims(m.core.Record()) {
			m.awaitCollection()
		}
	} else if m.unread {
		m.ignoreOrphans(m.id, m.folder)
	}
	m.releaseManifest(m.folder)
	r := proto.CloneOf(m.state.Result)
	r.Cleaned = true
	m.lag()
	m.log("%s is cleaned up", m.id)
	m.jobs[m.id].Result, m.changed = r, true
	m.lag()
	m.state.Result, m.closed = r, true
	m.masterEnded(m)
}

// ---- requests from the leader's routines ----

// request feeds the event that newEvent makes from the number of a new request, and waits for the
// response.
func (m *master) request(newEvent func(request uint64) jobcore.Event) (err error) {
	done := false
	m.responses = append(m.responses, func(e error) { err, done = e, true })
	m.feed(newEvent(uint64(len(m.responses) - 1)))
	m.until(func() bool { return done || m.closed })
	if _, known := errors.AsType[*api.Error](err); known || done && err == nil {
		return err
	}
	return fmt.Errorf("%w: %w", errConflict, cmp.Or(err, operations.ErrEnded))
}

func (m *master) status() *ha.JobState {
	s := *m.state
	s.Operations = nil
	c := copyOf(&s)
	c.Operations = m.core.Operations.Durable()
	return c
}

func (m *master) operate(o *metapb.Operation) error {
	return m.request(func(n uint64) jobcore.Event { return operations.Requested{Request: n, Operation: o} })
}

// await waits for the end of an operation, and reports whether it has succeeded.
func (m *master) await(trigger string, longest time.Duration, giveUp func() bool) bool {
	var v operations.View
	m.within(longest, func() bool {
		v, _ = m.core.Operations.Lookup(trigger)
		return v.Phase == operations.Ended || giveUp()
	})
	return v.Phase == operations.Ended && v.Operation.State == metapb.Operation_STATE_COMPLETED
}

func (m *master) cancel(retain bool) error {
	in := &metapb.Intent{Kind: metapb.Intent_KIND_CANCEL, Retain: retain}
	return m.request(func(n uint64) jobcore.Event { return jobcore.Cancel{Request: n, Intent: in} })
}

func (m *master) pin(checkpoint uint64, by string) error {
	return m.request(func(n uint64) jobcore.Event {
		return jobcore.Pin{Request: n, Checkpoint: stream.CheckpointID(checkpoint), By: job.ID(by)}
	})
}

func (m *master) promote(at string, decided *metapb.JobRecord) error {
	s, err := m.open(at)
	e := jobcore.Promote{Path: at, Err: err, Decided: decided}
	if err == nil {
		e.Source = m.source(s, at)
	}
	return m.request(func(n uint64) jobcore.Event { e.Request = n; return e })
}
