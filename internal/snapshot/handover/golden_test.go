package handover

import (
	"reflect"
	"testing"
)

// TestGolden fixes the layout of an imported position.
func TestGolden(t *testing.T) {
	const version1 = "\x00handover 1 "
	for stored, want := range map[string]State{
		version1 + `{"kafka":{"partitions":[{"topic":"orders","number":7,"next":300,"end":-1}],"committed":true}}`: {
			Kafka: &Kafka{Partitions: []Partition{{Topic: "orders", Number: 7, Next: 300, End: -1}}, Committed: true},
		},
		version1 + `{"files":{"watched":true,"found":["/a"],"left":[{"path":"/a","size":9,"lines":2}]}}`: {
			Files: &Files{Watched: true, Found: []string{"/a"}, Left: []File{{Path: "/a", Size: 9, Lines: 2}}},
		},
	} {
		got, err := decode([]byte(stored))
		if err != nil || !Is([]byte(stored)) || !reflect.DeepEqual(got, want) {
			t.Errorf("%q is read as %+v, %+v, %v", stored, got.Kafka, got.Files, err)
		}
		if got := want.Encode(); string(got) != stored {
			t.Errorf("written as %q, want %q", got, stored)
		}
	}
}
