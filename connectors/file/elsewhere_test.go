//go:build servers

package file

import (
	"strings"
	"testing"

	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/stores"
	"github.com/weirstream/weir/statebackend/objstore"
	_ "github.com/weirstream/weir/stores/gcs"
)

// TestFolderChanges restores a snapshot with an unpublished file into a sink with another folder,
// for each pair of kinds of folders. The file must be published once, in the previous folder.
func TestFolderChanges(t *testing.T) {
	servers.Login(t)
	for _, variable := range servers.StartGCS(t, "weir").Environ() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	if err := stores.Use(map[string]string{"s3.endpoint": servers.StartS3(t, "weir", "other").Endpoint}); err != nil {
		t.Fatal(err)
	}
	roots := map[string]string{"local": t.TempDir(), "s3": "s3://weir", "other": "s3://other", "gs": "gs://weir"}
	for from := range roots {
		for to := range roots {
			before, after := roots[from]+"/before-"+from+to, roots[to]+"/after-"+from+to
			a := mustOpen(t, before, 1, 1, nil)
			a.write(0, "payment")
			snapshot := a.prepare(1)
			for incarnation := range uint64(2) {
				mustOpen(t, after, 1, 2+incarnation, snapshot).commit(1)
			}
			if got := [2]int{countObjects(t, before), countObjects(t, after)}; got != [2]int{1, 0} {
				t.Errorf("from %s to %s: the folders have %v files, want [1 0]", from, to, got)
			}
		}
	}
}

func countObjects(t *testing.T, location string) (n int) {
	t.Helper()
	s, err := objstore.Parse(location)
	if err != nil {
		t.Fatal(err)
	}
	defer objstore.Close(s)
	for _, err := range s.List(t.Context(), "") {
		if n++; err != nil {
			t.Fatal(err)
		}
	}
	return n
}
