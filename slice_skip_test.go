package weir

import (
	"slices"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

type skipsSecond struct{}

func (skipsSecond) Wants(split string, first, last int64) bool {
	return split == "slice" && first <= 1 && 1 <= last
}
func (skipsSecond) Skip(at operator.Position, _ []byte) bool { return at.String() == "slice, index 1" }

// TestSliceSkips reads a slice with a restore after each record, and skips one.
func TestSliceSkips(t *testing.T) {
	source := sliceSource[string]{[]string{"a", "b", "c"}, new(codec.Types)}
	c := &operator.SourceContext{Runtime: &operator.Runtime{}}
	c.Screen = skipsSecond{}
	var got []string
	for splits := [][]byte(nil); !c.Restored || len(splits) > 0; c.Restored = true {
		r, _ := source.NewReader(c)
		b := stream.Batch[string]{Values: make([]string, 0, 1)}
		if err := r.Start(splits, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := r.Poll(&b); err != nil {
			t.Fatal(err)
		}
		got = append(got, b.Values...)
		splits, _ = r.Snapshot(nil)
	}
	if !slices.Equal(got, []string{"a", "c"}) {
		t.Errorf("read %q", got)
	}
}
