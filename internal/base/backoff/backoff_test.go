package backoff

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// expect checks the next pauses of b, and that Peek announces each.
func expect(t *testing.T, b *Backoff, pauses ...time.Duration) {
	t.Helper()
	for i, want := range pauses {
		if peeked, got := b.Peek(), b.Next(); peeked != want || got != want {
			t.Fatalf("pause %d: Peek returns %v and Next %v, want %v", i, peeked, got, want)
		}
	}
}

func TestSequence(t *testing.T) {
	for name, c := range map[string]struct {
		b    Backoff
		want []time.Duration
	}{
		"doubles":           {Backoff{Initial: 10, Max: 50}, []time.Duration{10, 20, 40, 50, 50}},
		"multiplier":        {Backoff{Initial: 10, Max: 40, Multiplier: 1.5}, []time.Duration{10, 15, 22, 33, 40, 40}},
		"max below initial": {Backoff{Initial: 10}, []time.Duration{10, 10, 10}},
		"no pause":          {Backoff{Max: 50}, []time.Duration{0, 0, 0}},
		"overflow":          {Backoff{Initial: 1 << 62, Max: math.MaxInt64}, []time.Duration{1 << 62, math.MaxInt64, math.MaxInt64}},
	} {
		t.Run(name, func(t *testing.T) {
			expect(t, &c.b, c.want...)
			c.b.Reset()
			expect(t, &c.b, c.want...)
		})
	}
}

func TestRaise(t *testing.T) {
	b := &Backoff{Initial: 10, Max: 100}
	b.Raise(30)
	expect(t, b, 30)
	b.Raise(40) // less than the next pause
	expect(t, b, 60)
	b.Raise(500)
	expect(t, b, 500, 100)
}

func TestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped := errors.New("stopped")
		ctx, cancel := context.WithTimeoutCause(t.Context(), 7*time.Second, stopped)
		defer cancel()
		b := Backoff{Initial: time.Second, Max: 3 * time.Second}
		for i, want := range []struct {
			took time.Duration
			err  error
		}{{time.Second, nil}, {2 * time.Second, nil}, {3 * time.Second, nil}, {time.Second, stopped}, {0, stopped}} {
			start := time.Now()
			err := b.Wait(ctx)
			if took := time.Since(start); took != want.took || !errors.Is(err, want.err) {
				t.Errorf("wait %d returns %v after %v, want %v after %v", i, err, took, want.err, want.took)
			}
		}
	})
}

func TestJitter(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		d := Jitter(time.Second)
		if d < time.Second/2 || d > time.Second {
			t.Fatalf("Jitter(1s) = %v", d)
		}
		seen[d] = true
	}
	if len(seen) == 1 {
		t.Error("Jitter always returns the same duration")
	}
	if d := Jitter(0); d != 0 {
		t.Errorf("Jitter(0) = %v", d)
	}
}
