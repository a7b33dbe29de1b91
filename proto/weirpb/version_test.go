package weirpb

import (
	"errors"
	"testing"
)

func TestServes(t *testing.T) {
	for _, c := range []struct {
		own, other string
		protocol   uint32
		want       error
	}{
		{"0.4.1", "0.4.9-dev", ProtocolVersion, nil},
		{"0.4.1", "0.2.0", ProtocolVersion, nil},
		{"0.4.1", "0.1.9", ProtocolVersion, nil},
		{"0.4.1", "0.5.0", ProtocolVersion, ErrTooNew},
		{"0.10.0", "0.9.0", ProtocolVersion, nil},
		{"0.0.9", "0.1.0", ProtocolVersion, ErrTooNew},
		{"0.4.1", "1.4.1", ProtocolVersion, ErrTooNew},
		{"1.1.0", "0.1.0", ProtocolVersion, nil},
		{"0.4.1", "", ProtocolVersion, nil},
		{"", "0.4.1", ProtocolVersion, nil},
		{"0.4.1", "0.4.1", ProtocolVersion + 1, ErrTooNew},
		{"7.30.0", "0.1.0-dev", 2, nil},
	} {
		if err := ServesPeer(c.own, c.other, c.protocol); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if err := ServesPeer("0.4.1", "", 1); err == nil || errors.Is(err, ErrTooNew) {
		t.Errorf("a protocol that was never released: %v", err)
	}
	if got, want := Serves("1.1.0", "1.2.3").Error(), "weir 1.2.3 is too new for weir 1.1.0, which serves every release up to 1.1"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
