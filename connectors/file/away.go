package file

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// unlessAway returns err, a failure of the first range. If a file was deleted before it was read, the
// job fails permanently. But if its share is not mounted, the file may come back, so the result is
// then an error that a restart can solve.
func (r *reading) unlessAway(err error) error {
	if !errors.Is(err, fs.ErrNotExist) || len(r.ranges) == 0 || isRemote(r.ranges[0].path) {
		return err
	}
	if dir, other := otherFolder(r.ranges[0].path, time.Unix(0, r.ranges[0].mtime)); other {
		return fmt.Errorf("%v; but %s has not changed since the file was written, so this is another folder: is its share mounted?", err, dir)
	}
	return err
}

// otherFolder reports whether a missing file can't have been in the folder that exists now.
// Removing a file or a folder changes the modification time of its parent; if that is older than
// the file, this is another folder.
func otherFolder(path string, written time.Time) (dir string, other bool) {
	for dir = filepath.Dir(path); ; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
			continue
		}
		return dir, err == nil && info.ModTime().Before(written)
	}
}

// mounts has the folder that each local pattern began with at the last successful listing.
type mounts map[string]os.FileInfo

// check returns an error if an empty folder has replaced one of them, as the mount point does when a
// share is unmounted. An empty listing then does not mean that there is nothing to read.
func (m mounts) check(patterns []string) error {
	for _, pattern := range patterns {
		dir := strings.TrimPrefix(pattern, "file://")
		for hasWildcard(dir) {
			dir = filepath.Dir(dir)
		}
		now, err := os.Stat(dir)
		if isRemote(pattern) || err != nil {
			continue // the listing reports it
		}
		if before := m[dir]; before != nil && !os.SameFile(before, now) {
			if isEmptyFolder(dir) {
				return fmt.Errorf("%s is another folder than before, and empty: is its share mounted?", dir)
			}
		}
		m[dir] = now
	}
	return nil
}
