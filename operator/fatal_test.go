package operator

import (
	"errors"
	"testing"
)

func TestRefused(t *testing.T) {
	rt := &Runtime{Incarnation: 1}
	cause := errors.New("wrong password")
	for _, worked := range []bool{false, true} {
		if err := rt.Refused(cause, worked); !errors.Is(err, cause) || IsFatal(err) == worked {
			t.Errorf("worked=%t: %v, fatal=%t", worked, err, IsFatal(err))
		}
		if rt.Refused(nil, worked) != nil {
			t.Errorf("worked=%t: nil has become an error", worked)
		}
	}
}
