package task

import (
	"slices"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream/watermark"
)

// A keeper learns the times of its splits from their records, and sends a watermark only at intervals.
// If a snapshot had only the last watermark sent, a restored job would wait for another record of each
// split, and on quiet input never publish what was due at its checkpoint. So the snapshot has the
// watermark of each split (I66). It has no idleness: all restored splits count again.

// splitKeeper is a keeper that tells the watermarks of single splits, by operator.ActiveSplit.ID.
type splitKeeper interface {
	// SplitTime returns the watermark of a split as of the last Tick.
	SplitTime(id int32) int64
	// ResumeSplit sets the watermark of a restored split.
	ResumeSplit(id int32, at int64)
}

// splitTimes returns the part of a snapshot for each keeper. The state of the reader must
// have been updated for that snapshot.
func (t *Task) splitTimes() map[*instance]*metapb.SplitTimes {
	if len(t.time.keepers) == 0 || t.fed {
		return nil
	}
	if t.phase != ended {
		t.askKeepers() // for the records since the last tick
	}
	var ids []int32
	if h, ok := t.head.(*readerHead); ok && h.can.ActiveSplits != nil {
		ids = h.splitIDs(len(h.splits.Get()))
	}
	all := map[*instance]*metapb.SplitTimes{}
	for _, in := range t.time.keepers {
		report := in.keeping.report
		times := &metapb.SplitTimes{Low: report.Low, High: report.High, Latest: max(report.High, in.reached, latestOf(in))}
		all[in] = times
		k, ok := in.keeper.(splitKeeper)
		if !ok {
			continue
		}
		times.Low = watermark.Max // the report leaves out idle splits
		for _, s := range t.time.splits {
			times.Low = min(times.Low, k.SplitTime(s.ID))
		}
		for _, id := range ids {
			at := watermark.Min
			if id != noAffinity {
				at = k.SplitTime(id)
			}
			times.Splits = append(times.Splits, at)
		}
	}
	return all
}

// resumeAt returns the argument of TimeKeeper.Resume. A splitKeeper gets its times from resumeSplits.
func resumeAt(in *instance) int64 {
	if _, ok := in.keeper.(splitKeeper); ok || in.restored.SplitTimes == nil {
		return in.reached
	}
	return max(in.reached, in.restored.SplitTimes.Low)
}

// resumeSplits gives the keepers the watermarks of the restored splits, once the head is open.
func (t *Task) resumeSplits() error {
	h, reads := t.head.(*readerHead)
	if reads && len(h.splits.Get()) == 0 {
		return nil
	}
	for _, in := range t.time.keepers {
		k, ok := in.keeper.(splitKeeper)
		times := in.restored.SplitTimes
		if !ok || times == nil {
			continue
		}
		var ids []int32 // of the splits in times
		if reads && h.can.ActiveSplits != nil && len(times.Splits) == len(h.splits.Get()) {
			var err error
			if ids, err = h.restoredIDs(); err != nil {
				return err
			}
		}
		for _, s := range t.head.activeSplits(nil) {
			at := times.Low
			if i := slices.Index(ids, s.ID); i >= 0 {
				at = times.Splits[i]
			}
			k.ResumeSplit(s.ID, at)
		}
	}
	return nil
}

// restoredHigh returns a lower bound for watermark.Report.High of keeper in, which has the number i.
func (t *Task) restoredHigh(in *instance, i int) int64 {
	r := in.restored
	if r.SplitTimes == nil {
		return watermark.Min
	}
	// Only the enumerator may go by the splits of other readers, because it knows when all are idle.
	if t.reader != nil {
		if _, assigning := t.reader.SourceTime(i); assigning {
			return latestOf(in)
		}
	}
	return r.SplitTimes.High
}

// latestOf returns the highest watermark that had been on its way to in before the restore.
func latestOf(in *instance) int64 {
	if at := in.restored.LatestWatermark; at != nil {
		return *at
	}
	return watermark.Min
}
