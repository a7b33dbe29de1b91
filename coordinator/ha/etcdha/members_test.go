package etcdha

import (
	"strings"
	"testing"
)

func TestHealthyMembers(t *testing.T) {
	serves, hangs := health{serves: true}, health{}
	for want, all := range map[string][]health{
		"ac":  {serves, hangs, serves},
		"b":   {hangs, serves, hangs},
		"abc": {hangs, hangs, hangs},
	} {
		if got := strings.Join(healthyMembers([]string{"a", "b", "c"}, all), ""); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
