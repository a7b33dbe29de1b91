package taskmanager

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/base/logfile"
	"github.com/weirstream/weir/proto/weirpb"
)

// WorkerLogs configures the logs of workers.
type WorkerLogs struct {
	Limits logfile.Limits // of the log of each worker; zero: logfile.Defaults
	Format string         // "json", else text
	Level  slog.Level
}

// OwnLog is the name of the TaskManager's own log in its folder of logs.
const OwnLog = "taskmanager.log"

// logWorkers is the number of a job's workers whose logs are kept. Older logs are deleted, because
// a job may restart indefinitely.
const logWorkers = 8

// open opens the log of a worker and writes a first line, which provides a timestamp for program
// output that has none.
func (l WorkerLogs) open(path string, s *WorkerSpec) (*logfile.Writer, error) {
	pruneLogs(filepath.Dir(path))
	if l.Limits == (logfile.Limits{}) {
		l.Limits = logfile.Defaults
	}
	w, err := logfile.Open(path, l.Limits)
	if err != nil {
		return nil, err
	}
	slog.New(logfile.Handler(w, l.Format, slog.LevelInfo)).Info("worker starts", "job", s.JobID, "worker", s.WorkerID)
	return w, nil
}

// environment returns the variables that tell a worker how to log.
func (l WorkerLogs) environment() []string {
	return []string{weirpb.EnvLogFormat + "=" + cmp.Or(l.Format, "text"), weirpb.EnvLogLevel + "=" + l.Level.String()}
}

// pruneLogs deletes old logs in dir, so that there are at most logWorkers after one more is
// created.
func pruneLogs(dir string) {
	type log struct {
		path string
		at   time.Time
	}
	var logs []log
	names, _ := filepath.Glob(filepath.Join(dir, "worker-*.log"))
	for _, path := range names {
		if info, err := os.Stat(path); err == nil {
			logs = append(logs, log{path, info.ModTime()})
		}
	}
	slices.SortFunc(logs, func(a, b log) int { return b.at.Compare(a.at) })
	for _, l := range logs[min(len(logs), logWorkers-1):] {
		logfile.Remove(l.path)
	}
}

// isOwnLog reports whether a file in the folder of logs belongs to the TaskManager's own log.
func isOwnLog(name string) bool { return strings.HasPrefix(name, OwnLog) }
