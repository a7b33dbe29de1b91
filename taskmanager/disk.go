package taskmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/oldtext"
	"github.com/weirstream/weir/proto/weirpb"
)

// A TaskManager with a broken, full or read-only disk keeps running, but every task on it fails. So
// the agent tests the disk periodically and after a failure, and reports the result: the leader
// then starts tasks elsewhere if it can. If the loop itself hangs in the disk, as when it logs, the
// heartbeats stop and the TaskManager is lost.
//
// The test can't detect a disk that is too small for a job, because it succeeds once the file that
// did not fit is deleted. So the agent also examines the cause of the failure.

// diskHealth is the state of the data folder's disk. It is owned by the loop.
type diskHealth struct {
	testing   bool
	problem   string    // "" = none
	fullUntil time.Time // the disk counts as full until then, even if a test succeeds
}

const (
	testSize  = 1 << 20 // bytes; a disk with less free space counts as full
	testPause = 5 * time.Second
	// fullFor is how long a disk counts as full after a write has failed for lack of space. It is
	// much longer than a restart delay, so that a job does not alternate between two small disks.
	fullFor = 10 * time.Minute
)

// diskFull is the problem that is reported for a full disk.
const diskFull = "the disk of the data folder was full"

// checkDisk examines the cause of a failure and starts a test of the disk. It is called before the
// failure is reported, so that the leader knows of a full disk when it places the restarted tasks.
func (t *TaskManager) checkDisk(cause *weirpb.Cause) {
	if t.cfg.Launcher.NeedsBinary() && cause.DiskFull {
		t.disk.fullUntil = time.Now().Add(fullFor)
		t.setDiskProblem(cmp.Or(t.disk.problem, diskFull))
	}
	t.tryDisk(testSize)
}

// diskCause returns the cause that a worker has sent with a failure. There is only the text if its
// process has ended.
func (t *TaskManager) diskCause(sent *weirpb.Cause, text string) *weirpb.Cause {
	if sent != nil {
		return sent
	}
	failed, full := oldtext.Disk(text, t.cfg.Data)
	return &weirpb.Cause{DiskFailed: failed, DiskFull: full}
}

// scheduleDiskTest tests the disk every testPause. A disk without a problem gets only one byte.
func (t *TaskManager) scheduleDiskTest() {
	t.loop.After(testPause, func(*TaskManager) {
		t.scheduleDiskTest()
		size := 1
		if t.disk.problem != "" {
			size = testSize
		}
		t.tryDisk(size)
	})
}

// tryDisk makes the missing parts of the data folder, and tests whether size bytes can be written to it.
func (t *TaskManager) tryDisk(size int) {
	if t.disk.testing || t.stopping || !t.cfg.Launcher.NeedsBinary() { // local mode does not test its disk
		return
	}
	t.disk.testing = true
	var logs []string
	for _, w := range t.workers {
		if w.process != nil {
			logs = append(logs, w.logDir())
		}
	}
	timeout := t.stallTimeout()
	t.loop.Go("test disk", func(context.Context) event {
		hung := loop.NewWatchdog(timeout, func() { t.do(func(*TaskManager) { t.diskHung(timeout) }) })
		defer hung.Stop()
		err := t.makeFolders()
		if err == nil {
			for _, dir := range logs {
				_ = os.Mkdir(dir, 0o700) // it exists, unless the data folder was emptied
			}
			err = writable(t.cfg.Data, size)
		}
		return func(*TaskManager) { t.diskTested(err) }
	})
}

// diskHung reports a test that does not return. It kills the workers, because they can't take the
// checkpoint for which a drain would wait.
func (t *TaskManager) diskHung(timeout time.Duration) {
	if !t.disk.testing {
		return
	}
	t.stalls++
	problem := fmt.Sprintf("a write to the data folder %s has made %v", t.cfg.Data, stallError(timeout))
	for _, w := range t.workers {
		w.killStalled("worker killed: " + problem)
	}
	t.setDiskProblem(problem)
}

// writable writes a file to a folder, and removes it.
func writable(dir string, size int) error {
	path := filepath.Join(dir, "trial")
	err := os.WriteFile(path, make([]byte, size), 0o600)
	if removed := os.Remove(path); !errors.Is(removed, os.ErrNotExist) {
		err = errors.Join(err, removed)
	}
	if err != nil {
		return fmt.Errorf("the data folder can't be written to: %w", err)
	}
	return nil
}

func (t *TaskManager) diskTested(err error) {
	t.disk.testing = false
	problem := ""
	switch {
	case err != nil:
		problem = err.Error()
	case time.Now().Before(t.disk.fullUntil):
		problem = diskFull
	}
	t.setDiskProblem(problem)
}

// setDiskProblem reports a change of the disk's health to the leader.
func (t *TaskManager) setDiskProblem(problem string) {
	if problem != t.disk.problem {
		t.disk.problem = problem
		t.sendHeartbeat() // first, because the log is on that disk
		t.log.Warn("the health of the disk has changed", "problem", problem)
	}
}
