package lineages

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
)

// leader models the dispatcher of package jobmanager.
type leader struct {
	process
	*world
	collector
	epoch      uint64
	ready      bool
	masters    map[string]*master
	ended      map[job.ID]*ha.JobState
	forgetting map[string]*ha.JobState
	table      lineage.Table
	queue      []*change // changes that are waiting to be decided
	writing    *change
	upgrading  map[string]bool // by lineage
}

func (w *world) killLeader() {
	if !w.leader.dead && w.faulty {
		w.log("the leader is killed")
		w.Counts["leader-kills"]++
		w.leader.dead = true
		w.after(&w.users, w.upTo(2*time.Second), w.lead)
	}
}

// lead starts a leader from the HA store.
func (w *world) lead() {
	w.ids++
	l := &leader{
		world: w, epoch: uint64(w.ids), masters: map[string]*master{}, ended: map[job.ID]*ha.JobState{},
		forgetting: map[string]*ha.JobState{},
		table:      lineage.Table{}, upgrading: map[string]bool{},
	}
	w.leader = l
	l.run(func() {
		l.claimLocation()
		l.known = maps.Clone(w.entries)
		var all []*ha.JobState
		for _, s := range values(w.jobs) {
			all = append(all, copyOf(s))
		}
		l.loadLineages(all)
		for _, s := range all {
			if s.Result.GetCleaned() {
				l.ended[s.ID] = s
			}
		}
		for _, s := range all {
			if !s.Result.GetCleaned() {
				l.startMaster(s)
			}
		}
		l.checkHeld()
		for _, id := range keys(l.table) {
			l.resume(id)
		}
		l.forgetOld()
		l.collect()
		for _, trigger := range keys(w.disposals) {
			l.run(func() { _ = l.disposal(trigger, w.disposals[trigger]) }) // no client is waiting
		}
		l.ready = true
	})
}

func (l *leader) run(f func())  { l.spawn(&l.process, f) }
func (l *leader) soon(f func()) { l.after(&l.process, l.latency(), f) }

func (l *leader) loadLineages(all []*ha.JobState) {
	for _, x := range values(l.lineages) {
		id := x.Id
		for _, j := range x.Jobs {
			if x != nil && l.jobs[j] == nil {
				x = lineage.Without(x, j)
			}
		}
		if l.table[id] = x; x == nil {
			l.retire(id)
			delete(l.table, id)
			delete(l.lineages, id)
		}
	}
	if l.release {
		return
	}
	for _, x := range l.table.Adopt(l.clock(), all) {
		l.lag()
		l.log("adopted: lineage %s has %v, newest %s, upgrade %v",
			x.Id, x.Jobs, x.JobId, lineage.InProgress(x).GetPhase())
		if l.lineages[x.Id], l.table[x.Id] = x, x; lineage.InProgress(x) != nil {
			l.Counts["adopted-upgrades"]++
		}
	}
}

// change is one transaction on a lineage.
type change struct {
	lineage *metapb.Lineage
	job     *metapb.JobRecord
	delete  string
	intent  intent
}

// changeLineage waits until all earlier changes are persisted, calls decide, and persists the
// resulting change. If first is set, the change goes to the front of the queue.
func (l *leader) changeLineage(first bool, decide func(*change) error) error {
	c := &change{}
	if first {
		l.queue = slices.Insert(l.queue, 0, c)
	} else {
		l.queue = append(l.queue, c)
	}
	l.until(func() bool { return l.writing == nil && l.queue[0] == c })
	l.queue = l.queue[1:]
	if err := decide(c); err != nil || c.lineage == nil && c.job == nil && c.delete == "" {
		return err
	}
	l.writing = c
	defer func() { l.writing = nil }()
	if l.lag(); c.job != nil && l.accepted[c.job.JobId] != ha.NotAccepted {
		return errConflict
	}
	put := func(into map[string]*metapb.Lineage) {
		if delete(into, c.delete); c.lineage != nil {
			into[c.lineage.Id] = c.lineage
		}
	}
	if c.job != nil {
		l.accepted[c.job.JobId], l.jobs[c.job.JobId] = ha.Accepted, &ha.JobState{ID: job.ID(c.job.JobId), Record: c.job}
		l.started(c.job, c.intent)
		l.checkAnnounced(c.job, c.intent)
	}
	l.checkLineage(l.lineages[c.lineage.GetId()], c.lineage)
	l.retire(c.delete)
	put(l.lineages)
	l.lag()
	if put(l.table); c.job != nil {
		l.startMaster(&ha.JobState{ID: job.ID(c.job.JobId), Record: c.job})
	}
	l.resume(c.lineage.GetId())
	return nil
}

func (l *leader) resume(id string) {
	if u := lineage.InProgress(l.table[id]); u != nil && !l.upgrading[id] {
		l.startUpgrade(id, u)
	}
	withEnds := func() *metapb.Lineage {
		return lineage.WithEnds(l.table[id], func(id string) *ha.JobState { return l.ended[job.ID(id)] }, sinkPlanOf)
	}
	if withEnds() != nil {
		l.run(func() {
			_ = l.changeLineage(true, func(c *change) error { // it can't fail
				c.lineage = withEnds()
				return nil
			})
			l.forgetOld()
		})
	}
}

func (l *leader) masterEnded(m *master) {
	delete(l.masters, m.id)
	m.facts.endedAt = l.now
	l.ended[m.state.ID] = m.state
	for _, other := range values(l.masters) {
		if l.release && other.core.Record().Follows == m.id { // release 0.1 cancels a follower with its old job
			l.run(func() { _ = other.cancel(false) }) // it may have ended
		}
	}
	l.resume(l.table.Of(m.id).GetId())
	l.forgetOld()
	l.collect()
}

// status returns the state of a job, or nil.
func (l *leader) status(id string) *ha.JobState {
	if m := l.masters[id]; m != nil {
		l.lag()
		return m.status()
	}
	return l.ended[job.ID(id)]
}

func (l *leader) awaitEnded(id string) (*ha.JobState, error) {
	if m := l.masters[id]; m != nil && m.state.Result == nil {
		return nil, errConflict
	}
	if l.masters[id] != nil && !l.within(5*time.Second, func() bool { return l.masters[id] == nil }) {
		return nil, errUnavailable
	}
	if s := l.ended[job.ID(id)]; s != nil {
		return s, nil
	}
	return nil, errNotFound
}

// submit models the submission of the job r.Record.
func (l *leader) submit(r lineage.Request, from api.Restore, in intent) error {
	rec := proto.CloneOf(r.Record)
	r.Record, rec.SubmittedAtMs = rec, l.clock().UnixMilli()
	known := func() bool { return l.masters[rec.JobId] != nil || l.ended[job.ID(rec.JobId)] != nil }
	if known() {
		return nil
	}
	if l.release {
		return l.submitAsReleased(rec, from, in)
	}
	var a lineage.Admission
	err := l.changeLineage(false, func(*change) (err error) {
		a, err = l.table.Admit(r, l.ended)
		return err
	})
	if err != nil || a.Existing != "" {
		return err
	}
	if from.Path != "" {
		from.Path = l.resolve(from.Path)
		defer l.hold(rec.JobId, from.Path)()
		if err := l.startFrom(from, rec); err != nil {
			return err
		}
	}
	if l.lag(); l.faulty && l.chance(0.03) {
		return errUnavailable // the client has disconnected
	}
	in.since = l.now
	seen := l.activeStates()
	return l.changeLineage(false, func(c *change) (err error) {
		if !known() {
			a, err = l.table.Admit(r, l.ended)
			if c.lineage, c.job, c.intent = a.Lineage, a.Record, in; c.job != nil {
				c.job.RepeatWarning = l.repeats(c.job, l.table.Continued(r), seen)
			}
		}
		return err
	})
}

// restore models Submissions.Restore: it checks that the job can start from a snapshot, and records
// the snapshot in rec.
func (l *leader) restore(from api.Restore, rec *metapb.JobRecord) (*snapshot, error) {
	l.lag()
	s, err := l.open(from.Path)
	if err != nil {
		return nil, err
	}
	if (s.by.program == incompatible) != (string(rec.BinarySha256) == incompatible) {
		return nil, api.NewError(api.ErrIncompatible, "SNAPSHOT_INCOMPATIBLE", "the program does not take the state")
	}
	mode := "RESTORE_MODE_" + cmp.Or(from.Mode, api.RestoreNoClaim)
	rec.RestoreMode = metapb.RestoreMode(metapb.RestoreMode_value[mode])
	if rec.RestoreFrom = from.Path; !l.release {
		l.source(s, from.Path).SetAsOrigin(rec)
	}
	return s, nil
}

// startFrom is like restore, but also checks who owns the snapshot, and pins a checkpoint of a
// running job.
func (l *leader) startFrom(from api.Restore, rec *metapb.JobRecord) error {
	s, err := l.restore(from, rec)
	if err != nil {
		return err
	}
	if l.resolve(from.Path) != from.Path {
		return errUnavailable
	}
	users, _ := l.snapshotUsers()
	l.limitClaim(s, rec)
	store, owner := &view{leader: l}, ""
	if !s.savepoint {
		owner = users.Owner(store, from.Path)
	}
	if owner != "" {
		if _, err := l.awaitEnded(owner); err == nil {
			owner = ""
		}
	}
	if _, err := l.open(from.Path); owner == "" && !s.savepoint && err != nil {
		return err
	}
	others := slices.ContainsFunc(users.StartedFrom(store, from.Path), func(o *metapb.JobRecord) bool {
		return o.JobId != rec.JobId && !o.SourceReleased
	})
	switch m := l.masters[owner]; {
	case owner != "" && (m == nil || rec.RestoreMode != metapb.RestoreMode_RESTORE_MODE_NO_CLAIM),
		others && rec.RestoreMode == claim:
		return errInUse
	case owner != "":
		err = m.pin(s.metadata.CheckpointId, rec.JobId)
	}
	if err == nil && !l.whole(s, from.Path) {
		return errDamaged
	}
	return err
}

// startRequest models api.StartRequest.
type startRequest struct {
	id, program  string // an empty program means the old job's program
	from         api.Restore
	withoutState bool
}

func (l *leader) startAgain(old string, r startRequest) error {
	request := lineage.Request{After: old, Chosen: r.withoutState || r.from.Path != "", Replaces: r.program != ""}
	last, err := l.awaitEnded(old)
	if err != nil {
		return err
	}
	_, _ = l.awaitEnded(l.table.Of(old).GetJobId()) // wait for the clean-up of the newest job
	in, from := intent{start: true, replaces: l.table.Of(old).GetJobId()}, r.from
	if !request.Chosen {
		if from, err = lineage.LastState(last); err != nil {
			return err
		}
		from = l.orEqualCheckpoint(last, from)
		in.after, from.Mode = old, cmp.Or(r.from.Mode, from.Mode)
	}
	request.Snapshot, request.Finished = from.Path, from.Path == "" && last.Result.State == api.StateFinished
	request.Record = l.successorOf(last.Record, r.id, r.program)
	l.lag()
	return l.submit(request, from, in)
}

func (l *leader) uninstall(name string) error {
	id := l.table.Named(name).GetId()
	_, _ = l.awaitEnded(l.table[id].GetJobId()) // wait for the clean-up of the newest job
	defer l.collect()
	defer l.forgetOld()
	return l.changeLineage(false, func(c *change) (err error) {
		if l.table[id] == nil {
			return errNotFound
		}
		c.lineage, err = lineage.Uninstalled(l.table[id], nil)
		return err
	})
}

func (l *leader) forgetOld() {
	all := slices.SortedFunc(maps.Values(l.ended), func(a, b *ha.JobState) int {
		return cmp.Or(cmp.Compare(b.Result.EndedAtMs, a.Result.EndedAtMs),
			strings.Compare(a.Record.JobId, b.Record.JobId))
	})
	users := retention.Cluster{Entries: values(l.known)}
	for i, s := range all {
		id := s.Record.JobId
		if l.dead || i < l.history && s.Result.EndedAtMs >= l.expired || l.table.Held(s) {
			continue
		}
		if l.release || !l.keeps(id) && users.Settled(withFolder(s)) {
			delete(l.ended, s.ID)
			l.forgetting[id] = s
			l.run(func() { l.forget(id) })
		}
	}
}

func (l *leader) keeps(id string) bool {
	c := l.writing
	return lineage.Keeps(l.table.Of(id), id) ||
		c != nil && slices.Contains(c.lineage.GetJobs(), id) && lineage.Keeps(c.lineage, id)
}

// forget deletes a job's metadata in one transaction, as ha.Jobs.Forget does if it has few keys.
func (l *leader) forget(id string) {
	l.lag()
	if l.release {
		l.forgottenAsReleased(id)
	} else {
		l.lag() // the job's keys are listed first
	}
	l.log("%s is forgotten", id)
	l.Counts["forgotten-jobs"]++
	delete(l.jobs, id)
	l.lag()
	delete(l.forgetting, id)
	_ = l.changeLineage(false, func(c *change) error { // it can't fail
		if x := l.table.Of(id); x != nil {
			if c.lineage = lineage.Without(x, id); c.lineage == nil {
				c.delete = x.Id
			}
		}
		return nil
	})
	l.collect()
}
