package kryo

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// ownClass is the beginning of an object of a class that the job has not registered.
const ownClass = "\x01\x00Ite\xed\x01"

// decodeAs decodes data as a value of the layout with that description.
func decodeAs(t testing.TB, s *Snapshot, description string, data []byte) (any, error) {
	l, err := layout.Parse(description)
	if err != nil {
		t.Fatal(err)
	}
	twin := NewTwin(l)
	twin.Note = func(string, string) {}
	v, _, err := twin.Decode(data, func(r *javaio.Reader) (any, struct{}) { return Decode(r, s), struct{}{} })
	return v, err
}

func TestTwin(t *testing.T) {
	var many []string
	for i := range 12 {
		many = append(many, fmt.Sprintf("F%d int64", i))
	}
	for _, c := range []struct{ layout, data, want string }{
		{"struct{A int64;B int64}", "\x04\x04", `{"A":2,"B":2}`}, // the order makes no difference
		{"struct{A int64;B int64}", "\x04\x06", "more than one way"},
		{"struct{A<y> int64;B<x> int64}", "\x04\x06", `{"y":3,"x":2}`},
		{"struct{A<y> int64;B int64}", "\x04\x06", "more than one way"},
		{"struct{A int64}", "\x01\x06", `{"A":3}`}, // a Long
		{"struct{A int64}", "\x00\x06", "does not fit"},
		{"struct{A *int64}", "\x00", `{"A":null}`},
		{"struct{A []string}", "\x01\x03\x01\x82a\x03", "does not fit"}, // a reference to the array itself
		{"struct{A []string}", "\x01\x03\x01\x82a\x04", `{"A":["a","a"]}`},
		{"struct{A []struct{K string;V int64}}", "\x01\x01java.util.LinkedHashMa\xf0\x01\x01\x01\x82a\x01\x04", `{"A":{"a":2}}`},
		{"struct{" + strings.Join(many, ";") + "}", strings.Repeat("\x04", 12), "too many ways"},
	} {
		s, _ := find(t, "plain/null", flink1).readSnapshot()
		v, err := decodeAs(t, s, c.layout, []byte(ownClass+c.data))
		if got := fmt.Sprint(dynamic.Quote(v), err); err == nil && dynamic.Quote(v) != c.want || !strings.Contains(got, c.want) {
			t.Errorf("%q as %s: got %s, want %s", c.data, c.layout, got, c.want)
		}
	}
}

func TestDefaultSerializerMayBeInherited(t *testing.T) {
	s, _ := find(t, "plain/null", flink1).readSnapshot()
	s.ownDefaults = true
	if v, err := decodeAs(t, s, "struct{A int64}", []byte(ownClass+"\x04")); err == nil {
		t.Errorf("got %v", v)
	}
}

func FuzzTwin(f *testing.F) {
	var snapshots []*Snapshot
	for _, sample := range readSamples(f) {
		if sample.name == "plain/null" {
			s, _ := sample.readSnapshot()
			snapshots = append(snapshots, s)
		}
	}
	f.Add([]byte(ownClass + "\x04\x01\x82a\x00\x00\x00"))
	f.Add([]byte(ownClass + "\x01\x01\x01java.util.ArrayLis\xf4\x01\x01\x01\x01\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, s := range snapshots {
			_, err := decodeAs(t, s, "struct{N int64;S string;L []struct{B bool};M map[string]*float64;T *time}", data)
			if err != nil && !errors.Is(err, javaio.ErrUnsupported) {
				t.Fatal(err)
			}
		}
	})
}
