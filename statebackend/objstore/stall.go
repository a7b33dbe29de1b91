package objstore

import (
	"sync"
	"sync/atomic"
	"time"
)

// sharedCalls watches the calls of this process in the folders that OpenShared has opened. Requests to
// object stores need no watch, because they have deadlines.
var sharedCalls callWatch

// Stalled returns a lower bound of the time for which a call has hung in a folder that OpenShared has
// opened. It must be called periodically, because it measures from one of its earlier calls. A slow
// transfer consists of many calls, so it does not count.
func Stalled(now time.Time) time.Duration { return sharedCalls.stalled(now) }

// maxWatchedSync is the size of the largest file whose fsync is watched. The kernel may transfer a whole
// file in that one call, and does not show its progress.
const maxWatchedSync = 1 << 20

// callWatch finds a call that does not return, at the cost of two atomic additions for each call.
// Calls are counted in two generations. A new generation begins when the previous one has no calls
// left, so those that it still has are older than the current generation. A nil callWatch watches
// nothing.
type callWatch struct {
	current atomic.Uint32 // index into running
	running [2]atomic.Int64

	mu    sync.Mutex
	began time.Time // of the current generation
}

// begin counts a call, and returns the argument for end.
func (w *callWatch) begin() (generation uint32) {
	if w != nil {
		generation = w.current.Load()
		w.running[generation].Add(1)
	}
	return generation
}

func (w *callWatch) end(generation uint32) {
	if w != nil {
		w.running[generation].Add(-1)
	}
}

func (w *callWatch) stalled(now time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if previous := 1 - w.current.Load(); w.running[previous].Load() == 0 {
		w.current.Store(previous)
		w.began = now
	}
	return now.Sub(w.began)
}
