package recovery

import (
	"cmp"
	"context"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// describe returns the lineages with their states and without their snapshots. It omits drills.
func (r *Replica) describe(ctx context.Context) (all []*Lineage, err error) {
	mentioned := map[string]bool{}
	for id, jobs := range r.lineages() {
		for _, j := range jobs {
			for _, id := range append([]string{j.id, j.manifest.Successor}, j.manifest.EarlierJobs...) {
				mentioned[id] = true
			}
		}
		m := jobs[0].manifest
		if job.IsDrill(m.Job.Name) {
			continue
		}
		l := &Lineage{ID: id, Name: cmp.Or(manifest.Setting(m, config.InstallName.Key), m.Job.Name), Job: m.Job.JobId, jobs: jobs, root: r.root}
		if err := r.setState(ctx, l); err != nil {
			return nil, err
		}
		all = append(all, l)
	}
	slices.SortFunc(all, func(a, b *Lineage) int { return cmp.Compare(a.ID, b.ID) })
	for _, l := range all {
		if err := r.checkAbandoned(ctx, l, all); err != nil {
			return nil, err
		}
	}
	if all, err = r.addUnmentioned(ctx, all, mentioned); err != nil {
		return nil, err
	}
	noteStale(all)
	return all, nil
}

// stops reports whether s is the savepoint of a stop. s may be nil.
func (s *snapshot) stops() bool {
	if s == nil || s.meta == nil || !s.savepoint || strings.Contains(path.Base(s.path), "-scheduled-") {
		return false
	}
	kind := stream.BarrierKind(s.meta.Kind)
	return kind == stream.StopBarrier || kind == stream.TerminalBarrier
}

// lastOf returns the newest readable snapshot of a job, or nil. The savepoint of a stop takes precedence
// over the checkpoint that it was made from.
func (r *Replica) lastOf(ctx context.Context, id string) (*snapshot, error) {
	all := r.snapshotsOf(id)
	last, err := newestReadable(ctx, all)
	for _, s := range all {
		if last != nil && s.stops() && s.checkpoint == last.checkpoint {
			return s, err
		}
	}
	return last, err
}

// setState sets the state of a lineage with a manifest. A replica may have the savepoint of a stop
// without the end in the manifest, which is written later.
func (r *Replica) setState(ctx context.Context, l *Lineage) (err error) {
	m := l.jobs[0].manifest
	if l.last, err = r.lastOf(ctx, l.Job); err != nil {
		return err
	}
	last := l.last
	if m.Successor != "" {
		if last, err = r.lastOf(ctx, m.Successor); err != nil {
			return err
		}
	}
	switch {
	case m.State != "" && m.Successor == "":
		l.State = m.State
	case last.stops():
		l.State = api.StateFinished
		l.note("job %s was stopped with the savepoint %s", last.job, last.path)
	case m.Successor == "":
		l.State = api.StateRunning
	case len(r.checkpointsOf(m.Successor)) > 0:
		l.State = api.StateRunning
		l.note("job %s has replaced job %s, but its manifest is not in the replica", m.Successor, l.Job)
	default:
		l.State = StateUnknown
		l.note("job %s has replaced job %s, and its folder is not in the replica", m.Successor, l.Job)
	}
	return nil
}

// checkAbandoned sets the state of l to StateUnknown if another lineage seems to have taken its place.
// When an HA store is lost, nothing writes the end of its jobs into their manifests.
func (r *Replica) checkAbandoned(ctx context.Context, l *Lineage, all []*Lineage) error {
	if l.State != api.StateRunning {
		return nil
	}
	m := l.jobs[0].manifest
	name := manifest.Setting(m, config.InstallName.Key)
	for _, other := range all {
		first := other.jobs[len(other.jobs)-1].manifest
		if other == l || first.Job.SubmittedAtMs <= m.Job.SubmittedAtMs || originJob(first) != l.Job &&
			(name == "" || name != manifest.Setting(first, config.InstallName.Key)) {
			continue
		}
		s, err := newestReadable(ctx, l.jobs[0].checkpoints)
		if err != nil {
			return err
		}
		if s == nil || s.meta.TriggeredAtMs < first.Job.SubmittedAtMs {
			l.State = StateUnknown
			l.note("lineage %s seems to have taken its place", other.ID)
			break
		}
	}
	return nil
}

// addUnmentioned adds a lineage for each job that has checkpoints or savepoints, and that no manifest
// mentions. Only its name can tell where such a job belongs.
func (r *Replica) addUnmentioned(ctx context.Context, all []*Lineage, mentioned map[string]bool) ([]*Lineage, error) {
	var folders []*jobFolder
	for _, at := range slices.Sorted(maps.Keys(r.jobs)) {
		if j := r.jobs[at]; !mentioned[j.id] && len(j.checkpoints) > 0 {
			folders, mentioned[j.id] = append(folders, j), true
		}
	}
	for _, s := range r.savepoints {
		if s.meta != nil && !mentioned[s.job] && s.takenBy(s.job) {
			folders, mentioned[s.job] = append(folders, &jobFolder{id: s.job, problem: objstore.ErrNotFound}), true
		}
	}
	var found []*Lineage
	for _, j := range folders {
		last, err := r.lastOf(ctx, j.id)
		if err != nil {
			return nil, err
		}
		l := &Lineage{ID: j.id, Job: j.id, State: StateUnknown, jobs: []*jobFolder{j}, last: last}
		if last != nil {
			l.Name = last.meta.JobName
		}
		if last.stops() {
			l.State = api.StateFinished
		}
		if !job.IsDrill(l.Name) {
			found = append(found, l)
		}
	}
	slices.SortStableFunc(found, func(a, b *Lineage) int { return cmp.Compare(b.lastAt(), a.lastAt()) })
	for _, l := range found {
		if i := slices.IndexFunc(all, func(later *Lineage) bool { return r.precedes(l, later) }); i >= 0 {
			all[i].absorb(l)
			continue
		}
		for _, other := range all {
			if m := other.jobs[0].manifest; other.State == api.StateRunning && l.last.stops() && m.Job.Name == l.Name &&
				other.last != nil && other.last.checkpoint < l.last.checkpoint && other.lastAt() < l.lastAt() {
				other.State = StateUnknown
				other.note("job %s, which has the same name, was stopped later with the savepoint %s", l.Job, l.last.path)
			}
		}
		all = append(all, l)
	}
	return all, nil
}

// lastAt returns the time of l.last in ms, or 0.
func (l *Lineage) lastAt() int64 {
	if l.last == nil {
		return 0
	}
	return l.last.meta.TriggeredAtMs
}

// precedes reports whether l, which has no manifest, seems to be an earlier job of the lineage later: only
// savepoints are left of it, and they have the same job name and are older than all that is known of later.
func (r *Replica) precedes(l, later *Lineage) bool {
	if len(l.jobs[0].checkpoints) > 0 {
		return false
	}
	first := later.jobs[len(later.jobs)-1]
	if m := first.manifest; m != nil {
		return m.Job.Name == l.Name && m.Job.RestoreId != "" && l.lastAt() < m.Job.SubmittedAtMs
	}
	return later.Name == l.Name && !slices.ContainsFunc(r.snapshotsOf(first.id), func(s *snapshot) bool {
		return s.checkpoint <= l.last.checkpoint || s.meta != nil && s.meta.TriggeredAtMs <= l.lastAt()
	})
}

// absorb takes earlier for a job of l. That is a guess, so its savepoints count only if l has no manifest,
// and thus is not started unattended.
func (l *Lineage) absorb(earlier *Lineage) {
	if l.jobs[0].manifest == nil {
		l.jobs = append(l.jobs, earlier.jobs[0])
	}
	if !l.absorbed {
		l.note("older savepoints with the same job name are taken for this lineage's; the newest is %s", earlier.last.path)
	}
	l.absorbed = true
}

// A running lineage is stale if its newest snapshot is older than that of the replica by staleIntervals of
// its checkpoint interval, and by minStale.
const (
	staleIntervals = 10
	minStale       = 10 * time.Second
)

// noteStale adds a note to the running lineages that are stale.
func noteStale(all []*Lineage) {
	var newest int64
	for _, l := range all {
		newest = max(newest, l.lastAt())
	}
	for _, l := range all {
		if l.State != api.StateRunning || l.last == nil {
			continue
		}
		interval, _ := config.ParseDuration(manifest.Setting(l.jobs[0].manifest, config.CheckpointInterval.Key))
		if behind := time.Duration(newest-l.lastAt()) * time.Millisecond; behind > max(minStale, staleIntervals*interval) {
			l.note("its newest checkpoint is %s older than the replica's newest: "+
				"the job may have ended, which a replica without deletions does not show", behind.Round(time.Second))
		}
	}
}
