package daemon

import (
	"testing"
)

// TestCheckExposure checks that an unprotected endpoint outside loopback is refused. The endpoint's
// own --insecure-* flag, or the flag for all endpoints, turns the error into a warning.
func TestCheckExposure(t *testing.T) {
	for _, c := range []struct {
		host, flag         string
		protected, refused bool
		warnings           int
	}{
		{host: "127.0.0.1"},
		{host: "0.0.0.0", protected: true},
		{host: "0.0.0.0", refused: true},
		{host: "0.0.0.0", flag: InsecureRPC, refused: true},
		{host: "0.0.0.0", flag: InsecureREST, warnings: 1},
		{host: "0.0.0.0", flag: InsecureAll, warnings: 1},
	} {
		o := Options{Insecure: map[string]bool{c.flag: true}}
		warnings, err := o.checkExposure([]endpoint{{"REST address", c.host, c.protected, InsecureREST, nil}})
		if (err != nil) != c.refused || len(warnings) != c.warnings {
			t.Errorf("%+v: warnings %q, error %v", c, warnings, err)
		}
	}
}
