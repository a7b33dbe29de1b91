package retention

import (
	"slices"
	"testing"
)

// TestInterlock checks both orders of a hold and a rename (I34).
func TestInterlock(t *testing.T) {
	var k Interlock
	var granted []string
	hold := func(by string) *Hold {
		h := &Hold{Job: by, Snapshot: "/sp"}
		k.Hold(h, func() { granted = append(granted, by) })
		return h
	}
	decided := k.Version()
	k.Release(hold("first"))
	if k.BeginRename(decided) || !k.BeginRename(k.Version()) {
		t.Fatal("a rename must begin only if it was decided after the last hold")
	}
	hold("waits")
	k.Release(hold("gives up"))
	if len(granted) != 1 {
		t.Fatalf("granted during the rename: %q", granted)
	}
	k.EndRename()
	if !slices.Equal(granted, []string{"first", "waits"}) || len(k.Holds()) != 1 {
		t.Errorf("granted %q, in effect %v", granted, k.Holds())
	}
}
