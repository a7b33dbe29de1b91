package http

import "testing"

// TestPositionGolden reads both layouts of a position. They have no version, so a new layout shows
// only in the bytes that are written.
func TestPositionGolden(t *testing.T) {
	const first = "\x11http://host/s?k=v\x0217"
	const second = "\rhttp://host/s\x0217\x03sum\x01\x00"
	current := position{URL: "http://host/s", Last: "17", Sum: "sum", Shared: true}
	for stored, want := range map[string]position{
		first:  {URL: "http://host/s?k=v", Last: "17"},
		second: current,
	} {
		if got, err := decodePosition([]byte(stored)); err != nil || got != want {
			t.Errorf("%q is read as %+v, %v; want %+v", stored, got, err, want)
		}
	}
	if got := current.encode(); string(got) != second {
		t.Errorf("written as %q, want %q", got, second)
	}
}
