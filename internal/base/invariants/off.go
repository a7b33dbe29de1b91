//go:build !race && !weirinvariants

package invariants

// Enabled reports whether expensive checks are compiled in.
const Enabled = false

// Owned is embedded by types that one goroutine owns. It has no size here. Embed it first, because an empty
// field at the end adds a word.
type Owned struct{}

// Touch does nothing here; see on.go.
func (*Owned) Touch() {}

// CloseOnce finds a second Close in test builds.
type CloseOnce struct{}

// Close does nothing here; see on.go.
func (*CloseOnce) Close(string) {}

// Sometimes returns false; see on.go.
func Sometimes(int) bool { return false }

// Mangle does nothing here; see on.go.
func Mangle([]byte) {}
