package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// collector deletes snapshot files that are no longer needed. It works in passes. Each pass gathers
// the state of all jobs and reads their snapshots outside the dispatcher's loop. Package retention
// then determines the roots, the snapshots that must stay, and the pass deletes the files that no
// root needs. Only one pass or one disposal of a savepoint runs at a time.
type collector struct {
	files submission.SnapshotFiles // safe for concurrent use
	// busy is a semaphore that is held during a collector pass or the disposal of a savepoint,
	// because both modify the map entries.
	busy chan done

	// Owned by the dispatcher's loop.
	entries   map[string]*metapb.Retention // persisted retention entries, by job id
	interlock retention.Interlock          // has the protections of submissions, checks and preloads
	running   bool
	rerun     bool     // another pass must follow the running one
	waiting   []func() // called when the next pass ends
	timer     *loop.Timer
	logged    string // the last logged error, to avoid repeating it
	forgotten *folderSearch
}

// folderSearch is the result of the search in forgottenFolders. The search finds checkpoints that
// the HA store no longer knows: Weir 0.1 deleted the metadata of expired jobs without keeping a
// list of their checkpoints.
type folderSearch struct {
	done    chan struct{}
	folders []string
	err     error
}

const (
	// collectInterval is the pause between two passes while running jobs use files of other jobs.
	collectInterval = 10 * time.Second
	// storeWait limits how long callers wait for a collector pass, and how long renaming a
	// _metadata file may take.
	storeWait = 30 * time.Second
	// maxRounds limits the number of rounds in one collector pass. Deleting a snapshot takes
	// several steps, and each round performs one step for every snapshot.
	maxRounds = 20
)

// errNewProtection is returned if Dispatcher.protect was called for a snapshot since a deletion was
// decided. The decision may be out of date and must be made again.
var errNewProtection = errors.New("a job is being started from a snapshot")

// collect starts a pass of the collector, which deletes unused snapshot files. If a pass is already
// running, collect schedules another to follow it.
func (d *Dispatcher) collect() {
	c := &d.collector
	if c.rerun = c.running; c.running {
		return
	}
	if c.timer != nil {
		c.timer.Stop()
	}
	waiting := c.waiting
	c.running, c.waiting = true, nil
	d.loop.Go("collect snapshots", func(ctx context.Context) event {
		active, err := d.collectRounds(ctx)
		return func(d *Dispatcher) {
			c.running = false
			for _, respond := range waiting {
				respond()
			}
			d.finishPass(active, err)
		}
	})
}

// finishPass handles the result of a collector pass and schedules the next pass if needed.
func (d *Dispatcher) finishPass(active bool, err error) {
	c := &d.collector
	switch {
	case errors.Is(err, ha.ErrFenced):
		d.leadershipLost()
	case err == nil:
		c.logged = ""
	case err.Error() != c.logged:
		c.logged = err.Error()
		d.log.Warn("files of claimed snapshots are not deleted yet; trying again", "cause", err)
	}
	d.forgetOld()
	if c.rerun {
		d.collect()
	} else if active || err != nil {
		c.timer = d.loop.After(collectInterval, (*Dispatcher).collect)
	}
}

// awaitCollection starts a new collector pass and waits until it has ended, for at most storeWait.
func (d *Dispatcher) awaitCollection(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	// Errors are ignored: a later pass deletes the remaining files.
	_, _ = loop.Ask(ctx, d.loop, func(d *Dispatcher, respond func(done, error)) {
		d.collector.waiting = append(d.collector.waiting, func() { respond(done{}, nil) })
		d.collect()
	})
}

// acquire waits until no other collector pass and no disposal of a savepoint is running. The caller
// then has exclusive access until it calls release.
func (c *collector) acquire(ctx context.Context) (release func(), _ error) {
	select {
	case c.busy <- done{}:
		return func() { <-c.busy }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// collectRounds runs one collector pass. It reports whether another pass is needed after
// collectInterval.
func (d *Dispatcher) collectRounds(ctx context.Context) (active bool, _ error) {
	release, err := d.collector.acquire(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	for round := range maxRounds {
		users, err := d.snapshotUsers(ctx)
		if err != nil {
			return true, err
		}
		store := d.snapshotView(ctx)
		plan := retention.Collect(users.Cluster, store)
		if pins := plan.Unpin; round == 0 && len(pins) > 0 {
			d.post(func(d *Dispatcher) { d.unpin(users.version, pins) })
		}
		active, plan.Unpin = users.Active() || len(plan.Unpin) > 0, nil
		if plan.Empty() {
			store.EvictUnused()
			return active, errors.Join(store.Problems...)
		}
		if err := d.executePlan(ctx, plan, store, users.version); err != nil {
			return true, err
		}
	}
	return true, nil
}

// executePlan updates the retention entries and then deletes files, as plan specifies.
func (d *Dispatcher) executePlan(
	ctx context.Context, plan retention.Plan, store *submission.SnapshotView, version uint64,
) error {
	for _, e := range plan.Put {
		if err := d.putRetention(ctx, e); err != nil {
			return err
		}
	}
	for _, id := range plan.Forget {
		if err := ha.UntilKnown(ctx, func() error { return d.jobs.DeleteRetention(ctx, id) }); err != nil {
			return err
		}
		d.post(func(d *Dispatcher) { delete(d.collector.entries, id) })
	}
	var errs []error
	unlist := plan.Unlist
	for _, path := range plan.Leftovers {
		if err := submission.DeleteUnfinished(ctx, path); err != nil {
			errs = append(errs, fmt.Errorf("delete the files of the failed savepoint %s: %w", path, err))
		} else {
			unlist = append(unlist, path)
		}
	}
	errs = append(errs, d.updateSchedules(ctx, plan.Expire, unlist))
	for _, deletion := range plan.Deletions {
		switch err := d.delete(ctx, store, deletion, version); {
		case errors.Is(err, errNewProtection): // the next round decides again
		case err != nil:
			errs = append(errs, fmt.Errorf("delete %s: %w", deletion.Path, err))
		case deletion.Last:
			d.log.Info("a claimed snapshot or a scheduled savepoint is deleted", "path", deletion.Path)
		}
	}
	return errors.Join(errs...)
}

// putRetention persists a retention entry and updates the in-memory copy.
func (d *Dispatcher) putRetention(ctx context.Context, e *metapb.Retention) error {
	err := ha.UntilKnown(ctx, func() error { return d.jobs.PutRetention(ctx, e) })
	if err == nil {
		d.post(func(d *Dispatcher) { d.collector.entries[e.JobId] = e })
	}
	return err
}

// delete performs one step in the deletion of a snapshot. version is the value that
// Interlock.Version had when the deletion was decided. If the step would rename _metadata and the
// version has changed, a new job may need the snapshot, so delete returns errNewProtection instead.
func (d *Dispatcher) delete(
	ctx context.Context, store *submission.SnapshotView, deletion retention.Deletion, version uint64,
) error {
	if !deletion.Rename {
		return store.Delete(ctx, deletion)
	}
	_, err := loop.Ask(ctx, d.loop, func(d *Dispatcher, respond func(done, error)) {
		if !d.collector.interlock.BeginRename(version) {
			respond(done{}, errNewProtection)
			return
		}
		respond(done{}, nil)
	})
	if err != nil {
		return err
	}
	defer d.post(func(d *Dispatcher) { d.collector.interlock.EndRename() })
	ctx, cancel := context.WithTimeout(ctx, storeWait)
	defer cancel()
	return store.Delete(ctx, deletion)
}

// unpin lets running jobs delete checkpoints that they have kept for other jobs. version is the
// value that Interlock.Version had when this was decided. If it has changed, the decision may be
// out of date, so unpin schedules another collector pass instead.
func (d *Dispatcher) unpin(version uint64, pins []retention.Pin) {
	if d.collector.interlock.Version() != version {
		d.collect()
		return
	}
	for _, p := range pins {
		if m := d.jobTable.get(job.ID(p.Owner)).master; m != nil {
			m.Unpin(job.ID(p.By))
		}
	}
}

// protect keeps a snapshot from being deleted until release is called. If the snapshot is readable
// after protect returns, it stays intact. The parameter by is the job that needs the snapshot.
// Checkpoints that running jobs have pinned for that job also stay pinned until release is called.
func (d *Dispatcher) protect(ctx context.Context, by job.ID, snapshot string) (release func(), err error) {
	p := &retention.Protection{Job: string(by), Snapshot: snapshot}
	release = func() {
		d.post(func(d *Dispatcher) {
			d.collector.interlock.Release(p)
			d.collect()
		})
	}
	_, err = askLeader(ctx, d, func(d *Dispatcher, respond func(done, error)) {
		d.collector.interlock.Protect(p, func() { respond(done{}, nil) })
	})
	if err != nil {
		release()
	}
	return release, err
}

// snapshotUsers is the input for package retention, together with the Interlock.Version at which it
// was gathered.
type snapshotUsers struct {
	retention.Cluster
	version uint64
}

// snapshotUsers gathers the state of all jobs. The result is not atomic: running jobs are queried
// after everything else. That is safe, because a running job never starts to need more files of
// other jobs than it needed before.
func (d *Dispatcher) snapshotUsers(ctx context.Context) (snapshotUsers, error) {
	var masters []*jobmaster.Master
	var lineages lineage.Table
	users, err := askLeader(ctx, d, func(d *Dispatcher, respond func(snapshotUsers, error)) {
		masters, lineages = d.jobTable.masters(), maps.Clone(d.lineages.table)
		respond(snapshotUsers{d.idleUsers(), d.collector.interlock.Version()}, nil)
	})
	if err != nil {
		return users, err
	}
	for _, m := range masters {
		s, err := statusOf(ctx, m)
		if err != nil {
			return users, err
		}
		users.Jobs = append(users.Jobs, retention.Job{JobState: s.JobState, Folder: m.CheckpointFolder()})
	}
	users.Protections = append(users.Protections, lineages.Protections(users.Jobs)...)
	users.HeldLineages = lineages.HeldLineages(users.Jobs)
	return users, nil
}

// idleUsers returns the users of snapshots that are known without asking a JobMaster: protections,
// retention entries, and jobs that have no JobMaster. snapshotUsers adds the other jobs and the
// protections of the lineages.
func (d *Dispatcher) idleUsers() (c retention.Cluster) {
	c.Entries = slices.Collect(maps.Values(d.collector.entries))
	c.Protections = d.collector.interlock.Protections()
	c.Schedules = d.lineages.table.Schedules()
	for _, e := range d.jobTable.byID {
		if e.master == nil {
			j, ok := withFolder(e.state)
			if c.Incomplete = c.Incomplete || !ok; ok {
				c.Jobs = append(c.Jobs, j)
			}
		}
	}
	return c
}

// withFolder returns a job with its checkpoint folder, and false if its HA metadata can't be read.
func withFolder(s *ha.JobState) (retention.Job, bool) {
	for _, kv := range s.Record.GetConfig() {
		if kv.Key == config.CheckpointDir.Key && s.Problem == nil {
			return retention.Job{JobState: s, Folder: submission.LocateSnapshot(kv.Value) + "/" + s.Record.JobId}, true
		}
	}
	return retention.Job{}, false
}

// statusOf returns the status of a job. It works even if the job's JobMaster m has just exited.
func statusOf(ctx context.Context, m *jobmaster.Master) (jobmaster.Status, error) {
	s, err := m.Status(ctx)
	if !errors.Is(err, jobmaster.ErrStopped) {
		return s, err
	}
	if err := awaitMaster(ctx, m); err != nil {
		return s, err
	}
	if !m.Last().Result.GetCleaned() { // leadership was lost; the state may be stale
		return s, ErrNotLeader
	}
	return jobmaster.Status{JobState: m.Last()}, nil
}

func (d *Dispatcher) snapshotView(ctx context.Context) *submission.SnapshotView {
	return d.collector.files.View(ctx, d.forgottenFolders)
}

// forgottenFolders searches the cluster's checkpoint folder for jobs whose checkpoints refer to
// files of other jobs, and returns the folders of the referring jobs. The search runs on first use,
// and its result is cached for as long as this process leads.
func (d *Dispatcher) forgottenFolders(ctx context.Context) ([]string, error) {
	s, err := askLeader(ctx, d, func(d *Dispatcher, respond func(*folderSearch, error)) {
		if d.collector.forgotten == nil {
			s := &folderSearch{done: make(chan struct{})}
			d.collector.forgotten = s
			d.loop.Go("search checkpoints", func(ctx context.Context) event {
				defer close(s.done)
				var cluster submission.Settings
				if cluster, s.err = d.manager.clusterSettings(); s.err == nil {
					s.folders, s.err = submission.Inheriting(ctx, cluster.CheckpointDir)
				}
				return func(d *Dispatcher) {
					if s.err != nil {
						d.collector.forgotten = nil
					}
				}
			})
		}
		respond(d.collector.forgotten, nil)
	})
	if err != nil {
		return nil, err
	}
	select {
	case <-s.done:
		return s.folders, s.err
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
