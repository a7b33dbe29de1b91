package restore

import "github.com/weirstream/weir/proto/metapb"

// takeSplitTimes sets SplitTimes of the new subtasks rs, if their operator assigns
// event time (I66). ofHead is the snapshot of the first operator of its chain, or nil, and subtasks has
// the state that this operator has got.
//
// The time of a split goes with the split. Where it is not known, the watermark of the whole source
// holds: that of its earliest split or, if there are no splits at present, of the latest that has ended.
func takeSplitTimes(rs []*Operator, snapshot, ofHead *metapb.OperatorSnapshot, subtasks []Subtask, in restoredInput) {
	low, high, known := finalWatermark, NoWatermark, false
	for _, s := range snapshot.Subtasks {
		if t := s.SplitTimes; t != nil && !s.Ended {
			low, high, known = min(low, t.Low), max(high, t.High), true
		}
	}
	if !known {
		return
	}
	source, times := min(low, high), timesBySplit(snapshot, ofHead)
	for i, r := range rs {
		// A reader whose splits are all idle sends its highest watermark. That must not come from a split
		// which another reader has now, because the idle ones may continue far behind it.
		t := &metapb.SplitTimes{Low: source, High: source}
		if len(rs) == 1 {
			t.High = high
		}
		if !in.redistributed && snapshot.Subtasks[i].SplitTimes != nil {
			own := snapshot.Subtasks[i].SplitTimes
			t.High = max(source, own.High)
			t.Low = min(own.Low, t.High)
		}
		if len(times) > 0 {
			for _, split := range restoredSplits(subtasks[i], ofHead.Uid) {
				at, ok := times[string(split)]
				if !ok {
					at = t.Low
				}
				t.Splits = append(t.Splits, at)
			}
		}
		r.SplitTimes = t
	}
}

// timesBySplit returns the watermarks that snapshot has for the splits of source, by their bytes.
func timesBySplit(snapshot, source *metapb.OperatorSnapshot) map[string]int64 {
	times := map[string]int64{}
	if len(source.GetSubtasks()) != len(snapshot.Subtasks) {
		return times
	}
	for i, s := range snapshot.Subtasks {
		own, splits := s.GetSplitTimes().GetSplits(), entriesIn(source.Subtasks[i], splitsState)
		if len(own) != len(splits) {
			continue
		}
		for n, split := range splits {
			if other, twice := times[string(split)]; !twice || own[n] < other {
				times[string(split)] = own[n]
			}
		}
	}
	return times
}

// restoredSplits returns the splits that s has got for the source with this uid.
func restoredSplits(s Subtask, uid string) [][]byte {
	for _, op := range s.Operators {
		for _, state := range op.States {
			if op.UID == uid && state.Name == splitsState {
				return state.Entries
			}
		}
	}
	return nil
}
