//go:build amd64 || arm64

package host

// Prefetch begins to load the cache lines at the first n addresses, and does not wait for them. An address
// may be anything. Ordinary loads would keep the CPU from running ahead of the oldest of them.
//
//go:noescape
func Prefetch(lines *[64]uintptr, n int)
