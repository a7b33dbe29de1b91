package submission

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend/objstore"
)

// SnapshotFiles reads and deletes the files of snapshots for package retention. The zero value is
// ready, and any goroutine may use it.
type SnapshotFiles struct {
	mu struct {
		sync.Mutex
		// cache holds the snapshots that are safe to cache, by folder: checkpoints, because their
		// paths are never reused, and snapshots that are being deleted.
		cache map[string]retention.Snapshot
	}
}

// SnapshotView implements retention.Store. Create a new view for each decision about which files to
// delete. It is not safe for concurrent use.
type SnapshotView struct {
	ctx   context.Context
	files *SnapshotFiles
	// forgotten is called by the method Forgotten. If it is nil, that method returns no folders.
	forgotten func(context.Context) ([]string, error)

	identities map[string]string
	folders    []statted
	read       map[string]bool
	// Problems collects the errors of the reads that failed.
	Problems []error
}

type statted struct {
	identity string
	info     fs.FileInfo
}

// View returns a new view that uses ctx for its reads.
func (f *SnapshotFiles) View(ctx context.Context, forgotten func(context.Context) ([]string, error)) *SnapshotView {
	return &SnapshotView{
		ctx: ctx, files: f, forgotten: forgotten, identities: map[string]string{}, read: map[string]bool{},
	}
}

// Identity implements retention.Store. Local folders are compared by device and inode, which covers
// symbolic links and bind mounts. HDFS folders are compared by path only, because one HDFS cluster
// can have several names. That may mistake two folders for one, which keeps more files than needed.
func (v *SnapshotView) Identity(folder string) string {
	id, ok := v.identities[folder]
	if ok {
		return id
	}
	if id = LocateSnapshot(folder); objstore.IsLocal(id) {
		// An error can be ignored: if Stat fails, the folder's files can't be deleted either.
		if info, err := os.Stat(id); err == nil {
			if i := slices.IndexFunc(v.folders, func(f statted) bool { return os.SameFile(f.info, info) }); i >= 0 {
				id = v.folders[i].identity
			} else {
				v.folders = append(v.folders, statted{id, info})
			}
		}
	} else if rest, ok := strings.CutPrefix(id, "hdfs://"); ok {
		_, below, _ := strings.Cut(rest, "/")
		id = "hdfs:///" + below
	} else {
		id = objstore.Identity(id)
	}
	v.identities[folder] = id
	return id
}

// Read implements retention.Store.
func (v *SnapshotView) Read(folder string) retention.Snapshot {
	v.read[folder] = true
	v.files.mu.Lock()
	s, ok := v.files.mu.cache[folder]
	v.files.mu.Unlock()
	if ok {
		return s
	}
	s, err := readFiles(v.ctx, folder)
	if err != nil {
		v.Problems = append(v.Problems, fmt.Errorf("snapshot %s: %w", folder, err))
	}
	if s.Status == retention.Deleting || s.Status == retention.Intact && s.Base != folder {
		v.files.remember(folder, &s)
	}
	return s
}

// readFiles reads the status and the file list of the snapshot in folder.
func readFiles(ctx context.Context, folder string) (s retention.Snapshot, _ error) {
	store, err := objstore.OpenExisting(folder)
	var file []byte
	if err == nil {
		defer objstore.Close(store)
		s.Status = retention.Intact
		if file, err = objstore.Get(ctx, store, metapb.MetadataFile, metapb.MaxMetadataSize); errors.Is(err,
			objstore.ErrNotFound) {
			s.Status = retention.Deleting
			file, err = objstore.Get(ctx, store, metapb.DeletingFile, metapb.MaxMetadataSize)
		}
	}
	if errors.Is(err, objstore.ErrNotFound) {
		return retention.Snapshot{Status: retention.Missing}, nil
	}
	var m *metapb.CheckpointMetadata
	if err == nil {
		m, err = metapb.DecodeMetadata(file)
	}
	if err != nil {
		return retention.Snapshot{}, err
	}
	if s.ID, s.Cluster, s.Base = m.ID(), m.ClusterId, folder; !m.SelfContained {
		s.Base = objstore.Parent(folder)
	}
	if err := snapshot.Relocate(ctx, m, s.Base); err != nil {
		return retention.Snapshot{}, err
	}
	if info, err := os.Lstat(folder); err == nil {
		s.Link = info.Mode()&fs.ModeSymlink != 0
	}
	for base, name := range m.Files() {
		if base == "" {
			base = s.Base
		}
		s.Files = append(s.Files, retention.File{Folder: base, Name: name})
	}
	return s, nil
}

// Checkpoints implements retention.Store.
func (v *SnapshotView) Checkpoints(folder string) ([]string, bool) {
	paths, err := listCheckpoints(v.ctx, folder)
	if err != nil {
		v.Problems = append(v.Problems, fmt.Errorf("list checkpoints in %s: %w", folder, err))
	}
	return paths, err == nil
}

func listCheckpoints(ctx context.Context, folder string) (paths []string, _ error) {
	store, err := objstore.OpenExisting(folder)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer objstore.Close(store)
	for o, err := range store.List(ctx, "chk-") {
		if err != nil {
			return nil, err
		}
		if name, file, _ := strings.Cut(o.Name, "/"); file == metapb.MetadataFile || file == metapb.DeletingFile {
			paths = append(paths, objstore.Join(folder, name))
		}
	}
	return slices.Compact(paths), nil
}

// Forgotten implements retention.Store.
func (v *SnapshotView) Forgotten() ([]string, bool) {
	if v.forgotten == nil {
		return nil, true
	}
	folders, err := v.forgotten(v.ctx)
	if err != nil {
		v.Problems = append(v.Problems, err)
	}
	return folders, err == nil
}

// Inheriting returns the folders of those jobs below dir whose checkpoints refer to files outside
// the job's own folder.
func Inheriting(ctx context.Context, dir string) (folders []string, _ error) {
	all, err := savepoint.Folders(ctx, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, f := range all {
		folder := objstore.Parent(f.Location)
		if !strings.HasPrefix(path.Base(f.Location), "chk-") || slices.Contains(folders, folder) {
			continue
		}
		// Include unreadable checkpoints too, because the error may be temporary.
		if s, err := readFiles(ctx, f.Location); err != nil ||
			slices.ContainsFunc(s.Files, func(f retention.File) bool {
				return f.Folder != s.Base
			}) {
			folders = append(folders, folder)
		}
	}
	return folders, context.Cause(ctx)
}

// remember caches s as the snapshot in folder, or evicts the entry if s is nil.
func (f *SnapshotFiles) remember(folder string, s *retention.Snapshot) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.cache == nil {
		f.mu.cache = map[string]retention.Snapshot{}
	}
	if delete(f.mu.cache, folder); s != nil {
		f.mu.cache[folder] = *s
	}
}

// Evict makes the next view read a snapshot from its store.
func (f *SnapshotFiles) Evict(folder string) { f.remember(folder, nil) }

// EvictUnused drops the cached snapshots that v has not read.
func (v *SnapshotView) EvictUnused() {
	v.files.mu.Lock()
	defer v.files.mu.Unlock()
	maps.DeleteFunc(v.files.mu.cache, func(folder string, _ retention.Snapshot) bool { return !v.read[folder] })
}

// Delete performs one step of a deletion. It is safe to retry after an error.
func (v *SnapshotView) Delete(ctx context.Context, d retention.Deletion) error {
	s := v.Read(d.Path)
	v.files.Evict(d.Path)
	// The snapshot may have been replaced externally since it was cached.
	if now, err := readFiles(ctx, d.Path); err != nil || now.Status != s.Status || now.ID != s.ID {
		return err
	}
	folder, err := objstore.OpenExisting(d.Path)
	if err != nil {
		return err
	}
	defer objstore.Close(folder)
	if d.Rename {
		return objstore.Rename(ctx, folder, d.Path, metapb.MetadataFile, metapb.DeletingFile, metapb.MaxMetadataSize)
	}
	base, err := objstore.OpenExisting(d.Base)
	if err != nil {
		return err
	}
	defer objstore.Close(base)
	if err := base.Delete(ctx, d.Names...); err != nil {
		return err
	}
	if !d.Last {
		s.Files = slices.DeleteFunc(slices.Clone(s.Files), func(f retention.File) bool {
			_, deleted := slices.BinarySearch(d.Names, f.Name)
			return deleted && f.Folder == d.Base
		})
		v.files.remember(d.Path, &s)
		return nil
	}
	ofJob := d.Base != d.Path && path.Base(d.Base) == s.Job()
	if ofJob {
		if err := manifest.Release(ctx, base); err != nil {
			return err
		}
	}
	if err := folder.Delete(ctx, metapb.DeletingFile); err != nil {
		return err
	}
	if objstore.IsLocal(d.Path) {
		_ = os.Remove(d.Path) // fails if the user has put other files there
	} else if err := objstore.RemoveFolder(folder); err != nil {
		return err
	}
	if ofJob {
		return objstore.RemoveFolder(base) // has no effect while the job has other checkpoints
	}
	return nil
}

// LocateSnapshot returns the canonical form of a folder's path or URL. It does not follow links.
func LocateSnapshot(folder string) string {
	at, err := objstore.Locate(folder)
	if err != nil {
		return folder // no snapshot can be opened there
	}
	return at
}

// ResolveSnapshot returns the folder of the snapshot at a path that a user has typed. It resolves
// symbolic links, so that changing a link later does not affect the job. Links to one of the
// configured folders are not resolved, because other hosts may mount those folders differently.
func ResolveSnapshot(typed string, configured ...string) string {
	at := LocateSnapshot(typed)
	if path.Base(at) == metapb.MetadataFile {
		at = objstore.Parent(at)
	}
	if !objstore.IsLocal(at) {
		return at
	}
	resolved, err := filepath.EvalSymlinks(at)
	if err != nil {
		return at // opening the snapshot will report the error
	}
	for _, dir := range configured {
		if dir = LocateSnapshot(dir); !filepath.IsAbs(dir) {
			continue
		}
		if target, err := filepath.EvalSymlinks(dir); err == nil {
			if below, ok := strings.CutPrefix(resolved, target+"/"); ok {
				return filepath.Join(dir, below)
			}
		}
	}
	return resolved
}
