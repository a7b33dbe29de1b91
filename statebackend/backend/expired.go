package backend

import (
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
)

// expired returns a function that reports whether an entry had expired at the time of the last cut.
// A merge may drop such an entry. The parameter oldest is true if the merge includes the oldest
// run. If the parameter is false, the result is nil, because dropping an entry could uncover an
// older value of its key. The result is also nil if no state has a TTL.
//
// The returned function never reports an entry of a list state as expired. The job may have run for
// a while with a program in which that state had no TTL. Such a program writes only the elements
// that it appends, and those may be in a newer run, which the merge does not see. If the merge
// dropped the older entry, the value would lose its earlier elements but keep the appended ones.
// Expired values of list states are removed by tombstones instead.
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
