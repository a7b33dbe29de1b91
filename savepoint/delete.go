package savepoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Deleted describes the result of Delete.
type Deleted struct {
	Location string `json:"location"`
	Files    int    `json:"files"`
	Bytes    int64  `json:"bytes"` // size of the deleted run files
	// Kept is the number of run files that were not deleted, because other checkpoints in
	// the same folder list them or they are in another folder.
	Kept int `json:"kept"`
}

// deleting is the name of _metadata while a snapshot is being deleted. A second call of
// Delete finds in it which files are left.
const deleting = metapb.DeletingFile

// Delete deletes the snapshot at path. It removes _metadata first, so that a partly deleted
// snapshot can't be used, and then the run files that no other snapshot needs. For a
// checkpoint, these are the files that no other checkpoint in the folder of its job lists.
// Delete fails if one of those can't be read. The caller must make sure that the job has
// ended: otherwise Delete could remove files that the job still needs. Run files of a
// snapshot from which the job was restored are never removed.
//
// If a deletion is interrupted, the rest is no longer a snapshot; call Delete again to
// remove it. Delete does nothing if _metadata is damaged, because then it is not known
// which files belong to the snapshot.
func Delete(ctx context.Context, path string) (Deleted, error) {
	s, err := Open(ctx, path)
	if errors.Is(err, ErrNotFound) {
		half, herr := wrap(snapshot.OpenFile(ctx, path, deleting))
		if errors.Is(herr, ErrNotFound) {
			return Deleted{}, err
		}
		s, err = half, herr
	}
	if err != nil {
		return Deleted{}, err
	}
	d, err := s.delete(ctx)
	if err != nil {
		err = fmt.Errorf("delete snapshot %s: %w", s.raw.Folder, err)
	}
	return d, errors.Join(err, s.Close())
}

func (s *Snapshot) delete(ctx context.Context) (Deleted, error) {
	d := Deleted{Location: s.raw.Folder}
	needed, err := s.neededByOthers(ctx)
	if err != nil {
		return d, err
	}
	base, err := s.raw.Store(s.Base())
	if err != nil {
		return d, err
	}
	folder, err := s.raw.Store(s.raw.Folder)
	if err != nil {
		return d, err
	}
	if err := objstore.Rename(ctx, folder, s.raw.Folder, metapb.MetadataFile, deleting, metapb.MaxMetadataSize); err != nil {
		return d, err
	}
	names, kept := s.ownFiles(needed)
	d.Kept = kept
	for name, size := range names {
		if err := base.Delete(ctx, name); err != nil {
			return d, err
		}
		d.Files++
		d.Bytes += size
	}
	ofJob := !s.raw.Meta.SelfContained && path.Base(s.Base()) == s.raw.Meta.JobId
	if ofJob {
		if err := manifest.Release(ctx, base); err != nil {
			return d, err
		}
	}
	if err := folder.Delete(ctx, deleting); err != nil {
		return d, err
	}
	if objstore.IsLocal(s.raw.Folder) {
		_ = objstore.Sweep(ctx, folder, time.Now()) // what a killed writer has left; if that fails, so does Remove
		err = os.Remove(s.raw.Folder)
	} else {
		err = objstore.RemoveFolder(folder)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return d, fmt.Errorf("the folder contains other files: %w", err)
	}
	if ofJob {
		err = objstore.RemoveFolder(base) // fails unless this was the job's last checkpoint
	}
	return d, err
}

// ownFiles returns the files to delete with the snapshot, with their sizes as far as they
// are known. kept is the number of listed run files that must stay.
func (s *Snapshot) ownFiles(needed map[string]bool) (names map[string]int64, kept int) {
	names = map[string]int64{}
	for _, op := range s.raw.Meta.Operators {
		for _, sub := range op.Subtasks {
			for _, r := range sub.Runs {
				for _, f := range r.Files {
					if r.BasePath != "" || needed[f.Name] {
						kept++
					} else {
						names[f.Name] = int64(cmp.Or(f.PackSize, f.Size))
					}
				}
			}
		}
	}
	for _, p := range snapshot.ChannelParts(s.raw.Meta) {
		if p.State.File != "" && !needed[p.State.File] {
			names[p.State.File] = 0
		}
	}
	for _, p := range snapshot.OwnedParts(s.raw.Meta, s.raw.Meta.SelfContained) {
		if p.File.BasePath == "" && !needed[p.Place()] {
			names[p.Place()] = int64(p.File.Size)
		}
	}
	return names, kept
}

// neededByOthers returns the files that other checkpoints in the job's folder list.
func (s *Snapshot) neededByOthers(ctx context.Context) (map[string]bool, error) {
	needed := map[string]bool{}
	if s.raw.Meta.SelfContained {
		return needed, nil
	}
	base, err := s.raw.Store(s.Base())
	if err != nil {
		return nil, err
	}
	for o, err := range base.List(ctx, "chk-") {
		if err != nil {
			return nil, err
		}
		name, is := strings.CutSuffix(o.Name, "/"+metapb.MetadataFile)
		at := objstore.Join(s.Base(), name)
		if at == s.raw.Folder || !is {
			continue
		}
		other, err := Open(ctx, at)
		if errors.Is(err, ErrNotFound) {
			continue // never completed
		}
		if err != nil {
			return nil, fmt.Errorf("can't find out which of its files are needed by other checkpoints: %w", err)
		}
		for folder, name := range other.raw.Meta.Files() {
			needed[name] = needed[name] || folder == ""
		}
		if err := other.Close(); err != nil {
			return nil, err
		}
	}
	return needed, nil
}
