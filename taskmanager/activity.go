package taskmanager

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Indexes into the result of statFields; see proc_pid_stat(5).
const (
	statState       = 0
	statGroup       = 2
	statMajorFaults = 9
)

// statFields returns the fields of a stat file of Linux's /proc that follow the program's name,
// which may contain any character. It returns nil if the process has just ended.
func statFields(path string) []string {
	b, _ := os.ReadFile(path)
	f := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if len(f) <= statMajorFaults {
		return nil
	}
	return f
}

// activity implements observable.
func (p *workerProcess) activity() activity {
	dir := filepath.Join("/proc", strconv.Itoa(p.PID()))
	threads, _ := filepath.Glob(filepath.Join(dir, "task", "*", "stat")) // the pattern is valid
	states, faults := "", 0
	for _, stat := range threads {
		if f := statFields(stat); f != nil && f[statState] != "Z" {
			n, _ := strconv.Atoi(f[statMajorFaults])
			faults += n
			states += f[statState]
		}
	}
	paging := faults > p.majorFaults && strings.Contains(states, "D") && p.majorFaults > 0
	p.majorFaults = faults
	switch {
	case states == "":
		return sleeping
	case strings.Contains(states, "R"), paging:
		return working
	case strings.Trim(states, "D") == "":
		return blocked
	case strings.Trim(states, "DTt") == "", inFrozenCgroup(dir):
		return stopped
	}
	return sleeping
}

// inFrozenCgroup reports whether the process with that folder in /proc is in a frozen cgroup of
// version 2, where threads seem to sleep.
func inFrozenCgroup(dir string) bool {
	b, _ := os.ReadFile(filepath.Join(dir, "cgroup"))
	for line := range strings.Lines(string(b)) {
		group, ok := strings.CutPrefix(strings.TrimSpace(line), "0::")
		if !ok {
			continue
		}
		for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
			if groupCounts(filepath.Join(root, group), "cgroup.events")["frozen"] == 1 {
				return true
			}
		}
	}
	return false
}
