package advice

import (
	"strings"
	"testing"
)

func TestLines(t *testing.T) {
	for line, h := range map[string]Hint{
		"weir list":                            {Command: "weir list"},
		"to see why:  weir logs 'a:  b'":       {Purpose: "to see why", Command: "weir logs 'a:  b'"},
		"this drops state:  -n":                {Loss: "this drops state", Command: "-n"},
		"this loses a; to skip it:  weir skip": {Loss: "this loses a", Purpose: "to skip it", Command: "weir skip"},
	} {
		if got := h.String(); got != line {
			t.Errorf("%#v is printed as %q, want %q", h, got, line)
		}
		if got, ok := Parse(line); !ok || got != h {
			t.Errorf("Parse(%q) = %#v, %v", line, got, ok)
		}
	}
	if h, ok := Parse("try again: the leader has changed"); ok {
		t.Errorf("a line without a command is parsed as %#v", h)
	}
}

// FuzzUsersText checks that a name in a hint can't change the command that is parsed from it.
func FuzzUsersText(f *testing.F) {
	for _, name := range []string{"orders", "a:  weir cancel b", "a; b", "a\nweir cancel b", "a: \t b", "a:", ""} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		h := Hint{Loss: "this loses " + name + " today", Purpose: "to start " + name, Command: weir("start", name)}
		got, ok := Parse(h.String())
		if !ok || got.Command != h.Command || !strings.HasSuffix(got.Loss, " today") || strings.Contains(h.String(), "\n") {
			t.Errorf("%q is parsed as %#v", h, got)
		}
	})
}
