package taskmanager

import (
	"cmp"
	"fmt"
	"time"

	"github.com/weirstream/weir/internal/cluster/config"
)

// Since Kubernetes 1.28 a container's cgroup has memory.oom.group set: when it reaches its limit,
// the kernel kills all of its processes. That cgroup is read-only inside the container, so workers
// can't get cgroups of their own (WorkerLimits). To uphold I32, the agent watches the container's
// memory and kills a worker before the kernel acts. It can lose that race; docs/running.md says
// when.

const (
	// guardPercent is the part of the container's limit at which a worker is killed. The rest is
	// what workers can allocate between two checks, and the least page cache that programs need.
	guardPercent = 90
	// fastestGrowth is the assumed maximum rate of allocation, in bytes per millisecond: a few
	// cores that do nothing but fault in pages. The next check is due before that rate can reach
	// guardPercent, so a container with much free memory is checked rarely.
	fastestGrowth    = 8 << 20
	minGuardInterval = 10 * time.Millisecond
	maxGuardInterval = time.Second
)

// unreclaimable lists the counters in memory.stat of the memory that the kernel can't free without
// killing a process. memory.current would not do: it includes the page cache, which fills any limit.
var unreclaimable = []string{"anon", "shmem", "sock", "kernel_stack", "pagetables", "percpu", "slab_unreclaimable"}

// killsAll reports whether the kernel kills all processes of a cgroup together. Otherwise it kills
// the largest worker (see preferForOOM), and only when it must.
func killsAll(cgroup string) bool {
	return cgroup != "" && groupCounts(cgroup, "memory.oom.group")[""] == 1
}

// cgroupMemory returns the unreclaimable memory of a cgroup of version 2 and its limit, in bytes.
// Both include swap if that is limited. The limit is 0 if there is none. It is read each time,
// because Kubernetes can resize a running container.
func cgroupMemory(cgroup string) (used, limit int64) {
	stat := groupCounts(cgroup, "memory.stat")
	for _, name := range unreclaimable {
		used += int64(stat[name])
	}
	number := func(file string) int64 { return int64(groupCounts(cgroup, file)[""]) }
	limit = number("memory.max")
	if swap := number("memory.swap.max"); limit > 0 && swap > 0 {
		return used + number("memory.swap.current"), limit + swap
	}
	return used, limit
}

// guardMemory kills a worker if Config.Cgroup is about to run out of memory, and schedules its own
// next call.
func (t *TaskManager) guardMemory() {
	used, limit := cgroupMemory(t.cfg.Cgroup)
	next := maxGuardInterval
	switch room := limit/100*guardPercent - used; {
	case limit == 0:
	case room > 0:
		t.memoryWarned = false
		next = min(max(time.Duration(room/fastestGrowth)*time.Millisecond, minGuardInterval), maxGuardInterval)
	default:
		if next = minGuardInterval; !t.freeMemory(used, limit) {
			next *= 10 // this state can last, and measuring the workers is expensive
		}
	}
	t.loop.After(next, (*TaskManager).guardMemory)
}

// freeMemory kills the worker that exceeds its share of memory by the most. It spares workers that
// keep to their shares: then something else holds the memory, such as files in a tmpfs, and one job
// after the other would be killed in vain. It reports whether memory is being freed.
func (t *TaskManager) freeMemory(used, limit int64) bool {
	var worst *worker
	var excess int64
	for _, w := range t.workers {
		if w.outOfMemory {
			return true // the next victim is chosen only after this one has ended
		}
		if w.process == nil {
			continue
		}
		if over := w.process.Memory() - w.memory(); over > excess {
			worst, excess = w, over
		}
	}
	size := func(bytes int64) string { return config.FormatSize(uint64(bytes)) }
	switch {
	case worst != nil:
		worst.outOfMemory = true
		worst.kill(fmt.Sprintf("out of memory: the worker of job %q used %s, more than its share of %s, "+
			"and was killed because its container had reached %s of its limit of %s; "+
			"if the job needs more, give its TaskManagers more memory or fewer slots",
			cmp.Or(worst.start.JobName, worst.start.JobId), size(worst.memory()+excess), size(worst.memory()),
			size(used), size(limit)))
	case !t.memoryWarned:
		t.memoryWarned = true
		t.log.Warn("the container is nearly out of memory, but no worker exceeds its share; at the limit the kernel "+
			"kills all jobs here: raise the limit, or lower taskmanager.memory.process.size",
			"used", size(used), "limit", size(limit))
	}
	return worst != nil
}
