package logfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"time"
)

// lineBytes is the maximum length of a line. Longer lines are returned in several pieces.
const lineBytes = 64 << 10

// reader reads the lines of one log, oldest first, and continues when lines are appended. Files may
// be rotated and deleted while it reads.
type reader struct {
	dir  *os.Root
	log  string
	ends bool // the log is not followed, so a last line without a line break is returned too

	file *os.File // nil: the log has no file yet
	info fs.FileInfo
	id   uint64
	full bool // a newer file exists, so nothing is added to this one
	in   *bufio.Reader
	at   int64     // offset of the next line
	time time.Time // timestamp of the last line that had one
}

// files returns the existing files of the log, newest first. The first element is nil if only
// rotated files exist.
func (r *reader) files() []fs.FileInfo {
	var all []fs.FileInfo
	for n := 0; ; n++ {
		info, err := r.dir.Stat(fileOf(r.log, n))
		switch {
		case err == nil && info.Mode().IsRegular():
			all = append(all, info)
		case n == 0:
			all = append(all, nil)
		default:
			return all
		}
	}
}

// openAt opens the n-th file of all at an offset. It returns fs.ErrNotExist if the file has been
// renamed since all was listed.
func (r *reader) openAt(all []fs.FileInfo, n int, at int64) error {
	f, err := openRegular(r.dir, fileOf(r.log, n))
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && !os.SameFile(info, all[n]) {
		err = fs.ErrNotExist
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	r.close()
	r.file, r.info, r.full, r.id = f, info, false, 0
	r.seek(at)
	return nil
}

func (r *reader) seek(at int64) {
	if r.at = at; r.in == nil {
		r.in = bufio.NewReaderSize(nil, lineBytes)
	}
	r.in.Reset(io.NewSectionReader(r.file, at, 1<<62-at))
}

func (r *reader) close() {
	if r.file != nil {
		r.file.Close()
		r.file = nil
	}
}

// advance opens the file that follows the current one, or the oldest file if none is open. It
// returns io.EOF if there is no such file.
func (r *reader) advance() error {
	all := r.files()
	next := len(all) - 1
	for i, info := range all {
		if r.file != nil && info != nil && os.SameFile(info, r.info) {
			next = i - 1
			break
		}
	}
	if next < 0 || all[next] == nil {
		return io.EOF
	}
	return r.openAt(all, next, 0)
}

// next returns the next line, or io.EOF if none is available yet.
func (r *reader) next() (*Line, error) {
	for {
		if r.file == nil {
			if err := r.advance(); errors.Is(err, fs.ErrNotExist) {
				continue // renamed meanwhile
			} else if err != nil {
				return nil, err
			}
		}
		text, err := r.in.ReadSlice('\n')
		if err == nil || errors.Is(err, bufio.ErrBufferFull) {
			return r.line(text), nil
		}
		if !errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("read log %s: %w", r.log, err)
		}
		switch newer := r.newer(); {
		case newer && !r.full: // read again: lines may have been appended before the rotation
			r.full = true
			r.seek(r.at)
		case len(text) > 0 && (newer || r.ends):
			return r.line(text), nil
		case newer:
			if err := r.advance(); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		default:
			if info, err := r.file.Stat(); err == nil && info.Size() < r.at { // the file was truncated
				r.at, r.id = 0, 0
			}
			r.seek(r.at)
			return nil, io.EOF
		}
	}
}

// newer reports whether a newer file than the current one exists.
func (r *reader) newer() bool {
	if r.full {
		return true
	}
	info, err := r.dir.Stat(r.log)
	return err == nil && !os.SameFile(info, r.info)
}

func (r *reader) line(text []byte) *Line {
	if r.id == 0 {
		r.id = r.identify()
	}
	r.at += int64(len(text))
	text = bytes.TrimRight(text, "\r\n")
	at, level := parseHead(text)
	if !at.IsZero() {
		r.time = at
	}
	return &Line{Log: r.log, File: r.id, End: r.at, Time: r.time, Level: level, Text: string(text)}
}

// identify returns an id for the current file that survives renames. The inode number is not
// enough, because a new file may reuse that of a deleted one. So the id also covers the first line,
// which never changes once it is complete.
func (r *reader) identify() uint64 {
	h := fnv.New64a()
	first := make([]byte, headBytes)
	n, _ := r.file.ReadAt(first, 0)
	line, _, _ := bytes.Cut(first[:n], []byte{'\n'})
	fmt.Fprintf(h, "%d %s", inode(r.info), line)
	return max(1, h.Sum64())
}
