package chaos

import (
	"cmp"
	"math"
	"time"

	"github.com/weirstream/weir/stream"
)

// order says which readers go first.
type order int

const (
	unordered  order = 0
	ascending  order = 1
	descending order = -1
)

// turnTimeout is how long readers wait for one that goes first but has no records. They can't wait
// for its end, because it may wait for them.
const turnTimeout = 50 * time.Millisecond

// unlimited is a quota that no source uses up.
const unlimited = math.MaxInt64 / 2

// reader identifies a subtask of a source.
type reader struct {
	source  string
	subtask int
}

func (r reader) compare(other reader) int {
	return cmp.Or(cmp.Compare(r.source, other.source), cmp.Compare(r.subtask, other.subtask))
}

// budget counts the records of a source.
type budget struct {
	read  int64 // in the whole run, including replays
	quota int64
	left  int64 // of the quota; negative if the readers have exceeded it
}

// throttle limits each source to a quota of records. It is pure. Nothing is read before the first
// quota is set.
type throttle struct {
	order   order
	sources map[string]*budget
	active  map[reader]time.Time // when each reader has last read, or was allowed to
}

func newThrottle(o order) throttle {
	return throttle{order: o, sources: map[string]*budget{}, active: map[reader]time.Time{}}
}

// add adds a new attempt of a reader. Its source starts the quota again, because a restart has
// discarded what was read of it.
func (t *throttle) add(now time.Time, r reader) {
	b := t.sources[r.source]
	if b == nil {
		b = new(budget)
		t.sources[r.source] = b
	}
	b.left = b.quota
	t.active[r] = now
}

// allow replaces the quota of each source.
func (t *throttle) allow(now time.Time, quota func(source string) int64) {
	for uid, b := range t.sources {
		b.quota = quota(uid)
		b.left = b.quota
	}
	for r := range t.active {
		t.active[r] = now
	}
}

// took notes that a reader has read n records.
func (t *throttle) took(now time.Time, r reader, n int64) {
	b := t.sources[r.source]
	b.read += n
	b.left -= n
	t.active[r] = now
}

// allowance returns how many records one of a source's readers may read now. They are not reserved,
// because a reader without splits would never return them.
func (t *throttle) allowance(now time.Time, r reader, readers int) int {
	left := t.sources[r.source].left
	if left <= 0 {
		return 0
	}
	for other, at := range t.active {
		if int(t.order)*other.compare(r) < 0 && now.Sub(at) < turnTimeout {
			return 0
		}
	}
	return int(min(stream.MaxBatch, max(1, left/int64(readers))))
}
