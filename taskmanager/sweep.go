package taskmanager

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirstream/weir/proto/weirpb"
)

const (
	sweepInterval = time.Hour
	// keepFor is how long the files of an ended job are kept after their last change, and maxKept
	// is the number of jobs whose files are kept. Both equal the JobManager's defaults for ended
	// jobs.
	keepFor = 7 * 24 * time.Hour
	maxKept = 100
)

// removeFolder deletes the folder of an ended worker. It does not wait: the folder may hold
// gigabytes of state, and the loop has heartbeats to send.
func (t *TaskManager) removeFolder(dir string) {
	t.cleaning.Go(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.log.Warn("the folder of an ended worker was not removed; the next sweep tries again", "cause", err)
		}
	})
}

// removeSocket removes the socket on which an ended worker has taken records. A killed one leaves it.
func (w *worker) removeSocket() {
	t := w.tm
	if t.sockets == nil {
		return
	}
	path := filepath.Join(t.sockets.Path, fmt.Sprintf("w%d", w.start.WorkerId)) // as programs of all releases name it
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.log.Warn("the socket of an ended worker stays until the TaskManager ends", "cause", err)
	}
}

// sweep runs every sweepInterval. It removes the files of ended jobs, and worker folders that a killed
// agent has left. The next sweep retries files that can't be removed.
func (t *TaskManager) sweep() {
	t.loop.After(sweepInterval, (*TaskManager).sweep)
	t.sweepJobs(nil)
	folders := map[string]bool{}
	for _, w := range t.workers {
		folders[filepath.Base(w.data)] = true
	}
	// Listed on the loop: a worker that starts later must not lose its folder.
	workers := filepath.Join(t.cfg.Data, "workers")
	found, _ := os.ReadDir(workers) // the test of the disk reports a broken one
	for _, e := range found {
		if !folders[e.Name()] {
			t.removeFolder(filepath.Join(workers, e.Name()))
		}
	}
}

// sweepJobs removes the logs of jobs without a worker here, and unused binaries, once they are older
// than keepFor or exceed maxKept in number. It runs whenever a worker has ended, so the limit holds
// however quickly jobs follow each other. The files of that worker stay, because its job may restart.
func (t *TaskManager) sweepJobs(ended *weirpb.StartWorker) {
	jobs := map[string]bool{ended.GetJobId(): true}
	binaries := map[string]bool{binaryName(ended.GetBinarySha256()): true}
	for _, w := range t.workers {
		jobs[w.start.JobId] = true
		binaries[binaryName(w.start.BinarySha256)] = true
	}
	oldest := time.Now().Add(-keepFor)
	t.cleaning.Go(func() {
		err := errors.Join(
			removeOld(filepath.Join(t.cfg.Data, "logs"), oldest, maxKept, func(name string) bool {
				return jobs[name] || isOwnLog(name)
			}),
			removeOld(t.binaries.dir, oldest, maxKept, func(name string) bool {
				return binaries[name]
			}),
		)
		t.binaries.forgetRemoved()
		if err != nil {
			t.log.Warn("some files of ended jobs were not removed; the next sweep tries again", "cause", err)
		}
	})
}

// removeOld removes the entries of dir that have not changed since oldest, and the oldest of the
// others until at most limit remain. It ignores entries for which keep returns true.
func removeOld(dir string, oldest time.Time, limit int, keep func(name string) bool) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	type aged struct {
		path string
		at   time.Time
	}
	var all []aged
	for _, e := range entries {
		if !keep(e.Name()) {
			path := filepath.Join(dir, e.Name())
			all = append(all, aged{path, newest(path)})
		}
	}
	slices.SortFunc(all, func(a, b aged) int { return b.at.Compare(a.at) }) // youngest first
	var errs []error
	for i, e := range all {
		unwanted := i >= limit || !e.at.After(oldest)
		if unwanted && !newest(e.path).After(e.at) { // a worker may have begun to use it
			errs = append(errs, os.RemoveAll(e.path))
		}
	}
	return errors.Join(errs...)
}

// newest is the time of the last change of path or of anything in it; zero if path does not exist.
func newest(path string) (at time.Time) {
	_ = filepath.WalkDir(path, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // removed meanwhile
		}
		if info, err := d.Info(); err == nil && info.ModTime().After(at) {
			at = info.ModTime()
		}
		return nil
	})
	return at
}
