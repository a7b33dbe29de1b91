package hdfs

import "testing"

// TestTokenGolden checks that a stored token leads to its staged object.
func TestTokenGolden(t *testing.T) {
	s := &Store{root: "/out"}
	want := draft{"/out/d=1/.draft-part-0-MARK", "part-0-MARK"}
	name, got, err := s.tokenOf("d=1/part-0//part-0-MARK")
	if err != nil || name != "d=1/part-0" || got != want {
		t.Errorf("read as %q, %+v, %v", name, got, err)
	}
}
