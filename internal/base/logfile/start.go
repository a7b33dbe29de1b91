package logfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"
)

const (
	// blockBytes is the size of the blocks in which a file is searched, backwards, for the first
	// line to return.
	blockBytes = 4 * lineBytes
	// searchBytes limits how far the search continues without finding a timestamp or a line break.
	searchBytes = 64 << 20
)

// start seeks to the first line that q selects. Its cost depends on the amount selected, not on the
// size of the log.
func (r *reader) start(q Query) error {
	if q.Since.IsZero() && q.Last == 0 {
		return nil
	}
	for {
		if err := r.startIn(r.files(), q); !errors.Is(err, fs.ErrNotExist) { // else a file was renamed meanwhile
			return err
		}
	}
}

// startIn does the search for start, beginning with the newest file.
func (r *reader) startIn(all []fs.FileInfo, q Query) error {
	left := q.Last
	for n, info := range all {
		if info == nil {
			continue
		}
		old := info.ModTime().Before(q.Since) // all its lines are too old
		if old && r.file != nil {
			return nil
		}
		if err := r.openAt(all, n, 0); err != nil {
			return err
		}
		size := r.info.Size()
		if old {
			r.seek(size)
			return nil
		}
		begin, found, err := int64(0), false, error(nil)
		if !q.Since.IsZero() {
			begin, found, err = r.since(size, q.Since)
		}
		if q.Last > 0 && err == nil {
			var from int64
			from, left, err = r.lastLines(size, left)
			begin, found = max(begin, from), found || left == 0
		}
		if err != nil {
			return err
		}
		if r.seek(begin); found {
			return nil
		}
	}
	return nil
}

// since returns the offset of the first line in the current file that is not older than t. found is
// true if an older line precedes it, so that older files need not be searched. A line without a
// timestamp belongs to the closest earlier line that has one. If only such lines were written since
// t, the offset is that of the line they belong to.
func (r *reader) since(size int64, t time.Time) (begin int64, found bool, err error) {
	begin = -1
	timed := size // offset of the earliest line with a timestamp found so far
	block := make([]byte, 1+blockBytes+headBytes)
	for end := size; end > 0; end = max(0, end-blockBytes) {
		at := max(0, end-blockBytes)
		from := max(0, at-1) // with the line break before the block
		b := block[:min(size, end+headBytes)-from]
		if _, err := r.file.ReadAt(b, from); err != nil && !errors.Is(err, io.EOF) {
			return 0, false, fmt.Errorf("read log %s: %w", r.log, err)
		}
		older, first := int64(-1), int64(-1) // offsets of the last line before t and the first line since t in this block
		for i := at - from; from+i < end; {
			if line := b[i:]; from+i == 0 || b[i-1] == '\n' {
				line, _, _ = bytes.Cut(line[:min(len(line), headBytes)], []byte{'\n'})
				switch time, _ := parseHead(line); {
				case time.IsZero():
				case time.Before(t):
					older, first = from+i, -1
				case first < 0:
					first = from + i
				}
			}
			n := bytes.IndexByte(b[i:], '\n')
			if n < 0 {
				break
			}
			i += int64(n) + 1
		}
		if first >= 0 {
			begin, timed = first, first
		}
		switch {
		case older >= 0 && begin < 0:
			return older, true, nil
		case older >= 0:
			return begin, true, nil
		case timed-at >= searchBytes && begin < 0:
			return at, true, nil
		case timed-at >= searchBytes:
			return begin, true, nil
		}
	}
	return 0, false, nil
}

// lastLines returns the offset of the last n lines of the current file. If the file has fewer,
// missing is the difference.
func (r *reader) lastLines(size int64, n int) (from int64, missing int, err error) {
	block := make([]byte, blockBytes)
	searched := int64(0) // bytes without a line break
	for end := size; end > 0 && searched < searchBytes; end = max(0, end-blockBytes) {
		from = max(0, end-blockBytes)
		b := block[:end-from]
		if _, err := r.file.ReadAt(b, from); err != nil && !errors.Is(err, io.EOF) {
			return 0, 0, fmt.Errorf("read log %s: %w", r.log, err)
		}
		if end == size && b[len(b)-1] == '\n' {
			b = b[:len(b)-1] // this line break ends the last line and starts no new one
		}
		searched += int64(len(b))
		for i := bytes.LastIndexByte(b, '\n'); i >= 0; i = bytes.LastIndexByte(b, '\n') {
			if n--; n == 0 {
				return from + int64(i) + 1, 0, nil
			}
			b, searched = b[:i], 0
		}
	}
	if from > 0 {
		return from, 0, nil
	}
	return 0, n - int(min(size, 1)), nil
}
