package chaos

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/connector/instrument"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/window"
)

type counter struct{}

func (counter) Process(_ *weir.Ctx[int64], _ window.Span, all []window.Element[int64], out *weir.Collector[int64]) error {
	out.Emit(int64(len(all)))
	return nil
}

// windowsPlan has a sink behind each kind of windows. The uids of those that can be checked begin with "once".
func windowsPlan(t *testing.T) *metapb.Plan {
	plan, _, err := weir.ProgramFor(nil, func(string) string { return "" }, func(env *weir.Env) error {
		self, add := func(v int64) int64 { return v }, func(a, b int64) int64 { return a + b }
		keyed := env.FromSlice("in", []int64{1}).EventTime(time.UnixMilli, 0).KeyBy(self)
		minutes, late := keyed.Window(window.Tumbling(time.Minute)), weir.NewTag[int64]("late")
		sums := minutes.LateTo(late).Reduce("sums", add)
		sums.Discard("once")
		sums.Map("", self).Discard("once-mapped")
		keyed.Window(window.Sliding(time.Minute, time.Second)).Reduce("a", add).Discard("once-sliding")
		minutes.Process("b", func(*weir.Setup) counter { return counter{} }).Discard("once-processed")
		sums.Side(late).Discard("late")
		sums.Rebalance().Discard("shuffled")
		sums.EventTime(time.UnixMilli, 0).Discard("other-times")
		sums.KeyBy(self).Reduce("c", add).Discard("keyed-again")
		minutes.Lateness(time.Hour).Reduce("d", add).Discard("updates")
		minutes.Trigger(window.Continuous(time.Second)).Reduce("e", add).Discard("early")
		keyed.Window(window.Tumbling(time.Minute).ProcessingTime()).Reduce("f", add).Discard("clock")
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func TestWindowSinks(t *testing.T) {
	want := []string{"once", "once-mapped", "once-sliding", "once-processed"}
	if got := windowSinks(windowsPlan(t)); !slices.Equal(got, want) {
		t.Errorf("sinks %q, want %q", got, want)
	}
}

// published returns a run whose sink has a file for each firing. It has not committed those of the record "aborted".
func published(t *testing.T, firings ...instrument.Firing) results {
	r := results(t.TempDir())
	dir := filepath.Join(r.sinks(), "once")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for i, f := range firings {
		path, suffix := filepath.Join(dir, fmt.Sprint(i)), instrument.CommittedSuffix
		if f.Record == "aborted" {
			suffix = ""
		}
		list, _ := json.Marshal([]instrument.Firing{f})
		for name, text := range map[string][]byte{path + suffix: []byte(f.Record + "\n"), path + instrument.FiringsSuffix: list} {
			if err := os.WriteFile(name, text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	return r
}

// TestVerdictOnWindows has a sink that is not compared, because late records change its results.
func TestVerdictOnWindows(t *testing.T) {
	type firings = []instrument.Firing
	fired := func(key string, end int64, record string) instrument.Firing {
		return instrument.Firing{Key: key, Time: 1000*end - 1, ByTimer: true, Record: record}
	}
	first, update := fired("a", 10, "7"), instrument.Firing{Key: "a", Time: 9999, Record: "8"}
	plan := windowsPlan(t)
	for name, c := range map[string]struct {
		control, faulty firings
		twice           bool
	}{
		"a late record reopens a window":   {faulty: firings{first, fired("a", 10, "1")}, twice: true},
		"a result is repeated":             {faulty: firings{first, first}, twice: true},
		"fewer records are late":           {faulty: firings{fired("a", 10, "9"), fired("b", 10, "9"), fired("a", 20, "9")}},
		"a window has only late records":   {},
		"an attempt fails before a commit": {faulty: firings{first, fired("a", 10, "aborted")}},
		"a record updates a window":        {faulty: firings{first, update}},
		"a control run has updates":        {control: firings{first, update}, faulty: firings{first, first}},
		"long keys are shortened alike":    {faulty: firings{fired("a…", 10, "1"), fired("a…", 10, "2")}},
	} {
		t.Run(name, func(t *testing.T) {
			sink := &Output{Operator: "once"}
			x := &test{plan: plan, reference: published(t, first), report: Report{Outputs: []*Output{sink}}}
			for _, r := range []results{x.reference, published(t, c.control...)} {
				if err := x.countWindows(t.Context(), r); err != nil {
					t.Fatal(err)
				}
			}
			err := x.judgeWindows(t.Context(), published(t, c.faulty...))
			if (err != nil) != c.twice || (x.report.Verdict == Different) != c.twice || (sink.Republished != nil) != c.twice {
				t.Fatalf("verdict %q, %+v, %v", x.report.Verdict, sink.Republished, err)
			}
			if c.twice && !strings.Contains(err.Error(), `sink "once" publish a window twice, first at key a, window until 1970-01-01T00:00:10Z`) {
				t.Error(err)
			}
		})
	}
}
