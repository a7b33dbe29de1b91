package backend

import (
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
)

// expired returns a function that reports whether a merge may drop an entry, because the entry had
// expired at the time of the last cut. The parameter oldest says that the merge includes the oldest
// run. If it does not, the result is nil, because dropping an entry could uncover an older value.
// The result is also nil if no state has a TTL.
//
// The entries of list states are never dropped here. A program without a TTL may have appended
// elements to such a list in a newer run, which the merge does not see. Expired lists are removed
// by tombstones instead.
func (l *List) expired(oldest bool) func(e run.Entry) bool {
	if !oldest || l.states == nil {
		return nil
	}
	var until map[statebackend.StateID]int64 // entries written until this time have expired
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
