package weir_test

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// odd is a record with unusual keys.
type odd struct {
	Text string
	Real float64
	At   int64
}

// tally is the result of a window, with a shortened key.
type tally struct {
	Key        string
	Start, End int64
	Count      int
}

// TestOddKeys: empty keys, the longest keys, keys with arbitrary bytes, NaN and zeros of both
// signs have their windows, through the shuffle, checkpoints and a kill.
func TestOddKeys(t *testing.T) {
	testsize.Large(t)
	texts := []string{"", "\x00", "\x00\x00", "\xff\xfe\x00", "a\nb", "\u00e9", strings.Repeat("k", 1<<20-2), strings.Repeat("k", 1<<20-4) + "\x00"}
	nan := math.Float64frombits(math.Float64bits(math.NaN()) ^ 1)
	reals := []float64{math.NaN(), nan, 0, math.Copysign(0, -1), math.Inf(1), math.Inf(-1), math.SmallestNonzeroFloat64, 1.5}
	var all []odd
	for i := range 3 * len(texts) {
		all = append(all, odd{texts[i%len(texts)], reals[i%len(reals)], int64(i)})
	}
	short := func(s string) string { return fmt.Sprintf("%d %08x", len(s), crc32.ChecksumIEEE([]byte(s))) }
	bits := func(f float64) string { return fmt.Sprint(f + 0) } // one zero, one NaN
	one := func(n int, _ odd) int { return n + 1 }
	add := func(a, b int) int { return a + b }
	build := func(env *weir.Env) error {
		in := env.From("in", weirtest.NewFeed[odd](nil)).EventTime(func(o odd) time.Time { return time.UnixMilli(o.At) }, 0, weir.Idleness(0))
		in.KeyBy(func(o odd) string { return o.Text }).Window(window.Tumbling(time.Second)).
			Fold("texts", 0, one, func(k string, w window.Span, n int) tally { return tally{short(k), w.Start, w.End, n} }, weir.Merge(add)).
			To("by-text", discard[tally]{})
		in.KeyBy(func(o odd) float64 { return o.Real }).Window(window.Session(time.Second)).
			Fold("reals", 0, one, func(k float64, w window.Span, n int) tally { return tally{bits(k), w.Start, w.End, n} }, weir.Merge(add)).
			To("by-real", discard[tally]{})
		return nil
	}
	var byText, byReal []tally
	feed := weirtest.NewFeed(t, all[:len(all)/2]...)
	j := weirtest.Run(t, build, weirtest.TaskManagers(2), weirtest.ReplaceSource("in", feed), weirtest.Capture("by-text", &byText),
		weirtest.Capture("by-real", &byReal), weirtest.Setting("execution.checkpointing.interval", "200ms"))
	j.AwaitCheckpoint(1)
	j.KillTaskManager(0)
	j.AddTaskManager()
	feed.Send(all[len(all)/2:]...)
	feed.End()
	j.Wait()
	var wantText, wantReal []tally
	for _, k := range texts {
		wantText = append(wantText, tally{short(k), 0, 1000, 3})
	}
	first, last, count := map[string]int64{}, map[string]int64{}, map[string]int{}
	for _, o := range all {
		k := bits(o.Real)
		if count[k]++; count[k] == 1 {
			first[k] = o.At
		}
		last[k] = o.At
	}
	for k, n := range count {
		wantReal = append(wantReal, tally{k, first[k], last[k] + 1000, n})
	}
	if len(wantReal) != len(reals)-2 {
		t.Fatalf("%d distinct keys in %v", len(wantReal), reals)
	}
	sameSet(t, "texts", byText, wantText)
	sameSet(t, "reals", byReal, wantReal)
}

// TestBadClock: a record whose clock is far ahead closes no window; it is processed and
// counted. A record at the beginning of time is late, and the end of the input ends all
// windows.
func TestBadClock(t *testing.T) {
	late := weir.NewTag[odd]("late")
	var got []tally
	var lates []odd
	in := weirtest.NewFeed(t, odd{"a", 0, 5}, odd{"a", 0, math.MaxInt64}, odd{"a", 0, math.MaxInt64 - 1}, odd{"a", 0, 7}, odd{"a", 0, 3_000})
	j := weirtest.Run(t, func(env *weir.Env) error {
		w := env.From("in", weirtest.NewFeed[odd](nil)).EventTime(func(o odd) time.Time { return time.UnixMilli(o.At) }, 0, weir.Idleness(0)).
			KeyBy(func(o odd) string { return o.Text }).Window(window.Tumbling(time.Second)).LateTo(late).
			Fold("count", 0, func(n int, _ odd) int { return n + 1 }, func(k string, w window.Span, n int) tally { return tally{k, w.Start, w.End, n} })
		w.To("out", discard[tally]{})
		w.Side(late).To("late", discard[odd]{})
		return nil
	}, weirtest.Setting("parallelism.default", "1"), weirtest.ReplaceSource("in", in), weirtest.Capture("out", &got), weirtest.Capture("late", &lates))
	j.AwaitCaptured("out", 1)
	j.AwaitCounter("weir.records-ahead", 2)
	in.Send(odd{"a", 0, math.MinInt64 + 1}, odd{"a", 0, -5_000})
	in.End()
	j.Wait()
	slices.SortFunc(got, func(a, b tally) int { return cmp.Compare(a.Start, b.Start) })
	if len(got) != 3 || got[0] != (tally{"a", 0, 1000, 2}) || got[1] != (tally{"a", 3000, 4000, 1}) || got[2].Count != 2 || got[2].Start >= got[2].End {
		t.Errorf("got windows %v", got)
	}
	sameSet(t, "late", lates, []odd{{"a", 0, math.MinInt64 + 1}, {"a", 0, -5_000}})
}
