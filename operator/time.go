package operator

import (
	"math"
	"time"
)

// Event time is an int64 in ms since 1970. The public API also offers it as a time.Time.

// EventTime returns ms since 1970 as a time.Time.
func EventTime(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

// EventMillis returns at in ms since 1970, rounded down. Times beyond the range (292
// million years) become its lowest or highest value.
func EventMillis(at time.Time) int64 {
	const limit = math.MaxInt64 / 1000
	s := at.Unix()
	switch {
	case s >= limit:
		return math.MaxInt64
	case s <= -limit:
		return NoTime + 1
	}
	return s*1000 + int64(uint32(at.Nanosecond())/1e6)
}

// ActiveSplit is a split that a reader has not yet read to its end.
type ActiveSplit struct {
	// ID is the reader's number for the split. It is small, and reused when a split has
	// ended.
	ID int32
	// Waiting is set if the source system has no more data for the split at present. It is
	// not set while the next record is known, while the split is paused or paced, or before
	// it has been started.
	Waiting bool
	// EmptyAt is the last wall clock time at which the reader is known to have returned all records
	// of the split. While it is zero, weir.FollowClock has no effect.
	EmptyAt time.Time
}

// SplitReader is implemented by readers that tell their splits apart. Event time is then
// tracked for each split, and the lowest one counts. All records of a Poll belong to the
// split Polled.Split.
type SplitReader interface {
	// ActiveSplits appends the reader's splits to dst, in the order of Reader.Snapshot.
	ActiveSplits(dst []ActiveSplit) []ActiveSplit
}

// TimeKeeper is an operator that sets the event time of records and makes watermarks for
// the operators behind it. It ignores watermarks that it receives.
type TimeKeeper interface {
	// Resume is called before the first record, and again after restored records whose times must
	// not count. at is the operator's watermark in the snapshot that the subtask starts from, or
	// math.MinInt64.
	Resume(at int64)
	// Tick is called regularly between batches: at least once in Runtime.WatermarkInterval
	// while there are records, and when they pause. splits are those of the source that the
	// operator is chained to, or a single split 0. stalled means that the subtask was kept
	// from reading since the last call.
	Tick(now time.Time, splits []ActiveSplit, stalled bool) Tick
}

// Tick is the result of TimeKeeper.Tick.
type Tick struct {
	Watermark int64 // never decreases
	Idle      bool  // no records are expected for a while
	// Wait is the time after which Tick must be called again even if nothing happens; 0
	// means that it need not be.
	Wait time.Duration
	// Holder is the ActiveSplit.ID of the split with the lowest watermark; -1 if there is
	// none.
	Holder int32
	// Latest is the highest watermark of all splits, which shows how far Holder is behind.
	Latest int64
}

// SplitNamer is implemented by a SplitReader whose splits have names for users.
type SplitNamer interface {
	// SplitName returns a short name for the split with that ActiveSplit.ID ("file a.txt").
	SplitName(id int32) string
}

// SplitPauser is implemented by a SplitReader that can pause single splits while it reads
// others. Without it, a source that must wait for others pauses as a whole, and only when
// its earliest split is too far ahead.
type SplitPauser interface {
	SplitReader
	// PauseSplits sets the splits that must not be read until the next call, by
	// ActiveSplit.ID. All other splits are read. Paused splits stay active and remain part
	// of snapshots. If there is no other split to read, Poll returns PollWait; the runtime
	// polls again after each call of PauseSplits. The slice is valid during the call only.
	PauseSplits(paused []int32)
}

// TimeAligner is implemented by a TimeKeeper whose source waits for other sources when it
// is too far ahead of them.
type TimeAligner interface {
	// TimeGroup names the group of sources that wait for one another; "" means that this
	// one does not wait.
	TimeGroup() string
	// AlignTo sets the event time of the group's earliest source. watermark.Max removes the
	// limit.
	AlignTo(at int64)
	// Ahead appends the splits that are too far ahead of that time to dst, by
	// ActiveSplit.ID. all reports whether the subtask's watermark is too far ahead as well,
	// so that the source can pause as a whole.
	Ahead(dst []int32) (splits []int32, all bool)
}

// Flusher is implemented by operators that hold records back in order to emit fewer. Flush
// emits them. It is called before a barrier, a watermark or the end of the input passes,
// and when the input pauses. So such an operator needs no state.
type Flusher interface{ Flush() error }

// WatermarkListener is implemented by operators that must act when event time advances.
// OnWatermark is called before the watermark is passed on.
type WatermarkListener interface{ OnWatermark(at int64) error }

// WatermarkResumer is implemented by operators that must know the last watermark that was
// passed on. ResumeWatermark is called once before the first record, with the value from
// the snapshot that the subtask starts from, or math.MinInt64.
type WatermarkResumer interface{ ResumeWatermark(at int64) }
