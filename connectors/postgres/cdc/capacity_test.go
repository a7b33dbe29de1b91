package cdc

import "testing"

func TestMissingStandbys(t *testing.T) {
	senders := []sender{{"a", true}, {"b c", true}, {"weir", false}}
	for names, want := range map[string]int{
		"": 0, "a": 0, "A, d": 0, "d": 1, "weir": 1, "*": 0, `2 (a, "b c")`: 0, "FIRST 2 (a, d)": 1, "any 4(*)": 2,
	} {
		c := capacity{synchronous: names, senders: senders, ownName: "weir"}
		if got := c.missingStandbys(); got != want {
			t.Errorf("with %q, %d standbys are missing, want %d", names, got, want)
		}
	}
}
