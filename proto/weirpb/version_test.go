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
		{"0.4.1", "0.1.9", ProtocolVersion, ErrTooOld},
		{"0.4.1", "0.5.0", ProtocolVersion, ErrTooNew},
		{"0.10.0", "0.9.0", ProtocolVersion, nil},
		{"0.0.9", "0.1.0", ProtocolVersion, ErrTooNew},
		{"0.4.1", "1.4.1", ProtocolVersion, ErrTooNew},
		{"1.1.0", "0.1.0", ProtocolVersion, ErrTooOld},
		{"0.4.1", "", ProtocolVersion, nil},
		{"", "0.4.1", ProtocolVersion, nil},
		{"0.4.1", "0.4.1", ProtocolVersion + 1, ErrTooNew},
		{"0.4.1", "", oldestProtocol - 1, ErrTooOld},
	} {
		if err := ServesPeer(c.own, c.other, c.protocol); !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if got, want := Serves("1.1.0", "1.2.3").Error(), "weir 1.2.3 is too new for weir 1.1.0, which serves 1.0 to 1.1"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
