package convert

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/window"
)

// Names of the states of Flink's IntervalJoinOperator and AsyncWaitOperator.
const (
	joinLeft          = "LEFT_BUFFER"
	joinRight         = "RIGHT_BUFFER"
	joinEventTimers   = "_timer_state/event_CLEANUP_TIMER"
	joinProcessTimers = "_timer_state/processing_CLEANUP_TIMER" // always empty
	asyncState        = "_async_wait_operator_state_"
)

// joinSide has the records of one key and stream by their times, and the timers that remove them.
type joinSide struct {
	records map[int64][]any
	timers  []int64
}

// joinKey has the left and the right side of a key.
type joinKey [2]joinSide

// convertJoin converts the states of an interval join.
func convertJoin(ctx context.Context, p *pair) error {
	bounds, ok := joining.ParseShape(p.to.StateShape)
	if !ok {
		return errors.New("it is an interval join in Flink, which has no outer joins, but not in the program: declare the same join")
	}
	targets := map[string]string{joinLeft: bounds.State(false), joinRight: bounds.State(true), joinEventTimers: eventTimers, joinProcessTimers: ""}
	out := p.output(p.to)
	var left, right bool // the side has records
	err := byKey(ctx, p, func(s *checkpoint.State) bool { return targets[s.Name] != "" },
		func(k *joinKey, e *checkpoint.Entry) error { return k.add(p, e) },
		func(k *joinKey, e *checkpoint.Entry) error {
			left, right = left || len(k[0].records) > 0, right || len(k[1].records) > 0
			if err := k[0].write(out, e, bounds, false); err != nil {
				return err
			}
			return k[1].write(out, e, bounds, true)
		})
	if err != nil {
		return err
	}
	details := uncheckedBounds(bounds, left, right)
	details[joinProcessTimers] = "a join sets none"
	for _, s := range p.from.States {
		if target, ok := targets[s.Name]; ok {
			p.converted(s, target, details[s.Name])
		}
	}
	return nil
}

// uncheckedBounds returns a note, by state, for each bound of the interval that the timers can't
// confirm. That is the case if the side has no records, or if its records don't wait for later
// ones.
func uncheckedBounds(b joining.Bounds, left, right bool) map[string]string {
	notes := map[string]string{}
	if !left || b.High <= 0 {
		notes[joinLeft] = fmt.Sprintf("not checked: that Flink's interval ends at %v", millis(b.High))
	}
	if !right || b.Low >= 0 {
		notes[joinRight] = fmt.Sprintf("not checked: that Flink's interval begins at %v", millis(b.Low))
	}
	return notes
}

func (k *joinKey) add(p *pair, e *checkpoint.Entry) error {
	side := &k[0]
	if e.State.Name == joinRight || e.Namespace == "CLEANUP_RIGHT" {
		side = &k[1]
	}
	if e.State.Kind == checkpoint.Timers {
		side.timers = append(side.timers, e.Time)
		return nil
	}
	v := p.value(e)
	at, timed := e.MapKey.(int64)
	list, ok := v.([]any)
	if !timed || window.Clamp(at) != at {
		return undecoded(e.MapKey, "time of a record")
	} else if !ok {
		return undecoded(v, "list")
	}
	if side.records == nil {
		side.records = map[int64][]any{}
	}
	for _, v := range list {
		if entry, ok := fieldsOf(v, "BufferEntry"); ok { // a Convert returns the bare records
			v = entry[0]
		}
		side.records[at] = append(side.records[at], positional(joining.Kept[any]{At: at, Value: v}))
	}
	return nil
}

// write writes the buckets of one side. Flink keeps a record until the last time at which it can be
// joined, but at least until its own timestamp. The timers therefore reveal how long a side waits
// for later records, which write compares with the program's interval.
func (s *joinSide) write(out output, e *checkpoint.Entry, b joining.Bounds, right bool) error {
	name, keep := "left", max(0, b.High)
	if right {
		name, keep = "right", max(0, -b.Low)
	}
	times := slices.Sorted(maps.Keys(s.records))
	slices.Sort(s.timers)
	var bucket []any
	for i, at := range times {
		if i >= len(s.timers) {
			return fmt.Errorf("the %s record of the time %d has no timer that removes it", name, at)
		}
		if s.timers[i] != at+keep {
			return fmt.Errorf("a %s record waits for %v in Flink, but for %v in the program: declare the same interval",
				name, millis(s.timers[i]-at), millis(keep))
		}
		bucket = append(bucket, s.records[at]...)
		start, timer := b.Bucket(right, at)
		if i+1 < len(times) {
			if next, _ := b.Bucket(right, times[i+1]); next == start {
				continue
			}
		}
		if err := out.put(b.State(right), e, start, bucket); err != nil {
			return err
		}
		if err := out.timer(eventTimers, e, timer); err != nil {
			return err
		}
		bucket = nil
	}
	return nil
}

// checkAsync refuses records that wait for asynchronous calls. Watermarks wait in the same list.
func checkAsync(ctx context.Context, p *pair, s *checkpoint.State) error {
	pending := 0
	err := p.from.Entries(ctx, s, func(e *checkpoint.Entry) error {
		const watermarkTag = 2
		if len(e.RawValue) == 0 || e.RawValue[0] != watermarkTag {
			pending++
		}
		return nil
	})
	if err != nil {
		return err
	}
	if pending > 0 {
		return fmt.Errorf("state %q has %s whose asynchronous calls have not returned: pause the job's input, and take a savepoint when they have",
			s.Name, counted(pending, "record"))
	}
	p.converted(s, "", "no call is pending")
	return nil
}
