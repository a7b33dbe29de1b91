package history

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/statebackend/objstore"
)

// fileLogs implements logStore on a file system, with one folder of segment files per job.
type fileLogs struct {
	dir  string
	next map[job.ID]*segment
}

// segment describes the file to which a job's next line is appended.
type segment struct {
	path  string
	first uint64 // number of its first line
	lines uint64
	bytes int64
	torn  bool // the last line is incomplete
}

// forget implements logStore.
func (l *fileLogs) forget(id job.ID) error {
	delete(l.next, id)
	return os.RemoveAll(filepath.Join(l.dir, string(id)))
}

// flush implements logStore. It does nothing, because write does not buffer.
func (l *fileLogs) flush() error { return nil }

// write implements logStore.
func (l *fileLogs) write(id job.ID, line []byte, last bool) error {
	s, err := l.segment(id)
	if err != nil {
		return err
	}
	if s.torn {
		line = append([]byte("\n"), line...)
	}
	f, err := os.OpenFile(s.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		delete(l.next, id)
		return fmt.Errorf("append to log: %w", err)
	}
	full := s.bytes+int64(len(line)) >= segmentBytes // a summary may cover only durable lines
	if _, err = f.Write(line); err == nil && (last || full) {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		delete(l.next, id) // the write may be partial, so read the file again next time
		return fmt.Errorf("append to log: %w", err)
	}
	s.lines, s.bytes = s.lines+uint64(bytes.Count(line, []byte("\n"))), s.bytes+int64(len(line))
	s.torn = false
	return nil
}

// segment returns the segment for the job's next line. When the current segment is full, it starts
// a new one and deletes those that exceed maxLogBytes.
func (l *fileLogs) segment(id job.ID) (*segment, error) {
	s := l.next[id]
	dir := filepath.Join(l.dir, string(id))
	if s == nil || s.bytes >= segmentBytes { // a deposed leader may have added lines, so count them again
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("make folder of log: %w", err)
		}
		all, err := segmentsIn(dir)
		if err != nil {
			return nil, err
		}
		s = &segment{first: 1}
		if n := len(all); n > 0 {
			b, err := os.ReadFile(filepath.Join(dir, all[n-1].name))
			if err != nil {
				return nil, fmt.Errorf("read log: %w", err)
			}
			s.first, s.bytes, s.lines = all[n-1].first, int64(len(b)), uint64(bytes.Count(b, []byte("\n")))
			s.torn = len(b) > 0 && b[len(b)-1] != '\n'
		}
		s.path = filepath.Join(dir, nameOf(s.first))
		l.next[id] = s
	}
	if s.bytes < segmentBytes {
		return s, nil
	}
	if s.torn {
		s.lines++
	}
	*s = segment{first: s.first + s.lines}
	s.path = filepath.Join(dir, nameOf(s.first))
	all, err := segmentsIn(dir)
	for i := range excess(all) {
		err = errors.Join(err, os.Remove(filepath.Join(dir, all[i+1].name)))
	}
	return s, err
}

func nameOf(first uint64) string { return fmt.Sprintf("%016d%s", first, segmentSuffix) }

// segments implements logStore.
func (l *fileLogs) segments(id job.ID) ([]segmentInfo, error) {
	return segmentsIn(filepath.Join(l.dir, string(id)))
}

// read implements logStore.
func (l *fileLogs) read(id job.ID, name string) ([]byte, error) {
	return os.ReadFile(filepath.Join(l.dir, string(id), name))
}

// withStore implements logStore.
func (l *fileLogs) withStore(f func(objstore.Store) error) error {
	store, err := objstore.OpenExisting(l.dir)
	if err != nil {
		return err
	}
	return errors.Join(f(store), objstore.Close(store))
}

func segmentsIn(dir string) (all []segmentInfo, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}
	for _, e := range entries {
		number, ok := strings.CutSuffix(e.Name(), segmentSuffix)
		first, err := strconv.ParseUint(number, 10, 64)
		if !ok || err != nil || first == 0 {
			continue
		}
		switch info, err := e.Info(); {
		case err == nil:
			all = append(all, segmentInfo{e.Name(), first, info.Size()})
		case !errors.Is(err, fs.ErrNotExist):
			return nil, fmt.Errorf("read log: %w", err)
		}
	}
	slices.SortFunc(all, func(a, b segmentInfo) int { return strings.Compare(a.name, b.name) })
	return all, nil
}
