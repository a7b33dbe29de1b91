package config

import (
	"bytes"
	"math"
	"os"
	"path"
	"strconv"
	"strings"
)

// memoryShare is the share of the machine's memory that workers get by default. The rest is for the
// page cache, which speeds up the cold tier, for the TaskManager and for the system.
const memoryShare = 0.6

// fallbackMemory is assumed if the system does not report the amount of memory.
const fallbackMemory = 1 << 30 // bytes

// ProcessMemory returns taskmanager.memory.process.size in bytes. The default is 60 % of the memory
// of the cgroup or host, and is shared by all TaskManagers with the same pool. pool is the cgroup's
// folder or "host"; it is "" if the size was set explicitly.
func (e *Effective) ProcessMemory() (size int64, pool string) {
	if n := e.Get(TaskMemory); n > 0 {
		return n, ""
	}
	size, pool = systemMemory("/")
	return int64(float64(size) * memoryShare), pool
}

// SystemMemory returns the memory of the cgroup or host in bytes.
func SystemMemory() int64 {
	size, _ := systemMemory("/")
	return size
}

// MemoryCgroup returns the folder of the cgroup that limits the memory of this process, or "" if
// there is none.
func MemoryCgroup() string {
	if _, pool := systemMemory("/"); pool != "host" {
		return pool
	}
	return ""
}

// systemMemory returns the lowest of the host's memory and the limits of the process's cgroups.
// pool is the folder of the cgroup with that limit, or "host". root is "/", except in tests.
func systemMemory(root string) (lowest int64, pool string) {
	lowest, pool = math.MaxInt64, "host"
	for _, dir := range cgroupFolders(root) {
		for _, name := range []string{"memory.max", "memory.limit_in_bytes"} {
			if b, err := os.ReadFile(path.Join(dir, name)); err == nil {
				if n, err := strconv.ParseInt(string(bytes.TrimSpace(b)), 10, 64); err == nil && n > 0 && n < lowest {
					lowest, pool = n, dir
				}
			}
		}
	}
	if b, err := os.ReadFile(path.Join(root, "proc/meminfo")); err == nil {
		for line := range strings.Lines(string(b)) {
			if f := strings.Fields(line); len(f) >= 2 && f[0] == "MemTotal:" {
				if kb, err := strconv.ParseInt(f[1], 10, 64); err == nil && kb<<10 <= lowest {
					lowest, pool = kb<<10, "host"
				}
			}
		}
	}
	if lowest == math.MaxInt64 {
		lowest = fallbackMemory
	}
	return lowest, pool
}

// cgroupFolders returns the folders of the process's cgroup and its ancestors, for cgroup v1 and
// v2.
func cgroupFolders(root string) []string {
	const mount = "sys/fs/cgroup"
	all := []string{path.Join(root, mount), path.Join(root, mount, "memory")}
	b, err := os.ReadFile(path.Join(root, "proc/self/cgroup"))
	if err != nil {
		return all
	}
	for line := range strings.Lines(string(b)) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) != 3 || f[1] != "" && f[1] != "memory" {
			continue
		}
		for dir := path.Clean("/" + f[2]); dir != "/"; dir = path.Dir(dir) {
			all = append(all, path.Join(root, mount, f[1], dir))
		}
	}
	return all
}
