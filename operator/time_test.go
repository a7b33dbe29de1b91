package operator

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestEventMillis: within its range, EventMillis is UnixMilli, also before 1970 and with a reading of the
// monotonic clock.
func TestEventMillis(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 10_000 {
		seconds := r.Int64N(1<<(1+r.IntN(52))) * []int64{-1, 1}[r.IntN(2)]
		for _, at := range []time.Time{time.Unix(seconds, r.Int64N(1e9)), time.Now().Add(time.Duration(seconds))} {
			if got := EventMillis(at); got != at.UnixMilli() {
				t.Fatalf("%v is %d ms, want %d", at, got, at.UnixMilli())
			}
		}
	}
}
