package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Names in an export of tables. NB: persisted.
const (
	// ManifestFile lists the tables.
	ManifestFile = "_manifest.json"
	// RestFolder has the savepoint with everything except for the tables.
	RestFolder = "_rest"
	// RestMarker is the uid of an operator in that savepoint, whose keyed states are empty. Open
	// refuses such a savepoint, wherever it has been moved.
	RestMarker = "the tables of an export, which weir snapshot import turns into a savepoint"
)

// folderOf returns the location of the folder of the snapshot at uri.
func folderOf(uri string) (string, error) {
	at, err := objstore.Locate(uri)
	if err != nil {
		return "", fmt.Errorf("snapshot %s: %w", uri, err)
	}
	isMetadata := path.Base(filepath.ToSlash(at)) == metapb.MetadataFile
	if !objstore.IsLocal(at) {
		if isMetadata {
			at = objstore.Parent(at)
		}
		return at, nil
	}
	st, err := os.Stat(at)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if isMetadata {
			if st, err := os.Stat(filepath.Dir(at)); err == nil && st.IsDir() {
				return filepath.Dir(at), nil // the caller reports what the folder contains
			}
		}
		return "", fmt.Errorf("snapshot %s: %w: it does not exist", uri, ErrNotFound)
	case err != nil:
		return "", fmt.Errorf("snapshot %s: %w", uri, err)
	case st.IsDir():
		return followLink(at)
	case isMetadata:
		return followLink(filepath.Dir(at))
	}
	return "", fmt.Errorf("snapshot %s: %w: it is a file, want the folder of a snapshot or its %s", uri, ErrNotFound, metapb.MetadataFile)
}

// followLink returns the target of folder if that is a symbolic link. The files of a checkpoint are in
// the folder above the target, not above the link.
func followLink(folder string) (string, error) {
	if st, err := os.Lstat(folder); err != nil || st.Mode()&fs.ModeSymlink == 0 {
		return folder, err
	}
	return filepath.EvalSymlinks(folder)
}

// describeFolder describes a folder without _metadata, for an error message.
func describeFolder(ctx context.Context, store objstore.Store, folder string) string {
	empty := true
	var inside []string
	for o, err := range store.List(ctx, "") {
		if err != nil {
			return err.Error()
		}
		if o.Name == metapb.DeletingFile {
			return "a job has claimed it and still uses some of its files, or its deletion was interrupted: delete it again, through the cluster"
		}
		if o.Name == ManifestFile || o.Name == RestFolder+"/"+metapb.MetadataFile {
			return "it is an export of state; " + advice.ImportTables(folder, "").String()
		}
		empty = false
		if dir, is := strings.CutSuffix(o.Name, "/"+metapb.MetadataFile); is && !strings.Contains(dir, "/") {
			inside = append(inside, dir)
		}
	}
	switch {
	case empty && objstore.IsLocal(folder):
		return "the folder is empty"
	case empty:
		return "there is nothing"
	case len(inside) > 0:
		slices.SortFunc(inside, newerFirst)
		return fmt.Sprintf("the folder is not a snapshot but contains some: give the path of one, such as %s", objstore.Join(folder, inside[0]))
	}
	return fmt.Sprintf("the folder has no %s: it is not a snapshot, or one that was never completed", metapb.MetadataFile)
}

// newerFirst sorts names such as chk-9 and chk-10 by their numbers, the highest first.
func newerFirst(a, b string) int {
	if len(a) != len(b) {
		return len(b) - len(a)
	}
	return strings.Compare(b, a)
}
