package minicluster

import (
	"testing"
	"testing/synctest"
)

// TestCloseAfterFailedReplacement checks that Close returns if ReplaceJobManager has left the
// cluster without a JobManager.
func TestCloseAfterFailedReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := Start(Options{Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		c.o.HA = nil // the next JobManager can't start
		if err := c.ReplaceJobManager(); err == nil {
			t.Error("a JobManager has started without an HA store")
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
}
