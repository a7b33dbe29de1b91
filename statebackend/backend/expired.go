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
// The function never reports an entry of a list state. The job may have run for a while with a
// program in which that state had no TTL, and that program may have appended elements to the list.
// Those elements may be in a newer run, which the merge does not see. Expired lists are removed by
// tombstones instead.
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
