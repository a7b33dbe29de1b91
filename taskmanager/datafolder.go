package taskmanager

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirstream/weir/proto/weirpb"
)

// makeFolders makes the parts of the data folder that are missing, and locks it. The folder holds
// only caches, so it may be emptied or removed at any time. makeFolders may hang with the disk, and
// is called outside the loop.
func (t *TaskManager) makeFolders() error {
	if t.cfg.Relock != nil {
		if err := t.cfg.Relock(); err != nil {
			return err
		}
	}
	for _, dir := range []string{"binaries", "workers", "cache", "logs"} {
		if err := os.MkdirAll(filepath.Join(t.cfg.Data, dir), 0o700); err != nil {
			return fmt.Errorf("make data folder of TaskManager: %w", err)
		}
	}
	if t.sockets == nil {
		return nil
	}
	if err := t.sockets.Restore(); err != nil {
		return err
	}
	if u := t.cfg.WorkerUser; u != nil {
		if err := u.grantAccess(t.cfg.Data, t.sockets.Path); err != nil {
			return fmt.Errorf("open the data folder for user %s: %w", u.Name, err)
		}
	}
	return nil
}

// lostFolder reports whether m is a failure of a worker whose folders have been deleted. Such a
// worker is replaced, because programs of all releases make some of their folders only once.
func (w *worker) lostFolder(m *weirpb.FromSubtasks) bool {
	failed := m.GetStatus().GetState() == weirpb.SubtaskStatus_STATE_FAILED ||
		w.start.Slots == 0 && m.GetPreloaded().GetFailure() != "" ||
		strings.Contains(m.GetDecline().GetReason(), filepath.Base(w.data)) // most declines are not about a file
	return failed && (missing(w.data) || missing(w.cacheDir()))
}

func missing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
