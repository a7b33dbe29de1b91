package main

import (
	"context"
	"log/slog"
	"net"
	"os"
	"strconv"
	"time"
)

// notifySystemd reports to systemd as sd_notify(3) describes, if this process is a service of Type=notify. ping returns
// when the daemon's loop has answered. Call it before the first worker starts, and call wait after ctx is done.
func notifySystemd(ctx context.Context, log *slog.Logger, ping func(context.Context) error) (wait func()) {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return func() {}
	}
	usec, _ := strconv.ParseInt(os.Getenv("WATCHDOG_USEC"), 10, 64) // not set: there is no watchdog
	for _, name := range []string{"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"} {
		os.Unsetenv(name) // workers would inherit them
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		reportHealth(ctx, time.Duration(usec)*time.Microsecond, ping, func(state string) {
			// A new connection each time: systemd may have been executed anew since the last.
			conn, err := net.Dial("unixgram", socket)
			if err == nil {
				_, err = conn.Write([]byte(state))
				conn.Close()
			}
			if err != nil {
				log.Warn("systemd can't be notified, and may restart this process", "state", state, "cause", err)
			}
		})
	}()
	return func() { <-done }
}

// reportHealth sends the states of a daemon until ctx is done. They depend on ping alone, and not on a leader or the
// storage folder: a restart would bring back neither, and would end the workers of a TaskManager.
func reportHealth(ctx context.Context, watchdog time.Duration, ping func(context.Context) error, send func(state string)) {
	defer send("STOPPING=1")
	due := time.Tick(watchdog / 4) // nil without a watchdog
	for state := "READY=1"; ; {
		if ping(ctx) == nil {
			send(state)
			state = "WATCHDOG=1"
		}
		select {
		case <-due:
		case <-ctx.Done():
			return
		}
	}
}
