package blob

import "testing"

// TestTokenGolden fixes the layout of the token of a staged object.
func TestTokenGolden(t *testing.T) {
	const stored = ".weir-held/d=1%part-0,TAG"
	tag, name, err := parseToken(stored)
	if err != nil || tag != "TAG" || name != "d=1/part-0" {
		t.Errorf("read as %q, %q, %v", tag, name, err)
	}
	if got := tokenOf(tag, name); got != stored {
		t.Errorf("written as %q", got)
	}
}
