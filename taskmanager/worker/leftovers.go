package worker

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/stream"
)

const (
	// leftoversDelay is how long the files of an ended deployment stay. The next deployment is
	// about to start, and freeing gigabytes keeps the file system's journal busy, which delays
	// every fsync on that disk (etcd on the same disk: 0.4-0.9 s with 4 GiB).
	leftoversDelay = 10 * time.Second
	// leftoversPause is the pause between two files. Most files have 32 MiB, so this frees 1.6 GB a
	// second.
	leftoversPause = 20 * time.Millisecond
)

// cleanUp closes the fabric of an ended deployment, waits until its keyed state is closed, returns
// its memory, and deletes its files in folder. It runs in a goroutine of its own: closing a fabric
// waits for workers that do not read, up to a second.
func (w *Worker) cleanUp(d *deployment, folder string) {
	d.fabric.Close()
	close(d.over)
	if err := d.tables.wait(); err != nil {
		w.log.Warn("close keyed state", "incarnation", d.incarnation, "error", err)
	}
	for _, s := range d.tables.preloaders { // a subtask may have failed before its restore
		w.closePreloader(s)
	}
	w.do(func(*Worker) { w.backends.release(d.tables) })
	w.removeLeftovers(folder)
}

// trimCache removes the files that a completed checkpoint has made useless; 0: one was aborted. It does
// not wait, because freeing a large file takes milliseconds.
func (w *Worker) trimCache(completed stream.CheckpointID) {
	if w.backends != nil {
		cache, dir := w.backends.cache, w.cacheDir
		w.cleaning.Go(func() { cache.Trim(completed, host.DiskIsNearlyFull(dir)) })
	}
}

// removeLeftovers deletes dir later and slowly. It stops when the worker ends: the agent then
// deletes the worker's whole folder.
func (w *Worker) removeLeftovers(dir string) {
	if !w.pause(leftoversDelay) {
		return
	}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if err := os.Remove(path); err != nil {
			return err
		}
		if !w.pause(leftoversPause) {
			return fs.SkipAll
		}
		return nil
	})
	if err == nil || errors.Is(err, fs.ErrNotExist) { // the empty folders; dir does not exist if no subtask had keyed state
		err = os.RemoveAll(dir)
	}
	if err != nil {
		w.log.Warn("files of an ended attempt stay until the worker ends", "folder", dir, "cause", err)
	}
}

// pause waits for d. If the worker ends first, it returns false immediately.
func (w *Worker) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-w.loop.Done():
		return false
	}
}
