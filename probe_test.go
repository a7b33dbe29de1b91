package weir

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/weirstream/weir/stream/watermark"
)

type passing struct{}

func (passing) Process(v int64, out *Collector[int64]) error { out.Emit(v); return nil }

type opening struct{ passing }

func (opening) Open() error { return nil }

// TestProbe checks what a probe learns from a split with the times 101, 100, 103 and 104.
func TestProbe(t *testing.T) {
	type times = *Stream[int64]
	timed := func(s times) { s.EventTime(time.UnixMilli, 5*time.Millisecond) }
	from := func(s times, first int64) times { return s.Filter("", func(v int64) bool { return v >= first }) }
	failOdd := func(v int64, out *Collector[int64]) error {
		if v%2 == 1 {
			return errors.New("odd")
		}
		return passing{}.Process(v, out)
	}
	for name, c := range map[string]struct {
		declare func(times)
		want    string
	}{
		"no event time":    {func(s times) { from(s, 0) }, "untimed"},
		"mixed first":      {func(s times) { timed(s.Rebalance()) }, "untimed"},
		"the first record": {timed, "95 after 1"},
		"behind a filter":  {func(s times) { timed(from(s, 103)) }, "97 after 3"},
		"nothing passes":   {func(s times) { timed(from(s, 200)) }, "unknown at the end"},
		"two branches":     {func(s times) { timed(from(s, 104)); timed(from(s, 103)) }, "98 after 4"},
		"an empty branch":  {func(s times) { timed(from(s, 200)); timed(from(s, 104)) }, "98 at the end"},
		"an error":         {func(s times) { timed(s.FlatMap("", failOdd)) }, "unknown after 1"},
		"a dead letter":    {func(s times) { timed(s.FlatMap("", failOdd, DeadLetters(NewTag[DeadLetter[int64]]("dead")))) }, "94 after 2"},
		"a panic":          {func(s times) { timed(s.Map("", func(int64) int64 { panic("no") })) }, "unknown after 1"},
		"a wrong clock":    {func(s times) { timed(s.Map("", func(v int64) int64 { return v + v%2<<60 })) }, "94 after 2"},
		"a Process":        {func(s times) { timed(s.Process("", func(*Setup) passing { return passing{} })) }, "95 after 1"},
		"one with Open":    {func(s times) { timed(s.Process("", func(*Setup) opening { return opening{} })) }, "refused"},
		"one on the side":  {func(s times) { timed(s); s.Process("", func(*Setup) opening { return opening{} }) }, "95 after 1"},
		"a later watermark": {func(s times) {
			s.Watermarks("", Self[int64], Punctuated(func(v, at int64) (int64, bool) { return at, v == 103 }))
		}, "99 after 3"},
	} {
		e := newEnv(nil, nil)
		c.declare(e.FromSlice("in", []int64{}))
		if err := errors.Join(e.err, e.placeOperators()); err != nil {
			t.Fatal(err)
		}
		if got := probed(e, 101, 100, 103, 104); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func probed(e *Env, records ...int64) (text string) {
	newProbe, timed := e.probesOf(0, func() {})
	if newProbe == nil {
		return map[bool]string{false: "untimed", true: "refused"}[timed]
	}
	probe := newProbe()
	for i, v := range records {
		floor, done := probe(v)
		if text = strconv.FormatInt(floor, 10); floor == watermark.Min {
			text = "unknown"
		}
		if done {
			return fmt.Sprint(text, " after ", i+1)
		}
	}
	return text + " at the end"
}
