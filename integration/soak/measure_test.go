//go:build cluster

package soak

import (
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/weirstream/weir/integration/harness"
)

// reading has a value for each series.
type reading map[series]int64

// readings is the number of readings in a sample.
const readings = 5

// sample returns the lowest value of each series in a few readings.
func (s *soak) sample() reading {
	lowest := reading{}
	taken := 0
	harness.Until(s.T, "all processes report their metrics", func() bool {
		s.awaitProgress(s.job.ID)
		if *copies {
			s.awaitCopies()
		}
		r := reading{{name: "checkpoint: bytes of state", noise: 8 << 10}: int64(s.job.LastCheckpoint.Bytes)}
		if !s.readProcesses(r) {
			return false
		}
		s.readFiles(r)
		for of, value := range r {
			if taken == 0 || value < lowest[of] {
				lowest[of] = value
			}
		}
		taken++
		return taken == readings
	})
	return lowest
}

// readProcesses measures the leader, the standby, the TaskManager whose workers are killed, and the
// worker of the other one; with copies also their worker and its TaskManager. It returns false if one has
// not reported yet.
func (s *soak) readProcesses(r reading) bool {
	taskManagers, err := s.Client.TaskManagers(s.T.Context())
	s.must(err)
	address := map[int]string{}
	for _, tm := range taskManagers {
		address[tm.PID] = tm.MetricsAddress
	}
	leader, _ := s.Leader()
	first, second := s.TaskManagers[0], s.TaskManagers[1]
	if *copies {
		third := s.TaskManagers[keeper].PID()
		if !s.readProcess(r, "copy's TaskManager", "taskmanager", third, address[third]) ||
			!s.readProcess(r, "copy's worker", "worker", s.copyWorker(), address[third]) {
			return false
		}
	}
	return s.readProcess(r, "leader", "jobmanager", s.JobManagers[leader].PID(), s.REST[leader]) &&
		s.readProcess(r, "standby", "jobmanager", s.JobManagers[1-leader].PID(), s.REST[1-leader]) &&
		s.readProcess(r, "TaskManager", "taskmanager", second.PID(), address[second.PID()]) &&
		s.readProcess(r, "worker", "worker", harness.WorkerPIDOn(s.T, s.job, first), address[first.PID()])
}

func (s *soak) readProcess(r reading, name, label string, pid int, address string) bool {
	response, err := http.Get("http://" + address + "/metrics")
	s.must(err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	s.must(err)
	metric := func(of string) int64 {
		return number(string(metrics), `weir_process_`+of+`\{.*process="`+label+`".*\} (\S+)`)
	}
	proc := func(file string) string {
		b, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
		s.must(err)
		return string(b)
	}
	descriptors, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	s.must(err)
	r[series{name: name + ": heap, KiB", noise: 4 << 10}] = metric("heap_bytes") >> 10
	r[series{name: name + ": anonymous memory, KiB", noise: 8 << 10}] = number(proc("status"), `RssAnon:\s+(\d+)`)
	r[series{name: name + ": goroutines", noise: 8, lingers: name == "worker"}] = metric("goroutines")
	r[series{name: name + ": descriptors", noise: 5}] = int64(len(descriptors))
	r[series{name: name + ": mappings", noise: 20}] = int64(strings.Count(proc("maps"), "\n"))
	r[series{name: name + ": lines of metrics", limit: 350}] = int64(strings.Count(string(metrics), "\n"))
	return metric("goroutines") > 0
}

// number returns the number in the first group of pattern, or 0.
func number(text, pattern string) int64 {
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		return 0
	}
	n, _ := strconv.ParseFloat(m[1], 64)
	return int64(n)
}

// measure says how the files of a series are added up.
type measure func(sum, size int64) int64

func count(sum, _ int64) int64      { return sum + 1 }
func total(sum, size int64) int64   { return sum + size }
func largest(sum, size int64) int64 { return max(sum, size) }

// fileSeries measures the files and folders whose paths in the cluster's folder match a pattern.
type fileSeries struct {
	series
	paths   *regexp.Regexp
	measure measure
}

func allFileSeries() []fileSeries {
	of := regexp.MustCompile
	kills := int64(*leaders + *restarts/3)
	all := []fileSeries{
		{series{name: "checkpoint: bytes of _metadata", noise: 6 << 10}, of(`/_metadata$`), largest},
		{series{name: "checkpoint: files", noise: 30}, of(`^(ha/)?checkpoints/`), count},
		{series{name: "checkpoint: bytes of the manifest", noise: 512, history: true}, of(`/_job/manifest`), largest},
		// The id of each job stays, so that it is accepted only once (I6).
		{series{name: "HA: bytes of metadata", noise: 3 << 10, history: true, perJob: 70}, of(`^ha/ha/.*\.snapshot$`), largest},
		// The log is compacted after 100 entries. The claim of each leader stays, to fence its predecessor.
		{series{name: "HA: files", limit: 250 + int64(*leaders)}, of(`^ha/ha/`), count},
		{series{name: "storage: binaries", noise: 1}, of(`^ha/objects/`), count},
		{series{name: "storage: logs of jobs", noise: 4}, of(`^ha/(events|figures)/[^/]+/[^/]+$`), count},
		{series{name: "storage: bytes of those logs", limit: 40 << 20}, of(`^ha/(events|figures)/`), total},
		// They are removed after a day.
		{series{name: "storage: files that killed processes were writing", limit: 5 + 2*kills}, temporary, count},
		// The limits are those for ended jobs, and a few files of the running one.
		{series{name: "TaskManager: binaries", limit: 103}, of(`^taskmanager-1/binaries/`), count},
		{series{name: "TaskManager: caches", limit: 75}, of(`^taskmanager-1/cache/[^/]+$`), count},
		{series{name: "TaskManager: files in caches", limit: 750}, of(`^taskmanager-[01]/cache/`), count},
		{series{name: "TaskManager: files of logs", limit: 230}, of(`^taskmanager-1/logs/`), count},
		{series{name: "TaskManager: sockets", noise: 1}, of(`^taskmanager-./sockets/`), count},
		{series{name: "worker: files", noise: 30, lingers: true}, of(`^taskmanager-[01]/workers/`), count},
	}
	if !*copies {
		return all
	}
	return append(all, []fileSeries{
		{series{name: "copy's TaskManager: caches", limit: 75}, of(`^taskmanager-2/cache/[^/]+$`), count},
		{series{name: "copy's TaskManager: files in caches", limit: 750}, of(`^taskmanager-2/cache/`), count},
		{series{name: "copy's worker: files", noise: 30}, of(`^taskmanager-2/workers/`), count},
		{series{name: "copy's worker: bytes of files", noise: 64 << 10}, of(`^taskmanager-2/workers/.*/standby-[^/]+/`), total},
	}...)
}

var (
	temporary = regexp.MustCompile(`^(ha|checkpoints)/(.*/)?\.[^/]+$`)
	// twins are the files that all TaskManagers have, and that are counted for the second one.
	twins      = regexp.MustCompile(`^taskmanager-[02]/(binaries|logs)/`)
	otherFiles = series{name: "other files", noise: 3}
)

func (s *soak) readFiles(r reading) {
	all := allFileSeries()
	for _, f := range all {
		r[f.series] = 0
	}
	var visit fs.WalkDirFunc
	visit = func(path string, e fs.DirEntry, _ error) error {
		info, err := os.Stat(filepath.Join(s.Dir, path))
		if err != nil || e == nil || twins.MatchString(path) {
			return nil // files come and go during the walk
		}
		if e.Type() == fs.ModeSymlink && info.IsDir() { // the folder for sockets, or that for checkpoints
			return fs.WalkDir(os.DirFS(s.Dir), path, visit)
		}
		known := false
		for _, f := range all {
			if f.paths.MatchString(path) && (f.paths == temporary || !temporary.MatchString(path)) {
				r[f.series] = f.measure(r[f.series], info.Size())
				known = true
			}
		}
		if !known {
			r[otherFiles]++
		}
		return nil
	}
	s.must(fs.WalkDir(os.DirFS(s.Dir), ".", visit))
}
