package file

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir/operator"
)

const (
	// A limiter allows warningBurst warnings, and then one in each warningInterval. So several
	// limiters stay below the runtime's limit of 100 in an hour.
	warningBurst    = 8
	warningInterval = 10 * time.Minute
	// reminderInterval is the time after which a warningAggregator warns again of files that it has
	// named.
	reminderInterval = time.Hour
	// maxNamed limits the descriptions of files in a warning, which the runtime cuts at 2 KiB.
	maxNamed = 1200 // bytes
)

// limiter limits the rate of warnings.
type limiter struct{ paidUntil time.Time }

func (l *limiter) allow(now time.Time) bool {
	if l.paidUntil.Before(now) {
		l.paidUntil = now
	}
	if l.paidUntil.Sub(now) > (warningBurst-1)*warningInterval {
		return false
	}
	l.paidUntil = l.paidUntil.Add(warningInterval)
	return true
}

// warningAggregator collects facts of one kind about files, and puts them into few warnings. It is
// safe for concurrent use.
type warningAggregator struct {
	format string // of a warning; its verb stands for the facts

	mu      sync.Mutex
	facts   map[string]fact // by path
	urgent  bool            // one of them is
	limiter limiter
	last    time.Time // of the last warning
}

// fact is what a warningAggregator has yet to say about a file.
type fact struct {
	text   string
	urgent bool  // no warning has named the file
	from   int64 // size of the file before the growth that text describes; 0: it describes none
}

// The formats of the enumerator's warningAggregators.
const (
	unreadWarning = "Watch reads a file once, as it is when it is found, so the new part is not read: %s; put those records into a " +
		"new file, and let writers rename complete files into the folder, or name only rotated logs in the pattern"
	repeatsWarning = "records may count twice, because Watch reads these files as new ones: %s; " +
		"keep copies, and files that are still being written, where no pattern of the source matches them"
	missedWarning = "these logs seem to have been compressed before Watch could find them, so their records are not read: %s; unpack " +
		"each to a new name that a pattern matches before the next rotation renames it, and let the rotation compress logs later"
)

// add replaces the fact about a file.
func (d *warningAggregator) add(path string, urgent bool, from int64, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.facts == nil {
		d.facts = map[string]fact{}
	}
	d.facts[path] = fact{text, urgent || d.facts[path].urgent, from}
	d.urgent = d.urgent || urgent
}

// from returns the size at which the unreported growth of a file begins, or else size.
func (d *warningAggregator) from(path string, size int64) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(d.facts[path].from, size)
}

// due removes and returns the facts, if a warning is due. last means that no call follows.
func (d *warningAggregator) due(now time.Time, last bool) (facts map[string]fact) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.facts) == 0 || !d.urgent && now.Sub(d.last) < reminderInterval || !last && !d.limiter.allow(now) {
		return nil
	}
	facts = d.facts
	d.facts = nil
	d.urgent = false
	d.last = now
	return facts
}

// flush warns if that is due. The log gets the facts for which the warning has no room.
func (d *warningAggregator) flush(rt *operator.Runtime, uid string, last bool) {
	facts := d.due(time.Now(), last)
	if facts == nil {
		return
	}
	paths := slices.Sorted(maps.Keys(facts))
	var named []string
	var length, others int
	for _, urgent := range []bool{true, false} {
		for _, path := range paths {
			switch f := facts[path]; {
			case f.urgent != urgent:
			case length == 0 || length+len(f.text) <= maxNamed:
				named = append(named, f.text)
				length += len(f.text)
			default:
				others++
				rt.Log.Warn(f.text)
			}
		}
	}
	if others > 0 {
		named = append(named, "the worker's log has "+countFiles(others)+" more")
	}
	rt.Warn(uid, fmt.Sprintf(d.format, strings.Join(named, "; ")))
}

// flushWarnings flushes all warningAggregators of the enumerator. last means that no call follows.
func (e *enumerator) flushWarnings(last bool) {
	e.unread.flush(e.c.Runtime, e.c.UID, last)
	e.repeats.flush(e.c.Runtime, e.c.UID, last)
	e.missed.flush(e.c.Runtime, e.c.UID, last)
}
