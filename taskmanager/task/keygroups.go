package task

import (
	"slices"
	"sort"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
)

// After a rescale a subtask may have the key groups of several old subtasks, which had come unequally
// far. It continues at the lowest of their watermarks, because the records in flight to the slowest
// are not late. But a key group that was ahead has closed windows beyond that watermark, and a late
// record must not open them again. So until the subtask has caught up, the operator sees the watermark
// of the current key's group (I64). Likewise, a key group whose input had ended emits nothing more.

// groupProgress has the key groups that are ahead of the subtask, in ascending order.
type groupProgress []*metapb.GroupProgress

// of returns the progress of the key with this hash, or nil if its group is not ahead.
func (all groupProgress) of(hash uint64) *metapb.GroupProgress {
	group := uint32(stream.GroupOf(hash))
	i := sort.Search(len(all), func(i int) bool { return all[i].LastGroup >= group })
	if i == len(all) || all[i].FirstGroup > group {
		return nil
	}
	return all[i]
}

// watermark returns the watermark of the key with this hash, in a subtask whose watermark is own.
func (all groupProgress) watermark(hash uint64, own int64) int64 {
	if p := all.of(hash); p != nil {
		return max(own, p.Watermark)
	}
	return own
}

// ended reports whether the end-of-input hooks have run for the key with this hash.
func (all groupProgress) ended(hash uint64) bool { return all.of(hash).GetEnded() }

// highest returns the highest watermark of the groups.
func (all groupProgress) highest() int64 {
	at := watermark.Min
	for _, p := range all {
		at = max(at, p.Watermark)
	}
	return at
}

// aheadOf returns the groups that are still ahead of a subtask with this watermark. It does not change
// all, which acks may refer to.
func (all groupProgress) aheadOf(own int64, ended bool) groupProgress {
	reached := func(p *metapb.GroupProgress) bool { return p.Watermark <= own && (ended || !p.Ended) }
	if !slices.ContainsFunc(all, reached) {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), reached)
}

// fireTimer calls the head's timer callback, with the watermark of the timer's key.
func (t *Task) fireTimer(d table.Timer, domain operator.TimeDomain) error {
	groups := t.time.groups
	if len(groups) == 0 {
		return t.onTimer(d, domain)
	}
	if domain == operator.ProcessingTime && groups.ended(d.Hash) {
		t.end.unfired++
		return nil
	}
	own := t.rt.Watermark
	t.rt.Watermark = groups.watermark(d.Hash, own)
	err := t.onTimer(d, domain)
	t.rt.Watermark = own
	return err
}
