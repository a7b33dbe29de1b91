package backend

import (
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
)

// expired returns a function that tells a merge which entries it may drop, because they had expired
// at the time of the last cut. The result is nil if no state has a TTL. It is also nil unless the
// merge includes the oldest run (the parameter oldest), because dropping an entry could uncover an
// older value of its key.
//
// A merge never drops the value of a list state; tombstones remove those instead. Elements may have
// been appended to the list while the program had no TTL for it. These elements may be in a newer
// run, and would remain without the beginning of their list.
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
