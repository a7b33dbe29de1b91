//go:build cluster

package soak

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/weirstream/weir/integration/harness"
)

var copies = flag.Bool("copies", true, "the job keeps standby copies, on a third TaskManager")

// keeper is the index of the TaskManager that only keeps copies. Its worker lives through all restarts.
const keeper = 2

// copyFlags returns the flags of `weir run` for a job with copies. Its checkpoints are on another file
// system than the data folders, because copies would otherwise be hard links of their files.
func (s *soak) copyFlags() []string {
	var ours, other syscall.Stat_t
	s.must(syscall.Stat(s.Dir, &ours))
	for _, parent := range []string{"/dev/shm", "/var/tmp"} {
		if syscall.Stat(parent, &other) != nil || other.Dev == ours.Dev {
			continue
		}
		dir, err := os.MkdirTemp(parent, "weir-soak-")
		s.must(err)
		s.T.Cleanup(func() {
			s.Close()
			s.must(os.RemoveAll(dir))
		})
		s.must(os.Symlink(dir, filepath.Join(s.Dir, "checkpoints"))) // for readFiles
		return []string{"-D", "state.standby-copies=1", "-D", "execution.checkpointing.dir=" + dir}
	}
	s.T.Fatal("neither /dev/shm nor /var/tmp is on another file system than TMPDIR; COPIES=0 needs none")
	return nil
}

// awaitCopies waits until the job is covered by copies of its newest checkpoint.
func (s *soak) awaitCopies() {
	s.job = s.AwaitJob(s.job.ID, "is covered", harness.IsCovered(s.job.LastCheckpoint.ID))
}

// copyWorker returns the process id of the job's worker on the third TaskManager.
func (s *soak) copyWorker() int {
	for _, c := range s.job.Copies.Slots {
		if slices.Contains(s.TaskManagers[keeper].Args, c.Host) {
			return c.WorkerPID
		}
	}
	s.T.Fatalf("%s keeps no copy: %+v", s.TaskManagers[keeper].Name, s.job.Copies)
	return 0
}
