package statecheck_test

import (
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
)

// TestTTLChanges checks that a change of the TTL is reported, but does not prevent a start.
func TestTTLChanges(t *testing.T) {
	with := func(opts ...weir.StateOption) func(env *weir.Env) error {
		return func(env *weir.Env) error {
			orders(env).KeyBy(user).Process("count", func(s *weir.Setup) valueOperator[string, int64] {
				s.Map[string, int64]("seen", opts...)
				return valueOperator[string, int64]{}
			}).To("print", discard{})
			return nil
		}
	}
	hour, day := weir.TTL(time.Hour), weir.TTL(24*time.Hour)
	for name, c := range map[string]struct {
		was, is []weir.StateOption
		want    string
	}{
		"none": {nil, nil, ""},
		"same": {[]weir.StateOption{hour}, []weir.StateOption{hour, weir.Queryable}, ""},
		"on": {
			nil, []weir.StateOption{hour},
			"entries expire after 1h0m0s; for those of the snapshot, the time starts when they are first read",
		},
		"off": {[]weir.StateOption{hour}, nil, "entries no longer expire; before, they did after 1h0m0s"},
		"more": {
			[]weir.StateOption{hour}, []weir.StateOption{day},
			"entries expire after 24h0m0s; before, they did after 1h0m0s",
		},
	} {
		r := statecheck.Check(snapshotOf(t, program(t, with(c.was...))), program(t, with(c.is...)),
			statecheck.Options{})
		var s statecheck.State
		for _, op := range r.Operators {
			if op.UID == "count" {
				s = op.States[0]
			}
		}
		if r.Err() != nil || s.Verdict != statecheck.Mapped || s.Detail != c.want {
			t.Errorf("%s: %v, %+v; want %q", name, r.Err(), s, c.want)
		}
	}
}
