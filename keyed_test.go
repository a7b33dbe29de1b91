package weir_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

var (
	localMidnight = time.Date(2026, 3, 2, 0, 0, 0, 0, time.FixedZone("CET", 3600))
	midnightAsKey = "2026-03-01 23:00:00 +0000 UTC"
)

// keyPrinter emits its key for each record and timer.
type keyPrinter struct{}

func (p keyPrinter) Process(c *weir.Ctx[time.Time], _ time.Time, out *weir.Collector[string]) error {
	c.TimerAt(c.Key())
	return p.OnTimer(c, out)
}

func (keyPrinter) OnTimer(c *weir.Ctx[time.Time], out *weir.Collector[string]) error {
	out.Emit(c.Key().String())
	return nil
}

func (p keyPrinter) ProcessLeft(c *weir.Ctx[time.Time], v time.Time, out *weir.Collector[string]) error {
	return p.Process(c, v, out)
}

func (p keyPrinter) ProcessRight(c *weir.Ctx[time.Time], v time.Time, out *weir.Collector[string]) error {
	return p.Process(c, v, out)
}

func newKeyPrinter(*weir.Setup) keyPrinter { return keyPrinter{} }

func TestFunctionsGetKeysInUTC(t *testing.T) {
	type (
		times  = *weir.Stream[time.Time]
		texts  = *weir.Stream[string]
		change = weir.Change[time.Time, int]
		count  struct {
			N int64 `aggregate:"count"`
		}
	)
	add := func(n int, _ time.Time) int { return n + 1 }
	changes := func(in times) *weir.Stream[change] {
		return in.Map("change", func(at time.Time) change { return change{Key: at} })
	}
	keyOf := func(c change) string { return c.Key.String() }
	for name, declare := range map[string]func(times) texts{
		"Process": func(in times) texts { return in.KeyBy(weir.Self).Process("p", newKeyPrinter) },
		"Connect": func(in times) texts { return in.KeyBy(weir.Self).Connect("p", in.KeyBy(weir.Self), newKeyPrinter) },
		"Fold": func(in times) texts {
			return in.KeyBy(weir.Self).Fold("p", 0, add, func(k time.Time, _ int) string { return k.String() })
		},
		"Window": func(in times) texts {
			return in.KeyBy(weir.Self).Window(window.Count(1)).Fold("p", 0, add, func(k time.Time, _ window.Span, _ int) string { return k.String() })
		},
		"WithOldRows": func(in times) texts { return weir.WithOldRows("p", changes(in)).Map("key", keyOf) },
		"Table.Map": func(in times) texts {
			return weir.AsTable("p", changes(in)).Map("text", func(k time.Time, _ int) string { return k.String() }).
				Changes().Map("row", func(c weir.Change[time.Time, string]) string { return c.Row })
		},
		"GroupBy": func(in times) texts {
			return weir.AsTable("p", changes(in)).GroupBy("days", func(time.Time, int) (time.Time, count) { return localMidnight, count{} }).
				Changes().Map("key", func(c weir.Change[time.Time, count]) string { return fmt.Sprint(c.Key) })
		},
	} {
		h := weirtest.Pipeline(t, declare)
		h.Push(localMidnight, localMidnight)
		h.EndOfInput()
		if got := slices.Compact(h.Output()); !slices.Equal(got, []string{midnightAsKey}) {
			t.Errorf("%s: the keys are %q", name, got)
		}
	}
}

func TestHarnessGivesKeysInUTC(t *testing.T) {
	h := weirtest.Keyed(t, newKeyPrinter, weir.Self[time.Time])
	h.Push(localMidnight, localMidnight)
	h.EndOfInput()
	if got := h.Output(); !slices.Equal(got, []string{midnightAsKey, midnightAsKey}) {
		t.Errorf("the keys are %q", got)
	}
}

// clockPrinter emits whether the wall clock is in UTC.
type clockPrinter struct{}

func (clockPrinter) Process(c *weir.Ctx[int], _ int, out *weir.Collector[bool]) error {
	out.Emit(c.ProcessingTime().Location() == time.UTC)
	return nil
}

func TestProcessingTimeIsInUTC(t *testing.T) {
	var got []bool
	weirtest.Run(t, func(env *weir.Env) error {
		env.FromSlice("in", []int{1}).KeyBy(weir.Self).Process("clock", func(*weir.Setup) clockPrinter { return clockPrinter{} }).Discard("out")
		return nil
	}, weirtest.Capture("out", &got)).Wait()
	if !slices.Equal(got, []bool{true}) {
		t.Errorf("in UTC: %v", got)
	}
}

// An accumulator never keeps a field that state leaves out, whether records are pre-aggregated or not.
func TestOmittedFieldOfAccumulator(t *testing.T) {
	type seen struct {
		Records, Repeats int
		Before           bool `weir:"-"`
	}
	add := func(s seen, _ time.Time) seen {
		if s.Before {
			s.Repeats++
		}
		return seen{s.Records + 1, s.Repeats, true}
	}
	merge := weir.Merge(func(a, b seen) seen { return seen{Records: a.Records + b.Records, Repeats: a.Repeats + b.Repeats} })
	for _, opts := range [][]weir.Option{{merge}, {merge, weir.NoPreAggregation}} {
		var got []seen
		weirtest.Run(t, func(env *weir.Env) error {
			env.FromSlice("in", slices.Repeat([]time.Time{localMidnight}, 100)).EventTime(weir.Self, time.Hour).KeyBy(weir.Self).
				Window(window.Tumbling(time.Hour)).Fold("seen", seen{}, add, func(_ time.Time, _ window.Span, s seen) seen { return s }, opts...).Discard("out")
			return nil
		}, weirtest.Capture("out", &got)).Wait()
		if !slices.Equal(got, []seen{{Records: 100}}) {
			t.Errorf("with %d options: %+v", len(opts), got)
		}
	}
}
