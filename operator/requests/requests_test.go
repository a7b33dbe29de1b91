package requests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// desk is an operator without a subtask. The test decides when its requests end.
type desk struct {
	*Requests[int, string]
	rt    *operator.Runtime
	list  *operator.OperatorList[operator.Request[int]]
	out   []string // results with their times, and passed events
	woken int

	mu        sync.Mutex
	responses map[int]chan error
	asked     []int
	pending   int
	peak      int
}

func newDesk(t *testing.T, a operator.Asking, restored ...operator.Request[int]) *desk {
	d := &desk{responses: map[int]chan error{}, rt: &operator.Runtime{Context: t.Context(), Time: operator.NoTime}}
	d.list = operator.PlanSetup("ask", operator.KeyInfo{}).Requests[int]()
	d.list.Set(restored)
	d.Requests = New(Options[int, string]{
		Asking: a, Runtime: d.rt, State: d.list, One: d.one,
		Emit:   func(s string) { d.out = append(d.out, fmt.Sprintf("%s@%d", s, d.rt.Time)) },
		Failed: func(v int, _ string, err error) { d.out = append(d.out, fmt.Sprintf("%d failed: %v", v, err)) },
		Wake:   func() { d.mu.Lock(); d.woken++; d.mu.Unlock() },
		Pass: func(e stream.Event) {
			text := "idle"
			if e.Kind == stream.WatermarkEvent {
				text = fmt.Sprintf("w%d", e.Time)
			}
			d.out = append(d.out, text)
		},
	})
	if err := d.Open(); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *desk) response(v int) chan error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.responses[v] == nil {
		d.responses[v] = make(chan error)
	}
	return d.responses[v]
}

func (d *desk) one(ctx context.Context, v int) (string, error) {
	d.mu.Lock()
	d.asked = append(d.asked, v)
	d.pending++
	d.peak = max(d.peak, d.pending)
	d.mu.Unlock()
	defer func() { d.mu.Lock(); d.pending--; d.mu.Unlock() }()
	select {
	case err := <-d.response(v):
		return fmt.Sprint("r", v), err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// do carries out steps: "5" is a record with that value and time, "w5" a watermark, "idle"
// an idle event, "+5" the response for record 5, "-5" its failure. The loop runs after each.
func (d *desk) do(t *testing.T, steps string) {
	t.Helper()
	for _, s := range strings.Fields(steps) {
		var n int
		if s != "idle" {
			if _, err := fmt.Sscan(strings.TrimLeft(s, "w+-"), &n); err != nil {
				t.Fatal(err)
			}
		}
		switch {
		case s == "idle":
			d.Hold(stream.Event{Kind: stream.IdleEvent})
		case s[0] == 'w':
			d.Hold(stream.Event{Kind: stream.WatermarkEvent, Time: int64(n)})
		case s[0] == '+':
			d.response(n) <- nil
		case s[0] == '-':
			d.response(n) <- errors.New("no")
		default:
			d.rt.Time = int64(n)
			d.Receive(n)
		}
		d.look()
	}
}

func (d *desk) look() {
	synctest.Wait()
	for d.Advance() {
	}
	d.rt.Attention.Store(false)
}

// TestOrder: the output for a sequence of records, responses and watermarks, ordered and not.
func TestOrder(t *testing.T) {
	for _, c := range []struct {
		name, steps, ordered, unordered string
	}{
		{"as they come", "1 2 3 +2 +1 +3", "r1@1 r2@2 r3@3", "r2@2 r1@1 r3@3"},
		{"not across a watermark", "1 w1 2 +2 +1", "r1@1 w1 r2@2", "r1@1 w1 r2@2"},
		{"within it", "1 2 w2 3 4 +4 +2 +3 +1", "r1@1 r2@2 w2 r3@3 r4@4", "r2@2 r1@1 w2 r3@3 r4@4"},
		{"behind it too", "1 w1 2 3 +1 +3 +2", "r1@1 w1 r2@2 r3@3", "r1@1 w1 r3@3 r2@2"},
		{"no open request", "w1 idle w2 1 +1 w3", "w1 idle w2 r1@1 w3", "w1 idle w2 r1@1 w3"},
		{"adjacent watermarks are combined", "1 w1 w2 idle w3 +1", "r1@1 w2 idle w3", "r1@1 w2 idle w3"},
		{"a failure", "1 2 -2 +1", "r1@1 2 failed: no", "2 failed: no r1@1"},
	} {
		for _, ordered := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				d := newDesk(t, operator.Asking{Ordered: ordered, Capacity: 10, Attempts: 1})
				d.do(t, c.steps)
				want := c.unordered
				if ordered {
					want = c.ordered
				}
				if got := strings.Join(d.out, " "); got != want {
					t.Errorf("%s, ordered %v:\n got %s\nwant %s", c.name, ordered, got, want)
				}
				if d.Pending() {
					t.Errorf("%s: the queue is not empty", c.name)
				}
				if err := d.Close(); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// TestSplitStays: results that are emitted between two records of a source's batch don't
// change Runtime.Split, which the source sets once for the batch.
func TestSplitStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, operator.Asking{Capacity: 2, Attempts: 1})
		d.rt.Split = 1
		d.do(t, "1")
		d.rt.Split = 2
		if d.do(t, "2 +2 +1"); d.rt.Split != 2 || len(d.out) != 2 {
			t.Errorf("the next records are of split %d, want 2; out %q", d.rt.Split, d.out)
		}
	})
}

// TestPosition: a failed record is reported with the position from when it arrived,
// although the source has read on.
func TestPosition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, operator.Asking{Capacity: 2, Attempts: 1})
		d.o.Position = func() string { return fmt.Sprint("line ", d.rt.Time) }
		d.o.Failed = func(v int, position string, _ error) { d.out = append(d.out, fmt.Sprint(v, " of ", position)) }
		if d.do(t, "1 2 -1 +2"); strings.Join(d.out, " ") != "1 of line 1 r2@2" {
			t.Errorf("%q", d.out)
		}
	})
}

// TestCapacity: there are never more open requests than the capacity, however many records
// there are. When the capacity is reached, the loop's Attention is raised.
func TestCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, operator.Asking{Capacity: 2, Attempts: 1})
		d.Receive(1)
		if !d.Room() || d.rt.Attention.Load() {
			t.Error("no room for a second record")
		}
		d.Receive(2)
		if d.Room() || !d.rt.Attention.Load() {
			t.Error("room for a third record")
		}
		d.do(t, "3 w3 4 +1 +2 +3 +4")
		if d.peak != 2 || d.Pending() || len(d.out) != 5 {
			t.Errorf("%d concurrently, out %q", d.peak, d.out)
		}
		if d.woken == 0 {
			t.Error("Wake was not called")
		}
	})
}

// TestRetries: failed requests are repeated with growing pauses, within the timeout.
func TestRetries(t *testing.T) {
	for _, c := range []struct {
		ask  operator.Asking
		want string
		n    int
		took time.Duration
	}{
		{operator.Asking{Capacity: 1, Attempts: 1}, "1 failed: no", 1, 0},
		{operator.Asking{Capacity: 1, Attempts: 4, Backoff: time.Second, MaxBackoff: 2 * time.Second}, "1 failed: after 4 attempts: no", 4, 5 * time.Second},
		{operator.Asking{Capacity: 1, Attempts: 9, Backoff: time.Second, MaxBackoff: time.Hour, Timeout: 10 * time.Second}, "1 failed: after 4 attempts: the request took longer than 10s: no", 4, 10 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDesk(t, c.ask)
			d.o.One = func(context.Context, int) (string, error) {
				d.asked = append(d.asked, 1)
				return "", errors.New("no")
			}
			begun := time.Now()
			d.Receive(1)
			d.asking.Wait()
			d.look()
			if got := strings.Join(d.out, " "); got != c.want || len(d.asked) != c.n || time.Since(begun) != c.took {
				t.Errorf("%q after %d requests and %v, want %q, %d and %v", got, len(d.asked), time.Since(begun), c.want, c.n, c.took)
			}
		})
	}
}

// TestTimeoutAndPanic: a request that hangs or panics has failed.
func TestTimeoutAndPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, operator.Asking{Capacity: 1, Attempts: 3, Timeout: time.Second})
		d.Receive(1)
		d.asking.Wait()
		d.look()
		d.o.One = nil
		d.o.Many = func(_ context.Context, v int) ([]string, error) {
			if v == 3 {
				panic("three")
			}
			return []string{"a", "b"}, nil
		}
		d.o.Attempts = 1
		d.do(t, "2 3")
		want := "1 failed: the request took longer than 1s: context deadline exceeded a@2 b@2 3 failed: panic: three"
		if got := strings.Join(d.out, " "); got != want {
			t.Errorf("got %s\nwant %s", got, want)
		}
	})
}

// TestFallback checks that a value counts if the function returns it within the grace period.
func TestFallback(t *testing.T) {
	for delay, want := range map[time.Duration]string{
		0:               "fallback@1",
		gracePeriod - 1: "fallback@1",
		gracePeriod + 1: "1 failed: the request took longer than 1m0s: context deadline exceeded",
	} {
		synctest.Test(t, func(t *testing.T) {
			d := newDesk(t, operator.Asking{Capacity: 1, Attempts: 2, Timeout: time.Minute})
			d.o.One = func(ctx context.Context, _ int) (string, error) {
				<-ctx.Done()
				<-time.After(delay)
				return "fallback", nil
			}
			d.do(t, "1")
			d.asking.Wait()
			d.look()
			if got := strings.Join(d.out, " "); got != want {
				t.Errorf("%v after the timeout: got %q, want %q", delay, got, want)
			}
		})
	}
}

// TestNoFallbackAtClose checks that a call which the end of the attempt cuts off has no result,
// because the next attempt repeats it.
func TestNoFallbackAtClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, operator.Asking{Capacity: 1, Attempts: 1})
		d.o.One = func(ctx context.Context, _ int) (string, error) { <-ctx.Done(); return "fallback", nil }
		d.do(t, "1")
		err := d.Close()
		if d.look(); err != nil || len(d.out) > 0 {
			t.Errorf("results %q, error %v", d.out, err)
		}
	})
}

// TestTimeoutOfDeafCall: a call that ignores its context is abandoned and frees its slot.
// Its late response changes nothing, and Close does not wait for it for ever.
func TestTimeoutOfDeafCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, operator.Asking{Capacity: 1, Attempts: 2, Ordered: true, Timeout: time.Second})
		d.o.One = func(_ context.Context, v int) (string, error) { return fmt.Sprint("r", v), <-d.response(v) }
		d.do(t, "1")
		<-time.After(time.Second + gracePeriod)
		d.look()
		want := "1 failed: the request took longer than 1s: context deadline exceeded"
		if got := strings.Join(d.out, " "); got != want || !d.Room() {
			t.Fatalf("at the timeout: %q, room %t; want %q and room", got, d.Room(), want)
		}
		d.do(t, "2 +1 +2 3")
		if got := strings.Join(d.out, " "); got != want+" r2@2" {
			t.Errorf("after the late response: %q", got)
		}
		if err := d.Close(); err == nil {
			t.Error("Close does not report the call that still runs")
		}
		d.response(3) <- nil
	})
}

// TestSnapshot: after a restore the requests of all queued records are repeated, and no
// others.
func TestSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, operator.Asking{Capacity: 2, Ordered: true, Attempts: 1})
		d.do(t, "1 2 w2 3 +2")
		if err := d.Snapshot(1); err != nil {
			t.Fatal(err)
		}
		kept := d.list.Get()
		if want := []operator.Request[int]{{Record: 1, Time: 1}, {Record: 2, Time: 2}, {Record: 3, Time: 3}}; !slices.Equal(kept, want) {
			t.Fatalf("%v, want %v", kept, want)
		}
		d.do(t, "+1 +3")
		if len(d.out) != 4 {
			t.Errorf("after the snapshot: %q", d.out)
		}
		e := newDesk(t, operator.Asking{Capacity: 2, Ordered: true, Attempts: 1}, kept...)
		e.do(t, "4 w4 +1 +2 +3 +4")
		if got := strings.Join(e.out, " "); got != "r1@1 r2@2 r3@3 r4@4 w4" {
			t.Errorf("after the restore: %s", got)
		}
	})
}

// TestClose: Close cancels open requests, and their results are dropped.
func TestClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDesk(t, operator.Asking{Capacity: 2, Attempts: 5, Backoff: time.Hour})
		d.do(t, "1 2 -1")
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		d.look()
		if len(d.out) != 0 {
			t.Errorf("%q", d.out)
		}
	})
}

// TestRandom: each record has its result emitted once, on the same side of each watermark
// as the record.
func TestRandom(t *testing.T) {
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			d := newDesk(t, operator.Asking{Capacity: 1 + r.IntN(8), Ordered: seed%2 == 0, Attempts: 1})
			open, side, mark := map[int]bool{}, map[int]int{}, 0
			for n := 1; n <= 200 || len(open) > 0; n++ {
				switch d.mu.Lock(); {
				case n <= 200 && r.IntN(10) == 0:
					d.mu.Unlock()
					d.do(t, fmt.Sprint("w", n))
					mark = n
				case n <= 200 && r.IntN(2) == 0:
					d.mu.Unlock()
					d.do(t, fmt.Sprint(n))
					open[n], side[n] = true, mark
				default:
					asked := slices.DeleteFunc(slices.Clone(d.asked), func(v int) bool { return !open[v] })
					d.mu.Unlock()
					if len(asked) > 0 {
						v := asked[r.IntN(len(asked))]
						d.do(t, fmt.Sprint("+", v))
						delete(open, v)
					}
				}
			}
			last, passed := 0, 0
			for _, s := range d.out {
				var v int
				if _, err := fmt.Sscanf(s, "w%d", &v); err == nil {
					passed = v
					continue
				}
				if _, err := fmt.Sscanf(s, "r%d@", &v); err != nil {
					t.Fatal(err)
				}
				// Adjacent watermarks are combined to the latest.
				if before, ok := side[v]; !ok || before > passed || v < passed {
					t.Fatalf("seed %d: the result of %d, which came behind watermark %d, left behind %d: %q", seed, v, before, passed, d.out)
				}
				if delete(side, v); seed%2 == 0 && v < last {
					t.Fatalf("seed %d: %d after %d", seed, v, last)
				}
				last = v
			}
			if len(side) != 0 || d.Pending() {
				t.Errorf("seed %d: left %v", seed, slices.Collect(maps.Keys(side)))
			}
		})
	}
}

// TestRandomRestores: with a failure and a restore after every step, each result is still
// emitted once. It is in order if Ordered is set, and never behind a watermark that would
// make it late.
func TestRandomRestores(t *testing.T) {
	for seed := range uint64(60) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 2))
			ask := operator.Asking{Capacity: 1 + r.IntN(8), Ordered: seed%2 == 0, Attempts: 1}
			d := newDesk(t, ask)
			open, mark, told := map[int]bool{}, 0, 0
			last := 0
			for n := 1; n <= 80 || len(open) > 0; n++ {
				switch waiting := d.waiting(); {
				case n <= 80 && r.IntN(10) == 0:
					d.do(t, fmt.Sprint("w", n))
					mark = n
				case n <= 80 && r.IntN(2) == 0 && d.Room():
					d.do(t, fmt.Sprint(n))
					open[n] = true
				case len(waiting) > 0:
					d.do(t, fmt.Sprint("+", waiting[r.IntN(len(waiting))]))
				}
				for _, s := range d.out {
					var v int
					if _, err := fmt.Sscanf(s, "w%d", &v); err == nil {
						told = max(told, v)
						continue
					}
					if _, err := fmt.Sscanf(s, "r%d@", &v); err != nil {
						t.Fatal(err)
					}
					if !open[v] || v < told {
						t.Fatalf("seed %d: the result of %d left twice (%t) or behind watermark %d", seed, v, !open[v], told)
					}
					if delete(open, v); ask.Ordered && v < last {
						t.Fatalf("seed %d: %d after %d", seed, v, last)
					}
					last = v
				}
				if err := d.Snapshot(1); err != nil {
					t.Fatal(err)
				}
				kept := slices.Clone(d.list.Get())
				if err := d.Close(); err != nil {
					t.Fatal(err)
				}
				d = newDesk(t, ask, kept...)
				synctest.Wait()
				if mark > 0 { // after a restore the operator before this one sends its watermark again
					d.do(t, fmt.Sprint("w", mark))
				}
			}
			if err := d.Close(); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// waiting returns the records with open requests, in order.
func (d *desk) waiting() []int {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := slices.Clone(d.asked)
	slices.Sort(all)
	return all
}
