package host_test

import (
	"testing"
	"unsafe"

	"github.com/weirstream/weir/internal/base/host"
)

// Prefetch reads no more addresses than it is given, accepts any, and changes nothing.
func TestPrefetch(t *testing.T) {
	x := uint64(7)
	lines := [64]uintptr{uintptr(unsafe.Pointer(&x)), 0, ^uintptr(0), 1 << 47}
	was := lines
	for n := range len(lines) + 1 {
		host.Prefetch(&lines, n)
	}
	if lines != was || x != 7 {
		t.Errorf("%v, %d", lines, x)
	}
}
