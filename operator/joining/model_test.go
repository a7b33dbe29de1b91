package joining_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/weirtest"
)

const ms = time.Millisecond

// rec is a record with a value of varying width, num one of a fixed width.
type rec struct {
	Key  int
	At   int64
	Name string
}

type num struct {
	Key int
	At  int64
	N   int64
}

type either = weirtest.Either[rec, num]

// step is a record or a watermark.
type step struct {
	either
	watermark *int64
}

func (s step) String() string {
	switch {
	case s.watermark != nil:
		return fmt.Sprint("watermark ", *s.watermark)
	case s.IsRight:
		return fmt.Sprint("right ", s.Right)
	}
	return fmt.Sprint("left ", s.Left)
}

// steps returns random records of both streams with slowly rising times, some of them late,
// and watermarks behind them. Times begin before 1970.
func steps(seed uint64, n, keys int) (all []step) {
	r := rand.New(rand.NewPCG(seed, 2))
	now, watermark := int64(-300), int64(-400)
	for i := range n {
		if r.IntN(7) == 0 {
			watermark = max(watermark, now-int64(r.IntN(60)))
			at := watermark
			all = append(all, step{watermark: &at})
			continue
		}
		now += int64(r.IntN(9))
		at := now - int64(r.IntN(40))
		if r.IntN(12) == 0 {
			at -= int64(r.IntN(150))
		}
		if r.IntN(2) == 0 {
			all = append(all, step{either: weirtest.Left[num](rec{r.IntN(keys), at, fmt.Sprint("r", i)})})
		} else {
			all = append(all, step{either: weirtest.Right[rec](num{r.IntN(keys), at, int64(i)})})
		}
	}
	return all
}

// line returns a function that formats a result with its event time.
func line(s *weir.Setup) func(l rec, r num, met bool) string {
	return func(l rec, r num, met bool) string { return text(s.Runtime().Time, l, r, met) }
}

func text(at int64, l rec, r num, met bool) string {
	if !met {
		return fmt.Sprintf("%d: %v alone", at, l)
	}
	return fmt.Sprintf("%d: %v %v", at, l, r)
}

// model implements the joins by their definition. It never removes anything.
type model interface {
	left(l rec) []string
	right(r num) []string
	advance(at int64) []string
}

type intervalModel struct {
	low, high int64
	outer     bool
	watermark int64
	lefts     []*leftModel
	rights    []num
	late      int
}

type leftModel struct {
	rec
	done bool // it has met a record, or was emitted alone
	gone bool // it was emitted alone
}

func (m *intervalModel) meets(l rec, r num) bool {
	return l.Key == r.Key && r.At-l.At >= m.low && r.At-l.At <= m.high
}

func (m *intervalModel) left(l rec) (out []string) {
	if l.At < m.watermark {
		m.late++
		return nil
	}
	kept := &leftModel{rec: l}
	for _, r := range m.rights {
		if m.meets(l, r) {
			kept.done = true
			out = append(out, text(max(l.At, r.At), l, r, true))
		}
	}
	m.lefts = append(m.lefts, kept)
	return append(out, m.alone()...)
}

func (m *intervalModel) right(r num) (out []string) {
	if r.At < m.watermark {
		m.late++
		return nil
	}
	for _, l := range m.lefts {
		if m.meets(l.rec, r) && !l.gone {
			l.done = true
			out = append(out, text(max(l.At, r.At), l.rec, r, true))
		}
	}
	m.rights = append(m.rights, r)
	return out
}

func (m *intervalModel) advance(at int64) []string {
	m.watermark = max(m.watermark, at)
	return m.alone()
}

func (m *intervalModel) alone() (out []string) {
	for _, l := range m.lefts {
		if m.outer && !l.done && l.At+m.high <= m.watermark {
			l.done, l.gone = true, true
			out = append(out, text(max(l.At, l.At+m.high), l.rec, num{}, false))
		}
	}
	return out
}

type temporalModel struct {
	outer     bool
	watermark int64
	waiting   []rec
	versions  []num // in order of arrival
	late      int
}

func (m *temporalModel) left(l rec) []string {
	if l.At < m.watermark {
		m.late++
		return nil
	}
	m.waiting = append(m.waiting, l)
	return m.advance(m.watermark)
}

func (m *temporalModel) right(r num) []string {
	m.versions = append(m.versions, r)
	return nil
}

func (m *temporalModel) advance(at int64) (out []string) {
	m.watermark = max(m.watermark, at)
	m.waiting = slices.DeleteFunc(m.waiting, func(l rec) bool {
		if l.At > m.watermark {
			return false
		}
		var valid num
		met := false
		for _, v := range m.versions {
			if v.Key == l.Key && v.At <= l.At && (!met || v.At >= valid.At) {
				valid, met = v, true
			}
		}
		if met || m.outer {
			out = append(out, text(l.At, l, valid, met))
		}
		return true
	})
	return out
}

func modelOutput(m model, all []step) (want [][]string) {
	note := func(out []string) {
		slices.Sort(out)
		want = append(want, out)
	}
	for _, s := range all {
		switch {
		case s.watermark != nil:
			note(m.advance(*s.watermark))
		case s.IsRight:
			note(m.right(s.Right))
		default:
			note(m.left(s.Left))
		}
	}
	note(m.advance(math.MaxInt64 / 2))
	return want
}

// disturbances are restores and rescales after each step.
var disturbances = map[string][]weirtest.HarnessOption{
	"undisturbed": nil, "restored": {weirtest.RestoreEveryStep()}, "rescaled": {weirtest.RestoreEveryStep(1, 4, 3, 2)},
	"one slot": {weirtest.OneSlot()},
}

type processor = interface {
	weir.CoProcessor[int, rec, num, string]
	OnTimer(c *weir.Ctx[int], out *weir.Collector[string]) error
}

// run compares the output of each step with that of the model, with every disturbance. At
// the end only kept entries may be left in the state.
func run(t *testing.T, factory func(*weir.Setup) processor, all []step, want [][]string, kept string) {
	for how, opts := range disturbances {
		t.Run(how, func(t *testing.T) {
			h := weirtest.Connected(t, factory, func(r rec) int { return r.Key }, func(n num) int { return n.Key }, opts...)
			check := func(i int, what any) {
				got := h.Output()
				slices.Sort(got)
				if !slices.Equal(got, want[i]) {
					t.Fatalf("step %d (%v):\n got %q\nwant %q", i, what, got, want[i])
				}
			}
			for i, s := range all {
				switch {
				case s.watermark != nil:
					h.Watermark(time.UnixMilli(*s.watermark))
				case s.IsRight:
					h.Push(time.UnixMilli(s.Right.At), s.either)
				default:
					h.Push(time.UnixMilli(s.Left.At), s.either)
				}
				check(i, s)
			}
			h.EndOfInput()
			check(len(all), "the end")
			if s := h.Snapshot().String(); kept != "" && !containsSuffix(s, ": "+kept+" entries of keyed state") {
				t.Errorf("state is left: %s, want %s entries", s, kept)
			}
		})
	}
}

func containsSuffix(s, end string) bool { return len(s) >= len(end) && s[len(s)-len(end):] == end }

// TestIntervalModel compares interval joins with the model, also with restores and rescales
// after each step. At the end it checks that records are removed when they can't meet any
// others.
func TestIntervalModel(t *testing.T) {
	testsize.Large(t)
	for name, b := range map[string][2]time.Duration{
		"around": {-20 * ms, 20 * ms}, "after": {5 * ms, 90 * ms}, "before": {-70 * ms, -10 * ms}, "near": {-ms, ms}, "wide": {-300 * ms, 200 * ms},
	} {
		bounds, err := joining.NewBounds(b[0], b[1])
		if err != nil {
			t.Fatal(err)
		}
		for _, outer := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/outer=%v", name, outer), func(t *testing.T) {
				all := steps(uint64(len(name)), 250, 3)
				m := &intervalModel{low: bounds.Low, high: bounds.High, outer: outer, watermark: math.MinInt64}
				want := modelOutput(m, all)
				if m.late == 0 || len(slices.Concat(want...)) < 3 {
					t.Fatalf("%d late records, %d results", m.late, len(slices.Concat(want...)))
				}
				run(t, func(s *weir.Setup) processor {
					return joining.NewInterval[int](s, bounds, outer, line(s), nil)
				}, all, want, "0")
			})
		}
	}
}

// TestTemporalModel is TestIntervalModel for temporal joins. No version is late.
func TestTemporalModel(t *testing.T) {
	for _, outer := range []bool{false, true} {
		t.Run(fmt.Sprintf("outer=%v", outer), func(t *testing.T) {
			const keys = 3
			watermark := int64(math.MinInt64)
			all := slices.DeleteFunc(steps(11, 300, keys), func(s step) bool {
				if s.watermark != nil {
					watermark = *s.watermark
				}
				return s.IsRight && s.Right.At <= watermark
			})
			m := &temporalModel{outer: outer, watermark: math.MinInt64}
			want := modelOutput(m, all)
			if m.late == 0 || len(slices.Concat(want...)) < 50 {
				t.Fatalf("%d late records, %d results", m.late, len(slices.Concat(want...)))
			}
			run(t, func(s *weir.Setup) processor {
				return joining.NewTemporal[int](s, outer, line(s), nil)
			}, all, want, fmt.Sprint(keys)) // the newest version of each key is left
		})
	}
}

// TestTemporalAfterMoveBack checks that a record is not joined with a version from after its time
// when the watermark was cleared.
func TestTemporalAfterMoveBack(t *testing.T) {
	var rt *operator.Runtime
	var late []rec
	h := weirtest.Connected(t, func(s *weir.Setup) processor {
		rt = s.Runtime()
		return joining.NewTemporal[int](s, true, line(s), func(l rec) { late = append(late, l) })
	}, func(r rec) int { return r.Key }, func(n num) int { return n.Key })
	version, all := num{At: 12}, []rec{{At: 9}, {At: 10}, {At: 12}}
	h.Push(time.UnixMilli(version.At), weirtest.Right[rec](version))
	h.Watermark(time.UnixMilli(12))
	rt.Watermark = 9
	for _, l := range all {
		h.Push(time.UnixMilli(l.At), weirtest.Left[num](l))
	}
	h.Watermark(time.UnixMilli(13))
	if got := h.Output(); !slices.Equal(got, []string{text(12, all[2], version, true)}) || !slices.Equal(late, all[:2]) {
		t.Errorf("the results are %q, and %v is late", got, late)
	}
}

// TestAtTheWatermark compares the joins with their models while most records are exactly at the
// watermark, which crosses the end of a bucket one ms at a time.
func TestAtTheWatermark(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 3))
	var all []step
	const keys = 6
	for watermark := int64(123); watermark < 132; watermark++ {
		all = append(all, step{watermark: new(watermark)})
		for range 12 {
			key, at := r.IntN(keys), watermark+[]int64{-1, 0, 0, 0, 1, 2}[r.IntN(6)]
			if r.IntN(2) == 0 {
				all = append(all, step{either: weirtest.Left[num](rec{key, at, fmt.Sprint("r", len(all))})})
			} else {
				all = append(all, step{either: weirtest.Right[rec](num{key, at, int64(len(all))})})
			}
		}
	}
	for _, outer := range []bool{false, true} {
		for _, b := range []joining.Bounds{{}, {Low: -1, High: 1}, {Low: 1, High: 2}, {Low: -2, High: -1}} {
			t.Run(fmt.Sprintf("%v/outer=%v", b, outer), func(t *testing.T) {
				want := modelOutput(&intervalModel{low: b.Low, high: b.High, outer: outer, watermark: math.MinInt64}, all)
				run(t, func(s *weir.Setup) processor { return joining.NewInterval[int](s, b, outer, line(s), nil) }, all, want, "0")
			})
		}
		t.Run(fmt.Sprintf("temporal/outer=%v", outer), func(t *testing.T) {
			want := modelOutput(&temporalModel{outer: outer, watermark: math.MinInt64}, all)
			run(t, func(s *weir.Setup) processor { return joining.NewTemporal[int](s, outer, line(s), nil) }, all, want, fmt.Sprint(keys))
		})
	}
}

// TestEndsOfTime: records with times at the ends of int64 meet like others.
func TestEndsOfTime(t *testing.T) {
	bounds, err := joining.NewBounds(math.MinInt64/1_000_000*ms, math.MaxInt64/1_000_000*ms) // the longest possible interval
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range []joining.Bounds{{}, bounds} {
		h := weirtest.Connected(t, func(s *weir.Setup) processor {
			return joining.NewInterval[int](s, b, true, line(s), nil)
		}, func(r rec) int { return r.Key }, func(n num) int { return n.Key })
		for i, at := range []int64{math.MinInt64 + 1, 0, math.MaxInt64} {
			h.Push(time.UnixMilli(at), weirtest.Left[num](rec{1, at, fmt.Sprint(i)}))
			h.Restore(h.Snapshot())
			h.Push(time.UnixMilli(at), weirtest.Right[rec](num{1, at, int64(i)}))
			h.Restore(h.Snapshot())
		}
		h.EndOfInput()
		if got := h.Output(); len(got) != 3 || strings.Contains(strings.Join(got, " "), "alone") {
			t.Errorf("%v: results %q", b, got)
		}
	}
}

// TestLateVersions: a late version is used for records after it, unless there is a newer
// one.
func TestLateVersions(t *testing.T) {
	for how, opts := range disturbances {
		h := weirtest.Connected(t, func(s *weir.Setup) processor {
			return joining.NewTemporal[int](s, false, line(s), nil)
		}, func(r rec) int { return r.Key }, func(n num) int { return n.Key }, opts...)
		version := func(at, n int64) { h.Push(time.UnixMilli(at), weirtest.Right[rec](num{1, at, n})) }
		for _, do := range []func(){
			func() { version(10, 1) },
			func() { version(20, 2) },
			func() { h.Watermark(time.UnixMilli(30)) },
			func() { version(15, 3) }, // older than the current one
			func() { h.Push(time.UnixMilli(40), weirtest.Left[num](rec{1, 40, "a"})) },
			func() { h.Watermark(time.UnixMilli(40)) },
			func() { version(25, 4) }, // newer
			func() { h.Push(time.UnixMilli(50), weirtest.Left[num](rec{1, 50, "b"})) },
			func() { h.Watermark(time.UnixMilli(50)) },
		} {
			do()
		}
		want := []string{
			text(40, rec{1, 40, "a"}, num{1, 20, 2}, true),
			text(50, rec{1, 50, "b"}, num{1, 25, 4}, true),
		}
		if got := h.Output(); !slices.Equal(got, want) {
			t.Errorf("%s:\n got %q\nwant %q", how, got, want)
		}
	}
}

// TestNoTime: a record without event time is refused.
func TestNoTime(t *testing.T) {
	h := weirtest.Connected(t, func(s *weir.Setup) processor {
		return joining.NewInterval[int](s, joining.Bounds{}, false, line(s), nil)
	}, func(r rec) int { return r.Key }, func(n num) int { return n.Key })
	if err := h.TryPush(operator.EventTime(operator.NoTime), weirtest.Left[num](rec{Key: 1})); !errors.Is(err, joining.ErrNoTime) {
		t.Errorf("error %v", err)
	}
}
