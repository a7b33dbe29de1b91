package joining

import (
	"errors"
	"fmt"
	"math/bits"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/window"
)

// LateCounter counts records that were dropped because they were behind the watermark.
const LateCounter = "weir.late-records-dropped"

// ErrNoTime means that a record without event time came to a join by event time.
var ErrNoTime = errors.New("the record has no event time: call EventTime on both streams")

// Bounds is the interval of a join. Two records meet if the time of the right one minus
// that of the left one is at least Low and at most High, in ms.
type Bounds struct{ Low, High int64 }

// NewBounds returns an error if the interval is empty or not in whole ms.
func NewBounds(low, high time.Duration) (Bounds, error) {
	switch {
	case low > high:
		return Bounds{}, fmt.Errorf("an interval from %v to %v is empty", low, high)
	case low%time.Millisecond != 0 || high%time.Millisecond != 0:
		return Bounds{}, fmt.Errorf("an interval from %v to %v is not possible, its ends must be whole milliseconds", low, high)
	}
	return Bounds{low.Milliseconds(), high.Milliseconds()}, nil
}

// minWidth is the width of the narrowest bucket, in ms. Finding a bucket takes a few
// cache misses, while searching a dozen records takes almost no time. The workload join is
// a tenth faster with 128 than with 64, and no faster with 256.
const minWidth = 128

// width returns the width of the buckets. An interval overlaps at most two of them.
func (b Bounds) width() int64 {
	return max(minWidth, int64(1)<<bits.Len64(uint64(b.High-b.Low)))
}

// Result makes the output record for two records that met. In an outer join it is also
// called for a left record that met none, with a zero right and met false.
type Result[L, R, U any] func(left L, right R, met bool) U

// Function emits the results for two records that met.
type Function[K comparable, L, R, U any] func(c *operator.Ctx[K], left window.Element[L], right window.Element[R], out *operator.Collector[U]) error

// Interval is the operator of interval joins.
type Interval[K comparable, L, R, U any] struct {
	rt      *operator.Runtime
	bounds  Bounds
	outer   bool
	result  Result[L, R, U]
	call    Function[K, L, R, U] // set instead of result
	late    func(window.Either[L, R])
	dropped *operator.Counter
	left    buckets[L]
	right   buckets[R]
}

// NewInterval returns the operator for interval joins. outer makes it also emit left
// records that met none. late gets late records; if it is nil, they are dropped and
// counted.
func NewInterval[K comparable, L, R, U any](s *operator.Setup, b Bounds, outer bool, result Result[L, R, U], late func(window.Either[L, R])) *Interval[K, L, R, U] {
	// The shape contains the bounds and outer, because the timers of stored records depend
	// on them.
	shape := "an interval join"
	if outer {
		shape = "an interval join with left records that met none"
	}
	s.SetShape(fmt.Sprintf("%s, from %v to %v", shape, time.Duration(b.Low)*time.Millisecond, time.Duration(b.High)*time.Millisecond))
	return &Interval[K, L, R, U]{
		rt: s.Runtime(), bounds: b, outer: outer, result: result, late: late, dropped: s.Counter(LateCounter),
		left: newBuckets[L](s, operator.LeftState, b.width()), right: newBuckets[R](s, operator.RightState, b.width()),
	}
}

// NewIntervalCalling is NewInterval for an inner join whose results f emits. The state is the same.
func NewIntervalCalling[K comparable, L, R, U any](s *operator.Setup, b Bounds, f Function[K, L, R, U], late func(window.Either[L, R])) *Interval[K, L, R, U] {
	o := NewInterval[K, L, R, U](s, b, false, nil, late)
	o.call = f
	return o
}

// IgnoresDueTimers is called by task.Linker.Lifecycle. A late record is dropped, and one at the
// watermark meets no left record whose timer is due.
func (o *Interval[K, L, R, U]) IgnoresDueTimers(int64) bool { return true }

// ProcessLeft joins a left record with the stored right ones.
func (o *Interval[K, L, R, U]) ProcessLeft(c *operator.Ctx[K], v L, out *operator.Collector[U]) error {
	at, late, err := timeOf(o.rt)
	if err != nil {
		return err
	}
	if late {
		drop(o.late, o.dropped, window.Either[L, R]{Left: v})
		return nil
	}
	found := o.right.between(at+o.bounds.Low, at+o.bounds.High)
	for i := range found {
		o.rt.Time = max(at, found[i].At)
		if o.call != nil {
			o.rt.Fail(o.call(c, window.Element[L]{At: at, Value: v}, found[i].element(), out))
			continue
		}
		out.Emit(o.result(v, found[i].Value, true))
	}
	met := len(found) > 0
	o.right.release()
	end := at + o.bounds.High // time of the last record that it can meet
	if o.outer && !met && end <= o.rt.Watermark {
		o.alone(at, at, v, out)
		return nil
	}
	if end >= o.rt.Watermark && o.left.keep(at, met, v) {
		o.removeAfter(c, o.left.start(at)+o.left.width-1+o.bounds.High)
	}
	if o.outer && !met {
		c.TimerAtMillis(end)
	}
	return nil
}

// ProcessRight joins a right record with the stored left ones.
func (o *Interval[K, L, R, U]) ProcessRight(c *operator.Ctx[K], v R, out *operator.Collector[U]) error {
	at, late, err := timeOf(o.rt)
	if err != nil {
		return err
	}
	if late {
		drop(o.late, o.dropped, window.Either[L, R]{Right: v, IsRight: true})
		return nil
	}
	from, to := at-o.bounds.High, at-o.bounds.Low
	found, first := o.left.between(from, to), false
	// At the watermark, an unmatched left record of time from has been emitted alone already.
	closed := o.outer && at <= o.rt.Watermark
	for i := range found {
		if closed && found[i].At == from && !found[i].Matched {
			continue
		}
		o.rt.Time = max(at, found[i].At)
		if o.call != nil {
			o.rt.Fail(o.call(c, found[i].element(), window.Element[R]{At: at, Value: v}, out))
			continue
		}
		out.Emit(o.result(found[i].Value, v, true))
		first = first || !found[i].Matched
	}
	o.left.release()
	if closed {
		from++
	}
	if o.outer && first {
		o.left.match(from, to)
	}
	if to >= o.rt.Watermark && o.right.keep(at, false, v) {
		o.removeAfter(c, o.right.start(at)+o.right.width-1-o.bounds.Low)
	}
	return nil
}

func (k *Kept[T]) element() window.Element[T] { return window.Element[T]{At: k.At, Value: k.Value} }

// removeAfter sets the timer of a new bucket, whose records can meet others up to the time last.
// A timer at the watermark may have fired already, and must not emit its left records again.
func (o *Interval[K, L, R, U]) removeAfter(c *operator.Ctx[K], last int64) {
	c.TimerAtMillis(max(last, o.rt.Watermark+1))
}

// alone emits a left record of time at that met none. certain is the time at which that
// became certain.
func (o *Interval[K, L, R, U]) alone(at, certain int64, v L, out *operator.Collector[U]) {
	var none R
	o.rt.Time = max(at, certain)
	out.Emit(o.result(v, none, false))
}

// OnTimer emits left records that can't meet any record now, and removes buckets if none of
// their records can.
func (o *Interval[K, L, R, U]) OnTimer(c *operator.Ctx[K], out *operator.Collector[U]) error {
	now := c.Millis()
	at := now - o.bounds.High
	if o.outer {
		for _, k := range o.left.between(at, at) {
			if !k.Matched {
				o.alone(at, now, k.Value, out)
			}
		}
		o.left.release()
	}
	o.clear(now - 1)
	if now < o.rt.Watermark {
		o.clear(now)
	} else if o.left.isLast(at) || o.right.isLast(now+o.bounds.Low) {
		c.TimerAtMillis(now + 1) // a record at the watermark can still meet the bucket
	}
	return nil
}

// clear removes the buckets whose records can meet others up to the time last.
func (o *Interval[K, L, R, U]) clear(last int64) {
	o.left.clear(last - o.bounds.High)
	o.right.clear(last + o.bounds.Low)
}

// timeOf returns the time of the current record, and whether it is before the watermark.
func timeOf(rt *operator.Runtime) (at int64, late bool, err error) {
	if rt.Time == operator.NoTime {
		return 0, false, operator.Fatal(ErrNoTime)
	}
	return window.Clamp(rt.Time), rt.Time < rt.Watermark, nil
}

// drop passes a late record to the function late or, if that is nil, drops and counts it.
func drop[T any](late func(T), dropped *operator.Counter, v T) {
	if late != nil {
		late(v)
		return
	}
	dropped.Inc()
}
