package worker_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/window"
)

// bad is the record that the jobs of these tests fail at.
const bad = 43

// numbers is a source of the numbers below n, and its reader. A number is its own offset.
type numbers struct {
	n       int
	style   string          // "", or how the reader deviates: "blind", "greedy" or "bulk"
	decode  func(int) error // optional
	release chan struct{}   // if set, the numbers from bad on wait until it is closed

	c  *operator.SourceContext
	at int
}

func (s numbers) NewReader(c *operator.SourceContext) (operator.Reader[int], error) {
	s.c = c
	return &s, nil
}

func (numbers) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) { return nil, nil }

func (s *numbers) Start(_ [][]byte, notify func()) error {
	if s.release != nil {
		go func() { <-s.release; notify() }()
	}
	return nil
}

func (*numbers) AddSplits([][]byte) error                { return nil }
func (*numbers) NoMoreSplits() error                     { return nil }
func (*numbers) Snapshot(dst [][]byte) ([][]byte, error) { return dst, nil }
func (s *numbers) Position() string                      { return fmt.Sprint("number ", s.at) }
func (*numbers) Close() error                            { return nil }

func positionOf(i int) (operator.Position, []byte) {
	return operator.Position{Split: "all", Unit: "number", Offset: int64(i)}, fmt.Append(nil, "raw ", i)
}

func (s *numbers) Poll(b *stream.Batch[int]) (operator.Polled, error) {
	var bulk []int
	for ; s.at < s.n && (len(b.Values) < cap(b.Values) || s.style == "greedy"); s.at++ {
		if s.at == bad && s.release != nil {
			select {
			case <-s.release:
			default:
				return operator.Polled{Status: operator.PollWait}, nil
			}
		}
		at, raw := positionOf(s.at)
		if s.c.Screen != nil && s.style != "blind" && s.c.Screen.Wants(at.Split, at.Offset, at.Offset) && s.c.Screen.Skip(at, raw) {
			continue
		}
		if s.decode != nil {
			if err := s.decode(s.at); err != nil {
				return operator.Polled{}, err
			}
		}
		switch {
		case s.style == "bulk":
			bulk = append(bulk, s.at)
		case s.style != "greedy" || s.at%2 == 1: // it also filters
			b.Values = append(b.Values, s.at)
		}
	}
	if b.Values = append(b.Values, bulk...); s.at == s.n {
		return operator.Polled{Status: operator.PollEnd}, nil
	}
	return operator.Polled{Status: operator.PollMore}, nil
}

func panics(v int) int {
	if v == bad {
		panic("bad")
	}
	return v
}

func failsWith(err error) func(int, *weir.Collector[int]) error {
	return func(v int, out *weir.Collector[int]) error {
		if v == bad {
			return err
		}
		out.Emit(v)
		return nil
	}
}

var errBad = errors.New("bad")

func byTen(v int) int { return v % 10 }

func timed(in *weir.Stream[int]) *weir.Keyed[int, int] {
	return in.EventTime(func(v int) time.Time { return time.UnixMilli(int64(v)) }, 0).KeyBy(byTen)
}

// writes is a sink that calls a function.
type writes func(int) error

func (w writes) NewWriter(*weir.Setup) (weir.Writer[int], error) { return w, nil }
func (w writes) Write(v int) error                               { return w(v) }

// buffers is a sink that may write earlier records in Write.
type buffers struct{ writes }

func (b buffers) NewWriter(*weir.Setup) (weir.Writer[int], error) { return b, nil }
func (buffers) Prepare(stream.CheckpointID) error                 { return nil }

// process is an operator without a key.
type process func(int, *weir.Collector[int]) error

func (p process) Process(v int, out *weir.Collector[int]) error { return p(v, out) }

// describe returns a record of a failure in one line.
func describe(r *metapb.FailedRecord) string {
	if r == nil {
		return "none"
	}
	text := fmt.Sprintf("%v in %s, key %q, value %q: ", r.Kind, r.Uid, r.Key, r.Value)
	if s := r.Source; s != nil {
		if s.Digest != poison.Digest(s.Content) || s.Size != uint64(len(s.Content)) {
			return "wrong digest or size"
		}
		return text + fmt.Sprintf("%s %s %d %s", s.Source, s.Unit, s.Offset, s.Content)
	}
	return text + r.Untraced
}

// records returns the records of the statuses so far that have the given state.
func (a *agent) records(state weirpb.SubtaskStatus_State) (all []string) {
	for synctest.Wait(); len(a.from) > 0; {
		if s := (<-a.from).GetStatus(); s.State == state {
			all = append(all, describe(s.Record))
		}
	}
	slices.Sort(all)
	return all
}

const (
	failed = weirpb.SubtaskStatus_STATE_FAILED
	named  = "in number 43 raw 43"
)

type failureCase struct {
	name     string
	source   numbers
	build    func(in *weir.Stream[int]) *weir.Stream[int]
	careless bool
	want     string
}

func (c failureCase) run(t *testing.T) {
	c.source.n = 100
	withJob(t, func(env *weir.Env, _ *agent) {
		out := env.From("in", c.source)
		if c.build != nil {
			out = c.build(out)
		}
		if out != nil {
			out.Discard("end")
		}
	}, nil, func(t *testing.T, a *agent) {
		<-a.hello
		if !c.careless {
			a.replay = &weirpb.Replay{Careful: true, Exclusive: true}
		}
		a.deploy(1)
		if got := a.records(failed); !slices.Equal(got, []string{c.want}) {
			t.Errorf("\n got %q\nwant %q", got, c.want)
		}
	})
}

type ints = *weir.Stream[int]

func mapPanics(in ints) ints { return in.Map("f", panics) }

func failsAt(v int) error {
	if v == bad {
		return errBad
	}
	return nil
}

func TestRecordIsNamed(t *testing.T) {
	undecodable := func(cause error) numbers {
		return numbers{decode: func(v int) error {
			if at, raw := positionOf(v); v == bad {
				return operator.Fatal(&operator.DecodeError{Position: at, Raw: raw, Err: cause})
			}
			return nil
		}}
	}
	keyed := func(in ints) ints {
		return in.KeyBy(byTen).Reduce("f", func(_, v int) int { return panics(v) }, weir.Parallelism(3))
	}
	for _, c := range []failureCase{
		{name: "chained", build: mapPanics, want: `KIND_PANIC in f, key "", value "43": ` + named},
		{name: "keyed", build: keyed, want: `KIND_PANIC in f, key "3", value "43": ` + named},
		{name: "not careful", build: keyed, careless: true, want: `KIND_PANIC in f, key "3", value "": the job was not replaying carefully`},
		{name: "hops", build: func(in ints) ints {
			return in.Map("a", func(v int) int { return v + 10 }).Rebalance().Map("b", func(v int) int { return v - 10 }, weir.Parallelism(2)).
				KeyBy(func(v int) int { return v }).Reduce("c", func(a, _ int) int { return a }, weir.Parallelism(3)).
				FlatMap("f", failsWith(errBad), weir.Parallelism(3))
		}, want: `KIND_ERROR in f, key "43", value "43": ` + named},
		{name: "side output", build: func(in ints) ints {
			tag := operator.NewTag[int]("side")
			main := in.Process("split", func(s *weir.Setup) process {
				side := s.Side(tag)
				return func(v int, _ *weir.Collector[int]) error { side.Emit(v); return nil }
			})
			main.Discard("main")
			return main.Side(tag).Rebalance().Map("f", panics, weir.Parallelism(2))
		}, want: `KIND_PANIC in f, key "", value "43": ` + named},
		{name: "added to a window", build: func(in ints) ints {
			return timed(in).Window(window.Tumbling(time.Hour)).Reduce("f", func(a, v int) int { return a + panics(v) })
		}, want: `KIND_PANIC in f, key "3", value "{\"Key\":3,\"End\":3600000,\"Acc\":43}": ` + named},
		{name: "sink", build: func(in ints) ints { in.To("f", writes(failsAt)); return nil }, want: `KIND_ERROR in f, key "", value "43": ` + named},
		{name: "greedy reader", source: numbers{style: "greedy"}, build: mapPanics, want: `KIND_PANIC in f, key "", value "43": ` + named},
		{name: "decoder panics", source: numbers{decode: func(v int) error { panics(v); return nil }}, want: `KIND_PANIC in in, key "", value "": ` + named},
		{name: "decode error", source: undecodable(errBad), careless: true, want: `KIND_DECODE in in, key "", value "": ` + named},
		{name: "registry away", source: undecodable(operator.ErrAway), want: "none"},
		{name: "read error", source: numbers{decode: failsAt}, want: "none"},
		{name: "server away", build: func(in ints) ints { return in.FlatMap("f", failsWith(operator.ErrAway)) }, want: "none"},
		{name: "record that a sink of Weir refuses", build: func(in ints) ints {
			in.To("f", file.Sink(t.TempDir(), func(dst []byte, _ int) []byte { return dst }).In(func(v int) string {
				return map[bool]string{true: ".."}[failsAt(v) != nil]
			}))
			return nil
		}, want: `KIND_ERROR in f, key "", value "43": in number 43 raw 43`},
	} {
		t.Run(c.name, c.run)
	}
}

// A failure that one source record has not caused alone gets a reason, and no source.
func TestRecordIsNotNamed(t *testing.T) {
	const noPositions = `KIND_PANIC in f, key "", value "43": its source does not tell the positions of single records`
	first := func(a, _ int) int { return a }
	for _, c := range []failureCase{
		{name: "blind reader", source: numbers{style: "blind"}, build: mapPanics, want: noPositions},
		{name: "bulk reader", source: numbers{style: "bulk"}, build: mapPanics, want: noPositions},
		{name: "timer", build: func(in ints) ints {
			return mapPanics(timed(in).Window(window.Tumbling(10*time.Millisecond)).Reduce("w", first))
		}, want: `KIND_PANIC in f, key "3", value "": a timer or a window was firing`},
		{name: "count window", build: func(in ints) ints {
			return mapPanics(in.KeyBy(byTen).Window(window.Count(2)).Reduce("w", first))
		}, want: `KIND_PANIC in f, key "3", value "53": a window was firing`},
		{name: "join", build: func(in ints) ints {
			k := timed(in.Filter("only", func(v int) bool { return v == bad }))
			return k.IntervalJoin(k).Between(0, time.Second).Apply("f", func(l, _ int) int { return panics(l) })
		}, want: `KIND_PANIC in f, key "3", value "43": a join combines it with other records`},
		{name: "held in a list", build: func(in ints) ints {
			return mapPanics(in.Process("delay", func(s *weir.Setup) process {
				held := s.SplitList[int]("held")
				return func(v int, out *weir.Collector[int]) error {
					for _, old := range held.Get() {
						out.Emit(old)
					}
					held.Set([]int{v})
					return nil
				}
			}))
		}, want: `KIND_PANIC in f, key "", value "44": operator "delay" keeps records, and may have emitted an earlier one`},
		{name: "asynchronous", build: func(in ints) ints {
			return in.AsyncMap("f", func(_ context.Context, v int) (int, error) { return v, failsAt(v) })
		}, want: `KIND_ERROR in f, key "", value "": it is the result of an asynchronous call`},
		{name: "buffering sink", build: func(in ints) ints { in.To("f", buffers{failsAt}); return nil },
			want: `KIND_ERROR in f, key "", value "43": the sink buffers records, and may have been writing an earlier one`},
	} {
		t.Run(c.name, c.run)
	}
}

func sourceRecordOf(i int, content string) *metapb.SourceRecord {
	return &metapb.SourceRecord{Source: "in", Split: "all", Unit: "number", Offset: int64(i), Digest: poison.Digest([]byte(content))}
}

// collected is a sink that keeps its records.
type collected struct {
	mu  sync.Mutex
	all []int
}

func (c *collected) sink() writes {
	return func(v int) error {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.all = append(c.all, v)
		return nil
	}
}

// want checks that the sink has got the numbers below n once, except for bad.
func (c *collected) want(t *testing.T, n int) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	slices.Sort(c.all)
	if distinct := slices.Compact(slices.Clone(c.all)); len(c.all) != n-1 || len(distinct) != n-1 || slices.Contains(c.all, bad) {
		t.Errorf("the sink has got %v", c.all)
	}
	c.all = nil
}

func TestSkip(t *testing.T) {
	var out collected
	withJob(t, func(env *weir.Env, _ *agent) {
		mapPanics(env.From("in", numbers{n: 100})).To("out", out.sink())
	}, nil, func(t *testing.T, a *agent) {
		a.built()
		skip, changed := sourceRecordOf(bad, "raw 43"), sourceRecordOf(7, "another record")
		a.replay = &weirpb.Replay{Skips: []*metapb.SourceRecord{changed, skip}, SkippedDir: t.TempDir()}
		for incarnation := range uint64(2) { // the second finds the record stored
			a.deploy(incarnation + 1)
			if got := a.records(failed); got != nil {
				t.Fatal(got)
			}
			out.want(t, 100)
			a.cancel(incarnation + 1)
			synctest.Wait()
		}
		store, err := objstore.OpenExisting(a.replay.SkippedDir)
		if err != nil {
			t.Fatal(err)
		}
		defer objstore.Close(store)
		if r, err := poison.Read(t.Context(), store, poison.ID(skip)); string(r.GetContent()) != "raw 43" {
			t.Errorf("stored: %v, %v", r, err)
		}
		if _, err := poison.Read(t.Context(), store, poison.ID(changed)); !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("the record that has changed: %v", err)
		}

		a.replay.SkippedDir = filepath.Join(a.replay.SkippedDir, poison.Name(poison.ID(skip))) // no folder
		a.deploy(3)
		if got := a.records(failed); !slices.Equal(got, []string{"none"}) || len(out.all) > 0 {
			t.Errorf("without a store: failures %q, and %d records", got, len(out.all))
		}
	})
}

// notes returns the work in the notes of all subtasks.
func (a *agent) notes() (all []string) {
	a.t.Helper()
	synctest.Wait()
	for _, s := range a.graph.Subtasks() {
		w, calls, err := poison.ReadNotes(a.dir, int(s.Vertex), s.Index)
		if err != nil {
			a.t.Fatal(err)
		}
		if w.Trace != "" {
			all = append(all, describe(w.Record(metapb.FailedRecord_KIND_EXIT, s.Index)))
		}
		if calls != "" {
			all = append(all, "calls of "+calls)
		}
	}
	return all
}

func (a *agent) noteFiles() []string {
	files, _ := filepath.Glob(a.dir + "/work*") // the pattern is valid
	return files
}

func TestEndOfCarefulReplay(t *testing.T) {
	var out collected
	var careful atomic.Int64
	withJob(t, func(env *weir.Env, a *agent) {
		env.From("in", numbers{n: 2000, release: a.gate}).Process("count", func(s *weir.Setup) process {
			return func(v int, out *weir.Collector[int]) error {
				if s.Runtime().Careful {
					careful.Add(1)
				}
				out.Emit(panics(v))
				return nil
			}
		}).Rebalance().To("out", out.sink(), weir.Parallelism(2))
	}, nil, func(t *testing.T, a *agent) {
		a.built()
		a.replay = &weirpb.Replay{Careful: true, Exclusive: true, Skips: []*metapb.SourceRecord{sourceRecordOf(bad, "raw 43")}, SkippedDir: t.TempDir()}
		a.deploy(1)
		if got := a.notes(); got != nil || len(a.noteFiles()) != 3 {
			t.Fatalf("idle subtasks have the notes %q in %q", got, a.noteFiles())
		}
		if info, err := os.Stat(a.noteFiles()[0]); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("the notes: %v, %v", info, err)
		}
		a.command(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_EndCarefulReplay{EndCarefulReplay: &weirpb.EndCarefulReplay{}}})
		synctest.Wait()
		close(a.gate)
		if got := a.records(failed); got != nil || careful.Load() != bad || a.noteFiles() != nil {
			t.Errorf("failures %q, %d careful records, files %q", got, careful.Load(), a.noteFiles())
		}
		out.want(t, 2000)
	})
}

// While a function runs, the notes have its record and no other. That is what the TaskManager reads
// if the function ends the process, or never returns.
func TestNotes(t *testing.T) {
	var out collected
	withJob(t, func(env *weir.Env, a *agent) {
		env.From("in", numbers{n: 100}).KeyBy(func(v int) int { return v }).Reduce("keyed", func(a, _ int) int { return a }, weir.Parallelism(3)).
			Map("f", func(v int) int {
				if v == bad {
					<-a.gate
				}
				return v
			}, weir.Parallelism(3)).To("out", out.sink(), weir.Parallelism(3))
	}, nil, func(t *testing.T, a *agent) {
		a.built()
		a.replay = &weirpb.Replay{Careful: true, Exclusive: true}
		a.deploy(1)
		want := []string{`KIND_EXIT in f, key "43", value "43": ` + named}
		if got := a.notes(); !slices.Equal(got, want) {
			t.Errorf("\n got %q\nwant %q", got, want)
		}
		a.cancel(1)
		if got := a.records(canceled); !slices.Equal(got, []string{"none", "none", "none"}) || !slices.Equal(a.notes(), want) {
			t.Errorf("after the cancel: %q, with the notes %q", got, a.notes())
		}
	})
}

// Functions run one at a time, unless one waits for another.
func TestExclusive(t *testing.T) {
	var running atomic.Int64
	withJob(t, func(env *weir.Env, a *agent) {
		env.From("in", numbers{n: 1}, weir.Parallelism(2)).To("out", writes(func(int) error {
			running.Add(1)
			<-a.gate
			return nil
		}), weir.Parallelism(2))
	}, nil, func(t *testing.T, a *agent) {
		a.built()
		a.replay = &weirpb.Replay{Careful: true, Exclusive: true}
		a.deploy(1)
		if notes := a.notes(); len(notes) != 1 || running.Load() != 1 {
			t.Errorf("%d functions run, with the notes %q", running.Load(), notes)
		}
		<-time.After(time.Minute) // virtual time
		if notes := a.notes(); len(notes) != 2 || running.Load() != 2 {
			t.Errorf("later %d functions run, with the notes %q", running.Load(), notes)
		}
	})
}

func TestNotesOfAsynchronousCalls(t *testing.T) {
	withJob(t, func(env *weir.Env, a *agent) {
		env.From("in", numbers{n: 1}).AsyncMap("f", func(context.Context, int) (int, error) { <-a.gate; return 0, nil }).Discard("end")
	}, nil, func(t *testing.T, a *agent) {
		a.built()
		a.replay = &weirpb.Replay{Careful: true, Exclusive: true}
		a.deploy(1)
		during := a.notes()
		close(a.gate)
		if after := a.notes(); !slices.Equal(during, []string{"calls of f"}) || after != nil {
			t.Errorf("notes during the call: %q; after it: %q", during, after)
		}
	})
}

// A function that waits until the attempt is cancelled hangs, if it has waited for long.
func TestHangUntilCancel(t *testing.T) {
	withJob(t, func(env *weir.Env, _ *agent) {
		env.From("in", numbers{n: 100}).Process("f", func(s *weir.Setup) process {
			return func(v int, out *weir.Collector[int]) error {
				if ctx := s.Runtime().Context; v == bad {
					<-ctx.Done()
					return ctx.Err()
				}
				return nil
			}
		}).Discard("end")
	}, nil, func(t *testing.T, a *agent) {
		a.built()
		for i, c := range []struct {
			careful bool
			wait    time.Duration
			want    string
		}{
			{true, time.Second, "none"},
			{true, 10 * time.Minute, `KIND_HANG in f, key "", value "43": ` + named},
			{false, 10 * time.Minute, `KIND_HANG in f, key "", value "": the job was not replaying carefully`},
		} {
			a.replay = &weirpb.Replay{Careful: c.careful}
			a.deploy(uint64(i + 1))
			<-time.After(c.wait) // virtual time
			a.cancel(uint64(i + 1))
			if got := strings.Join(a.records(canceled), "; "); got != c.want || a.noteFiles() != nil {
				t.Errorf("\n got %s, files %q\nwant %s", got, a.noteFiles(), c.want)
			}
		}
	})
}
