package convert

import (
	"bytes"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/operator/joining"
	"github.com/weirstream/weir/operator/windowing"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// operatorSamples is the folder that Operators.java describes.
const operatorSamples = "testdata/operators"

type windowEvent struct {
	Key          string
	Amount, Time int64
}

type (
	windowEvents   = *weir.Stream[windowEvent]
	keyedEvents    = *weir.Keyed[string, windowEvent]
	windowedEvents = *weir.Windowed[string, windowEvent]
	windowLines    = *weir.Stream[string]
)

// windowTwin declares the counterpart of an operator in Operators.java.
type windowTwin func(uid string, in windowEvents) windowLines

func windowText(key string, w window.Span, result any) string {
	if w == window.All {
		return fmt.Sprint(key, " all ", result)
	}
	return fmt.Sprint(key, " ", w.Start, " ", w.End, " ", result)
}

func byEventKey(in windowEvents) keyedEvents {
	return in.KeyBy(func(e windowEvent) string { return e.Key })
}

func timely(uid string, in windowEvents) windowEvents {
	return in.Filter(uid+"-timely", func(e windowEvent) bool { return e.Amount > 0 }, weir.Parallelism(1))
}

// windowsOf returns the windows of a twin. Only those with a lateness get the late records.
func windowsOf(a window.Assigner, lateness time.Duration, trigger ...window.Trigger) func(string, windowEvents) windowedEvents {
	return func(uid string, in windowEvents) windowedEvents {
		if lateness == 0 {
			in = timely(uid, in)
		}
		w := byEventKey(in).Window(a)
		if lateness > 0 {
			w = w.Lateness(lateness)
		}
		for _, t := range trigger {
			w = w.Trigger(t)
		}
		return w
	}
}

func addAmount(a int64, e windowEvent) int64 { return a + e.Amount }
func addSums(a, b int64) int64               { return a + b }

func sumTwin(windows func(string, windowEvents) windowedEvents, opts ...weir.Option) windowTwin {
	return func(uid string, in windowEvents) windowLines {
		return windows(uid, in).Fold(uid, int64(0), addAmount, func(k string, w window.Span, sum int64) string { return windowText(k, w, sum) }, opts...)
	}
}

// pointerTwin has an accumulator without a fixed width, which is stored in panes.
func pointerTwin(windows func(string, windowEvents) windowedEvents) windowTwin {
	return func(uid string, in windowEvents) windowLines {
		return windows(uid, in).Aggregate(uid, func() *int64 { return new(int64) },
			func(a *int64, e windowEvent) *int64 { return new(*a + e.Amount) }, func(a, b *int64) *int64 { return new(*a + *b) },
			func(k string, w window.Span, sum *int64) string { return windowText(k, w, *sum) })
	}
}

func sortedAmounts(events []windowEvent) (all []int64) {
	for _, e := range events {
		all = append(all, e.Amount)
	}
	slices.Sort(all)
	return all
}

type amountLister struct{}

func (amountLister) Process(c *weir.Ctx[string], w window.Span, all []window.Element[windowEvent], out *weir.Collector[string]) error {
	var events []windowEvent
	for _, e := range all {
		events = append(events, e.Value)
	}
	out.Emit(windowText(c.Key(), w, sortedAmounts(events)))
	return nil
}

func listTwin(windows func(string, windowEvents) windowedEvents) windowTwin {
	return func(uid string, in windowEvents) windowLines {
		return windows(uid, in).Process(uid, func(*weir.Setup) amountLister { return amountLister{} })
	}
}

type firingCounter struct {
	ofWindow *weir.WindowValue[int64]
	ofKey    *weir.Value[int64]
}

func (f *firingCounter) Process(c *weir.Ctx[string], w window.Span, sum []window.Element[int64], out *weir.Collector[string]) error {
	ofWindow, _ := f.ofWindow.Get()
	ofKey, _ := f.ofKey.Get()
	f.ofWindow.Set(ofWindow + 1)
	f.ofKey.Set(ofKey + 1)
	out.Emit(windowText(c.Key(), w, fmt.Sprint(sum[0].Value, ofWindow+1, ofKey+1)))
	return nil
}

func firingsTwin(uid string, in windowEvents) windowLines {
	return windowsOf(minuteWindows, flinkLateness)(uid, in).AggregateProcess(uid, func() int64 { return 0 }, addAmount, addSums,
		func(s *weir.Setup) *firingCounter {
			return &firingCounter{s.WindowValue[int64]("of-window"), s.Value[int64]("of-key")}
		})
}

func allTwin(uid string, in windowEvents) windowLines {
	return timely(uid, in).WindowAll(minuteWindows).Fold(uid, windowEvent{},
		func(a, b windowEvent) windowEvent { return windowEvent{Amount: max(a.Amount, b.Amount)} },
		func(w window.Span, e windowEvent) string { return windowText("-", w, e.Amount) })
}

func oddAndEven(uid string, in windowEvents) (odd, even keyedEvents) {
	side := func(rest int64) keyedEvents {
		return byEventKey(in.Filter(fmt.Sprint(uid, rest), func(e windowEvent) bool { return e.Amount > 0 && e.Amount%2 == rest }, weir.Parallelism(1)))
	}
	return side(1), side(0)
}

func coGroupTwin(uid string, in windowEvents) windowLines {
	odd, even := oddAndEven(uid, in)
	return odd.Join(even).Window(minuteWindows).CoGroup(uid, func(_ string, _ window.Span, a, b []windowEvent, out *weir.Collector[string]) error {
		out.Emit(fmt.Sprint(sortedAmounts(a), sortedAmounts(b)))
		return nil
	})
}

func joinTwin(low, high time.Duration) windowTwin {
	return func(uid string, in windowEvents) windowLines {
		odd, even := oddAndEven(uid, in)
		return odd.IntervalJoin(even).Between(low, high).Apply(uid, func(a, b windowEvent) string { return fmt.Sprint(a.Amount, b.Amount) })
	}
}

// everyThird is the CountTrigger of Operators.java, as a user would write it.
type everyThird struct{}

func (everyThird) OnRecord(c *window.Context, _ windowEvent) window.Result {
	if c.State[1]++; c.State[1]%3 == 0 {
		return window.Fire | window.Purge
	}
	return window.Continue
}
func (everyThird) OnEventTime(*window.Context) window.Result           { return window.Continue }
func (everyThird) OnProcessingTime(*window.Context) window.Result      { return window.Continue }
func (everyThird) OnMerge(*window.Context, window.State) window.Result { return window.Continue }

const flinkLateness = 2 * time.Minute

var (
	minuteWindows  = window.Tumbling(time.Minute)
	sessionWindows = window.Session(20 * time.Second)
	slidingWindows = window.Sliding(time.Minute, 20*time.Second)
	mergeSums      = weir.Merge(addSums)
)

type namedTwin struct {
	uid  string
	twin windowTwin
}

func twinProgram(input []windowEvent, twins ...namedTwin) func(*weir.Env) error {
	return func(env *weir.Env) error {
		in := env.FromSlice("events", input).
			Watermarks("times", func(e windowEvent) int64 { return e.Time }, weir.Monotonous[windowEvent]())
		var all []windowLines
		for _, x := range twins {
			all = append(all, x.twin(x.uid, in).Map(x.uid+"-named", func(s string) string { return x.uid + " " + s }))
		}
		all[0].Union(all[1:]...).Discard("results")
		return nil
	}
}

// importInto imports a sample for a program, and drops the operators that the program lacks. It
// returns the savepoint, or "" if it is refused, and all texts of the report.
func importInto(t *testing.T, sample string, build func(*weir.Env) error, o Options, hooks ...Hook) (*weirtest.Savepoint, string) {
	t.Helper()
	plan, _, err := weir.ProgramFor(nil, func(string) string { return "" }, build)
	if err != nil {
		t.Fatal(err)
	}
	o.AllowNonRestored = true
	r, err := Import(t.Context(), sample, filepath.Join(t.TempDir(), "imported"), plan, o, hooks...)
	if err != nil {
		t.Fatal(err)
	}
	if !r.Restorable {
		return nil, fmt.Sprint(*r.Report)
	}
	return weirtest.SavepointAt(r.Location), fmt.Sprint(*r.Report)
}

func sampleLines(t *testing.T, name string) []string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(operatorSamples, name))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(b)), "\n")
}

// continueWindows compares the results of the twins with those that Flink had after its savepoint.
func continueWindows(t *testing.T, hooks []Hook, twins ...namedTwin) {
	t.Helper()
	var input []windowEvent
	for _, line := range sampleLines(t, "after.txt") {
		var e windowEvent
		if _, err := fmt.Sscan(line, &e.Key, &e.Amount, &e.Time); err != nil {
			t.Fatal(err)
		}
		input = append(input, e)
	}
	build := twinProgram(input, twins...)
	from, report := importInto(t, operatorSamples+"/windows", build, Options{}, hooks...)
	if from == nil {
		t.Fatal(report)
	}
	var got []string
	weirtest.Run(t, build, weirtest.From(from), weirtest.Setting("parallelism.default", "3"), weirtest.Capture("results", &got)).Wait()
	slices.Sort(got)
	for _, x := range twins {
		other := func(line string) bool { return !strings.HasPrefix(line, x.uid+" ") }
		got, want := slices.DeleteFunc(slices.Clone(got), other), slices.DeleteFunc(sampleLines(t, "after.out"), other)
		if len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}

func TestWindowsContinueAsInFlink(t *testing.T) {
	continueWindows(t, nil,
		namedTwin{"tumbling", sumTwin(windowsOf(minuteWindows, 0), mergeSums)},
		namedTwin{"offset", sumTwin(windowsOf(minuteWindows.Offset(15*time.Second), 0))},
		namedTwin{"late", sumTwin(windowsOf(minuteWindows, flinkLateness), mergeSums)},
		namedTwin{"late-list", listTwin(windowsOf(minuteWindows, flinkLateness))},
		namedTwin{"purging", sumTwin(windowsOf(minuteWindows, flinkLateness, window.Purging(window.OnEventTime())))},
		namedTwin{"firings", firingsTwin},
		namedTwin{"sliding", sumTwin(windowsOf(slidingWindows, 0))},
		namedTwin{"sessions", sumTwin(windowsOf(sessionWindows, 0), mergeSums)},
		namedTwin{"late-sessions", sumTwin(windowsOf(sessionWindows, flinkLateness), mergeSums)},
		namedTwin{"list-sessions", listTwin(windowsOf(sessionWindows, 0))},
		namedTwin{"counted-sessions", sumTwin(windowsOf(sessionWindows, 0, window.Every(3)), mergeSums)},
		namedTwin{"count", sumTwin(windowsOf(window.Count(3), 0))},
		namedTwin{"sliding-count", listTwin(windowsOf(window.SlidingCount(4, 2), 0))},
		namedTwin{"all", allTwin},
		namedTwin{"cogroup", coGroupTwin},
		namedTwin{"join", joinTwin(-20*time.Second, 30*time.Second)},
	)
}

func TestWindowsContinueInOtherLayouts(t *testing.T) {
	count := NewHook("count", "count", func(_ string, n int64) (window.State, error) { return window.State{1: n}, nil })
	continueWindows(t, []Hook{count},
		namedTwin{"sessions", pointerTwin(windowsOf(sessionWindows, 0))},
		namedTwin{"purging", pointerTwin(windowsOf(minuteWindows, flinkLateness, window.Purging(window.OnEventTime())))},
		namedTwin{"count", sumTwin(windowsOf(window.Global(), 0, window.By[windowEvent](everyThird{})))},
	)
}

// firstResults returns the results of a twin that reads feed, as soon as there are n.
func firstResults(t *testing.T, sample string, x namedTwin, n int, feed *weirtest.Feed[windowEvent]) []string {
	t.Helper()
	build := twinProgram(nil, x)
	from, report := importInto(t, sample, build, Options{})
	if from == nil {
		t.Fatal(report)
	}
	var got []string
	job := weirtest.Run(t, build, weirtest.From(from), weirtest.ReplaceSource("events", feed), weirtest.Capture("results", &got))
	job.AwaitCaptured("results", n)
	job.Stop()
	return slices.Sorted(slices.Values(got))
}

// The results of a continuous trigger depend on when watermarks come, so they are not in after.out.
func TestContinuousTriggerKeepsItsNextTime(t *testing.T) {
	twin := sumTwin(windowsOf(minuteWindows, 0, window.Continuous(15*time.Second)))
	got := firstResults(t, operatorSamples+"/windows", namedTwin{"continuous", twin}, 2, weirtest.NewFeed(t, windowEvent{"kim", 1, 150001}))
	if want := []string{"continuous ann 120000 180000 37", "continuous bob 120000 180000 23"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOverdueWindowsOfProcessingTimeFire(t *testing.T) {
	twin := func(uid string, in windowEvents) windowLines {
		return windowsOf(window.Tumbling(24*time.Hour).ProcessingTime(), 0)(uid, in).
			Fold(uid, int64(0), addAmount, func(k string, _ window.Span, sum int64) string { return fmt.Sprint(k, " ", sum) })
	}
	// The windows move from the day of the sample to the first of 1970, so that every clock has passed them.
	b, err := os.ReadFile(operatorSamples + "/windows/_metadata")
	if err != nil {
		t.Fatal(err)
	}
	const day = int64(24 * time.Hour / time.Millisecond)
	start, sample := time.Date(2026, 12, 27, 0, 0, 0, 0, time.UTC).UnixMilli(), t.TempDir()
	b = bytes.ReplaceAll(b, javaBytes(start, start+day), javaBytes(int64(0), day))
	createFile(t, sample+"/_metadata", bytes.ReplaceAll(b, javaBytes(start+day-1+math.MinInt64), javaBytes(day-1+math.MinInt64)))
	got := firstResults(t, sample, namedTwin{"processing", twin}, 3, weirtest.NewFeed[windowEvent](t))
	if want := []string{"processing ann 60", "processing bob 31", "processing zoe 14"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSubtasksHaveTheirOwnTime(t *testing.T) {
	const minute = 60_000
	late, sliding := sumTwin(windowsOf(minuteWindows, flinkLateness)), sumTwin(windowsOf(slidingWindows.ProcessingTime(), 0))
	fired := func(end int64) flinkWindow { return flinkWindow{event: []int64{end - 1 + 2*minute}} }
	for _, x := range []struct {
		name     string
		twin     windowTwin
		ends     [2]int64 // of the only window of each subtask
		windows  [2]flinkWindow
		subtasks [2]int
		want     string // in the refusal or warning
	}{
		{"level", late, [2]int64{minute, minute}, [2]flinkWindow{fired(minute), fired(minute)}, [2]int{0, 1}, ""},
		{"unknown", late, [2]int64{minute, 2 * minute}, [2]flinkWindow{fired(minute), fired(2 * minute)}, [2]int{0, 1}, "only 1 of Flink's 2 subtasks"},
		{"not removed", late, [2]int64{minute, 3 * minute}, [2]flinkWindow{fired(minute), fired(3 * minute)}, [2]int{0, 1}, "subtasks differ"},
		{"not fired", late, [2]int64{minute, minute}, [2]flinkWindow{{event: []int64{minute - 1, 3*minute - 1}}, fired(minute)}, [2]int{0, 1}, "subtasks differ"},
		{"two clocks", sliding, [2]int64{minute, 80_000}, [2]flinkWindow{{process: []int64{minute - 1}}, {process: []int64{79_999}}}, [2]int{0, 1}, "can't be checked"},
		{"one clock", sliding, [2]int64{minute, 80_000}, [2]flinkWindow{{process: []int64{minute - 1}}, {process: []int64{79_999}}}, [2]int{0, 0}, "the same slide"},
	} {
		plan, _, err := weir.ProgramFor(nil, func(string) string { return "" }, twinProgram(nil, namedTwin{"w", x.twin}))
		if err != nil {
			t.Fatal(err)
		}
		to := plan.Operators[slices.IndexFunc(plan.Operators, func(op *metapb.Operator) bool { return op.Uid == "w" })]
		var got string
		w := &windowConverter{subtasks: map[int]*progress{}, out: noOutput{}, pair: &pair{
			from: &checkpoint.Operator{Parallelism: 2}, to: to, warn: func(format string, args ...any) { got += fmt.Sprintf(format, args...) },
		}}
		if w.layout, _, err = windowing.ParseShape(to.StateShape); err != nil {
			t.Fatal(err)
		}
		for i, f := range x.windows {
			f.full = true
			k := &windowKey{windows: map[window.Span]*flinkWindow{{Start: x.ends[i] - minute, End: x.ends[i]}: &f}}
			if err := w.writeKey(k, &checkpoint.Entry{Subtask: x.subtasks[i]}); err != nil {
				t.Fatal(x.name, err)
			}
		}
		if err := w.finish(); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, x.want) || x.want == "" && strings.Contains(got, "subtasks") {
			t.Errorf("%s: got %q, want %q", x.name, got, x.want)
		}
	}
}

func TestUncheckedBoundsOfAJoinAreNamed(t *testing.T) {
	for _, x := range []struct {
		low, high    int64
		left, right  bool
		begins, ends string
	}{
		{-1, 2, true, true, "", ""},
		{0, 2, true, true, "0s", ""},
		{1, 2, true, true, "1ms", ""},
		{-2, -1, true, true, "", "-1ms"},
		{-1, 2, false, true, "", "2ms"},
		{-1, 2, true, false, "-1ms", ""},
	} {
		notes := uncheckedBounds(joining.Bounds{Low: x.low, High: x.high}, x.left, x.right)
		_, begins, _ := strings.Cut(notes[joinRight], "begins at ")
		_, ends, _ := strings.Cut(notes[joinLeft], "ends at ")
		if begins != x.begins || ends != x.ends {
			t.Errorf("%+v: got %q", x, notes)
		}
	}
}

// noOutput discards the states of an operator.
type noOutput struct{}

func (noOutput) put(string, *checkpoint.Entry, any, any) error { return nil }
func (noOutput) timer(string, *checkpoint.Entry, int64) error  { return nil }
func (noOutput) watermark(int64)                               {}
func (noOutput) entries(string, [][]byte) error                { return nil }

func TestOtherWindowsAreRefused(t *testing.T) {
	reduced := func(uid string, in windowEvents) windowLines {
		return byEventKey(in).Reduce(uid, func(a, _ windowEvent) windowEvent { return a }).Map("key", func(e windowEvent) string { return e.Key })
	}
	for _, x := range []struct {
		namedTwin
		want string
	}{
		{namedTwin{"tumbling", sumTwin(windowsOf(window.Tumbling(2*time.Minute), 0))}, "which lasts 1m0s, is none of the program's windows of 2m0s"},
		{namedTwin{"offset", sumTwin(windowsOf(minuteWindows, 0))}, "declare the same size, slide and offset"},
		{namedTwin{"sliding", sumTwin(windowsOf(minuteWindows, 0))}, "declare the same size, slide and offset"},
		{namedTwin{"sliding", sumTwin(windowsOf(slidingWindows, 0), mergeSums)}, "use Fold without weir.Merge"},
		{namedTwin{"sliding", sumTwin(windowsOf(window.Sliding(time.Minute, 10*time.Second), 0))}, "declare the same slide"},
		{namedTwin{"tumbling", sumTwin(windowsOf(minuteWindows, time.Second))}, "a lateness of 0s in Flink, but of 1s in the program"},
		{namedTwin{"late", sumTwin(windowsOf(minuteWindows, 0))}, "a lateness of 2m0s in Flink, but of 0s in the program"},
		{namedTwin{"late-sessions", sumTwin(windowsOf(sessionWindows, 0), mergeSums)}, "a lateness of 2m0s in Flink"},
		{namedTwin{"purging", sumTwin(windowsOf(minuteWindows, flinkLateness))}, "Flink's trigger purges"},
		{namedTwin{"continuous", sumTwin(windowsOf(minuteWindows, 0))}, `state "fire-time" belongs to a trigger`},
		{namedTwin{"counted-sessions", sumTwin(windowsOf(sessionWindows, 0), mergeSums)}, `state "count" belongs to a trigger`},
		{namedTwin{"tumbling", sumTwin(windowsOf(minuteWindows, 0, window.Every(3)))}, "Flink has not counted its records"},
		{namedTwin{"count", sumTwin(windowsOf(window.Global(), 0, window.By[windowEvent](everyThird{})))}, "flink.Convert can make a window.State"},
		{namedTwin{"tumbling", sumTwin(windowsOf(minuteWindows.ProcessingTime(), 0))}, "leave ProcessingTime out"},
		{namedTwin{"processing", sumTwin(windowsOf(window.Tumbling(24*time.Hour), 0))}, "add ProcessingTime"},
		{namedTwin{"sessions", sumTwin(windowsOf(minuteWindows, 0))}, "it has sessions in Flink"},
		{namedTwin{"tumbling", sumTwin(windowsOf(window.Count(3), 0))}, "it has tumbling or sliding windows in Flink"},
		{namedTwin{"tumbling", listTwin(windowsOf(minuteWindows, 0))}, "keep an accumulator in Flink"},
		{namedTwin{"late-list", sumTwin(windowsOf(minuteWindows, flinkLateness))}, "keep all elements in Flink"},
		{namedTwin{"cogroup", listTwin(windowsOf(minuteWindows, 0))}, "join two streams in only one"},
		{namedTwin{"tumbling", reduced}, "it has windows in Flink, but not in the program"},
		{namedTwin{"join", joinTwin(-20*time.Second, time.Minute)}, "a left record waits for 30s in Flink, but for 1m0s"},
		{namedTwin{"join", joinTwin(0, 30*time.Second)}, "a right record waits for 20s in Flink, but for 0s"},
		{namedTwin{"join", coGroupTwin}, "it is an interval join in Flink"},
	} {
		if from, report := importInto(t, operatorSamples+"/windows", twinProgram(nil, x.namedTwin), Options{}); from != nil || !strings.Contains(report, x.want) {
			t.Errorf("%s: want a refusal with %q, got %s", x.uid, x.want, report)
		}
	}
}
