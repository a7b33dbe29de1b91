package backend

import (
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
)

// expired returns a filter with which a merge drops expired entries. The filter reports whether an
// entry had expired at the time of the last cut. The parameter oldest says whether the merge
// includes the oldest run. If it does not, expired returns nil, because dropping an entry could
// uncover a value of the same key in an older run. expired also returns nil if no state has a TTL.
//
// The filter never drops an entry of a list state; only tombstones remove such entries. The reason
// is that a newer run may have elements that were appended to the entry while the state had no TTL.
// If the merge dropped the entry, those elements would remain without the elements that precede
// them.
func (l *List) expired(oldest bool) func(e run.Entry) bool {
	if !oldest || l.states == nil {
		return nil
	}
	// The map has a cutoff time for each state whose entries may be dropped. An entry has expired if
	// it was written at or before the cutoff time of its state.
	var until map[statebackend.StateID]int64
	for _, d := range l.states() {
		if d.TTL.Millis > 0 && d.Kind != metapb.StateKind_STATE_KIND_LIST {
			if until == nil {
				until = map[statebackend.StateID]int64{}
			}
			until[d.ID] = l.now.Load() - d.TTL.Millis
		}
	}
	if until == nil {
		return nil
	}
	return func(e run.Entry) bool {
		last, ok := until[statebackend.StateOf(e.Key)]
		if !ok {
			return false
		}
		head, _, err := statebackend.DecodeEnvelope(e.Value)
		return err == nil && head.HasTime && head.Time <= last
	}
}
