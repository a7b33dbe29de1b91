package host

import (
	"math"
	"testing"
)

func TestGCPercent(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct{ live, limit, want uint64 }{
		{0, math.MaxInt64, 800},
		{10 * mib, math.MaxInt64, 300},
		{20 * mib, math.MaxInt64, 100},
		{4096 * mib, math.MaxInt64, 100},
		{2 * mib, 256 * mib, 200},
		{2 * mib, 32 * mib, 100},
	} {
		if got := gcPercent(c.live, c.limit); got != c.want {
			t.Errorf("%d bytes of %d: %d percent, want %d", c.live, c.limit, got, c.want)
		}
	}
}
