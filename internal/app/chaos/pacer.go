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

// unlimited is a portion that no source uses up.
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
	read    int64 // in the whole run, including replays
	portion int64
	left    int64 // of the portion; negative if the readers have exceeded it
}

// pacer lets sources read their input in portions. It is pure. Nothing is read before the first
// portion is allowed.
type pacer struct {
	order   order
	sources map[string]*budget
	active  map[reader]time.Time // when each reader has last read, or was allowed to
}

func newPacer(o order) pacer {
	return pacer{order: o, sources: map[string]*budget{}, active: map[reader]time.Time{}}
}

// add adds a new attempt of a reader. Its source starts the portion again, because a restart has
// discarded what was read of it.
func (p *pacer) add(now time.Time, r reader) {
	b := p.sources[r.source]
	if b == nil {
		b = new(budget)
		p.sources[r.source] = b
	}
	b.left = b.portion
	p.active[r] = now
}

// allow replaces the portion of each source.
func (p *pacer) allow(now time.Time, portion func(source string) int64) {
	for uid, b := range p.sources {
		b.portion = portion(uid)
		b.left = b.portion
	}
	for r := range p.active {
		p.active[r] = now
	}
}

// took notes that a reader has read n records.
func (p *pacer) took(now time.Time, r reader, n int64) {
	b := p.sources[r.source]
	b.read += n
	b.left -= n
	p.active[r] = now
}

// allowance returns how many records one of a source's readers may read now. They are not reserved,
// because a reader without splits would never return them.
func (p *pacer) allowance(now time.Time, r reader, readers int) int {
	left := p.sources[r.source].left
	if left <= 0 {
		return 0
	}
	for other, at := range p.active {
		if int(p.order)*other.compare(r) < 0 && now.Sub(at) < turnTimeout {
			return 0
		}
	}
	return int(min(stream.MaxBatch, max(1, left/int64(readers))))
}
