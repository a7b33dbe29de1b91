//go:build !amd64 && !arm64

package host

// Prefetch does nothing on this architecture.
func Prefetch(*[64]uintptr, int) {}
