package kafka

import (
	"fmt"
	"math"
	"slices"

	"github.com/weirstream/weir/operator"
)

// In a blue/green upgrade a reader of the new job has the partitions of the same subtask of the
// old job, each with the old job's offset as its limit. Records beyond it are fetched and wait in
// the queue, so they are at hand at the switch.

var _ operator.Follower = (*reader[int])(nil)

// noLimit is reading.limit outside of an upgrade.
const noLimit = math.MaxInt64

// mostBeyond is how many bytes of a partition may wait beyond its limit before it is no longer
// fetched. It is not paused at once, because fetching it again may take fetchWait.
const mostBeyond = 4 << 20

// CheckSwitch implements operator.Switchable.
func (s *SourceOf[T]) CheckSwitch() error { return nil }

// CheckSwitch implements operator.Switchable. Transactional ids contain the job's id, so two jobs
// do not fence each other.
func (s *SinkOf[T]) CheckSwitch() error { return nil }

// decodeSplits decodes the states of readers or of an enumerator.
func decodeSplits(states ...[][]byte) (map[partition]split, error) {
	all := map[partition]split{}
	for _, b := range slices.Concat(states...) {
		if len(b) == 0 { // see enumerator.Snapshot
			continue
		}
		s, err := decodeSplit(b)
		if err != nil {
			return nil, err
		}
		all[s.partition] = s
	}
	return all, nil
}

// Follow implements operator.Follower.
func (r *reader[T]) Follow(from, to operator.SourceState) error {
	r.following = true
	if err := r.addAssigned(from, to); err != nil {
		return err
	}
	limits, err := decodeSplits(to.Readers[r.c.Subtask])
	if err != nil {
		return err
	}
	for _, s := range r.active {
		if s == nil {
			continue
		}
		s.limit = s.end // unless the old job still has it, it has read it to its end
		if old, has := limits[s.partition]; has {
			s.limit = old.next
		}
		if s.limit < s.next {
			return otherSubtask(s.partition)
		}
		delete(limits, s.partition)
	}
	for p := range limits {
		return otherSubtask(p)
	}
	r.PauseSplits(nil)
	return nil
}

func otherSubtask(p partition) error {
	return operator.Fatal(fmt.Errorf("it has %v in another subtask, or at an earlier offset: was it rescaled?", p))
}

// addAssigned adds the partitions that the old job's enumerator has assigned to this subtask
// between two states. It keeps them with their first offsets.
func (r *reader[T]) addAssigned(from, to operator.SourceState) error {
	before, err := decodeSplits(from.Enumerator)
	if err != nil {
		return err
	}
	after, err := decodeSplits(to.Enumerator)
	if err != nil {
		return err
	}
	var added [][]byte
	for p, s := range after {
		if s.known && !before[p].known && p.reader(r.c.Parallelism) == r.c.Subtask {
			s.known = false
			added = append(added, s.encode())
		}
	}
	if len(added) == 0 {
		return nil
	}
	return r.AddSplits(added)
}

// Reached implements operator.Follower.
func (r *reader[T]) Reached() bool {
	return !slices.ContainsFunc(r.active, func(s *reading) bool { return s != nil && s.next < s.limit })
}

// Switch implements operator.Follower.
func (r *reader[T]) Switch() error {
	r.following, r.asked = false, false
	for _, s := range r.active {
		if s != nil {
			s.limit = noLimit
		}
	}
	r.PauseSplits(nil)
	return nil
}

// atLimit reports whether the partition with this ActiveSplit.ID has reached its limit.
func (r *reader[T]) atLimit(id int32) bool { return id >= 0 && r.active[id].next >= r.active[id].limit }

// boundQueue stops fetching partitions of which too much waits beyond the limit. All records in the
// queue must be such.
func (r *reader[T]) boundQueue() {
	const recordBytes = 200 // of a kgo.Record itself
	waiting := map[partition]int{}
	for i := range r.queue {
		f := &r.queue[i]
		if f.bytes == 0 {
			for _, rec := range f.records {
				f.bytes += recordBytes + len(rec.Key) + len(rec.Value)
			}
		}
		waiting[f.partition] += f.bytes
	}
	for p, bytes := range waiting {
		if bytes > mostBeyond {
			r.fetcher.pause(p, true)
		}
	}
}
