package network

import (
	"net"
	"time"
)

// lostAfter is how long a host may be unreachable before pending calls fail. The default of the
// kernel, if sent bytes are not acknowledged, is a quarter of an hour.
const lostAfter = 30 * time.Second

// KeepAlive makes connections of d fail when their host has been unreachable for 30 s. A call that
// waits for a response, or for buffer space, then returns an error and can be retried. Outside
// Linux, the kernel's own timeout applies while sent bytes are unacknowledged.
func KeepAlive(d *net.Dialer) {
	d.KeepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: lostAfter / 3, Interval: lostAfter / 6, Count: 4}
	d.Control = boundSilence
}
