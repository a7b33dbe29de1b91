package weirpb

import (
	"errors"
	"testing"

	"github.com/weirstream/weir/internal/base/buildflags"
)

func TestServes(t *testing.T) {
	older := (MinorOf(OldestVersion) - 1).String() + ".9"
	for _, c := range []struct {
		own, other string
		want       error
	}{
		{"1.4.1", "1.4.9-dev", nil},
		{"1.4.1", OldestVersion + ".0", nil},
		{"1.4.1", older, ErrTooOld},
		{"1.4.1", "0.1.0-dev", ErrTooOld},
		{"1.4.1", "1.5.0", ErrTooNew},
		{"1.10.0", "1.9.0", nil},
		{"1.4.1", "2.4.1", ErrTooNew},
		{"0.0.9", "0.1.0", ErrTooNew},
		{"1.4.1", "", nil},
		{"", older, nil},
	} {
		if err := Serves(c.own, c.other); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestOldestVersion checks that a new version does not leave OldestVersion behind.
func TestOldestVersion(t *testing.T) {
	own := MinorOf(buildflags.Version())
	if oldest > own || own%minorsOfMajor > 0 && oldest < own-1 {
		t.Errorf("weir %s serves %s, which is neither its own nor the previous minor version", buildflags.Version(), OldestVersion)
	}
}
