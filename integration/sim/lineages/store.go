package lineages

import (
	"cmp"
	"errors"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	stored "github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

const (
	volumes = "/vol"       // has checkpoint folders outside the storage folders
	link    = "/sp/latest" // a symbolic link to a savepoint
	mount   = "/mnt"       // a second path to all folders, like a bind mount
)

var (
	errUnavailable   = api.NewError(api.ErrUnavailable, "UNAVAILABLE", "the store can't be reached")
	errNotFound      = api.NewError(api.ErrNotFound, "NOT_FOUND", "not found")
	errConflict      = api.NewError(api.ErrConflict, "CONFLICT", "the job has ended, or has not")
	errInUse         = api.NewError(api.ErrConflict, "SNAPSHOT_IN_USE", "the snapshot is in use")
	errDamaged       = api.NewError(api.ErrIncompatible, "SNAPSHOT_DAMAGED", "a file of the snapshot is missing")
	errNewProtection = errors.New("a job is being started from a snapshot")
)

type file = retention.File

// store models the snapshot storage of all clusters. Checkpoints are in DIR/JOB/chk-N, where DIR
// is in a storage folder or below volumes. Savepoints are in a storage folder or in /sp.
type store struct {
	snapshots map[string]*snapshot // by canonical path
	files     map[file]bool        // with canonical paths
	target    string               // the target of link

	// For the oracle.
	owners    map[string]int                 // the number of the site that each folder belongs to
	deletedBy map[file]int                   // the site that has deleted an object; a _metadata has no Name
	scheduled map[string]*scheduledSavepoint // by trigger id
	changed   bool                           // since the last check
}

// snapshot models a snapshot's _metadata file, or the _deleting file that it is renamed to when its
// deletion begins.
type snapshot struct {
	*cut
	path, job string
	id        string // of metadata
	savepoint bool
	deleting  bool
	files     []file // the snapshot's own files have no Folder
	metadata  *metapb.CheckpointMetadata

	// For the oracle.
	offered  bool // a user has started a job that claims it
	kept     bool // a job has dropped values of it
	released bool // it may be deleted
	due      bool // it must be deleted
	blocked  bool // a job has come to need its folder in the middle of a disposal, which has then failed
	orphaned bool // it is part of a copy, whose HA metadata does not have it as a root
}

// base returns the folder of the snapshot's own files, for a reader that opens it at the path at.
func (s *snapshot) base(at string) string {
	if s.savepoint {
		return at
	}
	return path.Dir(at)
}

// inherits reports whether the snapshot lists files of other jobs.
func (s *snapshot) inherits() bool {
	return slices.ContainsFunc(s.files, func(f file) bool { return f.Folder != "" })
}

// metadataOf returns the metadata of s, for a reader that opens it at the path at.
func (w *world) metadataOf(s *snapshot, at string) *metapb.CheckpointMetadata {
	if !s.inherits() || s.metadata.Folder == s.base(at) {
		return s.metadata
	}
	m := proto.CloneOf(s.metadata)
	_ = stored.RelocateWith(m, s.base(at), func(folder string, names map[string]bool) (found bool, _ error) { // it can't fail
		for name := range names {
			found = found || w.files[w.realFile(file{Folder: folder, Name: name})]
		}
		return found, nil
	})
	return m
}

// listed returns the files of s, for a reader that opens it at the path at.
func (w *world) listed(s *snapshot, at string) (all []file) {
	for folder, name := range w.metadataOf(s, at).Files() {
		all = append(all, file{Folder: cmp.Or(folder, s.base(at)), Name: name})
	}
	return all
}

// whole reports whether all files of s exist, for a reader that opens it at the path at.
func (w *world) whole(s *snapshot, at string) bool {
	return !slices.ContainsFunc(w.listed(s, at), func(f file) bool { return !w.files[w.realFile(f)] })
}

// source models submission.ReadSnapshot, for a reader that opens s at the path at.
func (w *world) source(s *snapshot, at string) *submission.SnapshotSource {
	return &submission.SnapshotSource{Path: at, Metadata: w.metadataOf(s, at), ID: s.id, Base: s.base(at)}
}

// put writes the _metadata of s.
func (w *world) put(s *snapshot) {
	w.checkChange(s.base(s.path), "a _metadata")
	s.id, w.snapshots[s.path] = s.metadata.ID(), s
}

// real returns the canonical path of a folder.
func (s *store) real(folder string) string {
	if folder = strings.TrimPrefix(folder, mount); folder == link && s.target != "" {
		return s.target
	}
	return folder
}

func (s *store) realFile(f file) file { return file{Folder: s.real(f.Folder), Name: f.Name} }

// resolve models submission.ResolveSnapshot, which follows the link but can't detect the mount.
func (s *store) resolve(folder string) string {
	if folder == link {
		return s.real(folder)
	}
	return folder
}

func (w *world) reachable(folder string) bool {
	return w.now >= w.outageUntil || !strings.HasPrefix(w.real(folder), w.outage)
}

// open reads the _metadata in a folder.
func (w *world) open(folder string) (*snapshot, error) {
	switch s := w.snapshots[w.real(folder)]; {
	case !w.reachable(folder):
		return nil, errUnavailable
	case s == nil || s.deleting:
		return nil, errNotFound
	default:
		return s, nil
	}
}

// objects returns the names in a job's checkpoint folder.
func (w *world) objects(folder string) (names []string) {
	for f := range w.files {
		if f.Folder == folder {
			names = append(names, f.Name)
		}
	}
	for _, at := range w.checkpointsIn(folder) {
		names = append(names, path.Base(at)+"/_metadata")
	}
	slices.Sort(names)
	return names
}

func (w *world) checkpointsIn(folder string) (paths []string) {
	resolved := w.real(folder)
	for at, s := range w.snapshots {
		if name, ok := strings.CutPrefix(at, resolved); ok && !s.deleting && strings.HasPrefix(name, "/chk-") {
			paths = append(paths, folder+name)
		}
	}
	slices.Sort(paths)
	return paths
}

// remove deletes objects one at a time, and reports whether it deleted all of them.
func (w *world) remove(folder string, names []string) bool {
	for i, name := range names {
		if i == 0 || w.chance(0.3) {
			w.lag()
		}
		if !w.reachable(folder) {
			return false
		}
		w.log("delete %s/%s", folder, name)
		w.checkChange(folder, name)
		f := w.realFile(file{Folder: folder, Name: name})
		if checkpoint, ok := strings.CutSuffix(name, "/_metadata"); ok {
			f = file{Folder: folder + "/" + checkpoint}
			delete(w.snapshots, f.Folder)
		}
		delete(w.files, f)
		w.deletedBy[f], w.changed = w.number, true
	}
	return true
}

// view implements retention.Store for a leader. The store may change between two reads.
type view struct {
	*leader
	problems bool
}

func (v *view) Identity(folder string) string { return v.real(folder) }

func (v *view) reach(folder string) bool {
	if v.chance(0.2) {
		v.lag()
	}
	v.problems = v.problems || !v.reachable(folder)
	return v.reachable(folder)
}

func (v *view) Read(folder string) retention.Snapshot {
	if !v.reach(folder) {
		return retention.Snapshot{}
	}
	s := v.snapshots[v.real(folder)]
	if s == nil {
		v.missed[v.real(folder)] = true
		return retention.Snapshot{Status: retention.Missing}
	}
	found := retention.Snapshot{
		Status: retention.Intact, ID: s.id, Link: folder == link, Base: s.base(folder), Files: v.listed(s, folder),
	}
	if s.deleting {
		found.Status = retention.Deleting
		found.Files = slices.DeleteFunc(found.Files, func(f file) bool { return !v.files[v.realFile(f)] })
	}
	return found
}

func (v *view) Checkpoints(folder string) ([]string, bool) {
	if !v.reach(folder) {
		return nil, false
	}
	paths := v.checkpointsIn(folder)
	for _, s := range values(v.snapshots) {
		if s.deleting && !s.savepoint && path.Dir(s.path) == v.real(folder) {
			paths = append(paths, folder+"/"+path.Base(s.path))
		}
	}
	return paths, true
}

// Forgotten implements retention.Store. Each leader searches the store only once.
func (v *view) Forgotten() ([]string, bool) {
	if !v.searched && v.reach(v.checkpointDir+"/") {
		v.searched = true
		for _, s := range values(v.snapshots) {
			if !s.savepoint && !s.deleting && below(s.path, v.checkpointDir) && (!v.reachable(s.path) || s.inherits()) {
				v.inheriting = append(v.inheriting, path.Dir(s.path))
			}
		}
	}
	return v.inheriting, v.searched
}

// carryOut models SnapshotView.Delete.
func (w *world) carryOut(d retention.Deletion) error {
	w.lag()
	s := w.snapshots[w.real(d.Path)]
	switch {
	case !w.reachable(d.Path):
		return errUnavailable
	case s == nil:
	case d.Rename:
		w.log("rename %s/_metadata", d.Path)
		w.checkChange(s.base(s.path), path.Base(s.path))
		w.checkReleased(s)
		s.deleting, w.deletedBy[file{Folder: s.path}], w.changed = true, w.number, true
	case !w.remove(d.Base, d.Names):
		return errUnavailable
	case d.Last:
		w.lag()
		w.log("delete %s/_deleting", d.Path)
		w.checkChange(s.base(s.path), path.Base(s.path))
		w.releaseManifest(s.base(s.path))
		delete(w.snapshots, s.path)
	}
	return nil
}

// owned returns the paths of the snapshots and files that belong to the cluster's site.
func (w *world) owned() (all []string) {
	for at, s := range w.snapshots {
		if w.owns(s.base(at)) {
			all = append(all, at)
		}
	}
	for f := range w.files {
		if w.owns(f.Folder) {
			all = append(all, f.Folder+"/"+f.Name)
		}
	}
	slices.Sort(all)
	return all
}
