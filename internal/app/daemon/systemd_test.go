package daemon

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// TestReportHealth checks that the watchdog messages stop when the daemon's event loop hangs, here
// after 12 s.
func TestReportHealth(t *testing.T) {
	for watchdog, want := range map[time.Duration]string{
		0:                "0s READY=1, 1m1s STOPPING=1, ",
		20 * time.Second: "0s READY=1, 5s WATCHDOG=1, 10s WATCHDOG=1, 1m1s STOPPING=1, ",
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 61*time.Second)
			defer cancel()
			began, got := time.Now(), ""
			reportHealth(ctx, watchdog, 0, func(ctx context.Context) error {
				if time.Since(began) > 12*time.Second {
					<-ctx.Done()
				}
				return ctx.Err()
			}, func(state string) { got += fmt.Sprintf("%v %s, ", time.Since(began), state) })
			if got != want {
				t.Errorf("with a watchdog of %v: %s\nwant %s", watchdog, got, want)
			}
		})
	}
}

// TestStopAsksForDrainTime checks that systemd is asked to wait for the drain and the stop after it.
func TestStopAsksForDrainTime(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var got string
	reportHealth(ctx, 0, 2*time.Minute, context.Context.Err, func(state string) { got += state })
	if want := "STOPPING=1\nEXTEND_TIMEOUT_USEC=150000000"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
