package logfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Query selects lines.
type Query struct {
	Since  time.Time   // zero: from the first line
	Last   int         // number of lines to read from the end of each log; 0 reads all
	Level  *slog.Level // minimum level; lines without a level always pass. nil passes all
	Follow bool        // keep reading appended lines until the context is done
}

// pollInterval is the time between two checks for new lines.
const pollInterval = 250 * time.Millisecond

// Read merges the logs in root for which match returns true, and calls emit for each line that q
// selects, in order of time. It calls idle whenever it has caught up with all logs.
func Read(
	ctx context.Context, root *os.Root, match func(log string) bool, q Query, emit func(*Line) error, idle func() error,
) error {
	m := merger{root: root, match: match, q: q, logs: map[string]*merged{}}
	defer m.close()
	for {
		if err := m.openNew(); err != nil {
			return err
		}
		if err := m.emitAvailable(ctx, emit); err != nil {
			return err
		}
		if err := idle(); err != nil {
			return err
		}
		if !q.Follow {
			return nil
		}
		m.q.Last = 0 // logs that appear later are new, so read them in full
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// merger merges the lines of several logs.
type merger struct {
	root  *os.Root
	match func(string) bool
	q     Query
	logs  map[string]*merged
}

// merged is one input of a merger.
type merged struct {
	reader
	ahead *Line // next line; nil if it has not been read or does not exist yet
	idle  bool  // no further line is available in this pass
}

func (m *merger) close() {
	for _, l := range m.logs {
		l.reader.close()
	}
}

// openNew opens the matching logs that are not open yet.
func (m *merger) openNew() error {
	all, err := filesIn(m.root, ".", false)
	if err != nil {
		return err
	}
	for _, f := range all {
		log, _ := LogOf(f.Name)
		if m.logs[log] != nil || !m.match(log) {
			continue
		}
		l := &merged{reader: reader{dir: m.root, log: log, ends: !m.q.Follow}}
		if err := l.start(m.q); err != nil {
			l.reader.close()
			return err
		}
		m.logs[log] = l
	}
	return nil
}

// emitAvailable emits all lines that are currently available.
func (m *merger) emitAvailable(ctx context.Context, emit func(*Line) error) error {
	for _, l := range m.logs {
		l.idle = false
	}
	for ctx.Err() == nil {
		var first *merged
		for _, l := range m.logs {
			if l.ahead == nil && !l.idle {
				var err error
				if l.ahead, err = l.nextAtLevel(m.q.Level); err != nil && !errors.Is(err, io.EOF) {
					return err
				}
				l.idle = l.ahead == nil
			}
			if l.ahead == nil {
				continue
			}
			if first == nil || l.ahead.Time.Before(first.ahead.Time) ||
				l.ahead.Time.Equal(first.ahead.Time) && l.log < first.log {
				first = l
			}
		}
		if first == nil {
			return nil
		}
		line := first.ahead
		first.ahead = nil
		if err := emit(line); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// nextAtLevel returns the next line that is not below minLevel.
func (l *merged) nextAtLevel(minLevel *slog.Level) (*Line, error) {
	for {
		line, err := l.next()
		if err != nil || minLevel == nil || line.Level == "" {
			return line, err
		}
		if level, _ := levelOf(line.Level); level >= *minLevel {
			return line, nil
		}
	}
}

// File is a file of a log.
type File struct {
	Name     string // path in the folder of logs
	Bytes    int64
	Modified time.Time
}

// Files lists the log files in root and in its direct subfolders.
func Files(root *os.Root) ([]File, error) { return filesIn(root, ".", true) }

func filesIn(root *os.Root, dir string, folders bool) (all []File, err error) {
	entries, err := fs.ReadDir(root.FS(), dir)
	if err != nil {
		return nil, fmt.Errorf("list logs: %w", err)
	}
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		if e.IsDir() && folders {
			if below, err := filesIn(root, name, false); err == nil { // else it was deleted meanwhile
				all = append(all, below...)
			}
		}
		if _, ok := LogOf(name); !ok || !e.Type().IsRegular() {
			continue
		}
		if info, err := e.Info(); err == nil {
			all = append(all, File{name, info.Size(), info.ModTime()})
		}
	}
	return all, nil
}

// LogOf returns the name of the log that a file belongs to. ok is false if it is not a log file.
func LogOf(file string) (log string, ok bool) {
	log = file
	if ext := path.Ext(file); ext != ".log" {
		if n, err := strconv.Atoi(strings.TrimPrefix(ext, ".")); err != nil || n <= 0 {
			return "", false
		}
		log = strings.TrimSuffix(file, ext)
	}
	return log, path.Ext(log) == ".log"
}

// openRegular opens a regular file for reading. It does not block on a named pipe.
func openRegular(root *os.Root, name string) (*os.File, error) {
	f, err := root.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, errors.Join(fmt.Errorf("%s is not a file: %w", name, fs.ErrInvalid), err, f.Close())
	}
	return f, nil
}

// OpenFile opens a log file for reading and returns its size. It returns fs.ErrNotExist for a name
// that is not that of a log file, and opens no file outside dir.
func OpenFile(dir, name string) (f *os.File, size int64, err error) {
	if _, ok := LogOf(name); !ok || !fs.ValidPath(name) {
		return nil, 0, fmt.Errorf("log %.80q: %w", name, fs.ErrNotExist)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, 0, fmt.Errorf("open folder of logs: %w", err)
	}
	defer root.Close()
	if f, err = openRegular(root, name); err != nil {
		return nil, 0, fmt.Errorf("open log: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("open log: %w", err), f.Close())
	}
	return f, info.Size(), nil
}
