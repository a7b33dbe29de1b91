package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Replica is the listing of a folder with the checkpoint folders of jobs, at any depth.
type Replica struct {
	root       string
	jobs       map[string]*jobFolder // by location
	savepoints []*snapshot
	programs   map[string][]string // locations of the binaries, by their SHA-256 in hexadecimal
	links      map[string]string   // the targets of the symbolic links in root that were followed
	chosen     *snapshot           // set by Choose
}

// jobFolder is the checkpoint folder of one job.
type jobFolder struct {
	id, path    string
	manifest    *metapb.Manifest // nil if there is no readable one
	problem     error            // why there is none
	checkpoints []*snapshot      // newest first
}

// snapshot is a folder with a _metadata.
type snapshot struct {
	path       string
	job        string
	checkpoint uint64
	savepoint  bool

	meta    *metapb.CheckpointMetadata // set by open
	problem error                      // why it is not whole, as far as that is known
}

// Scan lists the replica at root, and reads its manifests.
func Scan(ctx context.Context, root string) (*Replica, error) {
	root, err := objstore.Locate(root)
	if err != nil {
		return nil, err
	}
	r := &Replica{root: root, jobs: map[string]*jobFolder{}, programs: map[string][]string{}, links: linksIn(root)}
	for _, folder := range append([]string{root}, slices.Sorted(maps.Keys(r.links))...) {
		if err := r.list(ctx, folder); err != nil {
			return nil, err
		}
	}
	for _, j := range r.jobs {
		slices.SortFunc(j.checkpoints, newerFirst)
		j.manifest, j.problem = manifest.Read(ctx, j.path)
		switch {
		case j.problem == nil && j.manifest.Job.JobId != j.id:
			j.manifest, j.problem = nil, fmt.Errorf("the manifest in %s is that of another job", j.path)
		case j.problem != nil && !errors.Is(j.problem, objstore.ErrNotFound) && !errors.Is(j.problem, manifest.ErrUnreadable):
			return nil, j.problem
		}
	}
	return r, nil
}

// linksIn returns the targets of the symbolic links directly in root that lead to a folder elsewhere, such
// as checkpoints on another volume. The listing of a store follows no link.
func linksIn(root string) map[string]string {
	if !objstore.IsLocal(root) {
		return nil
	}
	// The listing of root reports these errors.
	entries, _ := os.ReadDir(root)
	resolved, _ := filepath.EvalSymlinks(root)
	links := map[string]string{}
	for _, e := range entries {
		if e.Type()&os.ModeSymlink == 0 {
			continue
		}
		link := filepath.Join(root, e.Name())
		target, _ := filepath.EvalSymlinks(link)
		if info, err := os.Stat(target); err == nil && info.IsDir() && !below(target, resolved) && !below(resolved, target) {
			links[link] = target
		}
	}
	return links
}

// list adds the objects below a folder.
func (r *Replica) list(ctx context.Context, folder string) error {
	store, err := objstore.OpenExisting(folder)
	if err != nil {
		return fmt.Errorf("open %s: %w", folder, err)
	}
	defer objstore.Close(store)
	for o, err := range store.List(ctx, "") {
		if err != nil {
			return fmt.Errorf("list %s: %w", folder, err)
		}
		r.add(objstore.Join(folder, o.Name))
	}
	return nil
}

// add notes the object at a location in the replica.
func (r *Replica) add(at string) {
	file, folder := path.Base(at), objstore.Parent(at)
	number, isCheckpoint := strings.CutPrefix(path.Base(folder), "chk-")
	n, err := strconv.ParseUint(number, 10, 64)
	switch dir := path.Base(folder); {
	case dir == "objects":
		r.programs[file] = append(r.programs[file], at)
	case dir+"/" == manifest.Prefix:
		r.job(objstore.Parent(folder))
		if sum, ok := strings.CutPrefix(manifest.Prefix+file, manifest.ProgramName(nil)); ok {
			r.programs[sum] = append(r.programs[sum], at)
		}
	case file != metapb.MetadataFile:
	case isCheckpoint && err == nil:
		if j := r.job(objstore.Parent(folder)); j != nil {
			j.checkpoints = append(j.checkpoints, &snapshot{path: folder, job: j.id, checkpoint: n})
		}
	default:
		r.savepoints = append(r.savepoints, &snapshot{path: folder, savepoint: true})
	}
}

// job returns the job's folder at a location, or nil if its name is not a job id.
func (r *Replica) job(at string) *jobFolder {
	if id := path.Base(at); r.jobs[at] == nil && job.ID(id).Validate() == nil && r.contains(at) {
		r.jobs[at] = &jobFolder{id: id, path: at}
	}
	return r.jobs[at]
}

func (r *Replica) contains(folder string) bool { return below(folder, r.root) }

// below reports whether the location at is folder or lies in it.
func below(at, folder string) bool {
	return strings.HasPrefix(at+"/", strings.TrimSuffix(folder, "/")+"/")
}

// Unended returns the ids of the lineage's jobs whose folders are directly in the replica's root, and whose
// manifests show no end.
func (r *Replica) Unended(lineage string) (ids []string) {
	for _, j := range r.lineages()[lineage] {
		if j.manifest.State == "" && j.path == objstore.Join(r.root, j.id) {
			ids = append(ids, j.id)
		}
	}
	return ids
}

// newerFirst orders snapshots of one job. A checkpoint precedes the savepoint that was made from it.
func newerFirst(a, b *snapshot) int {
	if a.checkpoint == b.checkpoint && a.savepoint != b.savepoint {
		if a.savepoint {
			return 1
		}
		return -1
	}
	return cmp.Or(cmp.Compare(b.checkpoint, a.checkpoint), cmp.Compare(a.path, b.path))
}

// open reads the _metadata of s, unless it has been read. If that is damaged or gone, it sets s.problem.
// An error means that the store has failed, which must not be a reason to choose older state.
func (s *snapshot) open(ctx context.Context) error {
	if s.meta != nil || s.problem != nil {
		return nil
	}
	opened, err := savepoint.Open(ctx, s.path)
	if isDamage(err) {
		s.problem = err
		return nil
	} else if err != nil {
		return err
	}
	if m := opened.Metadata(); s.savepoint && !m.SelfContained || !s.savepoint && m.JobId != s.job {
		s.problem = errors.New("it is not in the folder of its job")
	} else {
		s.meta, s.job, s.checkpoint = m, m.JobId, m.CheckpointId
	}
	return opened.Close()
}

func isDamage(err error) bool {
	return errors.Is(err, savepoint.ErrDamaged) || errors.Is(err, savepoint.ErrNotFound) ||
		errors.Is(err, savepoint.ErrForeign) || errors.Is(err, savepoint.ErrNewer) || errors.Is(err, objstore.ErrNotFound)
}

// newestReadable returns the first of the snapshots whose _metadata is readable, or nil.
func newestReadable(ctx context.Context, all []*snapshot) (*snapshot, error) {
	for _, s := range all {
		if err := s.open(ctx); err != nil || s.meta != nil {
			return s, err
		}
	}
	return nil, nil
}

// lineages returns the folders of the jobs that have a manifest by the id of their lineage, the newest
// job first.
func (r *Replica) lineages() map[string][]*jobFolder {
	all := map[string][]*jobFolder{}
	for _, at := range slices.Sorted(maps.Keys(r.jobs)) {
		if j := r.jobs[at]; j.manifest != nil {
			all[j.manifest.Lineage] = append(all[j.manifest.Lineage], j)
		}
	}
	for _, jobs := range all {
		slices.SortStableFunc(jobs, func(a, b *jobFolder) int {
			return cmp.Compare(b.manifest.Job.SubmittedAtMs, a.manifest.Job.SubmittedAtMs)
		})
		// The clocks of leaders differ, so what a job says about its predecessors takes precedence.
		for i := range jobs {
			rest := jobs[i:]
			if k := slices.IndexFunc(rest, func(j *jobFolder) bool {
				return !slices.ContainsFunc(rest, func(later *jobFolder) bool { return later.follows(j) })
			}); k > 0 {
				newest := rest[k]
				copy(rest[1:k+1], rest[:k])
				rest[0] = newest
			}
		}
	}
	return all
}

// follows reports whether the manifest of j names the job of earlier as a predecessor.
func (j *jobFolder) follows(earlier *jobFolder) bool {
	return slices.Contains(j.manifest.EarlierJobs, earlier.id) || originJob(j.manifest) == earlier.id ||
		slices.ContainsFunc(j.manifest.Published, func(p *metapb.Publication) bool { return p.Elsewhere && p.JobId == earlier.id })
}

// checkpointsOf returns the checkpoints of a job, newest first.
func (r *Replica) checkpointsOf(id string) (all []*snapshot) {
	for _, j := range r.jobs {
		if j.id == id {
			all = append(all, j.checkpoints...)
		}
	}
	slices.SortFunc(all, newerFirst)
	return all
}
