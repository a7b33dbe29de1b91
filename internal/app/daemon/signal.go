package daemon

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// SignalContext returns a context that is cancelled by SIGTERM or Ctrl-C. A second signal
// terminates the process immediately.
func SignalContext(ctx context.Context) (context.Context, context.CancelFunc) {
	signalled, unregister := signal.NotifyContext(ctx, syscall.SIGTERM, os.Interrupt)
	ctx, cancel := context.WithCancelCause(ctx)
	// The handler is removed before anything reacts to the first signal, or it would swallow the second.
	stop := func() {
		unregister()
		cancel(context.Cause(signalled))
	}
	context.AfterFunc(signalled, stop)
	return ctx, stop
}

// stopCause returns the name of the signal that cancelled ctx, or else the cause of ctx.
func stopCause(ctx context.Context) string {
	cause := context.Cause(ctx)
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		if cause != nil && cause.Error() == s.String()+" signal received" { // the cause that signal.NotifyContext sets
			return unix.SignalName(s)
		}
	}
	return fmt.Sprint(cause)
}
