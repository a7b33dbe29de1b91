package weir

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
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
	chain, timed := e.probedChainOf(0)
	if chain == nil {
		return map[bool]string{false: "untimed", true: "refused"}[timed]
	}
	chain.notice = func(string) {}
	probe := chain.newProbe()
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

// TestRepeatedProbe checks, for each shape of record, that a function is reported exactly if it marks
// the records that it has seen, and that probing continues in both cases.
func TestRepeatedProbe(t *testing.T) {
	type row struct {
		marked bool
		Nested any
		amount float64
		at     time.Time
	}
	type object = map[string]any
	flag := new(bool)
	shared := new(struct {
		sync.Mutex
		Calls int
	})
	buffer := make([]byte, 0, 8)
	for name, mark := range map[string]func(in object, seen bool) any{
		"a string":         func(_ object, seen bool) any { return fmt.Sprint(seen) },
		"a struct":         func(_ object, seen bool) any { return row{marked: seen} },
		"a pointer":        func(_ object, seen bool) any { return &row{marked: seen} },
		"a nested pointer": func(_ object, seen bool) any { return []row{{Nested: &seen}} },
		"a NaN":            func(_ object, seen bool) any { return &row{marked: seen, amount: math.NaN(), Nested: new(1)} },
		"a reused buffer":  func(_ object, seen bool) any { return fmt.Append(buffer, seen) },
		"a time zone": func(_ object, seen bool) any {
			return row{marked: seen, at: time.Unix(1, 0).In(time.FixedZone("a", 60))}
		},
		"a reused pointer": func(_ object, seen bool) any {
			*flag = seen
			return row{Nested: flag}
		},
		"a shared object": func(_ object, seen bool) any {
			shared.Calls++
			return row{marked: seen, Nested: shared}
		},
		"a cycle": func(_ object, seen bool) any {
			r := &row{marked: seen}
			r.Nested = []any{r, object{"a": r, "b": r}}
			return r
		},
		"the input": func(in object, seen bool) any {
			in["seen"] = seen
			return in
		},
	} {
		for want, remembers := range []bool{false, true} {
			e := newEnv(nil, nil)
			seen := map[any]bool{}
			marked := e.FromSlice("in", []object{}).Map("mark", func(in object) any {
				again := seen[in["id"]]
				seen[in["id"]] = remembers
				return mark(in, again)
			})
			marked.EventTime(func(any) time.Time { return time.UnixMilli(100) }, 0)
			if err := errors.Join(e.err, e.placeOperators()); err != nil {
				t.Fatal(err)
			}
			var notices, warnings []string
			chain, _ := e.probedChainOf(0)
			chain.notice = func(text string) { notices = append(notices, text) }
			chain.warn = func(text string) { warnings = append(warnings, text) }
			for id := range 3 {
				if floor, done := chain.newProbe()(object{"id": id}); floor != 99 || !done {
					t.Errorf("%s, remembers=%t: split %d has the floor %d", name, remembers, id, floor)
				}
			}
			if len(notices) != 1 || !strings.Contains(notices[0], `: map "mark", event time "mark-time";`) || len(warnings) != want {
				t.Errorf("%s, remembers=%t: notices %q, warnings %q", name, remembers, notices, warnings)
			}
		}
	}
}

// TestRepeatedProbePanics checks that a function is reported if it panics at a record that it has seen.
func TestRepeatedProbePanics(t *testing.T) {
	e := newEnv(nil, nil)
	seen := false
	e.FromSlice("in", []int64{}).Map("unique", func(v int64) int64 {
		if seen {
			panic("a duplicate")
		}
		seen = true
		return v
	}).EventTime(time.UnixMilli, 0)
	if err := errors.Join(e.err, e.placeOperators()); err != nil {
		t.Fatal(err)
	}
	warning := ""
	chain, _ := e.probedChainOf(0)
	chain.notice = func(string) {}
	chain.warn = func(text string) { warning = text }
	if floor, _ := chain.newProbe()(int64(1)); floor != watermark.Min || !strings.Contains(warning, "weir.NoProbing") {
		t.Errorf("floor %d, warning %q", floor, warning)
	}
}
