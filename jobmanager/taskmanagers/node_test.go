package taskmanagers

import (
	"slices"
	"testing"
)

// TestCopyAvoidsNode checks that a copy goes to no TaskManager on the node of its subtask.
func TestCopyAvoidsNode(t *testing.T) {
	var p Pool
	add := func(name, node string) {
		p.Add(name, 1)
		p.SetHost(name, name)
		p.SetNode(name, node)
	}
	check := func(want string) {
		t.Helper()
		if p.Grants(); !slices.Equal(p.request("job").copies.at, []string{want}) {
			t.Errorf("the copies are on %q, want %q", p.request("job").copies.at, want)
		}
	}
	add("a", "one")
	add("b", "one")
	p.Request("job", 1, 1, nil, 1)
	p.RequestCopies("job", []string{""}, nil)
	check("")
	add("c", "two")
	check("c")
}
