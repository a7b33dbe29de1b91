package host

import (
	"os"
	"strings"
	"sync"
)

// ID returns an identifier of this host since its last boot: its name and the kernel's boot id.
var ID = sync.OnceValue(func() string {
	name, err := os.Hostname()
	if err != nil {
		name = "localhost"
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil { // not Linux: use only the name
		return name
	}
	return name + "/" + strings.TrimSpace(string(boot))
})
