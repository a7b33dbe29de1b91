package loop

import (
	"runtime"
	"sync"
	"time"
)

// watchdogTicks is the number of ticks into which a Watchdog divides its timeout.
const watchdogTicks = 5

// Watchdog is a timeout for the progress of another process or of a device. It counts ticks, each
// of which begins when the previous one was handled. So a pause of this process counts as one tick,
// however long it is, and the messages that have arrived meanwhile are read in time. It is safe for
// concurrent use.
type Watchdog struct {
	tick   time.Duration
	expire func()

	mu    sync.Mutex
	timer *time.Timer
	reset time.Time // of the last Reset
	left  int       // ticks until it expires; 0 once it has expired or was stopped
}

// NewWatchdog calls expire once, in its own goroutine, when Reset has not been called for timeout.
func NewWatchdog(timeout time.Duration, expire func()) *Watchdog {
	w := &Watchdog{tick: timeout / watchdogTicks, expire: expire, left: watchdogTicks}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(w.tick, w.ticked)
	return w
}

func (w *Watchdog) ticked() {
	// A timer's goroutine is scheduled ahead of others. In a busy process, the tick must wait for
	// its turn like the goroutine that would call Reset.
	runtime.Gosched()
	w.mu.Lock()
	if time.Since(w.reset) < w.tick { // Reset has overtaken this tick, and has set the timer
		w.mu.Unlock()
		return
	}
	expired := w.left == 1
	w.left = max(0, w.left-1)
	if w.left > 0 {
		w.timer.Reset(w.tick)
	}
	w.mu.Unlock()
	if expired {
		w.expire()
	}
}

// Reset starts the timeout again, unless the watchdog has expired or was stopped.
func (w *Watchdog) Reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.left > 0 {
		w.left, w.reset = watchdogTicks, time.Now()
		w.timer.Reset(w.tick)
	}
}

// Stop cancels the timeout. It does not wait for a call of expire that has begun.
func (w *Watchdog) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.left = 0
	w.timer.Stop()
}
