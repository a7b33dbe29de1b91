package host_test

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"unsafe"

	"github.com/weirstream/weir/internal/base/host"
)

// The kernel has marked the memory of a large slice: its smaps have the flag hg.
func TestUse(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip("the kernel does not support huge pages on request: ", err)
	}
	s := host.HugePages(make([]uint64, 1<<20))
	host.HugePages([]string{})
	b, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	at := uint64(uintptr(unsafe.Pointer(&s[1<<19])))
	inside := false
	for line := range strings.Lines(string(b)) {
		var from, to uint64
		if n, _ := fmt.Sscanf(line, "%x-%x ", &from, &to); n == 2 {
			inside = from <= at && at < to
		}
		if flags, ok := strings.CutPrefix(line, "VmFlags:"); ok && inside {
			if !strings.Contains(flags, " hg") {
				t.Errorf("the memory of the slice has the flags%s", flags)
			}
			runtime.KeepAlive(s)
			return
		}
	}
	t.Errorf("smaps do not contain the address %x", at)
}
