//go:build race || weirinvariants

package invariants

import "math/rand/v2"

// Enabled reports whether expensive checks are compiled in.
const Enabled = true

// Owned is embedded by types that one goroutine owns.
type Owned struct{ canary uint8 }

// Touch writes a byte without synchronisation, so the race detector reports two goroutines that call it. Call
// it in each method of the owner.
func (o *Owned) Touch() { o.canary++ }

// CloseOnce finds a second Close.
type CloseOnce struct{ closed bool }

// Close panics if it is called again.
func (c *CloseOnce) Close(name string) {
	if c.closed {
		fail("close", "%s closed twice", name)
	}
	c.closed = true
}

// Sometimes returns true in about percent of 100 calls. Test builds use it to take rare paths more often.
func Sometimes(percent int) bool { return rand.IntN(100) < percent }

// Mangle overwrites a buffer that is returned to its pool, so that code which still uses it fails immediately.
func Mangle(b []byte) {
	for i := range b {
		b[i] = 0xCC
	}
}
