package profiles

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/pprof/profile"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/proto/weirpb"
)

const mapping = "github.com/weirstream/weir.(*mapper[...])."

// chain describes four chained operators. The operator "keyed" feeds "parse", which feeds both "a"
// and "b".
var chain = []*weirpb.ProfiledOperator{
	{
		Uid: "keyed", From: -1, Receiver: "github.com/weirstream/weir.(*keyedProcessor[...]).",
		Calls: []string{"main.(*counter)."},
	},
	{Uid: "parse", From: 0, Receiver: mapping, Calls: []string{"main.parse"}},
	{Uid: "a", From: 1, Receiver: mapping, Calls: []string{"main.build.func1"}},
	{Uid: "b", From: 1, Receiver: mapping, Calls: []string{"main.build.func2"}},
}

func TestOperatorOf(t *testing.T) {
	const run, receive, keyed = runsSubtask, mapping +
		"Receive", "github.com/weirstream/weir.(*keyedProcessor[...]).ReceiveKeyed"
	for name, x := range map[string]struct {
		stack []string
		want  string
	}{
		"the head":     {[]string{run, keyed, "main.(*counter).Process"}, "keyed"},
		"a checkpoint": {[]string{run, "statebackend.Freeze"}, "keyed"},
		"chained": {
			[]string{run, keyed, "main.(*counter).Process", receive, "main.parse", "strings.Split"}, "parse",
		},
		"side by side": {
			[]string{run, keyed, receive, receive, "main.build.func2", "fmt.Sprint"}, "b",
		},
		"side by side, not in the program": {[]string{run, keyed, receive, receive}, "a|b"},
		"a timer": {
			[]string{run, "main.(*counter).OnTimer", receive, "main.parse"}, "parse",
		},
		"the first calls are missing":        {[]string{receive, "main.build.func1", "deep"}, "a"},
		"nothing is known of the first call": {[]string{"deep", "deeper"}, "keyed"},
	} {
		if got := operatorOf(chain, x.stack); got != x.want {
			t.Errorf("%s: %s, want %s", name, got, x.want)
		}
	}
}

// TestOperatorOfBatches checks the methods by which operators take the records of a source's batch.
func TestOperatorOfBatches(t *testing.T) {
	const keeper, partials = "weir.(*timeKeeper[...]).", "windowing.(*PreAggregator[...])."
	chain := []*weirpb.ProfiledOperator{
		{Uid: "source", From: -1},
		{Uid: "time", From: 0, Receiver: keeper},
		{Uid: "partials", From: 1, Receiver: partials},
	}
	for _, x := range []struct {
		stack []string
		want  string
	}{
		{[]string{runsSubtask, keeper + "ReceiveAll"}, "time"},
		{[]string{runsSubtask, keeper + "ReceiveAll", partials + "ReceiveRef"}, "partials"},
		{[]string{runsSubtask, keeper + "Receive", partials + "Receive", partials + "ReceiveRef"}, "partials"},
	} {
		if got := operatorOf(chain, x.stack); got != x.want {
			t.Errorf("%v: %s, want %s", x.stack, got, x.want)
		}
	}
}

func TestSubtaskOf(t *testing.T) {
	for first, want := range map[string]string{
		`goroutine 7 [select, 3 minutes] {job: orders, subtask: 1, uid: count}:`:         "count[1]",
		`goroutine 7 [running] {job: "a, b: {c}", subtask: 0, uid: "user \"x\" count"}:`: `user "x" count[0]`,
		`goroutine 7 [running] {loop: "worker 3"}:`:                                      "",
		`goroutine 7 [running]:`:                "",
		`goroutine 7 [running] {something else`: "",
		``:                                      "",
	} {
		if got := subtaskOf(first + "\nmain.main()\n"); got != want {
			t.Errorf("%s: %q, want %q", first, got, want)
		}
	}
}

// sampled returns an encoded profile with one 10 ms sample per stack. Each stack is a
// space-separated list of a vertex uid, a subtask index and function names.
func sampled(t *testing.T, kind string, stacks ...string) []byte {
	t.Helper()
	p := &profile.Profile{Period: 1e7, PeriodType: &profile.ValueType{Type: "cpu", Unit: "nanoseconds"},
		SampleType: []*profile.ValueType{{Type: "samples", Unit: "count"}, {Type: "cpu", Unit: "nanoseconds"}}}
	value := []int64{1, 1e7}
	if kind == api.ProfileBlock {
		p.Period, p.PeriodType, p.SampleType, value = 1, &profile.ValueType{
			Type: "goroutine", Unit: "count",
		}, p.SampleType[:1], value[:1]
	}
	functions := map[string]*profile.Location{}
	for _, text := range stacks {
		words := strings.Fields(text)
		s := &profile.Sample{Value: value, Label: map[string][]string{"uid": {words[0]}, "subtask": {words[1]}}}
		for i := len(words) - 1; i > 1; i-- {
			l := functions[words[i]]
			if l == nil {
				f := &profile.Function{ID: uint64(len(p.Function) + 1), Name: words[i]}
				l = &profile.Location{ID: f.ID, Line: []profile.Line{{Function: f}}}
				p.Function, p.Location, functions[words[i]] = append(p.Function, f), append(p.Location, l), l
			}
			s.Location = append(s.Location, l)
		}
		p.Sample = append(p.Sample, s)
	}
	var b bytes.Buffer
	if err := p.Write(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func print(f *Frame, indent string) string {
	text := fmt.Sprintf("%s%s %d\n", indent, f.Name, f.Value)
	for _, c := range f.Children {
		text += print(c, indent+"  ")
	}
	return text
}

func TestFlames(t *testing.T) {
	vertices := []*weirpb.ProfiledVertex{{Uid: "keyed", Operators: chain}}
	parts := []inspect.ProcessProfile{
		{TaskManager: "tm-1", Profiled: &weirpb.Profiled{
			Vertices: vertices, Profiles: [][]byte{
				sampled(t, api.ProfileCPU, "keyed 0 runtime.goexit "+runsSubtask+" main.(*counter).Process",
					"keyed 0 "+runsSubtask+" "+mapping+"Receive main.parse",
					"other 0 main.x"),
			},
		}},
		{TaskManager: "tm-2", Profiled: &weirpb.Profiled{
			Vertices: vertices,
			Profiles: [][]byte{sampled(t, api.ProfileCPU, "keyed 1 "+runsSubtask+" "+mapping+"Receive main.parse")},
		}},
		{TaskManager: "tm-3", Problem: errors.New("tm-3 does not answer")},
	}
	p, problems, err := Merge(api.ProfileCPU, 1, parts)
	if err != nil || len(problems) != 1 {
		t.Fatal(problems, err)
	}
	ofVertex := func(s *profile.Sample) bool { return LabelOf(s, LabelVertex) == "keyed" }
	const want = `root 3
  keyed 1
    main.(*counter).Process 1
  parse 2
    github.com/weirstream/weir.(*mapper[...]).Receive 2
      main.parse 2
`
	if got := print(Flames(p, ofVertex, func(s string) string { return s }), ""); got != want {
		t.Errorf("got:\n%swant:\n%s", got, want)
	}
	if _, problems, err := Merge(api.ProfileCPU, 1, parts[2:]); err == nil || len(problems) != 1 {
		t.Errorf("nothing to merge: %v, %v", problems, err)
	}
	if _, _, err := Merge(api.ProfileCPU, 1, []inspect.ProcessProfile{
		{Profiled: &weirpb.Profiled{Profiles: [][]byte{[]byte("no profile")}}},
	}); err == nil {
		t.Error("garbage was merged")
	}
}

// TestProfiler checks that profiles are taken in the background, one at a time per target, and are
// kept for download.
func TestProfiler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		var fails error
		p := New(func(_ context.Context, q api.ProfileQuery) ([]inspect.ProcessProfile, error) {
			asked++
			time.Sleep(time.Duration(q.Seconds) * time.Second)
			data := sampled(t, q.Kind, "keyed 0 main.x runtime.gopark", "keyed 0 main.x")
			return []inspect.ProcessProfile{
				{Profiled: &weirpb.Profiled{Profiles: [][]byte{data, data}[:1+asked%2]}},
			}, fails
		}, time.Now)
		job := api.ProfileQuery{JobID: "j"}
		for _, bad := range []api.ProfilingRequest{
			{Mode: "x", Duration: 1}, {Mode: "CPU"}, {Mode: "CPU", Duration: MaxSeconds + 1},
		} {
			if _, err := p.Start(job, bad); !errors.Is(err, api.ErrInvalid) {
				t.Errorf("%+v: %v", bad, err)
			}
		}
		if x, err := p.Start(job, api.ProfilingRequest{Mode: "LOCK", Duration: 10}); err != nil ||
			x.Status != api.ProfilingRunning {
			t.Errorf("%+v, %v", x, err)
		}
		if _, err := p.Start(job, api.ProfilingRequest{Mode: "CPU", Duration: 1}); !errors.Is(err, api.ErrConflict) {
			t.Errorf("a second profile: %v", err)
		}
		time.Sleep(11 * time.Second)
		done := p.List(job)
		if len(done) != 1 || done[0].Status != api.ProfilingFinished ||
			*done[0].FinishedTime-done[0].TriggerTime != 10_000 || len(p.List(api.ProfileQuery{})) != 0 {
			t.Fatalf("%+v", done)
		}
		b, err := p.File(job, done[0].OutputFile)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := profile.ParseData(b); err != nil || len(got.Sample) != 1 || got.Sample[0].Value[0] != 10e9 {
			t.Errorf("goroutines that wait, for 10 s: %v, %v", got, err)
		}
		for _, name := range []string{"", "x", "../" + done[0].OutputFile} {
			if _, err := p.File(job, name); !errors.Is(err, api.ErrNotFound) {
				t.Errorf("file %q: %v", name, err)
			}
		}
		fails = errors.New("frozen")
		for range maxRuns + 5 {
			if _, err := p.Start(job, api.ProfilingRequest{Mode: "CPU", Duration: 1}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
		}
		if done := p.List(job); len(done) != maxRuns || done[0].Status != api.ProfilingFailed ||
			done[0].Message != "frozen" {
			t.Errorf("%d profiles, %+v", len(done), done[0])
		}
	})
}

// TestFlamesAreCached checks that flame graph requests cause at most one profile per minute,
// however frequent they are.
func TestFlamesAreCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		var fails error
		p := New(func(_ context.Context, q api.ProfileQuery) ([]inspect.ProcessProfile, error) {
			asked++
			time.Sleep(time.Duration(q.Seconds) * time.Second)
			return []inspect.ProcessProfile{
				{Profiled: &weirpb.Profiled{Profiles: [][]byte{sampled(t, q.Kind, "keyed 0 main.x")}}},
			}, fails
		}, time.Now)
		if got, _, err := p.Flames("j", api.ProfileCPU); got != nil || err != nil {
			t.Errorf("first request: %v, %v", got, err)
		}
		for range 100 {
			time.Sleep(time.Second)
			if _, _, err := p.Flames("j", api.ProfileCPU); err != nil {
				t.Error(err)
			}
		}
		got, at, err := p.Flames("j", api.ProfileCPU)
		if got == nil || err != nil || time.Since(at) > flameAge || asked != 2 {
			t.Errorf("asked %d times; %v, %v, %v", asked, got, at, err)
		}
		fails = errors.New("too old")
		p.Flames("other", api.ProfileCPU)
		time.Sleep(flameSeconds * 2 * time.Second)
		if _, _, err := p.Flames("other", api.ProfileCPU); err != fails {
			t.Errorf("a profile that failed: %v", err)
		}
		time.Sleep(2 * flameIdle)
		p.Flames("third", api.ProfileCPU)
		time.Sleep(time.Minute)
		if len(p.flames) != 1 {
			t.Errorf("%d profiles are kept", len(p.flames))
		}
	})
}
