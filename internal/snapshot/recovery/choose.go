package recovery

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Lineages returns the lineages in the replica by name, each with its newest whole snapshot. It reads
// every byte of those snapshots and their programs. If wanted is not nil, it selects the lineages by
// their id, name and job.
func (r *Replica) Lineages(ctx context.Context, wanted func(*Lineage) bool) ([]*Lineage, error) {
	if err := r.openSavepoints(ctx); err != nil {
		return nil, err
	}
	all, err := r.describe(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(l *Lineage) bool { return wanted != nil && !wanted(l) })
	for _, l := range all {
		if err := r.choose(ctx, l); err != nil {
			return nil, fmt.Errorf("lineage %s: %w", l.ID, err)
		}
		for link, target := range r.links {
			if below(l.Snapshot, link) {
				l.note("%s is a symbolic link to %s: check that this is a part of the replica, and not the original", link, target)
			}
		}
	}
	slices.SortFunc(all, func(a, b *Lineage) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return all, nil
}

func (r *Replica) openSavepoints(ctx context.Context) error {
	for _, s := range r.savepoints {
		if err := s.open(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Choose makes Lineages use the snapshot at a location, instead of the newest one. That may also be a
// savepoint outside the replica.
func (r *Replica) Choose(ctx context.Context, at string) (*metapb.CheckpointMetadata, error) {
	at, err := objstore.Locate(strings.TrimSuffix(at, "/"+metapb.MetadataFile))
	if err != nil {
		return nil, err
	}
	r.chosen = r.snapshotAt(at)
	if err := r.chosen.open(ctx); err != nil {
		return nil, err
	}
	if problem := r.chosen.problem; problem != nil {
		return nil, api.NewError(api.ErrNotFound, "SNAPSHOT_NOT_FOUND",
			fmt.Sprintf("%s is neither a checkpoint in %s nor a savepoint: %v", at, r.root, problem), advice.ListReplica(r.root).String())
	}
	return r.chosen.meta, nil
}

// Include treats the savepoint at a location as a part of the replica.
func (r *Replica) Include(at string) { r.snapshotAt(at) }

// snapshotAt returns the snapshot at a location. It adds one that is not in the replica to the savepoints.
func (r *Replica) snapshotAt(at string) *snapshot {
	for _, s := range slices.Concat(r.savepoints, r.checkpointsOf(path.Base(objstore.Parent(at)))) {
		if s.path == at {
			return s
		}
	}
	s := &snapshot{path: at, savepoint: true}
	r.savepoints = append(r.savepoints, s)
	return s
}

// originJob returns the id of the job from whose snapshot the job of m has started, or "".
func originJob(m *metapb.Manifest) string {
	id, _, _ := strings.Cut(m.Job.RestoreId, "/")
	return id
}

// candidate is a snapshot with the job whose program continues from it.
type candidate struct {
	*snapshot
	by *jobFolder
}

// candidates returns the snapshots of a lineage, the most recent state first. For each job these are
// its own, the one that it has started from, and those of its predecessors that have no manifest.
// The program that has written a snapshot comes before one that has only started from it: that may be
// the broken program of an upgrade, which would have been rolled back.
func (r *Replica) candidates(ctx context.Context, l *Lineage) (all []candidate, _ error) {
	done := map[string]bool{}
	for _, j := range l.jobs {
		done[j.id] = true
	}
	for i, j := range l.jobs {
		for _, s := range r.snapshotsOf(j.id) {
			// A _metadata after the last checkpoint of an ended job is that of one that never completed.
			if last := j.manifest.GetLastCheckpoint(); s.savepoint || last == 0 || s.checkpoint <= last {
				all = append(all, candidate{s, j})
			}
		}
		if j.manifest == nil {
			continue
		}
		for _, s := range slices.Concat(r.checkpointsOf(originJob(j.manifest)), r.savepoints) {
			if !strings.HasPrefix(j.manifest.Job.RestoreId, fmt.Sprintf("%s/%d/", s.job, s.checkpoint)) {
				continue
			}
			if err := s.open(ctx); err != nil {
				return nil, err
			}
			if s.meta == nil || s.meta.ID() != j.manifest.Job.RestoreId {
				continue
			}
			writer := slices.IndexFunc(l.jobs, func(w *jobFolder) bool { return w.id == s.job })
			if writer >= 0 && (!s.savepoint || s.takenBy(s.job)) {
				all = append(all, candidate{s, l.jobs[writer]})
			}
			all = append(all, candidate{s, j})
		}
		for _, id := range slices.Backward(j.manifest.EarlierJobs) {
			if slices.ContainsFunc(l.jobs[i+1:], func(older *jobFolder) bool { return older.id == id }) {
				break
			}
			if !done[id] {
				done[id] = true
				for _, s := range r.snapshotsOf(id) {
					all = append(all, candidate{s, j})
				}
			}
		}
	}
	return all, nil
}

// snapshotsOf returns the checkpoints of a job and the savepoints that it has taken, newest first.
func (r *Replica) snapshotsOf(id string) []*snapshot {
	all := r.checkpointsOf(id)
	for _, s := range r.savepoints {
		if s.takenBy(id) {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, newerFirst)
	return all
}

// takenBy reports whether the job has taken the savepoint s. An edited savepoint has the job's id too, so
// only those with the names that a cluster gives count.
func (s *snapshot) takenBy(id string) bool {
	return s.job == id && strings.HasPrefix(path.Base(s.path), fmt.Sprintf("savepoint-%.6s-", id))
}

// choose sets the snapshot of l. If there is none that can be started, it settles for one that may lack
// results, and then for one whose program is missing.
func (r *Replica) choose(ctx context.Context, l *Lineage) error {
	all, err := r.candidates(ctx, l)
	if err != nil {
		return err
	}
	if m := l.jobs[0].manifest; m.GetSavepoint() != "" && !slices.ContainsFunc(all, func(c candidate) bool {
		return path.Base(c.path) == path.Base(m.Savepoint)
	}) {
		l.passOver(m.Savepoint, "it has the job's last state, and is not in the replica; copy it there, or name it with -s")
	}
	var doubtful, stranded func()
	programs := map[*jobFolder]string{}
	for i, c := range all {
		if r.chosen != nil && c.snapshot != r.chosen {
			continue
		}
		missing, err := r.verify(ctx, c, all[:i])
		if err != nil {
			return err
		}
		if c.problem != nil {
			l.passOver(c.path, c.problem.Error())
			continue
		}
		program, known := programs[c.by]
		if !known {
			if program, err = r.findProgram(ctx, c.by.manifest); err != nil {
				return err
			}
			programs[c.by] = program
		}
		switch {
		case program == "":
			if c.by.manifest != nil {
				l.passOver(c.path, "its program is not in the replica")
			}
			if stranded == nil {
				stranded = func() { l.use(c, "") }
			}
		case missing != "":
			l.passOver(c.path, missing+" is missing, and no later checkpoint shows that its results are published")
			if doubtful == nil {
				doubtful = func() {
					l.use(c, program)
					l.Doubt = doubt(missing)
				}
			}
		default:
			l.use(c, program)
			return nil
		}
	}
	switch {
	case doubtful != nil:
		doubtful()
	case stranded != nil:
		stranded()
	case r.chosen != nil:
		l.Problem = r.chosen.path + " is not an intact snapshot of this lineage"
	default:
		l.Problem = "the replica has no intact snapshot"
	}
	return nil
}

// doubt returns the warning about a task-owned file that is missing.
func doubt(name string) string {
	return "the results in " + name + " are lost unless the first site has published them"
}

// verify reads the snapshot of c, and sets its problem if it is not whole within the replica. It
// returns the result of missingOwned.
func (r *Replica) verify(ctx context.Context, c candidate, newer []candidate) (missing string, _ error) {
	if err := c.open(ctx); err != nil || c.problem != nil {
		return "", err
	}
	for _, op := range c.meta.Operators {
		for _, sub := range op.Subtasks {
			for _, run := range sub.Runs {
				if len(run.Files) > 0 && run.BasePath != "" && !r.contains(run.BasePath) {
					c.problem = fmt.Errorf("it needs files of %s, which are not in the replica", run.BasePath)
					return "", nil
				}
			}
		}
	}
	missing, err := r.missingOwned(ctx, c, newer)
	if err != nil {
		return "", err
	}
	v, err := savepoint.Verify(ctx, c.path)
	for _, p := range v.Problems {
		if err = p; !isDamage(p) {
			break
		}
	}
	if isDamage(err) {
		c.problem, err = err, nil
	}
	return missing, err
}

// missingOwned returns the name of a task-owned file of c whose results may be lost, or "".
//
// A sink deletes such a file once it has published the results in it, so a checkpoint is whole without
// it. In a replica the file may instead not have arrived, unless one of the job's newer checkpoints has
// ceased to list it.
func (r *Replica) missingOwned(ctx context.Context, c candidate, newer []candidate) (string, error) {
	base := c.path
	if !c.savepoint {
		base = objstore.Parent(c.path)
	}
	for _, op := range c.meta.Operators {
		for _, sub := range op.Subtasks {
			for _, f := range sub.Owned {
				safe, err := r.has(ctx, cmp.Or(f.BasePath, base), cmp.Or(f.File, f.Name))
				for _, n := range newer {
					if safe || err != nil {
						break
					}
					err = n.open(ctx)
					safe = n.meta != nil && (n.by == c.by || n.by.manifest.GetJob().GetRestoreId() == c.meta.ID()) && !owns(n.meta, f.Name)
				}
				if err != nil {
					return "", err
				}
				if !safe {
					return f.Name, nil
				}
			}
		}
	}
	return "", nil
}

func owns(m *metapb.CheckpointMetadata, name string) bool {
	for _, op := range m.Operators {
		for _, sub := range op.Subtasks {
			if slices.ContainsFunc(sub.Owned, func(f *metapb.OwnedFile) bool { return f.Name == name }) {
				return true
			}
		}
	}
	return false
}

// has reports whether a folder is in the replica and has the object.
func (r *Replica) has(ctx context.Context, folder, name string) (bool, error) {
	if !r.contains(folder) && (r.chosen == nil || folder != r.chosen.path) {
		return false, nil
	}
	err := read(ctx, folder, name, nil)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// read copies an object to w. If w is nil, it only opens the object.
func read(ctx context.Context, folder, name string, w io.Writer) error {
	store, err := objstore.OpenExisting(folder)
	if err != nil {
		return err
	}
	defer objstore.Close(store)
	o, err := store.Open(ctx, name)
	if err != nil {
		return err
	}
	if w != nil {
		_, err = io.CopyBuffer(struct{ io.Writer }{w}, io.NewSectionReader(o, 0, o.Size()), make([]byte, 4<<20))
	}
	return errors.Join(err, o.Close())
}

// findProgram returns the location of an intact copy of the binary that m names, or "". m may be nil.
func (r *Replica) findProgram(ctx context.Context, m *metapb.Manifest) (string, error) {
	want := hex.EncodeToString(m.GetJob().GetBinarySha256())
	for _, at := range r.programs[want] {
		hash := sha256.New()
		switch err := read(ctx, objstore.Parent(at), path.Base(at), hash); {
		case err != nil && !errors.Is(err, objstore.ErrNotFound):
			return "", fmt.Errorf("read program: %w", err)
		case err == nil && hex.EncodeToString(hash.Sum(nil)) == want:
			return at, nil
		}
	}
	return "", nil
}

// use makes c the snapshot that l continues from. program is "" if the replica lacks it.
func (l *Lineage) use(c candidate, program string) {
	m, newest := c.by.manifest, l.jobs[0].manifest
	l.Snapshot, l.SnapshotJob, l.Checkpoint = c.path, c.job, c.checkpoint
	l.TakenAt, l.Program, l.by = time.UnixMilli(c.meta.TriggeredAtMs).UTC(), program, c.by
	l.PassedOver = slices.DeleteFunc(l.PassedOver, func(p PassedOver) bool { return p.Snapshot == c.path })
	if notice := statecheck.SlotNotice(c.meta, nil, ""); notice.Text != "" {
		l.Notes = append(l.Notes, notice.String())
	}
	switch {
	case m == nil && errors.Is(c.by.problem, objstore.ErrNotFound):
		l.Problem = "the job has no manifest: it has not arrived, was deleted with the job's checkpoints, " +
			"or the job has run under release 0.2 or earlier"
		return
	case m == nil:
		l.Problem = c.by.problem.Error()
		return
	case program == "":
		l.Problem = ProgramMissing
	case c.by != l.jobs[0]:
		l.note("it continues with the program, arguments and settings of job %s, and not those of its successor %s", c.by.id, l.Job)
	}
	l.Args, l.ArgsWithheld, l.Params = m.Args, m.ArgsWithheld, m.Params
	final := c.checkpoint == newest.LastCheckpoint || c.stops()
	ended := l.State == api.StateFinished || slices.ContainsFunc(newest.Published, func(p *metapb.Publication) bool {
		return p.JobId == l.Job && !p.WroteAhead && newest.Successor == ""
	})
	if !ended || c.job != l.Job || !final {
		l.Sinks = m.Sinks
	}
}
