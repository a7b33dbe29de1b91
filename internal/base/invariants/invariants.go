package invariants

import "fmt"

// Check panics with "weir: BUG: I10: …" if ok is false. The format should contain the values that help to find
// the cause. Arguments are evaluated, and may be allocated, even if ok is true: in code that runs for each
// record put the call under `if Enabled`.
func Check(id string, ok bool, format string, args ...any) {
	if !ok {
		fail(id, format, args...)
	}
}

//go:noinline
func fail(id, format string, args ...any) {
	panic(fmt.Sprintf("weir: BUG: %s: %s", id, fmt.Sprintf(format, args...)))
}
