package recovery

import (
	"maps"
	"testing"

	"github.com/weirstream/weir/proto/metapb"
)

func TestBranches(t *testing.T) {
	from := func(job string) *metapb.SnapshotPoint { return &metapb.SnapshotPoint{JobId: job} }
	run, abandoned := Branches("second", []*metapb.Publication{
		{JobId: "forgotten"},
		{JobId: "first", RunId: "run 1", Origin: from("forgotten"), Merged: 3},
		{JobId: "second", RunId: "run 2", Origin: from("first")},
		{JobId: "upgrade"}, // the replica has only heard of it
		{JobId: "upgrade", Origin: from("first")},
		{JobId: "rescale", RunId: "run 3", Origin: from("upgrade")},
		{JobId: "later", Origin: from("second")},
		{JobId: "merged", Origin: from("first"), Merged: 1},
		{JobId: "without state"},
		{JobId: "cycle", Origin: from("cycle")},
	})
	want := map[string]string{"upgrade": "run 1", "run 3": "run 1", "later": "run 2"}
	if run != "run 2" || !maps.Equal(abandoned, want) {
		t.Errorf("the job is %q, and %q are abandoned", run, abandoned)
	}
}
