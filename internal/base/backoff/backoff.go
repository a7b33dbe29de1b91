// Package backoff computes exponentially growing pauses between retries or polls, and waits for
// them. The caller decides which errors it retries, and for how long.
//
// Only Wait and Sleep use the clock, and only Jitter is random. A pure core may therefore hold a
// Backoff, and add the result of Next to the time that it is given.
package backoff

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"
)

// Backoff is a sequence of pauses that grows from Initial to Max. It is not safe for concurrent use.
type Backoff struct {
	// Initial is the first pause, and Max is the limit of growth. If Max is less than Initial, the
	// pauses do not grow.
	Initial, Max time.Duration
	// Multiplier is the ratio of a pause to the previous one. Zero means 2.
	Multiplier float64

	next time.Duration // the next pause, unless it is less than Initial
}

// Peek returns the next pause without advancing the sequence.
func (b *Backoff) Peek() time.Duration { return max(b.next, b.Initial) }

// Next returns the next pause and advances the sequence.
func (b *Backoff) Next() time.Duration {
	pause := b.Peek()
	b.next = b.Max
	// The product is compared as a float, because it may overflow a Duration.
	if grown := float64(pause) * cmp.Or(b.Multiplier, 2); grown < float64(b.Max) {
		b.next = time.Duration(grown)
	}
	return pause
}

// Wait sleeps for the next pause and advances the sequence. It returns the same errors as Sleep.
func (b *Backoff) Wait(ctx context.Context) error { return Sleep(ctx, b.Next()) }

// Reset restarts the sequence at Initial.
func (b *Backoff) Reset() { b.next = 0 }

// Raise makes the next pause at least d, even if d exceeds Max, for example because a server has
// sent Retry-After. Later pauses grow from there, and are again limited by Max.
func (b *Backoff) Raise(d time.Duration) { b.next = max(b.next, d) }

// Sleep waits for d and returns nil. If ctx is done first, it returns context.Cause(ctx).
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Jitter returns a random duration between d/2 and d, so that callers that have failed together do
// not retry together.
func Jitter(d time.Duration) time.Duration {
	if d/2 <= 0 {
		return d
	}
	return d/2 + rand.N(d/2)
}
