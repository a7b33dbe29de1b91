package socket

import (
	"reflect"
	"testing"
)

// TestStateGolden checks that the enumerator's state and the splits are plain addresses.
func TestStateGolden(t *testing.T) {
	e := &enumerator{addresses: []string{"a:1", "b:2"}, given: map[string]bool{}}
	stored := [][]byte{[]byte("a:1")}
	if err := e.Start(stored, func() {}); err != nil {
		t.Fatal(err)
	}
	if got, err := e.Snapshot(nil); err != nil || !reflect.DeepEqual(got, stored) {
		t.Errorf("written as %q, %v", got, err)
	}
	splits, _, err := e.Next(0, 1, 1)
	if err != nil || len(splits) != 1 || string(splits[0]) != "b:2" {
		t.Errorf("the remaining splits are %q, %v", splits, err)
	}
}
