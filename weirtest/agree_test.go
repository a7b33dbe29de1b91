package weirtest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
)

// timerOrder is a record that sets or deletes a timer of its key.
type timerOrder struct {
	Key        int
	Processing bool
	Delete     bool
	After      int64 // seconds after the watermark or the clock; a timer up to 0 is due already
}

func timerKey(o timerOrder) int { return o.Key }

// witness emits all that it can observe in each call. Each line begins with the key.
type witness struct {
	calls  *weir.Value[int]
	recent *weir.List[int64]
}

func newWitness(s *weir.Setup) *witness {
	return &witness{s.Value[int]("calls"), s.List[int64]("recent", weir.TTL(3*time.Second))}
}

func (w *witness) Process(c *weir.Ctx[int], o timerOrder, out *weir.Collector[string]) error {
	w.report(c, "record", out)
	w.recent.Append(o.After)
	at := max(c.WatermarkMillis(), Start.UnixMilli()) + 1000*o.After
	now := c.ProcessingTime().Add(time.Duration(o.After) * time.Second)
	switch {
	case o.Processing && o.Delete:
		c.DeleteProcessingTimer(now)
	case o.Processing:
		c.ProcessingTimerAt(now)
	case o.Delete:
		c.DeleteTimerMillis(at)
	default:
		c.TimerAtMillis(at)
	}
	return nil
}

// OnTimer sets the next timer of the same clock in every third call.
func (w *witness) OnTimer(c *weir.Ctx[int], out *weir.Collector[string]) error {
	at, domain := c.Timer()
	switch n := w.report(c, fmt.Sprint("timer ", domain, " ", at.Sub(Start)), out); {
	case n%3 != 0:
	case domain == operator.ProcessingTime:
		c.ProcessingTimerAt(at.Add(time.Second))
	default:
		c.TimerAt(at.Add(time.Second))
	}
	return nil
}

func (w *witness) EndOfInput(out *weir.Collector[string]) error {
	out.Emit("- end")
	return nil
}

func (w *witness) report(c *weir.Ctx[int], what string, out *weir.Collector[string]) (calls int) {
	calls, _ = w.calls.Get()
	w.calls.Set(calls + 1)
	out.Emit(fmt.Sprintf("%d %s: call %d in subtask %d, watermark %d, clock %v, recent %v", c.Key(), what, calls,
		c.Subtask(), c.WatermarkMillis(), c.ProcessingTime().Sub(Start), slices.Collect(w.recent.All())))
	return calls + 1
}

// playRandomly runs a random sequence of steps, and returns each step with its output. If overdue is
// false, no record sets a timer that is due already, and the clock stops at the end of the input.
func playRandomly(h *Harness[timerOrder, string], seed uint64, overdue bool) (log []string) {
	r := rand.New(rand.NewPCG(seed, 0))
	note := func(step ...any) {
		log = append(log, fmt.Sprintln(step...))
		out := h.TimedOutput()
		lines := make([]string, len(out))
		for i, e := range out {
			lines[i] = fmt.Sprintf("%s @%d", e.Value, e.At)
		}
		// The order of different keys is not defined.
		slices.SortStableFunc(lines, func(a, b string) int { return strings.Compare(a[:1], b[:1]) })
		log = append(log, lines...)
	}
	var saved []*Snapshot
	for step := range 30 {
		switch n := r.IntN(20); {
		case n < 10:
			o := timerOrder{Key: r.IntN(4), Processing: r.IntN(2) == 0, Delete: r.IntN(4) == 0, After: 1 + r.Int64N(3)}
			if overdue && r.IntN(4) == 0 {
				o.After = -r.Int64N(2)
			}
			h.Push(Start.Add(time.Duration(step)*time.Second), o)
			note("Push", o)
		case n < 13:
			at := time.Duration(step/2-r.IntN(4)) * time.Second // it may stay, or go back
			h.Watermark(Start.Add(at))
			note("Watermark", at)
		case n < 16:
			d := time.Duration(r.IntN(6)) * 500 * time.Millisecond
			h.Advance(d)
			note("Advance", d)
		case n < 18 || len(saved) == 0:
			saved = append(saved, h.Snapshot())
			h.Complete(saved[len(saved)-1])
			note("Snapshot")
		default:
			if !overdue { // the clock may have passed the timers of an older snapshot
				saved = []*Snapshot{h.Snapshot()}
			}
			from, parallelism := r.IntN(len(saved)), 1+r.IntN(3)
			h.RestoreAt(parallelism, saved[from])
			note("RestoreAt", parallelism, from)
		}
	}
	h.EndOfInput()
	note("EndOfInput")
	if overdue {
		h.Advance(5 * time.Second)
		note("Advance after the end")
	}
	return log
}

func witnessInPipeline(t *testing.T, opts ...HarnessOption) *Harness[timerOrder, string] {
	return Pipeline(t, func(in *weir.Stream[timerOrder]) *weir.Stream[string] {
		return in.KeyBy(timerKey).Process("witness", newWitness)
	}, opts...)
}

// TestKeyedAgreesWithPipeline: the two differ only in the moment at which a timer fires that is due
// already. They agree in all sequences if Keyed does not hold its timers, or if there is no such timer.
func TestKeyedAgreesWithPipeline(t *testing.T) {
	eager := harnessOptionFunc(func(c *harnessOptions) { c.eagerTimers = true })
	for name, c := range map[string]struct {
		opts    []HarnessOption
		overdue bool
	}{"timers are not held": {[]HarnessOption{eager}, true}, "no timer is overdue": {}} {
		for seed := range testsize.Seeds(uint64(100)) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				keyed := playRandomly(Keyed(t, newWitness, timerKey, c.opts...), seed, c.overdue)
				if d := cmp.Diff(playRandomly(witnessInPipeline(t), seed, c.overdue), keyed); d != "" {
					t.Errorf("(-Pipeline +Keyed):\n%s", d)
				}
			})
		}
	}
}

// TestOverdueTimers: with Keyed, a timer that is due when it is set waits for the next step of its
// clock, also through a restore. In a Pipeline it fires as in a job.
func TestOverdueTimers(t *testing.T) {
	for _, processing := range []bool{false, true} {
		for name, c := range map[string]struct {
			h    *Harness[timerOrder, string]
			want []int // timers that fire in Push, Restore, a step of the other clock, and one of their own
		}{
			"Keyed":    {Keyed(t, newWitness, timerKey), []int{0, 0, 0, 1}},
			"Pipeline": {witnessInPipeline(t), []int{1, 0, 0, 0}},
		} {
			h := c.h
			own, other := func() { h.Watermark(Start.Add(time.Millisecond)) }, func() { h.Advance(0) }
			if processing {
				own, other = other, own
			} else if name == "Pipeline" { // as in a job, it fires with the next watermark, which a restore sends
				c.want = []int{0, 1, 0, 0}
			}
			h.Watermark(Start)
			var got []int
			for _, step := range []func(){
				func() { h.Push(Start, timerOrder{Processing: processing}) }, func() { h.Restore(h.Snapshot()) }, other, own,
			} {
				step()
				got = append(got, strings.Count(strings.Join(h.Output(), "\n"), "timer"))
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s, processing time %t: %v timers have fired, want %v", name, processing, got, c.want)
			}
		}
	}
}

// TestKeyedStateIsNoOwnedFile: OwnedFiles does not list the files of the state backend.
func TestKeyedStateIsNoOwnedFile(t *testing.T) {
	for _, h := range []*Harness[timerOrder, string]{Keyed(t, newWitness, timerKey), witnessInPipeline(t)} {
		h.Push(Start, timerOrder{After: 1})
		if h.Snapshot(); len(h.OwnedFiles()) > 0 {
			t.Errorf("owned files %q", h.OwnedFiles())
		}
	}
}
