package demo

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// minPause is the shortest pause between two records of a subtask that is logged.
const minPause = 10 * time.Millisecond

// pauses logs the pauses between the records of a subtask to a file. Each line holds the start and
// the end of a pause in Unix nanoseconds.
type pauses struct {
	path string
	last time.Time
}

// record notes that a record arrived at now, and logs the preceding pause if it lasted at least
// minPause.
func (p *pauses) record(now time.Time) error {
	last := p.last
	p.last = now
	if last.IsZero() || now.Sub(last) < minPause {
		return nil
	}
	f, err := os.OpenFile(p.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("record a pause: %w", err)
	}
	_, err = fmt.Fprintln(f, last.UnixNano(), now.UnixNano())
	return errors.Join(err, f.Close())
}

// longestPause returns the longest logged pause of any subtask that overlaps the interval between
// from and to, or minPause if there is none.
func longestPause(folder string, from, to time.Time) (longest time.Duration, err error) {
	longest = minPause
	err = filepath.WalkDir(folder, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(b)) {
			var begin, end int64
			if n, _ := fmt.Sscan(line, &begin, &end); n == 2 && end > from.UnixNano() && begin < to.UnixNano() {
				longest = max(longest, time.Duration(end-begin))
			}
		}
		return nil
	})
	return longest, err
}
