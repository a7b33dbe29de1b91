package host

import (
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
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

// TestPaceFollowsHeap checks that a heap that has become large may only double.
func TestPaceFollowsHeap(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(defaultPercent))
	await := func(what string, ok func(percent uint64) bool) {
		s := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		for range 10_000 {
			runtime.GC()
			if metrics.Read(s); ok(s[0].Value.Uint64()) {
				return
			}
		}
		t.Fatalf("%s heap has %d percent", what, s[0].Value.Uint64())
	}
	pace(defaultPercent)
	await("a small", func(percent uint64) bool { return percent > defaultPercent })
	large := make([]byte, 2*maxHeadroom)
	await("a large", func(percent uint64) bool { return percent == defaultPercent })
	runtime.KeepAlive(large)
}
