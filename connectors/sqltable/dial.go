package sqltable

import (
	"context"
	"net"

	"github.com/weirstream/weir/internal/base/network"
)

// Dial connects to a server with keepalives, so that a statement fails within 30 s after the
// server's host is lost. Implementations of Database pass it to their drivers.
func Dial(ctx context.Context, kind, address string) (net.Conn, error) {
	var d net.Dialer
	network.KeepAlive(&d)
	return d.DialContext(ctx, kind, address)
}
