package daemon

import (
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/weirstream/weir/internal/base/logfile"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/internal/cluster/config"
)

// openLog creates the daemon's logger and makes it the default logger. The logger writes to stderr
// and to a file with the given name in the log folder. openLog then logs the warnings about the
// settings (Effective.Notices), followed by the given warnings.
func (o Options) openLog(data, name string, warnings []string) *slog.Logger {
	e := o.Settings
	level := logLevel(e)
	if o.Verbose {
		level = min(level, slog.LevelDebug)
	}
	file, err := logfile.Open(filepath.Join(data, logFolder, name), logLimits(e))
	// The file comes first because MultiWriter stops at the first error. Writes to the file never
	// return an error, but writes to stderr fail if the process that reads stderr has exited.
	log := slog.New(logfile.Handler(io.MultiWriter(file, unmarked{o.Stderr}), e.Get(config.LogFormat), level))
	slog.SetDefault(log) // the object stores use the default logger
	if err != nil {
		log.Warn("the log is on stderr only until its file can be written", "cause", err)
	}
	for _, n := range slices.Concat(e.Notices, warnings) {
		log.Warn(n)
	}
	return log
}

// unmarked writes lines of a log without the marks around users' data. Only the file needs them,
// because the REST API serves it.
type unmarked struct{ io.Writer }

// Write implements io.Writer.
func (u unmarked) Write(line []byte) (int, error) {
	_, err := io.WriteString(u.Writer, userdata.Reveal(string(line)))
	return len(line), err
}

// logFolder is the subfolder of a daemon's data folder that holds the logs.
const logFolder = "logs"

func logLevel(e *config.Effective) (l slog.Level) {
	if err := l.UnmarshalText([]byte(e.Get(config.LogLevel))); err != nil {
		panic(fmt.Sprintf("weir: BUG: log level: %v", err))
	}
	return l
}

func logLimits(e *config.Effective) logfile.Limits {
	return logfile.Limits{Bytes: e.Get(config.LogSize), Full: e.Get(config.LogBackups)}
}
