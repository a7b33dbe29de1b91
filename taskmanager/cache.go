package taskmanager

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/base/host"
)

// A worker keeps the files of its last checkpoint in a cache (backend.Cache). The TaskManager keeps
// that folder when the worker has ended, so that the job's next worker, or the job that replaces it,
// finds the files.
const (
	// keepCacheFor is longer than the largest default back-off of a restart, and than an upgrade takes.
	keepCacheFor = 10 * time.Minute
	// maxCaches limits the folders of ended workers, because each restore lists them all.
	maxCaches = 64
	// maxCachesOfJob includes one for a worker that has ended before it had restored all files.
	maxCachesOfJob = 2
	// cacheSweepInterval is short, because a download can take a gigabyte of the disk in that time.
	cacheSweepInterval = 3 * time.Second
)

func (w *worker) cacheDir() string {
	return filepath.Join(w.tm.cfg.Data, "cache", filepath.Base(w.data))
}

func (w *worker) makeCache() error {
	err := os.MkdirAll(w.cacheDir(), 0o700)
	if u := w.tm.cfg.WorkerUser; u != nil && err == nil {
		err = u.own(w.cacheDir())
	}
	return err
}

// leaveCache begins the time for which the cache of the ended worker is kept, or removes it if it is empty.
func (w *worker) leaveCache() {
	if now := time.Now(); os.Remove(w.cacheDir()) != nil && os.Chtimes(w.cacheDir(), now, now) == nil && w.tm.cacheSweep == nil {
		w.tm.sweepCaches()
	}
}

// sweepCaches removes the caches of ended workers when their time is over, or the disk is nearly
// full. It repeats until none is left.
func (t *TaskManager) sweepCaches() {
	root := filepath.Join(t.cfg.Data, "cache")
	entries, _ := os.ReadDir(root) // tryDisk reports a broken disk
	for _, w := range t.workers {
		entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return e.Name() == filepath.Base(w.data) })
	}
	if t.cacheSweep = nil; len(entries) == 0 {
		return
	}
	t.cacheSweep = t.loop.After(cacheSweepInterval, (*TaskManager).sweepCaches)
	var ended []os.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			ended = append(ended, info)
		}
	}
	slices.SortFunc(ended, func(a, b os.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	full, ofJob := host.DiskIsNearlyFull(root), map[string]int{}
	for i, info := range ended {
		job, _, _ := strings.Cut(info.Name(), "-")
		if ofJob[job]++; full || i >= maxCaches || ofJob[job] > maxCachesOfJob || time.Since(info.ModTime()) >= keepCacheFor {
			t.removeFolder(filepath.Join(root, info.Name()))
		}
	}
}
