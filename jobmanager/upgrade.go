package jobmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// upgrader drives one upgrade. It runs in its own goroutine and executes the actions that
// lineage.Upgrader decides, one at a time.
type upgrader struct {
	d       *Dispatcher
	lineage string
	wake    chan done // signalled when a job of the lineage has an event
	u       *metapb.Upgrade
	jobs    lineage.Jobs

	superseded atomic.Bool // see lineage.Jobs; the dispatcher sets it

	release func() // lets the old job delete the checkpoint that the standby has loaded, or release the slots that it holds for the new job
}

const (
	// upgradePoll is the longest time that a waiting upgrade sleeps between two steps.
	upgradePoll = 100 * time.Millisecond
	// upgradeRetry is the pause after an action has failed.
	upgradeRetry = 200 * time.Millisecond
)

// startUpgrade starts the goroutine that drives the upgrade u. id is the id of its lineage.
func (d *Dispatcher) startUpgrade(id string, u *metapb.Upgrade) {
	g := &upgrader{d: d, lineage: id, wake: make(chan done, 1), u: u, release: func() {}}
	d.lineages.upgraders[id] = g
	// The upgrade needs the old job's snapshots, so invalidate deletions that were already decided.
	d.collector.interlock.Invalidate()
	d.loop.Go("upgrade", func(ctx context.Context) event {
		g.run(ctx)
		return func(d *Dispatcher) {
			delete(d.lineages.upgraders, id)
			d.resume(d.lineages.table[id])
			d.collect()
		}
	})
}

// wakeUpgrade wakes the upgrader of the job's lineage, if there is one.
func (d *Dispatcher) wakeUpgrade(id job.ID) {
	for l, g := range d.lineages.upgraders {
		if slices.Contains(d.lineages.table[l].GetJobs(), string(id)) {
			select {
			case g.wake <- done{}:
			default:
			}
		}
	}
}

// supersede makes the upgrade in progress give way to the request r if it has to, and waits for that.
func (d *Dispatcher) supersede(ctx context.Context, r *metapb.Upgrade) error {
	for {
		waits, err := askLeader(ctx, d, func(d *Dispatcher, respond func(bool, error)) {
			t := d.lineages.table
			waits := t.Supersedes(r)
			if g := d.lineages.upgraders[t.Of(r.OldJob).GetId()]; waits && g != nil {
				g.superseded.Store(true)
			}
			respond(waits, nil)
		})
		if err != nil || !waits {
			return err
		}
		loop.Pause(ctx, upgradePoll)
	}
}

// run executes steps until the upgrade has ended or ctx is done.
func (g *upgrader) run(ctx context.Context) {
	defer func() { g.release() }()
	var core lineage.Upgrader
	var result lineage.Result
	for logged := ""; ctx.Err() == nil && g.u.Phase < metapb.Upgrade_PHASE_COMPLETED; {
		err := g.observe(ctx)
		if err == nil {
			result = g.do(ctx, core.Step(time.Now(), g.u, g.jobs, result))
			err, result.Err = result.Err, retryable(result.Err)
		}
		if err != nil && ctx.Err() == nil {
			g.d.readFailed(err)
			if err.Error() != logged {
				logged = err.Error()
				g.d.log.Warn("a step of an upgrade has failed", "job", g.u.OldJob, "trigger", g.u.TriggerId,
					"phase", g.u.Phase.String(), "cause", err)
			}
			// Pause before retrying, except when the old job has ended and the standby job has not
			// taken over yet. Neither job produces output during that time.
			if g.u.Phase != metapb.Upgrade_PHASE_STANDBY || g.jobs.Old.Result == nil {
				g.await(ctx, upgradeRetry)
			}
		}
	}
}

// retryable converts err to an API error. Errors of a store become api.ErrUnavailable, because they
// may be transient.
func retryable(err error) error {
	err = apiError(err)
	if e := (*api.Error)(nil); err != nil && (!errors.As(err, &e) || e.Code == "SNAPSHOT_UNREADABLE") {
		return api.NewError(api.ErrUnavailable, "UNAVAILABLE", err.Error())
	}
	return err
}

// await blocks until the upgrader is woken or the given duration has passed.
func (g *upgrader) await(ctx context.Context, longest time.Duration) {
	timer := time.NewTimer(longest)
	defer timer.Stop()
	select {
	case <-g.wake:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// observe refreshes g.jobs with the current state of the old and the new job.
func (g *upgrader) observe(ctx context.Context) error {
	old, err := g.d.status(ctx, job.ID(g.u.OldJob))
	if err != nil {
		return err
	}
	next, err := g.d.status(ctx, job.ID(g.u.NewJob))
	if err != nil && !errors.Is(err, ErrNoJob) {
		return err
	}
	g.jobs = lineage.Jobs{Old: old.JobState, New: next.JobState, OldRuns: old.Running, NewRuns: next.Running}
	g.jobs.Superseded = g.superseded.Load()
	if g.u.Phase == metapb.Upgrade_PHASE_ROLLBACK {
		plan, _ := g.d.manager.submissions.LoadPlan(old.Record) // the start of the old program reports an error
		g.jobs.OldOutdated = g.d.manager.outdated(plan)
	}
	return nil
}

// status returns the status of a running or ended job.
func (d *Dispatcher) status(ctx context.Context, id job.ID) (jobmaster.Status, error) {
	f, err := d.manager.findJob(ctx, id)
	if err != nil || f.master == nil {
		return jobmaster.Status{JobState: f.ended}, err
	}
	return statusOf(ctx, f.master)
}

// do executes one action and returns its result for the next step.
func (g *upgrader) do(ctx context.Context, a lineage.Action) (r lineage.Result) {
	switch a.Kind {
	case lineage.Wait:
		g.await(ctx, upgradePoll)
	case lineage.Persist:
		r.Err = g.persist(ctx, a.Upgrade, a.Record, nil)
	case lineage.Start:
		r.Err = g.start(ctx, a)
	case lineage.Check:
		r.Notes, r.Err = g.check(ctx, a.Record, a.Aligned)
		r.OriginLost = a.Origin != "" && !isWhole(ctx, a.Origin)
	case lineage.Preload:
		r.Err = g.preload(ctx, a)
	case lineage.Fetch:
		r.Err = g.fetch(ctx, a)
	case lineage.Promote:
		r.Err = g.promote(ctx, a.Restore)
	case lineage.Operate:
		_, r.Err = g.d.manager.API().startOperation(identity.WithName(ctx, g.u.By), job.ID(a.Job),
			submission.OfUpgrade(a.Operation))
	case lineage.Withdraw, lineage.Cancel:
		var m *jobmaster.Master
		switch m, r.Err = g.master(ctx, a.Job); {
		case r.Err != nil:
		case a.Kind == lineage.Withdraw:
			m.Withdraw(a.Operation.TriggerId, g.withdrawalReason())
		default:
			r.Err = m.Cancel(ctx, true)
		}
		g.await(ctx, upgradePoll)
	}
	return r
}

// withdrawalReason says why the upgrade withdraws its stop or savepoint.
func (g *upgrader) withdrawalReason() string {
	if g.jobs.Superseded {
		return "another upgrade replaces its upgrade"
	}
	return fmt.Sprintf("the upgrade's timeout of %v has passed", time.Duration(g.u.TimeoutMs)*time.Millisecond)
}

// master returns the JobMaster of a job, or ErrEnded if the job has ended.
func (g *upgrader) master(ctx context.Context, id string) (*jobmaster.Master, error) {
	f, err := g.d.manager.findJob(ctx, job.ID(id))
	if err == nil && f.master == nil {
		err = fmt.Errorf("%w: job %s is %s", ErrEnded, id, f.ended.Result.State)
	}
	return f.master, err
}

// persist writes u as the new state of the upgrade. If the parameter newest is not nil, the same
// transaction makes that job the newest of the lineage. If the job is not in the HA store yet, the
// caller also passes it as accept, and the transaction adds it.
func (g *upgrader) persist(ctx context.Context, u *metapb.Upgrade, newest, accept *metapb.JobRecord) error {
	_, err := askLeader(ctx, g.d, func(d *Dispatcher, respond func(done, error)) {
		d.changeLineage(func() (change, error) {
			return change{Lineage: lineage.Advanced(d.lineages.table[g.lineage], u, newest), Job: accept}, nil
		}, func(err error) { respond(done{}, err) })
	})
	if err != nil && !errors.Is(err, errNotStarted) {
		return err
	}
	text := "upgrade " + u.TriggerId + ": " + strings.TrimSpace(strings.TrimPrefix(u.Phase.String(),
		"PHASE_")+" "+u.Failure)
	g.d.events.Append(job.ID(u.OldJob), api.Event{
		Time: time.Now().UTC(), Type: api.EventUpgrade, Text: text, Epoch: g.d.epoch(),
	})
	g.d.log.Info("upgrade", "job", u.OldJob, "new", u.NewJob, "trigger", u.TriggerId, "phase", u.Phase.String(),
		"cause", u.Failure)
	if rec := g.u.Record; rec != nil && u.Record == nil && accept == nil { // the new job will never be started
		g.d.post(func(d *Dispatcher) {
			if err := d.removeObjects(rec); err != nil {
				d.log.Warn("cannot delete the binary of a failed upgrade", "trigger", u.TriggerId, "cause", err)
			}
		})
	}
	if g.u = u; u.Phase > metapb.Upgrade_PHASE_STOP {
		g.release()
		g.release = func() {}
	}
	return nil
}

// prepare returns the start of a copy of rec, whose restore options are replaced with from.
func (g *upgrader) prepare(rec *metapb.JobRecord, from api.Restore) (*start, error) {
	plan, err := g.d.manager.submissions.LoadPlan(rec)
	if err != nil {
		return nil, err
	}
	settings, err := submission.SettingsOfRecord(rec)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	rec = proto.CloneOf(rec)
	rec.UidMap, rec.AllowNonRestored = nil, false
	graph, err := submission.GraphOf(plan, settings.Parallelism, rec)
	if err != nil {
		return nil, err
	}
	s := &start{
		Facts: g.jobs.Facts(g.u, rec, plan), from: from, depth: readMetadata, graph: graph, seen: []*ha.JobState{g.jobs.Old, g.jobs.New},
	}
	if g.u.OldEnded { // nothing protects the snapshot yet
		s.depth = protectSnapshot
	}
	return s, nil
}

// start accepts the job a.Record and persists a.Upgrade in the same transaction.
func (g *upgrader) start(ctx context.Context, a lineage.Action) error {
	rec := proto.CloneOf(a.Record)
	if rec.Standby { // promote decides its start
		rec.SubmittedAtMs = time.Now().UnixMilli()
		return g.persist(ctx, a.Upgrade, rec, rec)
	}
	if a.Upgrade.Phase == metapb.Upgrade_PHASE_FAILED { // a rollback, with the old job's settings
		if err := g.d.replaceOutsideFolders(ctx, g.u.OldJob, rec); err != nil {
			return err
		}
	}
	if a.Restore.Path != "" {
		a.Restore = g.d.manager.orEqualCheckpoint(ctx, g.jobs.Old, a.Restore)
		a.Restore.Path = g.d.manager.resolve(a.Restore.Path, rec)
	}
	s, err := g.prepare(rec, a.Restore)
	if err != nil {
		return err
	}
	defer s.release()
	v, err := g.d.decide(ctx, s)
	if err != nil {
		return err
	}
	a.Upgrade.Notes = lineage.WithNotes(a.Upgrade.Notes, lineage.WarningNotes(v.Warnings()))
	v.Record.SubmittedAtMs = time.Now().UnixMilli()
	return g.persist(ctx, a.Upgrade, v.Record, v.Record)
}

// check decides whether the new program could start from the old job's newest snapshot, because to
// refuse now spares the job a rollback. It returns notes for the user.
func (g *upgrader) check(ctx context.Context, next *metapb.JobRecord, aligned bool) (notes []string, _ error) {
	g.d.post(func(d *Dispatcher) { d.prefetchBinary(job.ID(g.u.OldJob), next.BinarySha256) })
	var from api.Restore
	if !g.u.WithoutState {
		last, unpin, err := g.d.pinLatestState(ctx, job.ID(g.u.OldJob))
		if err != nil {
			return nil, err
		}
		defer unpin()
		if from, err = lineage.LastState(last); err != nil || from.Path == "" {
			return nil, err
		}
		from = lineage.Adapted(g.d.manager.orEqualCheckpoint(ctx, last, from), next)
	}
	s, err := g.prepare(next, from)
	if err != nil {
		return nil, err
	}
	s.Stops, s.depth = aligned, listFiles
	v, err := g.d.decide(ctx, s)
	if err != nil || s.source == nil {
		return v.EarlyNotes(), err
	}
	const mib = 1 << 20
	checked := fmt.Sprintf("checked: the new program can continue from job %q, with %.1f MiB of state",
		g.jobs.Old.Record.Name, float64(s.Snapshot.Report.Bytes)/mib)
	if len(s.Snapshot.Report.Drops()) > 0 {
		checked += ", but drops stored values"
	}
	return append(v.EarlyNotes(), checked), nil
}

// preload makes the standby job of a blue/green upgrade load a fresh checkpoint of the old job. It
// returns early when either job ends.
func (g *upgrader) preload(ctx context.Context, a lineage.Action) error {
	old, err := g.master(ctx, g.u.OldJob)
	if err != nil {
		return err
	}
	standby, err := g.master(ctx, a.Job)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !a.Deadline.IsZero() {
		defer time.AfterFunc(time.Until(a.Deadline), cancel).Stop()
	}
	go func() {
		defer cancel()
		select {
		case <-old.HasResult():
		case <-standby.HasResult():
		case <-ctx.Done():
		}
	}()
	if err := g.checkpoint(ctx, old); err != nil {
		return err
	}
	last, unpin, err := g.d.pinLatestState(ctx, old.ID())
	if err != nil {
		return err
	}
	previous := g.release
	defer previous()
	if g.release = unpin; last.Result != nil || len(last.Pointers) == 0 {
		return jobcore.ErrNoCheckpoint
	}
	err = standby.Preload(ctx, last.Pointers[0].Path)
	if err != nil && ctx.Err() == nil && !errors.Is(err, ErrEnded) && !errors.Is(err, jobmaster.ErrStopped) {
		g.d.readFailed(err)
		err = api.NewError(api.ErrConflict, lineage.NotLoaded, err.Error())
	}
	return err
}

// fetch has the old job fetch its state to the hosts on which the new job is going to run, and tells the
// pool about these hosts. It returns early if the old job ends, or the upgrade has to give way.
func (g *upgrader) fetch(ctx context.Context, a lineage.Action) error {
	old, err := g.master(ctx, a.Job)
	if err != nil {
		return err
	}
	next, err := g.prepare(a.Record, api.Restore{})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for ctx.Err() == nil && !g.superseded.Load() {
			select {
			case <-old.HasResult():
				return
			case <-time.After(upgradePoll):
			}
		}
	}()
	g.release = old.AbandonHandOver
	slots, err := old.PrepareHandOver(ctx, next.graph, lineage.Adapted(api.Restore{}, a.Record).MapUIDs, a.Deadline)
	if len(slots) > 0 {
		g.d.post(func(d *Dispatcher) { d.pool.Prefer(g.lineage, slots) })
	}
	return err
}

// checkpoint makes a job take a checkpoint, and waits for it.
func (g *upgrader) checkpoint(ctx context.Context, m *jobmaster.Master) error {
	trigger := api.UpgradeTrigger(g.u.NewJob) + randomHex(8)
	if err := m.Operate(ctx, &metapb.Operation{
		Kind: metapb.Operation_KIND_CHECKPOINT, TriggerId: trigger, By: g.u.By,
	}); err != nil {
		return err
	}
	for {
		o, err := m.Operation(ctx, trigger)
		if err != nil || o == nil || g.superseded.Load() {
			return cmp.Or(err, jobcore.ErrNoCheckpoint)
		}
		if _, ended, err := o.Ended(); ended {
			return err
		}
		g.await(ctx, upgradePoll)
	}
}

// promote makes the standby job of a blue/green upgrade start processing, from the checkpoint with
// which the old job was stopped.
func (g *upgrader) promote(ctx context.Context, from api.Restore) error {
	standby, err := g.master(ctx, g.u.NewJob)
	if err != nil {
		return err
	}
	s, err := g.prepare(standby.Accepted(), lineage.Adapted(from, standby.Accepted()))
	if err != nil {
		return err
	}
	defer s.release()
	v, err := g.d.decide(ctx, s)
	if err != nil {
		return err
	}
	if err := standby.Promote(ctx, from.Path, v.Record); err != nil {
		return err
	}
	g.d.logWarnings(standby.ID(), v.Warnings())
	return nil
}
