package host

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// maxHeadroom is how much a small heap may grow between two collections. With Go's 4 MiB, a
	// fast job with little state spends a tenth of its time in them.
	maxHeadroom = 32 << 20
	// headroomsOfLimit divides the memory limit, so that small workers get less.
	headroomsOfLimit = 32
	// goMinHeap is the smallest heap that Go collects at the default percentage.
	goMinHeap      = 4 << 20
	defaultPercent = 100
)

// PaceCollector makes the garbage collector run less often while the live heap is small. It does
// nothing if GOGC is set, and stops if the program calls debug.SetGCPercent.
func PaceCollector() {
	if os.Getenv("GOGC") == "" {
		pace(defaultPercent)
	}
}

// pace sets the collector's percentage if that is still last, and runs again after the next collection.
func pace(last uint64) {
	s := []metrics.Sample{{Name: "/gc/gogc:percent"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(s)
	if s[0].Value.Uint64() != last {
		return
	}
	percent := gcPercent(s[1].Value.Uint64(), s[2].Value.Uint64())
	if percent != last {
		debug.SetGCPercent(int(percent))
	}
	runtime.AddCleanup(new(*byte), pace, percent) // an object without pointers might share its block
}

// gcPercent returns the percentage for a live heap and a memory limit. It is a multiple of 100,
// because each change stops the world.
func gcPercent(live, limit uint64) uint64 {
	headroom := min(maxHeadroom, limit/headroomsOfLimit)
	return defaultPercent * max(1, headroom/max(live, goMinHeap))
}
