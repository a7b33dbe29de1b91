package task

import (
	"errors"
	"testing"
)

// TestPositionInFailure puts the kinds of positions that readers return into the text of a failure.
func TestPositionInFailure(t *testing.T) {
	for position, want := range map[string]string{
		"":                         "",
		"file a.txt, bytes 0 to 7": ", source at file a.txt, bytes 0 to 7",
		"afternoon.txt":            ", source at afternoon.txt",
		"before the first record":  ", source before the first record",
		"after the last record":    ", source after the last record",
		"up to offset 7":           ", source up to offset 7",
		"at offset 7":              ", source at offset 7",
	} {
		f := Failure{UID: "in", Parallelism: 1, Position: position, Err: errors.New("boom")}
		if want = `operator "in", subtask 0 of 1` + want + ": boom"; f.Error() != want {
			t.Errorf("got %q, want %q", f.Error(), want)
		}
	}
}
