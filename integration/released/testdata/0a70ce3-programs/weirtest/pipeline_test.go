package weirtest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// sale is an amount of a shop.
type sale struct {
	Shop  string
	Cents int
}

func shopOf(s sale) string    { return s.Shop }
func addSales(a, b sale) sale { return sale{a.Shop, a.Cents + b.Cents} }

// second returns the time n seconds after the start of a Harness.
func second(n int) time.Time { return weirtest.Start.Add(time.Duration(n) * time.Second) }

// wantTimed compares the output of h with want: each record, "@" and its time since the start.
func wantTimed[T, B any](t *testing.T, h *weirtest.Harness[T, B], want ...string) {
	t.Helper()
	var got []string
	for _, e := range h.TimedOutput() {
		got = append(got, fmt.Sprintf("%v@%v", e.Value, time.UnixMilli(e.At).Sub(weirtest.Start)))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("output %q, want %q", got, want)
	}
}

// withFailures runs test without options, and with failures, rescales and back pressure.
func withFailures(t *testing.T, test func(*testing.T, ...weirtest.HarnessOption)) {
	t.Run("plain", func(t *testing.T) { test(t) })
	t.Run("failures", func(t *testing.T) { test(t, weirtest.RestoreEveryStep(1, 3, 2), weirtest.OneSlot()) })
}

func TestPipelineWindows(t *testing.T) {
	late := weir.NewTag[sale]("late")
	withFailures(t, func(t *testing.T, opts ...weirtest.HarnessOption) {
		h := weirtest.Pipeline(t, func(in *weir.Stream[sale]) *weir.Stream[sale] {
			return in.KeyBy(shopOf).Window(window.Tumbling(time.Minute)).LateTo(late).Reduce("sum", addSales)
		}, opts...)
		h.Push(second(70), sale{"b", 4})
		h.Push(second(1), sale{"a", 1})
		h.Push(second(59), sale{"a", 2})
		h.Watermark(second(59))
		wantTimed(t, h)
		h.Watermark(second(60))
		wantTimed(t, h, "{a 3}@59.999s")
		h.Push(second(2), sale{"a", 8})
		if got := h.Side(late); !slices.Equal(got, []sale{{"a", 8}}) {
			t.Errorf("late records: %v", got)
		}
		h.EndOfInput()
		wantTimed(t, h, "{b 4}@1m59.999s")
	})
}
