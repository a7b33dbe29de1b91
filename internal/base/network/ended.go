package network

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"time"
)

const (
	// endedPause is the pause between two dial attempts.
	endedPause = 50 * time.Millisecond
	// endedDial is the timeout of one dial attempt.
	endedDial = 2 * time.Second
)

// Ended waits for the process that listens at address to exit, which shows in its host refusing
// connections. It returns true in that case, and false when ctx is done.
func Ended(ctx context.Context, address string) bool {
	dialer := net.Dialer{Timeout: endedDial}
	return ended(ctx, func() (net.Conn, error) { return dialer.DialContext(ctx, "tcp", address) })
}

// ended keeps a connection to a process open. It returns true when the connection has broken and
// new ones are refused, and false when ctx is done. A refusal counts only after a successful dial,
// because the address may not be reachable from this host at all.
func ended(ctx context.Context, dial func() (net.Conn, error)) bool {
	for reached := false; ctx.Err() == nil; {
		c, err := dial()
		if reached && errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		if err == nil {
			reached = true
			stop := context.AfterFunc(ctx, func() { c.Close() })
			_, _ = io.Copy(io.Discard, c) // the server closes an idle connection only after minutes
			stop()
			c.Close()
		}
		select {
		case <-time.After(endedPause):
		case <-ctx.Done():
		}
	}
	return false
}
