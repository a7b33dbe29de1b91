package taskmanager

import (
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestGuardMemory checks which of two workers is killed, for the files of a container's cgroup.
// Each worker has a share of 500 bytes.
func TestGuardMemory(t *testing.T) {
	const full = "anon 1750\nfile 150\nshmem 30\nslab_unreclaimable 20\nslab_reclaimable 40\n"
	for name, c := range map[string]struct {
		files  map[string]string // replace those of a full container
		memory [2]int64
		victim int // 1 or 2; 0: none
	}{
		"one exceeds its share":   {memory: [2]int64{400, 1300}, victim: 2},
		"both exceed theirs":      {memory: [2]int64{1100, 600}, victim: 1},
		"both keep to theirs":     {memory: [2]int64{500, 500}},
		"page cache":              {memory: [2]int64{400, 1300}, files: map[string]string{"memory.stat": "anon 1700\nfile 290\nfile_dirty 200\nactive_file 290\nslab_reclaimable 100\n"}},
		"no limit":                {memory: [2]int64{400, 1300}, files: map[string]string{"memory.max": "max\n"}},
		"free swap":               {memory: [2]int64{400, 1300}, files: map[string]string{"memory.swap.max": "1000\n"}},
		"full swap":               {memory: [2]int64{400, 1300}, victim: 2, files: map[string]string{"memory.swap.max": "1000\n", "memory.swap.current": "1000\n"}},
		"the kernel kills singly": {memory: [2]int64{400, 1300}, files: map[string]string{"memory.oom.group": "0\n"}},
	} {
		files := map[string]string{
			"memory.oom.group": "1\n", "memory.max": "2000\n", "memory.current": "2000\n", "memory.stat": full,
			"memory.swap.max": "0\n",
		}
		maps.Copy(files, c.files)
		t.Run(name, func(t *testing.T) {
			cgroup := hierarchy(t, files)
			inWorld(t, func(w *world) { w.cgroup = cgroup }, func(w *world) {
				var procs []*proc
				for i := range c.memory {
					w.stream.to <- &weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_StartWorker{
						StartWorker: &weirpb.StartWorker{
							JobId: fmt.Sprintf("%032d", i+1), JobName: fmt.Sprint("job", i+1), WorkerId: uint64(i + 1), Slots: 1,
						},
					}}
					procs = append(procs, <-w.launch.procs)
				}
				synctest.Wait()
				for i, p := range procs {
					p.memory.Store(c.memory[i])
				}
				<-time.After(2 * maxGuardInterval) // virtual time, in which the victim does not end
				synctest.Wait()
				for i, p := range procs {
					if i+1 != c.victim {
						w.idle(p)
					} else if len(p.killed) != 1 {
						w.t.Errorf("worker %d was killed %d times", i+1, len(p.killed))
					}
				}
				for _, p := range procs {
					p.memory.Store(0)
				}
				for i, p := range procs {
					p.ended <- Exit{Reason: "signal: killed"}
					want := "signal: killed"
					if i+1 == c.victim {
						want = fmt.Sprintf(`out of memory: the worker of job "job%d" used %s, more than its share of 500 B`,
							i+1, config.FormatSize(uint64(c.memory[i])))
					}
					if e := w.exited(uint64(i+1), want, false); e.GetOutOfMemory() != (i+1 == c.victim) {
						w.t.Errorf("exit: %v", e)
					}
				}
			})
		})
	}
}

// TestMemoryOfKernel checks the guard's measurements against a real cgroup: they include what a
// worker's child process allocates, and leave out the 96 MiB of page cache that the worker fills.
func TestMemoryOfKernel(t *testing.T) {
	var fs unix.Statfs_t
	if err := unix.Statfs(t.TempDir(), &fs); err != nil || fs.Type == unix.TMPFS_MAGIC {
		t.Skip("needs a temporary folder on a disk: ", err)
	}
	limits := openLimits(t, 1<<30, 0, t.TempDir())
	if !limits.v2 {
		defer func(before []string) { unreclaimable = before }(unreclaimable)
		unreclaimable = append([]string{"rss"}, unreclaimable...) // the name of "anon" in version 1
	}
	p, log := launchLimited(t, launcher(t), limits, "hold 32")
	defer p.Wait()
	defer p.Kill()
	awaitOutput(t, log, "ready")
	group := p.(*workerProcess).group[0]
	used, _ := cgroupMemory(group)
	stat := groupCounts(group, "memory.stat")
	// The kernel updates its counters in batches, so they may lag by a few MiB. The upper bound is
	// relative because the race detector multiplies the memory of a process.
	if own := p.Memory(); own < 24<<20 || used < 24<<20 || used-int64(stat["shmem"]) > own+24<<20 {
		t.Errorf("the worker has %d bytes and its cgroup %d, want 32 MiB and a little more: %v", own, used, stat)
	}
}
