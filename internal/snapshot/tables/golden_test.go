package tables

import (
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/statebackend/objstore"
)

// TestManifestGolden reads the manifests of two exports of savepoint/testdata/v1/native. In the
// second one a run was missing.
func TestManifestGolden(t *testing.T) {
	manifest := func(version int, keys, names int64, lost ...snapshot.Lost) *Manifest {
		return &Manifest{
			Version: version, Snapshot: "/savepoints/native", JobID: "job", Checkpoint: 3, Whole: true, Lost: lost,
			Tables: []Table{
				{Operator: "count", State: "total", File: "count.total.jsonl", Rows: keys, Columns: []string{"key", "value"}},
				{Operator: "count", State: "names", File: "count.names.jsonl", Rows: names, Columns: []string{"key", "map_key", "value"}},
				{Operator: "count", State: "last", File: "count.last.jsonl", Rows: keys, Columns: []string{"key", "value"}},
				{
					Operator: "count", State: "timers", File: "count.timers.jsonl", Rows: keys, Columns: []string{"key", "time"},
					Digits: map[string]int{"time": 3},
				},
				{Operator: "source", State: "splits", File: "source.splits.jsonl", Rows: 4, Columns: []string{"subtask", "index", "value"}},
			},
		}
	}
	for dir, want := range map[string]*Manifest{
		"testdata/v1": manifest(1, 54, 108),
		"testdata/v2": manifest(2, 26, 53, snapshot.Lost{Operator: "count", Groups: "76-31939", Count: 31864}),
	} {
		at := must(filepath.Abs(dir))
		f := folder{at: at, store: must(objstore.Parse(at))}
		check(t, f.readManifest(t.Context()))
		if d := cmp.Diff(want, f.manifest); d != "" {
			t.Errorf("%s (-want +got):\n%s", dir, d)
		}
	}
}
