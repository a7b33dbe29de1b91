package jobmanager

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
)

// TestAbandonedFiles checks that the leader removes Weir's temporary files, once no writer can have them.
func TestAbandonedFiles(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		temporary := map[string]bool{
			"objects/.put-1": true, "objects/.ready-A": true, ".mark-1": true, "ha/weir/log/.tmp-A": true,
			"events/weir/a/.tmp-A": true, "checkpoints/a/shared/.tmp-A": true,
			"objects/0123": false, "checkpoints/a/shared/run": false, "of-the-user/.tmp-A": false,
		}
		written := time.Now().Add(abandonedInterval*3/2 - objstore.AbandonedAfter)
		for name := range temporary {
			path := filepath.Join(w.dir, name)
			err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600), os.Chtimes(path, written, written))
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, abandoned := range []bool{false, true} {
			<-time.After(abandonedInterval + time.Minute)
			for name := range temporary {
				if _, err := os.Stat(filepath.Join(w.dir, name)); (err != nil) != (abandoned && temporary[name]) {
					t.Errorf("%s after %v: %v", name, time.Since(written), err)
				}
			}
		}
	})
}
