package loop

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestWatchdog checks that a watchdog expires one timeout after the last Reset, even if that
// coincides with a tick, and that a stopped one never does.
func TestWatchdog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = watchdogTicks * time.Second
		stopped := NewWatchdog(timeout, func() { t.Error("a stopped watchdog has expired") })
		stopped.Stop()
		stopped.Reset()
		for range 20 {
			expired := make(chan struct{})
			w := NewWatchdog(timeout, func() { close(expired) })
			<-time.After(timeout - time.Second)
			w.Reset()
			reset := time.Now()
			<-expired
			if d := time.Since(reset); d != timeout {
				t.Errorf("expired after %v, want %v", d, timeout)
			}
		}
	})
}
