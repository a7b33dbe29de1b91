//go:build !linux

package network

import "syscall"

// boundSilence does nothing: if sent bytes are not acknowledged, the kernel's timeout applies.
func boundSilence(_, _ string, _ syscall.RawConn) error { return nil }
