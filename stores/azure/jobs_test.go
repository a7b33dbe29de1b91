//go:build servers

package azure

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/coordinator/ha/hatest"
	"github.com/weirstream/weir/coordinator/ha/storageha"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/weirtest"
)

// testHA also shows that the import and the setting are all that a program needs.
func testHA(t *testing.T, w *world) {
	if err := stores.Use(map[string]string{"azure.endpoint": w.server.Endpoint}); err != nil {
		t.Fatal(err)
	}
	hatest.Run(t, func(t *testing.T) hatest.Backend {
		s, err := storageha.Open(storageha.Options{
			ClusterID: "test", StorageDir: w.open(t).URL(), Beat: time.Second, Silence: time.Minute,
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		if err := s.Probe(t.Context()); err != nil {
			t.Fatal(err)
		}
		return s
	})
}

// testFiles copies a file from folder to folder, with each form of location as a source and a sink.
func testFiles(t *testing.T, w *world) {
	setenv(t, w.server.Environ()...)
	s := w.store()
	put(t, s, "0/lines", []byte("a\nb\n"))
	folder := strings.TrimPrefix(s.URL(), "az://weir")
	roots := []string{"az://weir", "abfss://weir@weir.dfs.core.windows.net", "wasbs://weir@weir.blob.core.windows.net"}
	var got []string
	for i, root := range roots {
		got = nil
		weirtest.Run(t, func(env *weir.Env) error {
			lines := env.From("lines", file.Lines(fmt.Sprintf("%s%s/%d/*", root, folder, i)))
			lines.Print()
			lines.To("copy", file.LineSink(fmt.Sprintf("%s%s/%d", roots[(i+1)%len(roots)], folder, i+1)))
			return nil
		}, weirtest.Capture("lines-print", &got)).Wait()
		if slices.Sort(got); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("%s has %q", root, got)
		}
	}
}
