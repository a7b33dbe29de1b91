package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/jobmanager/session"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// Dispatcher accepts jobs and allocates the cluster's slots to them. A new Dispatcher is created
// each time the JobManager becomes the leader.
type Dispatcher struct {
	// Immutable after newDispatcher.
	manager  *JobManager
	ctx      context.Context         // done when the term has ended
	end      context.CancelCauseFunc // ends the term
	lead     ha.Leadership
	jobs     *ha.Jobs
	cluster  *metapb.ClusterRecord
	location *metapb.Location // nil if the HA metadata is in memory
	log      *slog.Logger
	loop     *loop.Loop[event]
	initial  []*ha.JobState    // the jobs in the HA store when the leadership began
	common   jobmaster.Options // shared by all JobMasters

	// tms holds the registered TaskManagers. The loop modifies it, and other goroutines read it to
	// send commands.
	tms struct {
		sync.Mutex
		byID map[string]*session.TaskManager
	}

	events   *history.Log
	takeover *takeoverReport // progress of this leader's takeover of running jobs
	catalog  submission.SnapshotCatalog
	// verifySlot is a semaphore that lets one snapshot verification run at a time.
	verifySlot chan done

	// Owned by the loop.
	jobTable      jobTable
	lineages      lineages
	skips         map[string]*jobmaster.Skips // by lineage id
	collector     collector
	uploads       map[string]*metapb.Upload
	pool          taskmanagers.Pool
	excluded      exclusions                 // drained TaskManagers and blocked hosts
	liveness      liveness                   // tracks TaskManagers with broken connections
	seq           uint64                     // counts started JobMasters; part of worker ids
	guardTimer    *loop.Timer                // fires when the restore guard is next written
	guardWriting  bool                       // a write of the restore guard is running
	guardDue      time.Time                  // when guardTimer fires
	disposals     *operations.Core           // state machine for disposals and verifications of snapshots
	requests      jobmaster.Requests         // client requests that wait for disposals
	verifications map[string]*verifyProgress // in progress, by trigger id
	running       sync.WaitGroup             // counts the JobMasters' goroutines
}

// event is a function that runs on the dispatcher's loop. Requests, results of background work and
// timers are all delivered as events.
type event = func(*Dispatcher)

// newDispatcher loads the HA metadata. It must be called after the election, when transactions of
// the previous leader can no longer be applied.
func newDispatcher(ctx context.Context, end context.CancelCauseFunc, m *JobManager, lead ha.Leadership) (*Dispatcher, error) {
	d := &Dispatcher{
		ctx: ctx, end: end,
		manager: m, lead: lead, jobs: ha.NewJobs(m.cfg.HA, lead), log: m.log.With("epoch", uint64(lead.Epoch())),
		jobTable: jobTable{byID: map[job.ID]*jobEntry{}},
		collector: collector{
			busy: make(chan done, 1), entries: map[string]*metapb.Retention{},
		},
		verifications: map[string]*verifyProgress{}, verifySlot: make(chan done, 1),
	}
	d.takeover = newTakeoverReport(d.epoch())
	d.liveness = liveness{core: taskmanagers.NewLiveness(m.cfg.HeartbeatTimeout), blocked: map[string]bool{}}
	d.tms.byID = map[string]*session.TaskManager{}
	var err error
	if d.cluster, err = m.claimCluster(ctx, d.jobs); err != nil {
		return nil, err
	}
	if d.location, err = m.claimLocation(ctx, d.jobs); err != nil {
		return nil, err
	}
	if d.initial, err = d.jobs.All(ctx); err != nil {
		return nil, err
	}
	disposals, err := d.jobs.Disposals(ctx)
	if err != nil {
		return nil, err
	}
	if err := d.loadExclusions(ctx); err != nil {
		return nil, err
	}
	if err := d.loadLineages(ctx); err != nil {
		return nil, err
	}
	entries, err := d.jobs.Retentions(ctx)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		d.collector.entries[e.JobId] = e
	}
	if err := d.loadUploads(ctx); err != nil {
		return nil, err
	}
	d.common = d.masterOptions()
	if err := d.loadSkips(ctx); err != nil {
		return nil, err
	}
	if d.events, err = history.OpenLog(m.cfg.Storage, m.cfg.ClusterID, d.epoch(), d.log); err != nil {
		return nil, err
	}
	d.disposals = operations.New("the cluster", keptDisposals, disposals)
	d.loop = loop.New(loop.Options[event]{Name: "dispatcher", Grace: jobmaster.StopGrace})
	return d, nil
}

// masterOptions returns the options that all JobMasters share.
func (d *Dispatcher) masterOptions() jobmaster.Options {
	m := d.manager
	return jobmaster.Options{
		Leader: masterPort{d}, Epoch: d.epoch(), ClusterID: m.cfg.ClusterID, Jobs: d.jobs, Log: d.log,
		AdoptionTimeout: m.cfg.AdoptionTimeout,
		CostlyWrites:    ha.HasDeleteMarkers(m.cfg.Storage),
		Stores:          m.stores,
		Probes:          &m.probes,
		StoreSettings:   config.StoreSettings(m.cfg.Settings),
		RegionFailed:    m.cfg.RegionFailed,
		Warned:          m.cfg.Warned,
		ReadFailed:      d.shareSuspects,
		CopySnapshot: func(ctx context.Context, from, to string, t metapb.SnapshotType, see func(done, all uint64)) (uint64, error) {
			return m.copySnapshot(ctx, from, to, t, see)
		},
		MaxSlots: m.submissions.MaxSlots, AwaitCollection: d.awaitCollection, WriteManifest: d.writeManifest,
		Open: d.offers, StallTimeout: m.cfg.StallTimeout, Host: m.host(),
	}
}

// post runs f on the loop. If the leadership has ended, f is dropped; the next leader recovers from
// the HA metadata.
func (d *Dispatcher) post(f func(*Dispatcher)) { _ = d.loop.Post(f) }

// ask runs f on the dispatcher's loop and waits until f calls respond. It returns ErrNotLeader if
// this process is not the leader.
func ask[T any](ctx context.Context, m *JobManager, f func(d *Dispatcher, respond func(T, error))) (T, error) {
	d := m.leader()
	if d == nil {
		var none T
		return none, ErrNotLeader
	}
	return askLeader(ctx, d, f)
}

// askLeader is like ask, but uses the given dispatcher, so that all steps of a request see the same
// leadership.
func askLeader[T any](ctx context.Context, d *Dispatcher, f func(d *Dispatcher, respond func(T, error))) (T, error) {
	v, err := loop.Ask(ctx, d.loop, f)
	if errors.Is(err, loop.ErrClosed) {
		err = ErrNotLeader
	}
	return v, err
}

func (d *Dispatcher) epoch() uint64 { return uint64(d.lead.Epoch()) }

// sweepInterval is the time between two checks for expired jobs.
const sweepInterval = 10 * time.Minute

// run starts the persisted jobs, and then runs the dispatcher's loop until the term ends.
// It returns after all JobMasters have exited.
func (d *Dispatcher) run() {
	defer d.events.Close()
	for _, s := range d.initial {
		switch {
		case s.Problem != nil:
			d.skipUnreadable(s)
		case s.Result.GetCleaned():
			d.jobTable.set(s.ID, &jobEntry{phase: jobEnded, state: s})
		default: // the job is running, or its clean-up is incomplete
			d.startOrRetry(s)
			if w := lineage.WarningsOf(s.Record); len(w) > 0 && s.Result == nil {
				go d.logLostWarnings(s.ID, w) // the end of the term must not wait for a stalled storage
			}
		}
	}
	d.recoverKeptSlots()
	for _, l := range d.lineages.table {
		d.resume(l)
	}
	d.forgetOld()
	d.collect()
	d.sweepAbandoned()
	d.stepOperations(operations.Loaded{})
	d.loop.After(sweepInterval, (*Dispatcher).sweep)
	d.scheduleGuard(guardInterval)
	d.loop.Run(d.ctx, func(e event) { e(d) })
	d.running.Wait()
}

// startRetry is the delay before retrying to start a JobMaster. Starting can fail because the store
// with the job's plan is unavailable.
const startRetry = 10 * time.Second

// startOrRetry starts the JobMaster of a persisted job. If that fails, it schedules a retry, and
// requests for the job return the cause in the meantime.
func (d *Dispatcher) startOrRetry(s *ha.JobState) {
	id, before := s.ID, d.jobTable.get(s.ID).cause
	if err := d.startMaster(s); err != nil {
		if before == nil || before.Error() != err.Error() {
			d.log.Error("job cannot be taken over; trying again", "job", string(id), "in", startRetry, "cause", err)
		}
		return
	}
	if before == nil {
		return
	}
	d.log.Info("job can be taken over now", "job", string(id))
	d.resume(d.lineages.table.Of(string(id)))
	for _, tm := range d.taskManagers() {
		if slices.ContainsFunc(tm.Hello.Workers, func(w *weirpb.RunningWorker) bool { return w.JobId == string(id) }) {
			tm.End(fmt.Errorf("%w: it must register again to report the subtasks of job %s", session.ErrBroken, id))
		}
	}
}

// startMaster creates and runs the JobMaster of a job. On failure it schedules startOrRetry, and
// the job is broken in the meantime, or ended if it has a result.
func (d *Dispatcher) startMaster(s *ha.JobState) error {
	d.seq++
	plan, err := d.manager.loadPlan(s.Record)
	if err != nil && !errors.Is(err, submission.ErrNoObject) {
		err = fmt.Errorf("%w: %w", jobmaster.ErrStore, err)
	}
	// A job that is too new, and has not ended, is left to a newer leader.
	outdated := d.manager.outdated(plan)
	if err == nil && s.Result == nil && !outdated {
		err = weirpb.Serves(d.manager.cfg.Version, plan.WeirVersion)
	}
	var m *jobmaster.Master
	if err == nil {
		o := d.common
		o.Skips, o.Diagnosis, o.Outdated = d.skipsOf(s.ID), d.inheritedDiagnosis(s), outdated
		m, err = jobmaster.New(o, s, plan, d.seq)
	}
	if err != nil {
		if s.Result != nil { // only the clean-up is missing, and clients should see the result
			d.jobTable.set(s.ID, &jobEntry{phase: jobEnded, state: s})
		} else {
			d.jobTable.set(s.ID, &jobEntry{phase: jobBroken, state: s, cause: err})
		}
		d.loop.After(startRetry, func(d *Dispatcher) { d.startOrRetry(s) })
		return err
	}
	phase := jobRunning
	if m.NeedsTakeover() {
		phase = jobAdopting
		d.takeover.addJob()
	}
	d.jobTable.set(s.ID, &jobEntry{phase: phase, master: m})
	d.running.Go(func() { m.Run(d.ctx) })
	return nil
}

// skipUnreadable marks a job as broken because its HA metadata can't be decoded. The metadata is
// left untouched for a version that can read it, and other jobs are not affected.
func (d *Dispatcher) skipUnreadable(s *ha.JobState) {
	d.jobTable.set(s.ID, &jobEntry{phase: jobBroken, state: s, cause: s.Problem})
	d.log.Error("job cannot be taken over; leaving it untouched", "job", string(s.ID), "cause", s.Problem)
}

// grant hands out free slots to waiting jobs. It also tells a few TaskManagers with free slots (see
// spares) to prefetch the binaries of all jobs.
func (d *Dispatcher) grant() {
	for _, g := range d.pool.Grants() {
		if m := d.jobTable.get(g.Job).master; m != nil {
			m.Granted(g)
		}
	}
	d.publishOffers()
	for _, name := range d.pool.Spares(spares) {
		for _, m := range d.jobTable.masters() {
			if tm := d.taskManager(name); tm != nil {
				tm.Fetch(d.epoch(), m.Accepted().BinarySha256)
			}
		}
	}
}

// spares is the number of TaskManagers that prefetch all job binaries. The chosen ones are those
// that would receive the subtasks of a lost TaskManager. Without the prefetch, a restart would wait
// for a download of tens of megabytes.
const spares = 2

// done is the response type of requests that only succeed or fail.
type done = struct{}

// masterEnded marks a job as ended and frees its slots when its JobMaster has finished. s is the
// job's final HA metadata.
func (d *Dispatcher) masterEnded(m *jobmaster.Master, s *ha.JobState, view *api.Job) {
	id := m.ID()
	if d.jobTable.get(id).master != m {
		return
	}
	d.jobTable.set(id, &jobEntry{phase: jobEnded, state: s, view: view})
	d.pool.Release(id)
	d.stepPlacement(taskmanagers.JobEnded{Job: id})
	d.grant()
	d.resume(d.lineages.table.Of(string(id)))
	d.wakeUpgrade(id)
	d.forgetOld()
	d.collect()
}

// leadershipLost stops the dispatcher because one of its transactions was fenced.
func (d *Dispatcher) leadershipLost() {
	d.log.Error("a write to the HA store was fenced: another JobManager leads, " +
		"or the store was restored from a backup; this one stops leading")
	d.loop.Close()
	d.end(nil)
}
