package task

import (
	"slices"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream/watermark"
)

// A watermark operator learns the times of its splits from their records, and sends a watermark
// only at intervals. If a snapshot had only the last watermark sent, a restored job would wait for
// another record of each split, and on quiet input never publish what was due at its checkpoint. So
// the snapshot has the watermark of each split (I66). It has no idleness: all restored splits count
// again.

// splitTimeKeeper is a watermark operator that tells the watermarks of single splits, by
// operator.ActiveSplit.ID.
type splitTimeKeeper interface {
	// SplitTime returns the watermark of a split as of the last Tick.
	SplitTime(id int32) int64
	// ResumeSplit sets the watermark of a restored split.
	ResumeSplit(id int32, at int64)
}

// splitTimes returns the part of a snapshot for each watermark operator. The state of the reader
// must have been updated for that snapshot.
func (t *Task) splitTimes() map[*instance]*metapb.SplitTimes {
	if len(t.time.watermarkOps) == 0 || t.fed {
		return nil
	}
	if t.phase != ended {
		t.askWatermarkOps() // for the records since the last tick
	}
	var ids []int32
	if h, ok := t.head.(*readerHead); ok && h.can.ActiveSplits != nil {
		ids = h.splitIDs(len(h.splits.Get()))
	}
	all := map[*instance]*metapb.SplitTimes{}
	for _, in := range t.time.watermarkOps {
		report := in.watermarkState.report
		times := &metapb.SplitTimes{Low: report.Low, High: report.High, Latest: max(report.High, in.reached, latestOf(in))}
		all[in] = times
		k, ok := in.timeKeeper.(splitTimeKeeper)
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

// resumeAt returns the argument of TimeKeeper.Resume. A splitTimeKeeper gets its times from
// resumeSplits.
func resumeAt(in *instance) int64 {
	if _, ok := in.timeKeeper.(splitTimeKeeper); ok || in.restored.SplitTimes == nil {
		return in.reached
	}
	return max(in.reached, in.restored.SplitTimes.Low)
}

// resumeSplits gives the watermark operators the watermarks of the restored splits, once the head
// is open.
func (t *Task) resumeSplits() error {
	h, reads := t.head.(*readerHead)
	if reads && len(h.splits.Get()) == 0 {
		return nil
	}
	for _, in := range t.time.watermarkOps {
		k, ok := in.timeKeeper.(splitTimeKeeper)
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

// restoredHigh returns a lower bound for watermark.Report.High of watermark operator in, which has
// the number i.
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
