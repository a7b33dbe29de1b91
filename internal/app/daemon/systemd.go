package daemon

import (
	"context"
	"log/slog"
	"net"
	"os"
	"strconv"
	"time"
)

// notifySystemd reports the daemon's state to systemd (see sd_notify(3)) if the process runs as a
// service of Type=notify. ping must block until the daemon's event loop responds. drain is how long
// the daemon may keep working after ctx is done.
//
// Call notifySystemd before the first worker starts, because notifySystemd removes systemd's
// variables from the environment that workers inherit. Call the returned function after ctx is
// done.
func notifySystemd(
	ctx context.Context, log *slog.Logger, ping func(context.Context) error, drain time.Duration,
) (wait func()) {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return func() {}
	}
	usec, _ := strconv.ParseInt(os.Getenv("WATCHDOG_USEC"), 10, 64) // 0 if there is no watchdog
	for _, name := range []string{"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"} {
		os.Unsetenv(name) // workers must not inherit them
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		reportHealth(ctx, time.Duration(usec)*time.Microsecond, drain, ping, func(state string) {
			// Dial for each message, because systemd may have re-executed itself in between.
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

// stopTime is how long systemd waits for a daemon after its drain, as TimeoutStopSec of the units.
const stopTime = 30 * time.Second

// reportHealth sends READY=1, then WATCHDOG=1 periodically, and STOPPING=1 when ctx is done. With
// that it asks for the time of the drain, so TimeoutStopSec need not follow the setting. systemd
// turns the watchdog off during a stop.
//
// The daemon counts as healthy whenever ping succeeds, even if the leader or the storage folder is
// unreachable. A restart by systemd would fix neither problem, and would kill a TaskManager's
// workers.
func reportHealth(
	ctx context.Context, watchdog, drain time.Duration, ping func(context.Context) error, send func(state string),
) {
	stopping := "STOPPING=1"
	if drain > 0 {
		stopping += "\nEXTEND_TIMEOUT_USEC=" + strconv.FormatInt((drain+stopTime).Microseconds(), 10)
	}
	defer send(stopping)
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
