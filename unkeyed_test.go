package weir_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// sides names the stream of each record, and emits the number of its records at the end.
type sides struct{ counts *weir.OperatorList[int] }

func (s *sides) ProcessLeft(h hit, out *weir.Collector[string]) error {
	at, ok := out.Time()
	out.Emit(fmt.Sprint("left ", h.N, at.UnixMilli(), ok))
	s.counts.Append(1)
	return nil
}

func (s *sides) ProcessRight(n int, out *weir.Collector[string]) error {
	_, ok := out.Time()
	out.Emit(fmt.Sprint("right ", n, ok))
	s.counts.Append(1)
	return nil
}

func (s *sides) EndOfInput(out *weir.Collector[string]) error {
	for range s.counts.Get() {
		out.Emit("counted")
	}
	return nil
}

// TestConnectWithoutKeys: each record reaches the method of its stream once, with its event time,
// and the state of the operator survives a restore with a rescale.
func TestConnectWithoutKeys(t *testing.T) {
	numbers := []int{1, 2, 3}
	build := func(env *weir.Env) error {
		timedHits(env).Connect("sides", env.FromSlice("numbers", numbers), func(s *weir.Setup) *sides {
			return &sides{s.SplitList[int]("counts")}
		}).Discard("out")
		return nil
	}
	hits := someHits(100)
	var want []string
	for _, h := range hits {
		want = append(want, fmt.Sprint("left ", h.N, h.At, true), "counted")
	}
	for _, n := range numbers {
		want = append(want, fmt.Sprint("right ", n, false), "counted")
	}
	sameSet(t, "out", inTwoRuns[string](t, build, build, hits, "out")["out"], want)
}

var applied = weir.NewTag[string]("applied")

// blocker drops the hits of the users that are broadcast.
type blocker struct {
	blocked *weir.BroadcastMap[string, bool]
	applied *weir.Collector[string]
}

func newBlocker(s *weir.Setup) *blocker {
	return &blocker{s.BroadcastMap[string, bool]("blocked"), s.Side(applied)}
}

func (b *blocker) Process(h hit, out *weir.Collector[hit]) error {
	if h.User == "intruder" {
		b.blocked.Set(h.User, true)
	}
	if _, blocked := b.blocked.Get(h.User); !blocked {
		out.Emit(h)
	}
	return nil
}

func (b *blocker) OnBroadcast(user string, _ *weir.Collector[hit]) error {
	b.blocked.Set(user, true)
	b.applied.Emit(user)
	return nil
}

func byNumber(h hit, subtasks int) int { return int(h.N) % subtasks }

// TestBroadcastWithoutKey: every subtask has the broadcast state, also a new one after a rescale.
// Rules without event time neither prevent nor delay the windows that follow.
func TestBroadcastWithoutKey(t *testing.T) {
	build := func(env *weir.Env) error {
		rules := env.From("rules", weirtest.NewFeed[string](nil)).Broadcast()
		allowed := timedHits(env).Partition(byNumber).ConnectBroadcast("block", rules, newBlocker)
		allowed.Side(applied).Discard("applied")
		allowed.KeyBy(userOf).Window(window.Tumbling(10*time.Millisecond)).Fold("sum", sumOf{}, addHit, visitOf).Discard("out")
		return nil
	}
	hits := someHits(300)
	feed, rules := weirtest.NewFeed[hit](t), weirtest.NewFeed(t, "user 1", "user 4")
	var got []visit
	j := weirtest.Run(t, build, weirtest.Slots(3), weirtest.ReplaceSource("hits", feed), weirtest.ReplaceSource("rules", rules),
		weirtest.Capture("out", &got), weirtest.Capture("applied", new([]string)))
	j.AwaitCaptured("applied", 4)
	feed.Send(hits[:150]...)
	j.AwaitCaptured("out", 1)
	j.Rescale(3)
	feed.Send(hits[150:]...)
	feed.End()
	rules.End()
	j.Wait()
	hits = slices.DeleteFunc(hits, func(h hit) bool { return h.User == "user 1" || h.User == "user 4" })
	sameSet(t, "out", got, plainWindows(hits, userOf, 10, 10))

	wantFailure(t, "change it in OnBroadcast", build, weirtest.Replace("hits", hit{User: "intruder"}), weirtest.Replace[string]("rules"))
}

// placed is a record with the subtask that has got it, and its event time.
type placed struct {
	N, At             int64
	Subtask, Subtasks int
}

type placer struct{ subtask, subtasks int }

func newPlacer(s *weir.Setup) placer { return placer{s.Subtask(), s.Parallelism()} }

func (p placer) Process(h hit, out *weir.Collector[placed]) error {
	at, _ := out.Time()
	out.Emit(placed{h.N, at.UnixMilli(), p.subtask, p.subtasks})
	return nil
}

// TestPartition: each record reaches the chosen subtask once, with its time, before and after a
// rescale from a checkpoint whose barriers overtake records wherever they may.
func TestPartition(t *testing.T) {
	build := func(env *weir.Env) error {
		timedHits(env).Partition(byNumber).Process("place", newPlacer).Discard("out")
		return nil
	}
	hits := someHits(6000)
	feed := weirtest.NewFeed(t, hits[:100]...)
	var before, after []placed
	j := weirtest.Run(t, build, weirtest.TaskManagers(2), weirtest.ReplaceSource("hits", feed), weirtest.Capture("out", &before),
		weirtest.Setting("execution.checkpointing.aligned-checkpoint-timeout", "1 ms"))
	j.AwaitCaptured("out", 100)
	feed.Send(hits[100:5000]...)
	saved := j.Retained()
	feed.Send(hits[5000:]...)
	feed.End()
	weirtest.Run(t, build, weirtest.From(saved), weirtest.ReplaceSource("hits", feed), weirtest.Capture("out", &after),
		weirtest.Setting("parallelism.default", "3")).Wait()
	var got []hit
	for i, p := range append(before, after...) {
		if p.Subtask != int(p.N)%p.Subtasks || (p.Subtasks == 2) != (i < len(before)) {
			t.Fatalf("result %d is %+v; the first run had %d", i, p, len(before))
		}
		got = append(got, hit{hits[p.N].User, p.At, p.N})
	}
	sameSet(t, "out", got, hits)
}

func TestPartitionOutOfRange(t *testing.T) {
	for _, to := range []int{-1, 2} {
		wantFailure(t, fmt.Sprintf("subtask %d of 2: the function of Partition must return 0 to 1", to), func(env *weir.Env) error {
			env.FromSlice("numbers", []int{to}).Partition(func(n, _ int) int { return n }).Discard("out")
			return nil
		})
	}
}

// TestFromSlice: a job that is restored in the middle of a slice emits each record once and in
// order, also at another parallelism, and fails if the slice is another one.
func TestFromSlice(t *testing.T) {
	const held = 700 // the first run gets no answer for this record, so it can't read all
	build := func(records []int, hold bool) func(*weir.Env) error {
		return func(env *weir.Env) error {
			env.FromSlice("numbers", records).AsyncMap("ask", func(ctx context.Context, n int) (int, error) {
				if hold && n == held {
					<-ctx.Done()
					return 0, ctx.Err()
				}
				return n, nil
			}, weir.Ordered, weir.Parallelism(1)).Discard("out", weir.Parallelism(1))
			return nil
		}
	}
	records := make([]int, 4000)
	for i := range records {
		records[i] = i
	}
	var before, after []int
	j := weirtest.Run(t, build(records, true), weirtest.Capture("out", &before))
	j.AwaitCaptured("out", held)
	saved := j.Retained()
	weirtest.Run(t, build(records, false), weirtest.From(saved), weirtest.Capture("out", &after),
		weirtest.Setting("parallelism.default", "3")).Wait()
	if got := append(before, after...); !slices.Equal(got, records) {
		t.Errorf("%d and %d records, want 0 … %d in order", len(before), len(after), len(records)-1)
	}
	changed := slices.Clone(records)
	changed[3]++
	for _, other := range [][]int{changed, records[:10]} {
		wantFailure(t, "of 4000 records of another slice", build(other, false), weirtest.From(saved), weirtest.Capture("out", new([]int)))
	}
}

// TestFromSliceOfAnything: the slice may be empty, and its records need no codec.
func TestFromSliceOfAnything(t *testing.T) {
	var got []int
	weirtest.Run(t, func(env *weir.Env) error {
		env.FromSlice[int]("none", nil).Discard("nothing")
		env.FromSlice("functions", []func() int{func() int { return 7 }}).
			Map("call", func(f func() int) int { return f() }, weir.Parallelism(1)).Discard("out")
		return nil
	}, weirtest.Capture("out", &got)).Wait()
	if !slices.Equal(got, []int{7}) {
		t.Errorf("got %v, want 7", got)
	}
}

func TestUnkeyedMistakes(t *testing.T) {
	for _, c := range []struct {
		want  string
		build func(env *weir.Env, hits *weir.Stream[hit])
	}{
		{`Partition after "hits": its function is nil`, func(_ *weir.Env, s *weir.Stream[hit]) { s.Partition(nil).Discard("out") }},
		{`source "s" is given weir.Parallelism`, func(env *weir.Env, _ *weir.Stream[hit]) { env.FromSlice("s", []int{1}, weir.Parallelism(2)) }},
		{`connect "c": the stream it is connected to is nil`, func(_ *weir.Env, s *weir.Stream[hit]) { s.ConnectBroadcast("c", nil, newBlocker) }},
		{`connect "c": its function is nil`, func(env *weir.Env, s *weir.Stream[hit]) {
			s.Connect[int, string, *sides]("c", env.FromSlice("s", []int{1}), nil)
		}},
		{`but its input has no key`, func(env *weir.Env, s *weir.Stream[hit]) {
			s.Connect("c", env.FromSlice("s", []int{1}), func(s *weir.Setup) *sides {
				s.Value[int]("keyed")
				return &sides{}
			})
		}},
	} {
		_, _, err := weir.ProgramFor(nil, func(string) string { return "" }, func(env *weir.Env) error {
			c.build(env, env.FromSlice("hits", someHits(1)))
			return nil
		})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: error %v", c.want, err)
		}
	}
}
