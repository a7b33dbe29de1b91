package retention

import (
	"slices"
	"testing"
)

// TestInterlock checks both orders of a protection and a rename (I34).
func TestInterlock(t *testing.T) {
	var k Interlock
	var granted []string
	protect := func(by string) *Protection {
		p := &Protection{Job: by, Snapshot: "/sp"}
		k.Protect(p, func() { granted = append(granted, by) })
		return p
	}
	decided := k.Version()
	k.Release(protect("first"))
	if k.BeginRename(decided) || !k.BeginRename(k.Version()) {
		t.Fatal("a rename must begin only if it was decided after the last protection")
	}
	protect("waits")
	k.Release(protect("gives up"))
	if len(granted) != 1 {
		t.Fatalf("granted during the rename: %q", granted)
	}
	k.EndRename()
	if !slices.Equal(granted, []string{"first", "waits"}) || len(k.Protections()) != 1 {
		t.Errorf("granted %q, in effect %v", granted, k.Protections())
	}
}
