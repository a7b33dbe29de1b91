package advice

import (
	"slices"
	"strings"
	"testing"
)

// TestValuesWithoutEscapes fixes the meaning of the values that scripts for earlier releases have.
func TestValuesWithoutEscapes(t *testing.T) {
	if got := SplitUIDs(` a b, "c" ,d=e%2c`); !slices.Equal(got, []string{"a b", `"c"`, "d=e%2c"}) {
		t.Errorf("uids %q", got)
	}
	const ofFlink = `a\b\\c\x41`
	if got := MappedName(ofFlink); got != ofFlink {
		t.Errorf("%s becomes %s", ofFlink, got)
	}
}

func TestEscapes(t *testing.T) {
	if got := JoinUIDs("accounts, open", " b c ", "d"); got != `accounts\x2c open,\x20b c\x20,d` {
		t.Error(got)
	}
	if got := Mapping("a=b", "c"); got != `a\x3db=c` {
		t.Error(got)
	}
}

func FuzzMapping(f *testing.F) {
	f.Add(`a=\x3d\`, `\x5c=\=`)
	f.Fuzz(func(t *testing.T, old, target string) {
		sides := strings.Split(Mapping(old, target), "=")
		if len(sides) != 2 || MappedName(sides[0]) != old || MappedName(sides[1]) != target {
			t.Errorf("%q and %q become %q", old, target, sides)
		}
	})
}
