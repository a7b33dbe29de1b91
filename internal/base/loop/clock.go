package loop

import (
	"context"
	"time"
)

// Clock is the time source of a loop.
type Clock interface {
	Now() time.Time
	// AfterFunc calls f in its own goroutine after d. stop returns false if f has already been
	// called. Neither AfterFunc nor stop may wait for f, because the loop calls both while it holds
	// the mutex that f takes.
	AfterFunc(d time.Duration, f func()) (stop func() bool)
}

// system is the Clock of package time, which is virtual inside testing/synctest.
type system struct{}

func (system) Now() time.Time { return time.Now() }

func (system) AfterFunc(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop }

// meterWindow is the period over which saturation is measured. It is long enough to smooth out a
// burst, and short enough to reveal a stuck loop before the heartbeat timeout (5 s).
const meterWindow = 4 * time.Second

// meter measures the fraction of time in which the owner is busy. It is guarded by the loop's
// mutex.
type meter struct {
	start  time.Time     // start of the current window
	busy   time.Duration // busy time in the current window, excluding the running busy period
	since  time.Time     // start of the running busy period; zero while idle
	last   float64       // saturation of the previous window, from 0 to 1
	closed bool          // a window has been completed
}

// roll closes the window when it is over.
func (m *meter) roll(now time.Time) {
	total := now.Sub(m.start)
	if total < meterWindow {
		return
	}
	m.last, m.closed = m.part(now, total), true
	m.start, m.busy = now, 0
	if !m.since.IsZero() {
		m.since = now
	}
}

func (m *meter) part(now time.Time, total time.Duration) float64 {
	busy := m.busy
	if !m.since.IsZero() {
		busy += now.Sub(m.since)
	}
	if total <= 0 {
		return 0
	}
	return float64(busy) / float64(total)
}

// setBusy and setIdle record that the owner has become busy or idle.
func (m *meter) setBusy(now time.Time) {
	m.roll(now)
	m.since = now
}

func (m *meter) setIdle(now time.Time) {
	m.roll(now)
	if !m.since.IsZero() {
		m.busy += now.Sub(m.since)
	}
	m.since = time.Time{}
}

// read returns the saturation of the last complete window or, before the first is complete, of the
// time so far.
func (m *meter) read(now time.Time) float64 {
	m.roll(now)
	if m.closed {
		return m.last
	}
	return m.part(now, now.Sub(m.start))
}

// Pause waits for d, or until ctx is done. It is meant for functions passed to Go; an event handler
// must never wait.
func Pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
