//go:build servers

package file_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/cluster/stores"
)

// TestObjectStores starts one object store of each kind for all tests that need one. readBucket leaves the
// versitygw killed, so it is started again.
func TestObjectStores(t *testing.T) {
	s3, minio, dfs := servers.StartS3(t, "weir", "original", "replica"), servers.StartMinIO(t, "weir"), servers.StartHDFS(t)
	servers.Login(t)
	t.Run("refuses", func(t *testing.T) { storeRefuses(t, s3, dfs) })
	t.Run("corrected", func(t *testing.T) {
		if err := stores.Use(map[string]string{"s3.endpoint": s3.Endpoint}); err != nil {
			t.Fatal(err)
		}
		local := filepath.Join(s3.Bucket("weir"), "corrected")
		defer os.Remove(local)
		file.CorrectDivided(t, local, "s3://weir/corrected", 20)
	})
	t.Run("copied input", func(t *testing.T) {
		if err := stores.Use(map[string]string{"s3.endpoint": s3.Endpoint}); err != nil {
			t.Fatal(err)
		}
		file.ThereAndBack(t, 8, [2]string{"s3://original", "s3://replica"})
	})
	t.Run("surplus", func(t *testing.T) {
		if err := stores.Use(map[string]string{"s3.endpoint": s3.Endpoint}); err != nil {
			t.Fatal(err)
		}
		file.SurplusInStore(t, "s3://replica/surplus")
	})
	t.Run("read", func(t *testing.T) { readBucket(t, s3) })
	s3.Start()
	t.Run("write", func(t *testing.T) { writeStores(t, s3, minio, dfs) })
}
