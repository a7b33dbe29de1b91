package lineages

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
)

// collector models the snapshot collector of package jobmanager.
type collector struct {
	known       map[string]*metapb.Retention
	interlock   retention.Interlock
	begun, done int // number of collection passes started and finished
	again, busy bool
	searched    bool
	inheriting  []string
}

func withFolder(s *ha.JobState) retention.Job {
	return retention.Job{JobState: s, Folder: folderOf(s.Record)}
}

func (l *leader) collect() {
	if l.again = l.begun > l.done; l.again || l.release {
		return
	}
	l.begun++
	l.run(func() {
		active := l.collectRounds()
		l.done++
		l.forgetOld()
		if n := l.begun; l.again {
			l.collect()
		} else if active {
			l.after(&l.process, 10*time.Second, func() {
				if l.begun == n {
					l.collect()
				}
			})
		}
	})
}

func (l *leader) awaitCollection() {
	next := l.begun + 1
	l.collect()
	l.within(30*time.Second, func() bool { return l.done >= next || l.release })
}

// acquire waits until no other pass or disposal is running, and blocks them until release is
// called.
func (l *leader) acquire() (release func()) {
	l.until(func() bool { return !l.busy })
	l.busy = true
	return func() { l.busy = false }
}

// collectRounds runs one collection pass, and reports whether another one is needed soon.
func (l *leader) collectRounds() bool {
	defer l.acquire()()
	for round := range 20 {
		l.lag()
		users, version := l.snapshotUsers()
		store := &view{leader: l}
		plan := retention.Collect(users, store)
		if pins := plan.Unpin; round == 0 && len(pins) > 0 {
			l.soon(func() { l.unpinAll(version, pins) })
		}
		active := users.Active() || len(plan.Unpin) > 0
		if plan.Unpin = nil; plan.Empty() {
			return active || store.problems
		}
		for _, e := range plan.Put {
			l.putRetention(e)
		}
		for _, id := range plan.Forget {
			l.lag()
			delete(l.entries, id)
			delete(l.known, id)
		}
		failed := false
		for _, at := range plan.Leftovers {
			if l.remove(at, l.objects(at)) {
				plan.Unlist = append(plan.Unlist, at)
			}
		}
		l.updateSchedules(plan.Expire, plan.Unlist)
		for _, d := range plan.Deletions {
			l.checkRecoverable(d)
			failed = errors.Is(l.delete(d, version), errUnavailable) || failed
		}
		if failed {
			break
		}
	}
	return true
}

func (l *leader) putRetention(e *metapb.Retention) {
	l.lag()
	l.log("entry of %s: %v %s, folder %q", e.JobId, e.Claim, e.Snapshot, e.Folder)
	l.entries[e.JobId] = e
	l.lag()
	l.known[e.JobId] = e
}

func (l *leader) unpinAll(version uint64, pins []retention.Pin) {
	if l.interlock.Version() != version {
		l.collect()
		return
	}
	for _, p := range pins {
		if m := l.masters[p.Owner]; m != nil {
			m.feed(jobcore.Unpin{By: job.ID(p.By)})
		}
	}
}

func (l *leader) delete(d retention.Deletion, version uint64) error {
	if d.Rename {
		l.lag()
		if !l.interlock.BeginRename(version) {
			return errNewProtection
		}
		defer l.interlock.EndRename()
	}
	return l.carryOut(d)
}

func (l *leader) protect(by, snapshot string) (release func()) {
	h := &retention.Protection{Job: by, Snapshot: snapshot}
	granted := false
	l.interlock.Protect(h, func() { granted = true })
	l.until(func() bool { return granted })
	return func() {
		l.interlock.Release(h)
		l.collect()
	}
}

// snapshotUsers returns the input of package retention. As in the real JobManager, the read is not
// atomic: jobs that have a master are read last, one at a time.
func (l *leader) snapshotUsers() (c retention.Cluster, version uint64) {
	c = retention.Cluster{Entries: values(l.known), Protections: l.interlock.Protections(), Schedules: l.table.Schedules()}
	version = l.interlock.Version()
	for _, id := range slices.Sorted(maps.Keys(l.ended)) {
		c.Jobs = append(c.Jobs, withFolder(l.ended[id]))
	}
	for _, s := range values(l.forgetting) {
		c.Jobs = append(c.Jobs, withFolder(s))
	}
	table := maps.Clone(l.table)
	for _, m := range values(l.masters) {
		if l.chance(0.3) {
			l.lag()
		}
		c.Jobs = append(c.Jobs, withFolder(m.status()))
	}
	c.Protections = append(c.Protections, table.Protections(c.Jobs)...)
	c.HeldLineages = table.HeldLineages(c.Jobs)
	return c, version
}

// disposal deletes a snapshot at a user's request. It is persisted, so that the next leader resumes
// it.
func (l *leader) disposal(trigger, at string) error {
	l.lag()
	l.disposals[trigger] = at
	err := l.dispose(at, false)
	l.lag()
	delete(l.disposals, trigger)
	return err
}

func (l *leader) dispose(at string, again bool) error {
	at = l.resolve(at)
	defer l.acquire()()
	defer l.collect()
	for {
		users, version := l.snapshotUsers()
		store := &view{leader: l}
		s := store.Read(at)
		if e := users.Disposed(store, at); e != nil &&
			(s.Status == retention.Missing || s.Status == retention.Deleting && again) {
			l.putRetention(e)
			again = true
			continue
		}
		if s.Status == retention.Missing && again {
			return nil
		}
		if s.Status < retention.Intact {
			return errNotFound
		}
		if l.ownerOf(at, s.ID) != retention.ThisCluster {
			l.Counts["kept-for-others"]++
			return errInUse
		}
		roots := retention.Find(users, store)
		d, ok := roots.Deletable(at, s)
		if !ok || len(roots.NeededBy(at, s.Base == at)) > 0 {
			return errInUse
		}
		if err := l.delete(d, version); err == nil {
			again = true
			l.updateSchedules(nil, users.Listed(store, at))
		} else if !errors.Is(err, errNewProtection) {
			return err
		}
	}
}

// unneeded returns the snapshots that weir snapshot list shows as needed by no job.
func (l *leader) unneeded() (paths []string) {
	users, _ := l.snapshotUsers()
	roots := retention.Find(users, &view{leader: l})
	for _, at := range l.visible() {
		s := l.snapshots[at]
		if !s.deleting && l.ownerOf(at, s.id) == retention.ThisCluster && len(roots.NeededBy(at, s.savepoint)) == 0 {
			paths = append(paths, at)
		}
	}
	return paths
}

// pinNewest returns a job's state with its newest checkpoint, which stays pinned until unpin is
// called.
func (l *leader) pinNewest(id string) (last *ha.JobState, unpin func(), err error) {
	by := l.newID("pin")
	unpin = l.protect(by, "")
	m := l.masters[id]
	if m == nil {
		return l.status(id), unpin, nil
	}
	last = &ha.JobState{ID: m.state.ID, Record: m.core.Record()}
	if n := len(m.state.Pointers); m.core.Loading() {
		err = errUnavailable
	} else if n > 0 {
		last.Pointers = slices.Clone(m.state.Pointers[n-1:])
		err = m.pin(last.Pointers[0].CheckpointId, by)
	}
	if err != nil {
		var ended error
		last, ended = l.awaitEnded(id)
		if err = nil; ended != nil {
			err = errUnavailable
		}
	}
	return cmp.Or(last, &ha.JobState{}), unpin, err
}
