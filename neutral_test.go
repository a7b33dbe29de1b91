package weir_test

import (
	"maps"
	"math"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// planOfHits returns the mistake of a program with the operators that f declares on hits.
func planOfHits(f func(*weir.Keyed[string, hit]), types ...codec.Type) error {
	_, _, err := weir.ProgramFor(nil, func(string) string { return "" }, func(env *weir.Env) error {
		env.Use(types...)
		f(env.From("hits", weirtest.NewFeed[hit](nil)).EventTime(hit.time, 0).KeyBy(func(h hit) string { return h.User }))
		return nil
	})
	return err
}

// planOfFold returns the mistake of a Fold over sessions.
func planOfFold[A any](init A, merge func(a, b A) A, types ...codec.Type) error {
	return planOfHits(func(k *weir.Keyed[string, hit]) {
		k.Window(window.Session(time.Second)).Fold("w", init, func(a A, _ hit) A { return a },
			func(string, window.Span, A) int { return 0 }, weir.Merge(merge)).Print()
	}, types...)
}

// fixedPoint is a decimal with several forms of each number.
type fixedPoint struct{ digits, scale int64 }

func (d fixedPoint) Cmp(o fixedPoint) int {
	return big.NewRat(d.digits, int64(math.Pow10(int(d.scale)))).Cmp(big.NewRat(o.digits, int64(math.Pow10(int(o.scale)))))
}

type fixedPointCoder struct{}

func (fixedPointCoder) Append(dst []byte, d fixedPoint) []byte {
	return append(dst, byte(d.digits), byte(d.scale))
}

func (fixedPointCoder) Decode(src []byte) (fixedPoint, error) {
	return fixedPoint{int64(src[0]), int64(src[1])}, nil
}

type bigCoder struct{}

func (bigCoder) Append(dst []byte, n big.Int) []byte { return n.Append(dst, 10) }
func (bigCoder) Decode(src []byte) (n big.Int, _ error) {
	err := n.UnmarshalText(src)
	return n, err
}

func TestInitialValueMustBeNeutral(t *testing.T) {
	type fee struct{ Cents [2]float64 }
	type bill struct {
		Fees map[string]*fee
		Mean float64
	}
	type mean struct{ Mean, N int64 }
	type extremes struct {
		Low, High int64
		Least     float64
		First     time.Time
	}
	decimals, bigs := codec.Custom("decimal", 1, fixedPointCoder{}), codec.Custom("big", 1, bigCoder{})
	times := func(a, b fixedPoint) fixedPoint { return fixedPoint{a.digits * b.digits, a.scale + b.scale} }
	addBig := func(a, b *big.Int) *big.Int { return a.Add(a, b) }
	for name, c := range map[string]struct {
		err  error
		want string // "": the plan is accepted
	}{
		"a sum": {planOfFold(500, func(a, b int) int { return a + b }), "changes init from 500 to 1000"},
		"a nested number beside a NaN": {planOfFold(bill{map[string]*fee{"base": {[2]float64{1: 2.5}}}, 1}, func(a, b bill) bill {
			a.Fees["base"].Cents[1] += b.Fees["base"].Cents[1]
			return bill{a.Fees, math.NaN()}
		}), `changes init.Fees["base"].Cents[1] from 2.5 to 5`},
		"a header":       {planOfFold([]string{"header"}, func(a, b []string) []string { return append(a, b...) }), "lengthens init from 1 to 2"},
		"a bucket":       {planOfFold([]uint8{0, 1}, func(a, b []uint8) []uint8 { a[1] += b[1]; return a }), "changes init[1] from 1 to 2"},
		"a big sum":      {planOfFold(big.NewInt(500), addBig, bigs), "changes init from 500 to 1000"},
		"a factor of 11": {planOfFold(fixedPoint{11, 0}, times, decimals), "changes init from"},

		"a big 0":         {planOfFold(new(big.Int), addBig, bigs), ""},
		"a factor of 1.0": {planOfFold(fixedPoint{10, 1}, times, decimals), ""},
		"a product":       {planOfFold(1, func(a, b int) int { return a * b }), ""},
		"a changed 0":     {planOfFold(0, func(a, b int) int { return a + b + 1 }), ""},
		"a panic":         {planOfFold(mean{Mean: 7}, func(a, b mean) mean { return mean{(a.Mean*a.N + b.Mean*b.N) / (a.N + b.N), a.N + b.N} }), ""},
		"a NaN":           {planOfFold([2]float64{7, 0}, func(a, b [2]float64) [2]float64 { return [2]float64{a[0] * a[1] / (a[1] + b[1]), 0} }), ""},
		"lazy buckets":    {planOfFold(nil, func(_, _ []int) []int { return make([]int, 8) }), ""},
		"a set":           {planOfFold([]int{3}, func(a, b []int) []int { return slices.Compact(append(a, b...)) }), ""},
		"extremes": {planOfFold(extremes{math.MaxInt64, math.MinInt64, math.Inf(1), time.Unix(1<<40, 0)}, func(a, b extremes) extremes {
			return extremes{min(a.Low, b.Low), max(a.High, b.High), min(a.Least, b.Least), a.First.UTC()}
		}), ""},
	} {
		if c.want == "" && c.err != nil || c.want != "" && (c.err == nil || !strings.Contains(c.err.Error(), c.want)) {
			t.Errorf("%s: error %v, want %q", name, c.err, c.want)
		}
	}
}

func TestOnlyWindowsThatMergeNeedANeutralValue(t *testing.T) {
	type windowed = *weir.Windowed[string, hit]
	fee := func() sumOf { return sumOf{Sum: 500} }
	tumbling, sliding, session := window.Tumbling(time.Minute), window.Sliding(time.Minute, time.Second), window.Session(time.Second)
	for name, c := range map[string]struct {
		windows window.Assigner
		with    func(windowed) windowed
		opts    []weir.Option
		refused bool
	}{
		"tumbling":                    {windows: tumbling, refused: true},
		"sliding":                     {windows: sliding, opts: []weir.Option{weir.NoPreAggregation}, refused: true},
		"sessions":                    {windows: session, refused: true},
		"sessions of processing time": {windows: session.ProcessingTime(), refused: true},
		"without pre-aggregation":     {windows: tumbling, opts: []weir.Option{weir.NoPreAggregation}},
		"with late records":           {windows: tumbling, with: func(w windowed) windowed { return w.LateTo(weir.NewTag[hit]("late")) }},
		"processing time":             {windows: sliding.ProcessingTime()},
		"count":                       {windows: window.Count(3)},
		"sessions with an evictor":    {windows: session, with: func(w windowed) windowed { return w.Evictor(window.KeepLast(2)) }},
	} {
		for verb, declare := range map[string]func(windowed) *weir.Stream[visit]{
			"Fold": func(w windowed) *weir.Stream[visit] {
				return w.Fold("w", fee(), addHit, visitOf, append(c.opts, weir.Merge(addSums))...)
			},
			"Aggregate": func(w windowed) *weir.Stream[visit] {
				return w.Aggregate("w", fee, addHit, addSums, visitOf, c.opts...)
			},
			"AggregateProcess": func(w windowed) *weir.Stream[visit] {
				return w.AggregateProcess("w", fee, addHit, addSums, func(*weir.Setup) firstSum { return firstSum{} }, c.opts...)
			},
		} {
			err := planOfHits(func(k *weir.Keyed[string, hit]) {
				w := k.Window(c.windows)
				if c.with != nil {
					w = c.with(w)
				}
				declare(w).Print()
			})
			if c.refused != (err != nil) || err != nil && !strings.Contains(err.Error(), `"w": its initial value would count several times`) {
				t.Errorf("%s, %s: error %v", name, verb, err)
			}
		}
	}
}

type firstSum struct{}

func (firstSum) Process(c *weir.Ctx[string], w window.Span, sums []window.Element[sumOf], out *weir.Collector[visit]) error {
	out.Emit(visitOf(c.Key(), w, sums[0].Value))
	return nil
}

func TestTrialLeavesTheInitialValue(t *testing.T) {
	shared := map[string]int{"fee": 500}
	err := planOfHits(func(k *weir.Keyed[string, hit]) {
		k.Window(window.Session(time.Second)).Aggregate("w", func() map[string]int { return shared },
			func(a map[string]int, _ hit) map[string]int { return maps.Clone(a) },
			func(a, b map[string]int) map[string]int { a["fee"] += b["fee"]; return a },
			func(string, window.Span, map[string]int) int { return 0 }).Print()
	})
	if err == nil || shared["fee"] != 500 {
		t.Errorf("the fee is %d after the error %v", shared["fee"], err)
	}
}
