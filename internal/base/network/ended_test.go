package network

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestEnded checks that a process counts as ended only if its address refuses connections after
// having accepted one.
func TestEnded(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	for name, c := range map[string]struct {
		dials []error // result of each dial; nil is a connection that closes a second later
		want  bool
	}{
		"it ends":                         {[]error{nil, refused}, true},
		"a connection ends, and it lives": {[]error{nil, nil, nil}, false},
		"it was never reached":            {[]error{refused, refused, refused}, false},
		"silence":                         {[]error{nil, errors.New("i/o timeout"), nil}, false},
		"silence, then it ends": {
			[]error{errors.New("i/o timeout"), nil, errors.New("i/o timeout"), refused}, true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				n := 0
				got := ended(ctx, func() (net.Conn, error) {
					if n == len(c.dials) {
						cancel()
						return nil, ctx.Err()
					}
					n++
					if err := c.dials[n-1]; err != nil {
						return nil, err
					}
					here, there := net.Pipe()
					time.AfterFunc(time.Second, func() { there.Close() })
					return here, nil
				})
				if got != c.want || n != len(c.dials) {
					t.Errorf("ended: %v after %d tries, want %v after %d", got, n, c.want, len(c.dials))
				}
			})
		})
	}
}
