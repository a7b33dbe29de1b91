package logfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// Limits bound the space of a log.
type Limits struct {
	Bytes int64 // size at which a file is rotated
	Full  int   // number of rotated files that are kept
}

// Defaults are the limits that apply if none are configured.
var Defaults = Limits{Bytes: 10 << 20, Full: 3}

// Handler returns a handler that writes to w: as JSON if format is "json", else as text.
func Handler(w io.Writer, format string, level slog.Level) slog.Handler {
	o := &slog.HandlerOptions{Level: level}
	if format == "json" {
		return slog.NewJSONHandler(w, o)
	}
	return slog.NewTextHandler(w, o)
}

// fileOf returns the name of the n-th file of a log: 0 is the current file, 1 the newest rotated
// one.
func fileOf(log string, n int) string {
	if n == 0 {
		return log
	}
	return log + "." + strconv.Itoa(n)
}

// Writer appends to a log.
type Writer struct {
	path   string
	limits Limits

	mu     sync.Mutex
	file   *os.File // nil: it could not be opened
	size   int64
	closed bool
}

// Open opens the log at path, creating the file and its folder if necessary. Even with an error it
// returns a Writer, which retries on each Write.
func Open(path string, l Limits) (*Writer, error) {
	w := &Writer{path: path, limits: l}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return w, fmt.Errorf("make log folder: %w", err)
	}
	return w, w.open()
}

func (w *Writer) open() error {
	f, err := os.OpenFile(w.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(fmt.Errorf("open log: %w", err), f.Close())
	}
	w.file, w.size = f, info.Size()
	return nil
}

// Write implements io.Writer. It never returns an error, because that would end the process that
// writes: output that can't be written is dropped.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.closed:
		return len(p), nil
	case w.file == nil:
		_ = w.open() // it failed before, and may work now
	case w.deleted():
		_ = w.file.Close()
		w.file = nil
		_ = w.open() // it fails until the owner of the folder has made that again
	case w.size > 0 && w.size+int64(len(p)) > w.limits.Bytes:
		w.rotate()
	}
	if w.file != nil {
		n, _ := w.file.Write(p)
		w.size += int64(n)
	}
	return len(p), nil
}

// deleted reports whether the open file has no name any more.
func (w *Writer) deleted() bool {
	var s unix.Stat_t
	return unix.Fstat(int(w.file.Fd()), &s) == nil && s.Nlink == 0
}

func (w *Writer) rotate() {
	_ = w.file.Close()
	w.file = nil
	if w.limits.Full == 0 {
		_ = os.Remove(w.path)
	}
	for i := w.limits.Full; i > 0; i-- {
		_ = os.Rename(fileOf(w.path, i-1), fileOf(w.path, i))
	}
	_ = w.open() // on an error output is dropped until the next Write
}

// Close implements io.Closer. Later writes are dropped.
func (w *Writer) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	if w.file == nil {
		return nil
	}
	return w.file.Close()
}

// Remove deletes a log and its rotated files. It ignores errors, because they must not prevent the
// creation of the next log.
func Remove(path string) {
	for n := 0; ; n++ {
		if err := os.Remove(fileOf(path, n)); n > 0 && errors.Is(err, fs.ErrNotExist) {
			return
		}
	}
}
