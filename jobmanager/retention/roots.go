package retention

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// Cluster is the leader's view of everything that may use a snapshot.
type Cluster struct {
	Jobs        []Job               // running jobs and those in the job history
	Entries     []*metapb.Retention // the persisted retention entries
	Protections []Protection
	// Schedules lists the scheduled savepoints of each lineage that has any.
	Schedules []*metapb.Schedule
	// HeldLineages has the ids of all jobs, past ones too, of the lineages whose newest job is held.
	HeldLineages map[string]bool
	// Incomplete is set if the HA metadata of some job can't be read. Then nothing is deleted.
	Incomplete bool
}

// Job is a job with its checkpoint folder.
type Job struct {
	*ha.JobState
	Folder string
}

// managed reports whether a JobMaster still writes or deletes files in the job's folder.
func (j Job) managed() bool { return !j.Result.GetCleaned() }

// inherits reports whether checkpoints of the job may list files of other folders.
func (j Job) inherits() bool { return j.Record.RestoreFrom != "" && !j.Record.SourceReleased }

// Protection keeps files from being deleted on behalf of a job that is not accepted yet, or that
// may have to be restarted.
type Protection struct {
	Job      string
	Snapshot string // folder of the snapshot to keep; may be empty
	Folder   string // checkpoint folder to keep entirely; may be empty
	// Installed is the install name (see weir upgrade --install) of the job that left Snapshot
	// behind. It is used in messages and may be empty.
	Installed string
	// Outdated is set if the job has left Snapshot behind, and waits for a rebuilt program.
	Outdated bool
}

// Store is a view of the stores that hold snapshots.
type Store interface {
	// Identity returns the same string for all spellings of a folder's location.
	Identity(folder string) string
	// Read describes the snapshot in a folder.
	Read(folder string) Snapshot
	// Checkpoints returns the folders of all checkpoints in a job's checkpoint folder, including
	// those being deleted. It returns false if they cannot be listed.
	Checkpoints(folder string) ([]string, bool)
	// Forgotten returns the checkpoint folders of ended jobs that release 0.1 dropped from its
	// history without a retention entry. It returns false if they cannot be listed.
	Forgotten() ([]string, bool)
}

// Status is the condition in which a snapshot was found.
type Status uint8

// Values of Status.
const (
	Unreadable Status = iota
	Missing
	Intact
	Deleting // its _metadata has been renamed
)

// Snapshot is a checkpoint or savepoint. The fields other than Status are set only if it is Intact
// or Deleting.
type Snapshot struct {
	Status  Status
	ID      string // metapb.CheckpointMetadata.ID
	Cluster string // id of the cluster that has taken it; "" if none has
	Link    bool   // its path ends in a symbolic link
	// Base is the folder that holds the snapshot's own files. For a savepoint that is the
	// savepoint's folder, and for a checkpoint it is the parent folder.
	Base string
	// Files lists the files that the snapshot references. If Status is Deleting, files that are
	// known to be gone may be omitted.
	Files []File
}

// File is an object that a snapshot references.
type File struct{ Folder, Name string }

// Roots records which files must not be deleted, and which jobs need them.
type Roots struct {
	cluster Cluster
	store   Store
	unknown bool // some needed files may be missing from the maps below
	// users maps the identity of a folder to the jobs that need something in it. The folder may be
	// that of a needed snapshot, or may contain files that such a snapshot references.
	users map[string]map[string]bool
	whole map[string]bool // identities of the folders that are needed entirely
	files map[File]bool   // needed files; File.Folder is the folder's identity
}

// Find determines the cluster's roots, which are the snapshots that must be kept, and the files
// that they reference.
func Find(c Cluster, store Store) *Roots {
	r := &Roots{
		cluster: c, store: store, users: map[string]map[string]bool{}, whole: map[string]bool{}, files: map[File]bool{},
	}
	for _, h := range c.Protections {
		if h.Folder != "" {
			r.keepFolders(h.Job, h.Folder)
		}
		if h.Snapshot != "" {
			r.keepOrigin(h.Job, h.Snapshot, []string{h.Snapshot, parent(h.Snapshot)})
		}
	}
	known := map[string]bool{} // identities of job folders
	for _, j := range c.Jobs {
		if known[store.Identity(j.Folder)] = true; j.managed() {
			r.keepManaged(j)
		} else if e := c.entryFor(j); e != nil {
			r.keepRetained(e.JobId, e.Checkpoints, e.ReferencedFolders)
		}
	}
	for _, e := range c.Entries {
		if e.Folder != "" {
			known[store.Identity(e.Folder)] = true
			r.keepRetained(e.JobId, e.Checkpoints, e.ReferencedFolders)
		}
	}
	forgotten, found := store.Forgotten()
	r.unknown = r.unknown || c.Incomplete || !found
	for _, folder := range forgotten {
		if !known[store.Identity(folder)] {
			paths, listed := store.Checkpoints(folder)
			r.unknown = r.unknown || !listed
			r.keepRetained(folder[strings.LastIndexByte(folder, '/')+1:], paths, []string{anyFolder})
		}
	}
	return r
}

// keepManaged marks as needed the files of a job that has a JobMaster. Checkpoints in progress can
// be ignored: any file in another folder that they reference is also referenced by the newest
// completed checkpoint.
func (r *Roots) keepManaged(j Job) {
	r.keepFolders(j.Record.JobId, j.Folder)
	if !j.inherits() {
		return
	}
	if j.Result == nil && len(j.Pointers) == 0 {
		r.keepOrigin(j.Record.JobId, j.Record.RestoreFrom, r.cluster.referenced(j))
	}
	for _, p := range j.Pointers {
		// The checkpoint may be missing because a newer one has just subsumed it. The files of the
		// newer checkpoint are unknown here, so in that case keepFiles keeps every folder that the
		// job may reference.
		r.keepFiles(j.Record.JobId, r.store.Read(p.Path), r.cluster.referenced(j))
	}
}

// keepRetained marks as needed the files that the retained checkpoints of an ended job reference.
func (r *Roots) keepRetained(job string, paths, referenced []string) {
	for _, path := range paths {
		s := r.store.Read(path)
		// Skip the checkpoint's own files: sharedWithSiblings protects them when another checkpoint
		// in the same folder is deleted.
		s.Files = slices.DeleteFunc(slices.Clone(s.Files), func(f File) bool { return f.Folder == s.Base })
		r.keepFiles(job, s, referenced)
	}
}

// keepOrigin marks as needed the snapshot that a job starts from, and the files that it references.
func (r *Roots) keepOrigin(job, path string, referenced []string) {
	r.keepFolders(job, path)
	r.keepFiles(job, r.store.Read(path), referenced)
}

// keepFiles marks the files of the snapshot s as needed. If s is not intact, its files are unknown,
// so the folders listed in referenced are kept entirely instead.
func (r *Roots) keepFiles(job string, s Snapshot, referenced []string) {
	if s.Status != Intact {
		r.keepFolders(job, referenced...)
		r.unknown = r.unknown || s.Status == Unreadable && slices.Contains(referenced, anyFolder)
		return
	}
	for _, f := range s.Files {
		r.files[File{r.use(job, f.Folder), f.Name}] = true
	}
}

func (r *Roots) keepFolders(job string, folders ...string) {
	for _, folder := range folders {
		r.whole[r.use(job, folder)] = true
	}
}

// use records that a job needs something in a folder, and returns the folder's identity.
func (r *Roots) use(job, folder string) string {
	id := r.store.Identity(folder)
	if r.users[id] == nil {
		r.users[id] = map[string]bool{}
	}
	r.users[id][job] = true
	return id
}

// NeededBy returns the sorted ids of the jobs that need the snapshot at path. For a checkpoint,
// that includes jobs that need any file in its parent folder. A user may delete the snapshot only
// if the result is empty.
func (r *Roots) NeededBy(path string, savepoint bool) []string {
	jobs := map[string]bool{}
	maps.Copy(jobs, r.users[r.store.Identity(path)])
	if !savepoint {
		maps.Copy(jobs, r.users[r.store.Identity(parent(path))])
	}
	return slices.Sorted(maps.Keys(jobs))
}

// Deletion is the next step in deleting a snapshot.
type Deletion struct {
	Path string
	// Rename is true for the first step, which renames _metadata to _deleting so that no job can
	// start from a partly deleted snapshot. The fields below are then unset.
	Rename bool
	Base   string   // folder that Names are relative to
	Names  []string // sorted
	// Last is true if none of the snapshot's files is needed any more. The _deleting file and empty
	// folders are then deleted too.
	Last bool
}

// Deletable returns the next step in deleting the snapshot s at path. It is called for a snapshot
// that a job has claimed or that the user is deleting. Files that s references in other folders are
// never deleted here. It returns false if the snapshot must stay intact.
func (r *Roots) Deletable(path string, s Snapshot) (Deletion, bool) {
	id, base := r.store.Identity(path), r.store.Identity(s.Base)
	if s.Status < Intact || r.unknown || r.whole[id] || r.whole[base] {
		return Deletion{}, false
	}
	shared, known := r.sharedWithSiblings(id, s.Base)
	if !known {
		return Deletion{}, false
	}
	if s.Status == Intact {
		return Deletion{Path: path, Rename: true}, true
	}
	d := Deletion{Path: path, Base: s.Base, Last: true}
	for _, f := range s.Files {
		switch {
		case f.Folder != s.Base: // it belongs to an earlier snapshot
		case r.files[File{base, f.Name}]:
			d.Last = false
		case !shared[f.Name]: // a shared file is deleted with the last checkpoint that references it
			d.Names = append(d.Names, f.Name)
		}
	}
	slices.Sort(d.Names)
	d.Names = slices.Compact(d.Names)
	return d, true
}

// sharedWithSiblings returns the names of the files in the folder base that are referenced by the
// checkpoints in that folder, other than the checkpoint id. It returns false if one of these
// checkpoints is unreadable. A checkpoint that another cluster is deleting is included, because
// that cluster may still need some of its files.
func (r *Roots) sharedWithSiblings(id, base string) (map[string]bool, bool) {
	names := map[string]bool{}
	if id == r.store.Identity(base) { // a savepoint
		return names, true
	}
	paths, known := r.store.Checkpoints(base)
	for _, path := range paths {
		if r.store.Identity(path) == id {
			continue
		}
		s := r.store.Read(path)
		known = known && s.Status != Unreadable
		ours := s.Status == Deleting && r.cluster.claimOn(r.store, path) != metapb.Retention_CLAIM_NONE
		for _, f := range s.Files {
			if !ours && f.Folder == s.Base {
				names[f.Name] = true
			}
		}
	}
	return names, known
}

// Owner returns the id of the job whose folder contains the checkpoint at path, if that job still
// has a JobMaster, and otherwise "".
func (c Cluster) Owner(store Store, path string) string {
	for _, j := range c.Jobs {
		if j.managed() && store.Identity(j.Folder) == store.Identity(parent(path)) {
			return j.Record.JobId
		}
	}
	return ""
}

// Obsolete reports whether path is a checkpoint that its job is going to delete, in which case its
// files may already be gone. That applies to a checkpoint that was subsumed, or that was never
// completed because the leader died.
func (c Cluster) Obsolete(store Store, path string) bool {
	id, err := strconv.ParseUint(strings.TrimPrefix(path, parent(path)+"/chk-"), 10, 64)
	if err != nil {
		return false
	}
	owner := c.Owner(store, path)
	for _, j := range c.Jobs {
		if n := len(j.Pointers); j.Record.JobId == owner && n > 0 && id < j.Pointers[n-1].CheckpointId {
			return !slices.ContainsFunc(j.Pointers, func(p *metapb.CheckpointPointer) bool {
				return p.CheckpointId == id
			})
		}
	}
	return false
}

// StartedFrom returns the jobs that have not ended and were started from the snapshot at path.
func (c Cluster) StartedFrom(store Store, path string) (jobs []*metapb.JobRecord) {
	for _, j := range c.Jobs {
		if from := j.Record.RestoreFrom; from != "" && j.Result == nil && store.Identity(from) == store.Identity(path) {
			jobs = append(jobs, j.Record)
		}
	}
	return jobs
}

// anyFolder is a wildcard in a list of referenced folders. It means that the list is incomplete.
const anyFolder = "*"

// referenced returns the folders whose files the checkpoints of j may reference. Release 0.1 did
// not persist this list. For a job from that release, the list is built by following the chain of
// jobs that it was started from.
func (c Cluster) referenced(j Job) []string {
	var folders []string
	for r := j.Record; r.GetRestoreFrom() != "" && !slices.Contains(folders, r.RestoreFrom); {
		if len(r.RestoreFolders) > 0 {
			return append(folders, r.RestoreFolders...)
		}
		above := parent(r.RestoreFrom)
		folders, r = append(folders, r.RestoreFrom, above), nil
		if i := slices.IndexFunc(c.Jobs, func(before Job) bool { return before.Folder == above }); i >= 0 {
			r = c.Jobs[i].Record
			continue
		}
		// The predecessor has left the job history, so the chain cannot be followed further. Assume
		// that the job may reference any snapshot that was claimed under release 0.1.
		for _, e := range c.Entries {
			if e.Claim == metapb.Retention_CLAIM_RELEASED && e.SnapshotId == "" &&
				!slices.Contains(folders, e.Snapshot) {
				folders = append(folders, e.Snapshot, parent(e.Snapshot))
			}
		}
		folders = append(folders, anyFolder)
	}
	return folders
}

func parent(path string) string { return path[:max(0, strings.LastIndexByte(path, '/'))] }
