//go:build servers

package gcs

import (
	"fmt"
	"testing"
	"time"

	"github.com/weirstream/weir/coordinator/ha/hatest"
	"github.com/weirstream/weir/coordinator/ha/storageha"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
)

// TestConformance runs storetest against the corrected emulator, and against the one that users
// have.
func TestConformance(t *testing.T) {
	server := servers.StartGCS(t, "weir")
	n := 0
	for name, endpoint := range map[string]string{"corrected": server.Endpoint, "uncorrected": server.Uncorrected} {
		t.Run(name, func(t *testing.T) {
			c := testClient(t, endpoint)
			storetest.Run(t, func(t *testing.T) objstore.Store {
				n++
				s := openStore(t, c, fmt.Sprintf("gs://weir/store-%d", n))
				if err := objstore.Probe(t.Context(), s); err != nil {
					t.Fatal(err)
				}
				return s
			})
		})
	}
}

// TestHA also shows that the import and the setting are all that a program needs.
func TestHA(t *testing.T) {
	server := servers.StartGCS(t, "weir")
	isolate(t)
	if err := stores.Use(map[string]string{"gs.endpoint": server.Endpoint}); err != nil {
		t.Fatal(err)
	}
	n := 0
	hatest.Run(t, func(t *testing.T) hatest.Backend {
		n++
		s, err := storageha.Open(storageha.Options{ClusterID: "test", StorageDir: fmt.Sprintf("gs://weir/ha-%d", n),
			Beat: time.Second, Silence: time.Minute})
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
