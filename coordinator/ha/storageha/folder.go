package storageha

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirstream/weir/statebackend/objstore"
)

// checkFolder comes before each request to records in a file system, with the turn. An objstore.FS keeps its folder open,
// so it would go on writing to one that was moved away or unmounted, where no other process reads. And a leader would
// append to a log that was restored from a backup.
func (s *Store) checkFolder(ctx context.Context) error {
	if s.folder == nil || s.wentBack != nil {
		return nil
	}
	path := s.objects.(*objstore.FS).Path()
	now, err := os.Stat(path)
	if err != nil {
		err = fmt.Errorf("the folder is away; mount it, or move it back: %w", err)
		s.noteTrouble(err)
		return err
	}
	if !os.SameFile(s.folder, now) {
		objects, err := objstore.OpenExisting(path)
		if err != nil {
			return fmt.Errorf("open %s again: %w", s.at, err)
		}
		_ = objstore.Close(s.objects) // its file system may be gone
		s.objects, s.folder = objects, now
	}
	if _, err := os.Stat(filepath.Join(path, entryName(s.trusted))); s.trusted > 0 && errors.Is(err, fs.ErrNotExist) {
		return s.sync(ctx) // it finds a newer snapshot, or that the records went back
	}
	return nil
}
