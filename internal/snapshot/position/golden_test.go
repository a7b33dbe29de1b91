package position

import "testing"

// TestSliceGolden fixes the layout of the split of a slice.
func TestSliceGolden(t *testing.T) {
	const stored = "S\x00\x00\x00\x00\x00\x00\x00\x07" + "\x00\x00\x00\x00\x00\x00\x01\x02" + "\x01\x02\x03\x04\x05\x06\x07\x08"
	want := Slice{Next: 7, All: 258, Checksum: 0x0102030405060708}
	if got, ok := DecodeSlice([]byte(stored)); !ok || got != want {
		t.Errorf("read as %+v, %t", got, ok)
	}
	if got := want.Encode(); string(got) != stored {
		t.Errorf("written as %q", got)
	}
}
